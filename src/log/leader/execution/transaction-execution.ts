// A run of a batch as its transactions see it (protocol/execution.ts), one after the other. It
// admits each slot that a transaction uses beyond its first.

import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import { appendTo } from '../../../base/lists/short-lists.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { positionIn } from '../../../dynamo/causality/position.ts';
import type { Rank } from '../../../dynamo/causality/rank.ts';
import { liveSiblings } from '../../../dynamo/causality/siblings.ts';
import { hasExpiringHead } from '../../../dynamo/objects/expiring-head.ts';
import type { SlotKey } from '../../../dynamo/protocol/addressing.ts';
import {
  DEFAULT_WAITER_RULE,
  type Execution,
  type FieldExpiryListener,
  type Rewind,
  type StoredPages,
  type TransactionRunner,
  type WaiterRule,
} from '../../../dynamo/protocol/execution.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { Result } from '../../../dynamo/protocol/messages/log-commands.ts';
import type { Payload } from '../../../dynamo/protocol/payload.ts';
import type { WriteRequest } from '../../../dynamo/protocol/request.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { commandLimits } from '../../../parts/datatypes/command-memory.ts';
import type { CollectionId } from '../../../parts/datatypes/envelope.ts';
import type { HeadCache } from '../../../parts/datatypes/head-cache.ts';
import { expireFields } from '../maintenance/expire-fields.ts';
import type { Proposal, ProposalQueue } from '../proposals/proposal.ts';
import type { BatchKeys } from '../write-set/batch-keys.ts';
import { nameOfKey } from '../write-set/batch-record.ts';
import type { KeyGuard, WriteSet } from '../write-set/write-set.ts';
import { WriteSetPages } from '../write-set/write-set-pages.ts';
import type { BatchAdmission } from './batch-admission.ts';
import type { BatchHomes } from './batch-homes.ts';
import type { LeaderState } from './leader-state.ts';

/**
 * The first runs of a large transaction load the paths of all its commands together. After this
 * many runs, it repeats only the command that misses a page (Execution.savepoint).
 */
const RUNS_BEFORE_SAVEPOINTS = 6;

type Partitioning = ReplicationContext['partitioning'];

/** Isolates a batch from the batches that run beside it. The guards are in locking/. */
export interface BatchGuard extends KeyGuard {
  /** Whether no other batch has invalidated the write set since its run. */
  mayLog(writeSet: WriteSet): boolean;
  /** For a large transaction: resolves when the ordinary batch that is running has ended. */
  awaitRunningBatch?(): Promise<void>;
}

/** What a run needs from its batch. */
export interface RunningBatch {
  readonly leader: LeaderState;
  readonly guard: BatchGuard;
  readonly admission: BatchAdmission;
  readonly homes: Pick<BatchHomes, 'beginCommand'>;
  readonly proposals: readonly Proposal[];
  /** The number of runs that have begun, and of the runs with a single proposal. */
  readonly runs: number;
  readonly runsAlone: number;
}

/** What a transaction needs from its batch, which a leader or a coordinator runs. */
interface ExecutingBatch {
  readonly guard: Pick<BatchGuard, 'awaitRunningBatch'>;
  readonly admission: Pick<BatchAdmission, 'mayServe'>;
  readonly runs: number;
}

/** Knows which keys are reserved for their blocked commands (blocking/waiters.ts). */
export interface Reservations {
  /** Called before each use of a key. Throws if the command must wait. */
  checkKey(key: Buffer, rule: WaiterRule): void;
}

export class TransactionExecution implements Execution {
  readonly keyspace: Keyspace;
  readonly nowMs: number;
  /** The slots that the run has used. A slot may occur several times. */
  slots: Slot[] = [];
  readonly #batch: ExecutingBatch;
  readonly #keys: BatchKeys;
  readonly #reservations: Reservations;
  readonly #writeSet: WriteSet;
  /** The slots that transactions have used beyond their first. */
  #otherSlots: Set<Slot> | undefined;
  /** The queue of the current command, and the position after which only that queue has written. */
  #queue: ProposalQueue | undefined;
  #queueStart = 0;

  /** This and the following fields belong to the current command. */
  laterCommandCount = 0;
  /** The number of commands of an EXEC or a script that have begun. */
  commandCount = 0;
  hasRefusedSlot = false;
  isAdmitted = false;
  waiterRule = DEFAULT_WAITER_RULE;
  onKey: Execution['onKey'];
  onOverwrite: Execution['onOverwrite'];
  #home: Slot | undefined;
  /** The key that was used last, and its slot, which is admitted. */
  #lastKey: Buffer | undefined;
  #lastSlot = 0 as Slot;
  /** The keys that have been used, possibly several times, and the position before the first. */
  #usedKeys: Buffer[] = [];
  #startPosition = 0;
  #isDeclined = false;
  #admission: ReturnType<Partitioning['admit']> | 'unasked' = 'unasked';

  constructor(batch: ExecutingBatch, keys: BatchKeys, reservations: Reservations) {
    this.keyspace = keys.writeSet.keyspace;
    this.nowMs = keys.writeSet.nowMs;
    this.#batch = batch;
    this.#keys = keys;
    this.#reservations = reservations;
    this.#writeSet = keys.writeSet;
  }

  /** Begins a command whose slot is admitted. */
  begin(proposal: Proposal, home: Slot): void {
    if (home !== this.#home) this.slots = appendTo(this.slots, home);
    this.laterCommandCount = proposal.queue.countOpenAfter(proposal);
    this.commandCount = 0;
    this.hasRefusedSlot = false;
    this.isAdmitted = false;
    this.waiterRule = DEFAULT_WAITER_RULE;
    this.onKey = undefined;
    this.onOverwrite = undefined;
    if (proposal.queue !== this.#queue) this.#queueStart = this.#writeSet.position;
    this.#queue = proposal.queue;
    this.#home = home;
    this.#lastKey = undefined;
    this.#usedKeys = [];
    this.#startPosition = this.#writeSet.position;
    this.#isDeclined = false;
    this.#admission = 'unasked';
  }

  /** Throws or rejects with the errors of the runner, and with the write set's failure. */
  run(runner: TransactionRunner, transaction: Payload): MaybePromise<Result> {
    const result = runner(transaction, this);
    return result instanceof Promise ? result.then(this.#finish.bind(this)) : this.#finish(result);
  }

  get isIncomplete(): boolean {
    return this.#writeSet.isIncomplete;
  }

  get heads(): HeadCache {
    return this.#writeSet.reads.heads;
  }

  set onFieldExpiry(listener: FieldExpiryListener | undefined) {
    this.#writeSet.onFieldExpiry = listener;
  }

  set onlyAdds(onlyAdds: boolean) {
    this.#writeSet.onlyAdds = onlyAdds;
  }

  get(key: Buffer) {
    const slot = this.#enter(key);
    if (hasExpiringHead(this.#keys.objectOf(slot, key))) {
      expireFields(this.#keys, { slot, key }, 'transaction');
    }
    return this.#keys.get(slot, key);
  }

  peek(key: Buffer) {
    const outcome = this.get(key);
    return outcome.kind === 'found' ? outcome.values[0] : undefined;
  }

  hadKey(key: Buffer): boolean {
    const object = this.#keys.objectBefore(this.#enter(key), key);
    return liveSiblings(object, this.nowMs).length > 0;
  }

  write(request: WriteRequest, isAlone = false) {
    const slot = this.#enter(request.key);
    if (this.onOverwrite !== undefined) {
      const position = positionIn(this.#keys.objectOf(slot, request.key).context);
      if (position > this.#writeSet.base && position <= this.#queueStart)
        this.onOverwrite(request.key);
    }
    return this.#keys.write(slot, request, isAlone ? 'command' : 'transaction');
  }

  pagesOf(key: Buffer, id: CollectionId): StoredPages {
    return new WriteSetPages(this.#keys.pages, { slot: this.#enter(key), key }, id);
  }

  visitRanks(visit: (slot: Slot, key: Buffer, rank: Rank) => void): void {
    for (const key of this.#usedKeys) {
      const slot = key === this.#lastKey ? this.#lastSlot : slotOf(key);
      visit(slot, key, this.#keys.rankOf(slot, key, this.#startPosition));
    }
  }

  refusalOf(slot: Slot): KvorumError | undefined {
    if (slot === this.#home) return undefined;
    if (this.#admission === 'unasked') {
      const { partitioning, traffic } = this.#writeSet.context;
      this.#admission = this.isAdmitted ? undefined : partitioning.admit(this.keyspace.number);
      traffic.keyspaces.noteTransaction(this.keyspace.number, this.#home as Slot, slot);
    }
    const refusal = this.#admission;
    const isUsed = this.#otherSlots?.has(slot);
    if (refusal === undefined && (isUsed || this.#batch.admission.mayServe(slot))) return undefined;
    this.hasRefusedSlot = true;
    return refusal ?? slotsMoving(this.keyspace);
  }

  load(keys: Iterable<Buffer>): Promise<void> | undefined {
    const wanted: SlotKey[] = [];
    for (const key of keys) {
      const slot = slotOf(key);
      if (this.refusalOf(slot) !== undefined) continue;
      this.#writeSet.claim(nameOfKey(key));
      wanted.push({ slot, key });
    }
    return this.#load(wanted);
  }

  checkActive(): void {
    this.#writeSet.checkActive();
  }

  noteCommand(): void {
    this.commandCount += 1;
  }

  requireLargeTransaction(): void {
    this.#writeSet.requireLarge();
  }

  awaitRunningCommands(): Promise<void> {
    this.requireLargeTransaction();
    // A coordinator gets its locks at the end of a leader's batch, when no command is running.
    return this.#batch.guard.awaitRunningBatch?.() ?? Promise.resolve();
  }

  undo(): void {
    this.#writeSet.undoCommand();
  }

  savepoint(isSlow: boolean): Rewind | undefined {
    const writeSet = this.#writeSet;
    const isOftenRepeated = writeSet.isLarge && this.#batch.runs > RUNS_BEFORE_SAVEPOINTS;
    if (!isSlow && !isOftenRepeated) return undefined;
    writeSet.setSavepoint();
    if (writeSet.isIncomplete || writeSet.failure !== undefined) return undefined;
    return this.#rewind.bind(this, this.hasRefusedSlot);
  }

  #rewind(hasRefusedSlot: boolean): Promise<void> | undefined {
    if (!this.#writeSet.rewind()) return undefined;
    this.hasRefusedSlot = hasRefusedSlot;
    return this.#writeSet.reads.load(commandLimits().heldBytesMax);
  }

  decline(): void {
    this.#isDeclined = true;
  }

  #finish(result: Payload): Result {
    const writeSet = this.#writeSet;
    const isDeclined = this.#isDeclined;
    if (writeSet.failure !== undefined) throw writeSet.failure;
    if (isDeclined) writeSet.undoCommand();
    const receipt = writeSet.hasWritten ? this.#keys.writeReceipt : undefined;
    return { kind: 'executed', result, receipt, isDeclined };
  }

  #enter(key: Buffer): Slot {
    if (key !== this.#lastKey) {
      const slot = slotOf(key);
      if (slot !== this.#home) this.#enterOther(slot);
      this.#usedKeys = appendTo(this.#usedKeys, key);
      this.#lastKey = key;
      this.#lastSlot = slot;
    }
    this.#reservations.checkKey(key, this.waiterRule);
    this.onKey?.(key);
    return this.#lastSlot;
  }

  #enterOther(slot: Slot): void {
    const refusal = this.refusalOf(slot);
    if (refusal !== undefined) throw refusal;
    this.#otherSlots ??= new Set();
    if (!this.#otherSlots.has(slot)) this.slots = appendTo(this.slots, slot);
    this.#otherSlots.add(slot);
  }

  /** Loads keys, and then what the keyspace's merge function makes of them. */
  #load(keys: readonly SlotKey[]): Promise<void> | undefined {
    const { reads } = this.#writeSet;
    const { heldBytesMax } = commandLimits();
    const missing = keys.filter(({ slot, key }) => {
      return reads.bytes <= heldBytesMax && !this.#keys.prefetch(slot, key);
    });
    if (missing.length === 0) return undefined;
    return reads.load(heldBytesMax).then(() => {
      this.checkActive();
      return this.#load(missing);
    });
  }
}

function slotsMoving({ name }: Keyspace): KvorumError {
  const why = `the slots of keyspace "${name}" are moving to other nodes`;
  return new KvorumError('KEYSPACE_GATHERING', why, 'Nothing was done. Retry the request.');
}
