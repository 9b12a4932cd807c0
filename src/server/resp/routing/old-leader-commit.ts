// An adapter for an upgrade from release 0.1.0, whose leaders accept neither the reference to an
// oversized message nor the replies of a trial run. While the cluster has such a node, a
// transaction that needs either runs on the client's node, on private copies of its strings. The
// leader then commits the writes if those keys are unchanged (OldCommit).

import { KvorumError } from '../../../base/errors.ts';
import { hasExpired } from '../../../base/expiry.ts';
import type { Slot } from '../../../base/ids.ts';
import { DECLINED } from '../../../commands/call.ts';
import { inBatches } from '../../../commands/time-slices.ts';
import { type KnownOutcome, versionOf } from '../../../commands/transactions/key-version.ts';
import { encodeOldCommit } from '../../../commands/transactions/old-messages.ts';
import {
  FLAG,
  type TransactionMessage,
} from '../../../commands/transactions/transaction-message.ts';
import { resultOf } from '../../../commands/transactions/transaction-result.ts';
import { runTransaction } from '../../../commands/transactions/transaction-runner.ts';
import { checkHeldBytes } from '../../../datatypes/command-memory.ts';
import {
  consistentReadLevel,
  decide,
  type Execution,
  findKeyspaceByNumber,
  type Keyspace,
  type LiveValue,
  type Store,
  type SubmittedOutcome,
  type WriteReceipt,
  type WriteRequest,
} from '../../../node/store.ts';
import { slotOf } from '../../../ring/slot.ts';
import type { ClientCall } from '../state/client-call.ts';
import { extraMsOf, type LeaderWork } from './leader-work.ts';
import { trialDependenciesOf } from './script-server-commands.ts';

/** Admission control may reject reads when a few hundred are in flight. */
const CONCURRENT_READS = 128;
const RETRY = 'Nothing was done. Retry the request.';
/** Private writes have neither a dot nor a node that has stored them. */
const NO_DOT = { actor: 0, counter: 0 } as LiveValue['dot'];
const NO_RECEIPT: WriteReceipt = {
  nodes: [],
  fallbacks: [],
  durability: 'fsync',
  epoch: 0,
  settled: Promise.resolve(),
};

/**
 * Resolves with undefined if only a leader can run the transaction, as when it uses a collection.
 * The command's own proposal is not submitted, so the later commands of its connection wait.
 */
export async function runAndCommit(
  call: ClientCall,
  work: LeaderWork,
  message: TransactionMessage,
): Promise<SubmittedOutcome | undefined> {
  const { keyspace, server, session, store } = call;
  const { slot } = message;
  await call.proposal?.whenFirst();
  message.flags |= FLAG.mayWait;
  const extraMs = extraMsOf(call, work, message);
  const endMs = server.clock.monotonicMs() + server.limits.silentWaitMsMax;
  do {
    const keys = new PrivateKeys(call, slot);
    const result = await runTransaction(trialDependenciesOf(call), message, keys);
    if (keys.failure !== undefined) throw keys.failure;
    if (result.kind === 'declined') return undefined;
    if (result.kind !== 'done') return { kind: 'executed', result, receipt: undefined };
    const transaction = keys.encodeCommit();
    const outcome = await new Promise<SubmittedOutcome>((onOutcome) => {
      store.transactions.submit({ keyspace, slot, transaction, extraMs, onOutcome });
    });
    if (outcome.kind !== 'executed') return outcome;
    if (resultOf(outcome.result).kind === 'done') return { ...outcome, result };
  } while (!session.isClosed && server.clock.monotonicMs() < endMs);
  throw new KvorumError('OVERLOADED', 'other clients keep writing these keys', RETRY);
}

interface PrivateKey {
  readonly key: Buffer;
  readonly read: KnownOutcome;
  /** Empty after a delete, and undefined before the first write. */
  written: readonly LiveValue[] | undefined;
}

class PrivateKeys implements Execution {
  readonly keyspace: Keyspace;
  readonly nowMs: number;
  readonly isIncomplete = false;
  readonly laterCommandCount = 0;
  hasRefusedSlot = false;
  /** The error of a read. It prevents the commit, even if a script has caught it. */
  failure: unknown;
  readonly #store: Store;
  readonly #slot: Slot;
  readonly #keys = new Map<string, PrivateKey>();
  #heldBytes = 0;

  constructor({ keyspace, store }: ClientCall, slot: Slot) {
    this.keyspace = findKeyspaceByNumber(store.keyspaces, keyspace);
    this.nowMs = store.wallMs();
    this.#store = store;
    this.#slot = slot;
  }

  refusalOf(slot: Slot): KvorumError | undefined {
    if (slot === this.#slot) return undefined;
    const refusal = this.#store.partitioning.refusal(this.keyspace.number);
    this.hasRefusedSlot ||= refusal !== undefined;
    return refusal;
  }

  async load(keys: Iterable<Buffer>): Promise<void> {
    try {
      for (const batch of inBatches([keys], CONCURRENT_READS)) {
        await Promise.all(batch.map((key) => this.#read(Buffer.from(key))));
      }
    } catch (error) {
      throw (this.failure = error);
    }
  }

  async #read(key: Buffer): Promise<void> {
    const name = key.toString('latin1');
    if (this.#keys.has(name) || this.refusalOf(slotOf(key)) !== undefined) return;
    const r = consistentReadLevel(this.keyspace);
    const read = await this.#store.get({ keyspace: this.keyspace.number, key, r });
    if (read.kind === 'no-answer') {
      throw new KvorumError('NO_ANSWER', 'too few replicas of a key have responded', RETRY);
    }
    if (this.#keys.has(name)) return;
    if (read.kind === 'found') this.#hold(sizeOf(read.values));
    this.#keys.set(name, { key, read, written: undefined });
  }

  #hold(bytes: number): void {
    checkHeldBytes((this.#heldBytes += bytes));
  }

  #find(key: Buffer): PrivateKey {
    const found = this.#keys.get(key.toString('latin1'));
    if (found === undefined) throw this.refusalOf(slotOf(key)) ?? DECLINED;
    return found;
  }

  get(key: Buffer): KnownOutcome {
    const { read, written } = this.#find(key);
    if (written === undefined) return read;
    const { context, receipt } = read;
    if (written.length === 0) return { kind: 'missing', context, receipt };
    return { kind: 'found', context, receipt, values: written };
  }

  write(request: WriteRequest): ReturnType<Execution['write']> {
    const current = this.get(request.key);
    const { context } = current;
    const values = current.kind === 'found' ? current.values : [];
    if (values.some(({ isCollection }) => isCollection)) throw DECLINED;
    const siblings = values.map((value) => ({ ...value, isTombstone: false }));
    const decision = decide(this.keyspace, { context, siblings }, request, this.nowMs);
    if (decision.kind === 'condition-failed') return decision;
    const { expiresAt, isTombstone, previous } = decision;
    const value = { value: Buffer.from(decision.value), expiresAt, dot: NO_DOT, time: 0 };
    const written = isTombstone || hasExpired(expiresAt, this.nowMs) ? [] : [value];
    const own = this.#find(request.key);
    this.#hold(sizeOf(written) - sizeOf(own.written ?? []));
    own.written = written;
    return { kind: 'ok', dot: NO_DOT, context, previous, receipt: NO_RECEIPT };
  }

  undo(): void {
    for (const key of this.#keys.values()) key.written = undefined;
  }

  decline(): void {
    this.undo();
  }

  /** Throws VALUE_TOO_LARGE. */
  encodeCommit(): Buffer {
    checkHeldBytes(this.#heldBytes);
    const keys = Array.from(this.#keys.values(), ({ key, read, written }) => {
      return { key, version: versionOf(read), context: read.context, written };
    });
    return encodeOldCommit(this.#slot, keys);
  }

  requireLargeTransaction(): void {
    // The run holds up no batch.
  }

  // Collections and listings need the leader.

  get heads(): never {
    throw DECLINED;
  }

  pagesOf(): never {
    throw DECLINED;
  }

  hadKey(): never {
    throw DECLINED;
  }

  awaitRunningCommands(): never {
    throw DECLINED;
  }
}

function sizeOf(values: readonly LiveValue[]): number {
  return values.reduce((sum, { value }) => sum + value.length, 0);
}
