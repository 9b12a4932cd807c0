// Serves the reads of hashes, sets and sorted sets in an active-active keyspace, also in a MULTI
// that only reads. Such a collection is one object, so this node fetches it like a string, from a
// quorum of its own data center, and then runs the ordinary handlers. No leader takes part.
//
// Each key is fetched by itself, so a read of several keys may see a part of a transaction.

import { toByteString } from '../../base/byte-strings.ts';
import { KvorumError } from '../../base/errors.ts';
import { type Keyspace, keyspaceAt } from '../../dynamo/protocol/keyspace.ts';
import type { KeyList, KeyOutcome, NoResponse } from '../../dynamo/protocol/request.ts';
import { WAITING_CLIENT } from '../../dynamo/protocol/write-guard.ts';
import { BatchedRequests } from '../../dynamo/replication/fast-path/batched-requests.ts';
import { commandLimits } from '../../parts/datatypes/command-memory.ts';
import { usesKeys } from '../commands/command-keys.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { FetchedKeys } from '../commands/transactions/fetched-keys.ts';
import type { KnownOutcome } from '../commands/transactions/key-version.ts';
import type { TransactionMessage } from '../commands/transactions/transaction-message.ts';
import type { TransactionResult } from '../commands/transactions/transaction-result.ts';
import { runTransaction } from '../commands/transactions/transaction-runner.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import type { LeaderWork } from './leader-work.ts';
import { trialDependenciesOf } from './script-server-commands.ts';

/** The groups of the commands on the types that such a keyspace merges. */
const ELEMENT_GROUPS: ReadonlySet<string> = new Set(['hash', 'set', 'sorted-set', 'geo']);
/** A transaction fetches this many keys at a time. */
const FETCHED_KEYS_MAX = 128;

/** Whether the command only reads hashes, sets or sorted sets. */
export function readsElements({ docs, flags }: CommandSpec): boolean {
  return ELEMENT_GROUPS.has(docs.group) && flags.includes('readonly');
}

/** Whether a command that is queued after MULTI leaves its transaction a local read. */
function needsNoLeader(command: CommandSpec): boolean {
  if (!usesKeys(command) || readsElements(command)) return true;
  const { flags, traits } = command;
  return flags.includes('readonly') && (traits.path === 'either' || traits.path === 'separable');
}

/** Returns the keyspace of the call if runLocalRead() can serve it. */
export function findLocalReadKeyspace(call: ClientCall, work: LeaderWork): Keyspace | undefined {
  const keyspace = keyspaceAt(call.store.keyspaces, call.keyspace);
  if (!keyspace?.isActiveActive) return undefined;
  const { multi } = work;
  if (multi === undefined) {
    const { command } = call;
    return readsElements(command) || command.traits.readsAnyCollection ? keyspace : undefined;
  }
  const isLocal =
    multi.watched.length === 0 && !multi.hasListing && multi.usedCommands.every(needsNoLeader);
  return isLocal ? keyspace : undefined;
}

interface LocalRead {
  readonly keyspace: Keyspace;
  readonly message: TransactionMessage;
  /** The keys that the transaction declares. */
  readonly keys: Iterable<Buffer>;
}

/**
 * Runs the transaction after the earlier commands of its client queue. It is `declined` if it needs
 * the leader after all. Rejects with the errors of the reads and of the runner.
 */
export async function runLocalRead(
  call: ClientCall,
  { keys, keyspace, message }: LocalRead,
): Promise<TransactionResult | NoResponse> {
  const turn = call.proposal?.whenFirst();
  if (turn !== undefined) await turn;
  const nowMs = call.store.wallMs();
  const keyFetch = new KeyFetch(call, keys);
  while (!keyFetch.isDone) await keyFetch.fetchNext();
  if (keyFetch.unanswered !== undefined) return keyFetch.unanswered;
  const execution = new FetchedKeys(keyspace, keyFetch.outcomes, nowMs);
  return runTransaction(trialDependenciesOf(call), message, execution);
}

/** Fetches distinct keys, in batches with the reads of other clients where possible. */
class KeyFetch implements KeyList {
  readonly needsVersions = true;
  readonly outcomes = new Map<string, KnownOutcome>();
  unanswered: NoResponse | undefined;
  readonly #keys: Buffer[] = [];
  readonly #names: string[];
  readonly #requests: BatchedRequests;
  #startedCount = 0;
  #openCount = 0;
  #bytes = 0;
  #failure: { readonly error: unknown } | undefined;
  #onFetched: (() => void) | undefined;

  constructor({ keyspace, store }: ClientCall, keys: Iterable<Buffer>) {
    const names = new Set<string>();
    for (const key of keys) {
      if (names.size < names.add(toByteString(key)).size) this.#keys.push(key);
    }
    this.#names = [...names];
    this.#requests = new BatchedRequests(store, keyspace, this, WAITING_CLIENT);
  }

  get count(): number {
    return this.#keys.length;
  }

  /** Throws the error of a read that has failed. */
  get isDone(): boolean {
    if (this.#failure !== undefined) throw this.#failure.error;
    return this.#startedCount === this.count || this.unanswered !== undefined;
  }

  fetchNext(): Promise<void> {
    const end = Math.min(this.count, this.#startedCount + FETCHED_KEYS_MAX);
    return new Promise((resolve) => {
      this.#onFetched = resolve;
      this.#openCount = end - this.#startedCount;
      while (this.#startedCount < end) this.#requests.read(this.#startedCount++);
    });
  }

  keyAt(index: number): Buffer {
    return this.#keys[index] as Buffer;
  }

  isWanted(): boolean {
    return this.#failure === undefined && this.unanswered === undefined;
  }

  onOutcome(index: number, outcome: KeyOutcome | undefined): void {
    if (outcome?.kind === 'failed') this.#failure ??= outcome;
    else if (outcome?.kind === 'no-answer') this.unanswered ??= outcome;
    else if (outcome !== undefined) this.#keep(index, outcome as KnownOutcome);
    if (--this.#openCount === 0) this.#onFetched?.();
  }

  #keep(index: number, outcome: KnownOutcome): void {
    this.outcomes.set(this.#names[index] as string, outcome);
    if (outcome.kind === 'found') this.#bytes += outcome.values[0]?.value.length ?? 0;
    const { heldBytesMax } = commandLimits();
    if (this.#bytes <= heldBytesMax) return;
    const why = `a command or transaction reads more than ${heldBytesMax} bytes`;
    this.#failure ??= { error: new KvorumError('VALUE_TOO_LARGE', why, 'Read fewer keys.') };
  }
}
