// The keys of a transaction that runs on the client's own node, such as a slow script. Each key is
// read once from a quorum, and writes stay private. Afterwards the leader commits all writes
// together, unless another client has changed one of the keys (optimistic concurrency control).

import type { KvorumError } from '../../../base/errors.ts';
import { hasExpired } from '../../../base/expiry.ts';
import type { Slot } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { DECLINED, type TransactionKeys } from '../../../commands/call.ts';
import { type KnownOutcome, versionOf } from '../../../commands/transactions/key-version.ts';
import type {
  CommitMessage,
  CommittedChange,
} from '../../../commands/transactions/transaction-codec.ts';
import { checkHeldBytes, commandLimits } from '../../../datatypes/command-memory.ts';
import {
  consistentReadLevel,
  decide,
  type GetOutcome,
  type GetRequest,
  type Keyspace,
  type LiveValue,
  type NoResponse,
  type Store,
  type VersionVector,
  type WriteOutcome,
  type WriteReceipt,
  type WriteRequest,
} from '../../../node/store.ts';
import { slotOf } from '../../../ring/slot.ts';

export interface StagedKeysOptions {
  readonly store: Store;
  readonly keyspace: Keyspace;
  /** The slot of the first declared key, if any. */
  readonly slot: Slot | undefined;
  /** Returns the reason why the transaction cannot use a second slot, if any. */
  crossSlotRefusal(): KvorumError | undefined;
  /** Called with the first slot if none was declared. Reads wait for the result. May throw. */
  onFirstSlot(slot: Slot): Promise<void> | undefined;
}

interface StagedKey {
  readonly key: Buffer;
  /** The outcome of the original read. */
  readonly read: KnownOutcome;
  state: KeyState;
}

/** A key after the commands that have run so far. */
interface KeyState {
  readonly live: readonly LiveValue[];
  /** A new object after each write, so its identity shows whether a caller has seen this state. */
  readonly context: VersionVector;
  /** Also set by a delete that found no value, because a value may still be on its way. */
  readonly isWritten: boolean;
}

/** The receipt of staged writes, which no node has stored yet. */
const NO_RECEIPT: WriteReceipt = {
  nodes: [],
  fallbacks: [],
  durability: 'fsync',
  epoch: 0,
  settled: Promise.resolve(),
};

export class StagedKeys implements TransactionKeys {
  /** Whether the run was abandoned because it has used a collection. */
  needsLeader = false;
  /**
   * The outcome of a read that had no response. The transaction must not commit then, because a
   * script stops at such a read, and would leave half of its writes.
   */
  unread: NoResponse | undefined;
  /** The error of a read that was rejected, which prevents the commit likewise. */
  #readError: unknown;
  readonly #options: StagedKeysOptions;
  #slot: Slot | undefined;
  #otherSlot: Slot | undefined;
  /** Resolves when keys may be read. */
  #ready: Promise<void> | undefined;
  readonly #keys = new Map<string, StagedKey>();
  /** The state of each key before its first write since the latest checkpoint. */
  #undo: Map<StagedKey, KeyState> | undefined;
  /** Number of staged writes, which gives each a unique dot. */
  #writeCount = 0;
  /** Size of the values in `#keys`. Once it exceeds its limit, the transaction is rejected. */
  #heldBytes = 0;
  #keyCountMax = Number.POSITIVE_INFINITY;

  constructor(options: StagedKeysOptions) {
    this.#options = options;
    this.#slot = options.slot;
  }

  nowMs(): number {
    return this.#options.store.wallMs();
  }

  refusalOf(slot: Slot): KvorumError | undefined {
    if (this.#slot === undefined) {
      this.#ready = this.#options.onFirstSlot(slot);
      this.#slot = slot;
    }
    if (slot === this.#slot) return undefined;
    const refusal = this.#options.crossSlotRefusal();
    if (refusal === undefined) this.#otherSlot = slot;
    return refusal;
  }

  /** Makes the use of more than `count` further keys throw DECLINED. */
  limitNewKeys(count: number): void {
    this.#keyCountMax = this.#keys.size + count;
  }

  /** Scripts do not nest, so only the latest checkpoint can be restored. */
  checkpoint(): () => void {
    const undo = new Map<StagedKey, KeyState>();
    this.#undo = undo;
    return () => {
      for (const [staged, state] of undo) staged.state = state;
    };
  }

  get({ key }: GetRequest): MaybePromise<GetOutcome> {
    return this.read(key);
  }

  read(key: Buffer): MaybePromise<GetOutcome> {
    return thenOrNow(this.#load(key), (staged) => {
      if ('kind' in staged) return staged;
      const { read, state } = staged;
      const { receipt } = read;
      const { context } = state;
      const nowMs = this.#timeOf(staged);
      const values = state.live.filter(({ expiresAt }) => !hasExpired(expiresAt, nowMs));
      if (values.length === 0) return { kind: 'missing', context, receipt };
      const merge = read.kind === 'found' && !state.isWritten ? read.merge : undefined;
      return { kind: 'found', values, merge, context, receipt };
    });
  }

  write(request: WriteRequest): MaybePromise<WriteOutcome> {
    return thenOrNow(this.#load(request.key), (staged) => {
      return 'kind' in staged ? { ...staged, kind: 'not-applied' } : this.#write(staged, request);
    });
  }

  /** Pages can be read only on the leader. */
  onLeader(): never {
    this.needsLeader = true;
    throw DECLINED;
  }

  prepare(): undefined {
    return undefined;
  }

  /**
   * Returns the transaction that commits the writes, or undefined if there is nothing to check.
   * Throws VALUE_TOO_LARGE, or the error of a rejected read.
   */
  toCommit(): CommitMessage | undefined {
    if (this.#readError !== undefined) throw this.#readError;
    this.#hold(0);
    const all = [...this.#keys.values()];
    const changes = all.map(({ state }) => changeOf(state));
    // Even a single read is checked, because a quorum may show an entry that is still being
    // applied.
    if (all.length === 0) return undefined;
    const versions = all.map(({ key, read }) => {
      return { key, version: versionOf(read), context: read.context };
    });
    const slot = this.#slot as Slot;
    const otherSlot = this.#otherSlot;
    return { kind: 'commit', slot, otherSlot, wordCount: 3 * all.length, versions, changes };
  }

  /** Reads a key from a quorum, even if the keyspace reads fewer replicas, unless it is loaded. */
  #load(key: Buffer): MaybePromise<StagedKey | NoResponse> {
    const name = key.toString('latin1');
    const known = this.#keys.get(name);
    if (known !== undefined) return known;
    const refusal = this.refusalOf(slotOf(key));
    if (refusal !== undefined) throw refusal;
    if (this.#keys.size >= this.#keyCountMax) throw DECLINED;
    const { keyspace } = this.#options;
    const request = { keyspace: keyspace.number, key, r: consistentReadLevel(keyspace) };
    const reading = thenOrNow(this.#ready, () => this.#readQuorum(request));
    return thenOrNow(reading, (read) => {
      if (read.kind === 'no-answer') return (this.unread = read);
      return this.#keys.get(name) ?? this.#add(name, key, read);
    });
  }

  #readQuorum(request: GetRequest): MaybePromise<GetOutcome> {
    const fail = (thrown: unknown): never => {
      this.#readError ??= thrown;
      throw thrown;
    };
    try {
      const reading = this.#options.store.get(request);
      return reading instanceof Promise ? reading.catch(fail) : reading;
    } catch (thrown) {
      return fail(thrown);
    }
  }

  #add(name: string, key: Buffer, read: KnownOutcome): StagedKey {
    const live = read.kind === 'found' ? read.values : [];
    this.#hold(bytesOfValues(live));
    const staged = { key, read, state: { live, context: read.context, isWritten: false } };
    this.#keys.set(name, staged);
    return staged;
  }

  #write(staged: StagedKey, { condition, context: seen, ...rest }: WriteRequest): WriteOutcome {
    this.#hold(0);
    const { read, state } = staged;
    if (state.live.some(({ isCollection }) => isCollection)) this.onLeader();
    // Staged writes do not appear in a context, so contexts are compared by identity.
    const isUnchanged = condition === 'unchanged' && seen === state.context;
    if (condition === 'unchanged' && !isUnchanged) {
      return { kind: 'condition-failed', previous: state.live[0] };
    }
    const request = { ...rest, condition: isUnchanged ? undefined : condition };
    const siblings = state.live.map((value) => ({ ...value, isTombstone: false }));
    const object = { context: read.context, siblings };
    const decision = decide(this.#options.keyspace, object, request, this.#timeOf(staged));
    if (decision.kind === 'condition-failed') {
      const isDelete = request.change.kind === 'delete' && condition === undefined;
      if (isDelete) this.#setState(staged, { ...state, live: [], isWritten: true });
      return decision;
    }
    const time = ++this.#writeCount;
    const dot = { actor: 0, counter: time } as LiveValue['dot'];
    const { value, expiresAt, previous } = decision;
    this.#hold(value.length - (state.isWritten ? bytesOfValues(state.live) : 0));
    const live = decision.isTombstone ? [] : [{ value, expiresAt, dot, time }];
    const context = [...read.context];
    this.#setState(staged, { live, context, isWritten: true });
    return { kind: 'ok', dot, context, previous, receipt: NO_RECEIPT };
  }

  #setState(staged: StagedKey, state: KeyState): void {
    if (this.#undo?.has(staged) === false) this.#undo.set(staged, staged.state);
    staged.state = state;
  }

  /**
   * Returns the time against which the key's values expire. It stays before the expiry of the
   * values that were read, because the reading node's clock decides that they are live, and the
   * local clock may be ahead.
   */
  #timeOf({ read }: StagedKey): number {
    const values = read.kind === 'found' ? read.values : [];
    const expiries = values.flatMap(({ expiresAt }) => (expiresAt === 0 ? [] : [expiresAt - 1]));
    return Math.min(this.nowMs(), ...expiries);
  }

  /** Counts additional value bytes. Throws VALUE_TOO_LARGE if the limit is or ever was exceeded. */
  #hold(bytes: number): void {
    if (this.#heldBytes <= commandLimits().heldBytesMax) this.#heldBytes += bytes;
    checkHeldBytes(this.#heldBytes);
  }
}

function changeOf({ live: [live], isWritten }: KeyState): CommittedChange | undefined {
  if (!isWritten) return undefined;
  if (live === undefined) return { kind: 'delete' };
  return { kind: 'put', value: live.value, expiresAt: live.expiresAt };
}

function bytesOfValues(values: readonly LiveValue[]): number {
  return values.reduce((sum, { value }) => sum + value.length, 0);
}
