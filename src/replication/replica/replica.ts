// The local copies of keys. The coordinator reads and writes them, and merges copies that other
// nodes send. Only one writer at a time holds a key's lock, under which it reads the old object,
// decides and writes. The lock is released as soon as the engine has accepted the bytes, before
// they are durable, so that a frequently written key does not cost one fdatasync per write.
//
// Invariants:
//
// - A dot is created under the key lock, from a counter that this incarnation never reuses. Within
//   one key, this actor has therefore seen all its own earlier dots.
// - A read returns only data that is as durable as the keyspace requires. With `fsync`, it never
//   returns data that a power failure could undo.
// - A copy never loses causal history: a new object covers everything that the old object covered.

import { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { ATOMIC_KEYS_RELEASE } from '../../base/release.ts';
import { hasCounter, withClosedContext } from '../../causality/counter.ts';
import { type Dot, isSameDot } from '../../causality/dot.ts';
import { type HybridTime, observe, tick } from '../../causality/hybrid-clock.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import type { PlainObject } from '../../causality/plain-object.ts';
import { trimmed } from '../../causality/pruning.ts';
import { EMPTY_OBJECT, liveSiblings } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import {
  descends,
  EMPTY_VECTOR,
  type VersionVector,
  withDot,
} from '../../causality/version-vector.ts';
import { isPagedString } from '../../datatypes/envelope.ts';
import type { Clock } from '../../host/host.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { type Keyspace, mergeCopies } from '../../protocol/keyspace.ts';
import type { StoreReport } from '../../protocol/messages/messages.ts';
import { anchoredIdAt, isPage, isPageSpan } from '../../protocol/page-keys.ts';
import type { LiveValue, WriteRequest } from '../../protocol/request.ts';
import type { Engine, KeySpan, Written } from '../../storage/engine.ts';
import type { Stored } from '../../storage/engine-key.ts';
import { judgePut } from '../register/put-rules.ts';
import { readsMajority } from '../register/split-rules.ts';
import {
  type Decision,
  decide,
  decideOnStaleCopy,
  orderOf,
  type ReadCoverage,
  usesPreviousValue,
} from './change.ts';
import {
  CopyWriter,
  isUnwritten,
  NO_HINTS,
  type ObjectChange,
  type ObjectCounters,
  ObjectSizeMonitor,
  type PageListener,
  type SizeListener,
  type StorageOptions,
} from './copy-writer.ts';
import { withEndedHashExpired } from './expiry/expiring-head.ts';
import { ExpiryMarks } from './expiry/expiry-marks.ts';
import type { Hint, HintStore, NeededHint } from './hint-store.ts';
import { KeyListeners } from './key-listeners.ts';
import { KeyLocks } from './key-locks.ts';
import { KeyMarks } from './key-marks.ts';
import { type Author, encodeChecked, mayOrder, nextObject, replacement } from './next-object.ts';
import type { OwnActor } from './own-actor.ts';
import { isErasable, type PurgeWatermarks } from './purge-watermarks.ts';
import type { ReplicaContext } from './replica-context.ts';
import { type PendingPut, TentativePuts } from './tentative-puts.ts';
import { type SlotRecord, WrittenSlots } from './written-slots.ts';

/** A write that this node coordinated and applied to its local copy. */
export interface LocallyAppliedWrite {
  readonly kind: 'minted';
  readonly dot: Dot;
  readonly context: VersionVector;
  /** The whole encoded object after the write, as sent to the other primaries. */
  readonly object: Buffer;
  readonly previous: LiveValue | undefined;
  /** Resolves when the write is as durable as the keyspace requires; see Written.durable. */
  readonly durable: Promise<void>;
}

/** A write that has been decided but not stored yet, with its resulting object. */
interface PreparedWrite {
  readonly kind: 'ready';
  readonly dot: Dot;
  readonly previous: LiveValue | undefined;
  readonly step: ObjectChange;
}

export type Refusal = Extract<Decision, { kind: 'condition-failed' }>;

/** The write reached the head of the queue for its key after the deadline. Nothing was written. */
export interface TooLate {
  readonly kind: 'too-late';
}

/** Confirms that all `primaries` hold exactly the object with the context `confirmed`. */
export interface Confirmation {
  readonly confirmed: VersionVector;
  /** The node numbers of the primaries. */
  readonly primaries: readonly number[];
}

/** The features that a write may use, and the read guarantees that it may rely on. */
export interface VersionOptions {
  /** Whether the write may make the value a counter. */
  readonly mayCount?: boolean;
  /** Whether the write may get an origin (causality/origin.ts). Otherwise it is ordered by time. */
  readonly mayDerive?: boolean;
  /** The coverage of the read that preceded the write. Defaults to `all`. */
  readonly coverage?: ReadCoverage;
  /** The result of that read with the bytes of its paged strings (strings/string-assembly.ts). */
  readonly assembled?: StoredObject;
  /** The verdict that a repeated put must exceed, however far ahead of this node's clock. */
  readonly afterTime?: HybridTime | undefined;
  /** The local copy is tentative until this outcome is known. */
  readonly tentativeUntil?: PendingPut;
}

interface ImmediateWrite extends Pick<WriteRequest, 'change'> {
  readonly stored: Stored | undefined;
}

export interface ReplicaWriteOptions extends VersionOptions {
  /** Monotonic time after which the write is not applied. */
  readonly deadlineMs: number;
  /** Node numbers for which hints are stored together with the object. */
  readonly targets: readonly number[];
}

/** Identifies the write that makes a local copy durable: see Replica.whenKept(). */
export interface WriteDurability {
  /** Sequence number of the write that produced the current state of the copy. */
  readonly sequence: number;
  /** Resolves when that write is durable; undefined if nothing had to be written. */
  readonly durable: Promise<void> | undefined;
}

/** The state of this copy after a merge. */
export type MergeResult = WriteDurability & StoreReport;

/** Describes a change to a local copy. */
export interface CopyChange {
  readonly keyspace: KeyspaceNumber;
  /** The changed key. Valid only during the callback. */
  readonly key: Buffer;
  /**
   * `actor` and `counter` are the dot of the write that produced the copy. Both are 0 if no single
   * write produced it.
   */
  readonly actor: number;
  readonly counter: number;
}

const NEEDS_MAJORITY = new KvorumError(
  'NOT_ENOUGH_REPLICAS',
  'a collection can be changed only while a majority of its replicas is reachable',
  'Nothing was written. It is safe to retry.',
);

const STRING_CHANGED = new KvorumError(
  'NOT_ENOUGH_REPLICAS',
  'a leader that this node cannot reach is editing the string',
  'Nothing was written. It is safe to retry.',
);

const TOO_LATE: TooLate = { kind: 'too-late' };

export class Replica {
  /**
   * Called synchronously for every change to a local copy, whatever its cause. An `undefined`
   * argument means all keys (a flush). Unset while there are no listeners.
   */
  onChange: ((change: CopyChange | undefined) => void) | undefined;
  /**
   * Called for each incoming copy of an absent key whose context does not include the purge
   * watermark.
   */
  onWidened: ((at: KeyAt) => void) | undefined;
  readonly marks: KeyMarks;
  readonly expiryMarks: ExpiryMarks;
  readonly tentative: TentativePuts;
  readonly listeners = new KeyListeners();
  readonly #engine: Engine;
  readonly #clock: Clock;
  readonly #view: ClusterView;
  readonly #actor: OwnActor;
  readonly #hints: HintStore;
  readonly #watermarks: PurgeWatermarks;
  readonly #writer: CopyWriter;
  readonly #keyLocks = new KeyLocks();
  /** Keeps the order of the writes that wait for a mark. The applying needs the key lock itself. */
  readonly #waitingWrites = new KeyLocks();
  readonly #watch: ObjectSizeMonitor;
  readonly #writtenSlots = new WrittenSlots();
  readonly #author: Author = {
    nextDot: () => this.#actor.nextDot(),
    nextTime: () => this.nextTime(),
  };
  /** Gives the successor of a version the smallest time that follows that version. */
  readonly #successorAuthor: Author = { nextDot: this.#author.nextDot, nextTime: () => 0 };
  #time: HybridTime = 0;

  constructor(context: ReplicaContext) {
    this.marks = new KeyMarks(context);
    this.expiryMarks = new ExpiryMarks(context);
    this.tentative = new TentativePuts(context);
    this.#engine = context.engine;
    this.#clock = context.clock;
    this.#view = context.view;
    this.#actor = context.actor;
    this.#hints = context.hints;
    this.#watermarks = context.watermarks;
    this.#writer = new CopyWriter(context);
    this.#watch = new ObjectSizeMonitor(context.log);
    this.observeTime(context.engine.newestTime());
  }

  /** The latest hybrid time that this node knows. It is sent with every message. */
  get time(): HybridTime {
    return this.#time;
  }

  get counters(): ObjectCounters {
    return this.#watch.counters;
  }

  observeTime(remote: HybridTime): void {
    if (remote > this.#time) this.#time = observe(this.#time, remote, this.#clock.wallMs());
  }

  /**
   * Like observeTime(), for a copy written at `time`. Ignores linearizable keyspaces, whose
   * timestamps encode a term: after rapid leader changes, terms run far ahead of all clocks
   * (causality/position.ts).
   */
  observeCopy({ isLinearizable }: Keyspace, time: HybridTime): void {
    if (!isLinearizable) this.observeTime(time);
  }

  /** Returns the timestamp for a new write by this node. */
  nextTime(): HybridTime {
    this.#time = tick(this.#time, this.#clock.wallMs());
    return this.#time;
  }

  /** Whether no writer holds the key's lock. */
  isFree(key: KeySpan): boolean {
    return this.#keyLocks.isFree(key);
  }

  /** Whether a plain write of the key would have to wait for the log, or behind such a write. */
  isAwaitingLog(key: KeySpan): boolean {
    return this.marks.isMarked(key) || !this.#waitingWrites.isFree(key);
  }

  reportSizesTo(listener: SizeListener | undefined): void {
    this.#writer.sizes = listener;
  }

  reportPagesTo(listener: PageListener): void {
    this.#writer.pages = listener;
  }

  /** Whether a change must go through this class, because noteWritten() would not suffice. */
  needsDecoded(before: PlainObject | undefined, after: PlainObject): boolean {
    return this.#writer.needsDecoded(before, after);
  }

  /** Records a write that did not go through this class. */
  noteWritten(at: KeySpan, before: PlainObject | undefined, written: PlainObject): void {
    this.#writtenSlots.note(at);
    if (isPageSpan(at)) {
      this.#writer.pages?.notePage(at, anchoredIdAt(at.bytes, at.from));
      return;
    }
    if (this.listeners.hasSlot(at)) this.listeners.notify(at, at.view());
    this.#writer.sizes?.recordFastPathWrite(at, before, written);
    const { dotActor: actor, dotCounter: counter } = written;
    this.onChange?.({ keyspace: at.keyspace, key: at.view(), actor, counter });
  }

  /**
   * Returns the encoded copy once it is as durable as the keyspace requires. Rejects if it cannot
   * become durable.
   */
  read(keyspace: Keyspace, at: KeyAt): MaybePromise<Buffer | undefined> {
    const stored = this.#engine.get(at);
    if (keyspace.durability === 'interval') return thenOrNow(stored, bytesOf);
    if (stored instanceof Promise) return stored.then((found) => this.#whenDurable(found));
    return this.#whenDurable(stored);
  }

  /**
   * Applies a write to the local copy as its coordinator. If the deadline passes first, the write
   * is never applied. Throws or rejects with HINTS_FULL and the errors of Engine.write and
   * checkObjectGrowth. The write follows the logged writes that have marked the key.
   */
  write(
    keyspace: Keyspace,
    at: KeyAt,
    request: WriteRequest,
    writeOptions: ReplicaWriteOptions,
  ): MaybePromise<LocallyAppliedWrite | Refusal | TooLate> {
    const write = () => this.#write(keyspace, at, request, writeOptions);
    // The verdicts cover the marks that matter, and a leader may be waiting for the repetition.
    if (writeOptions.afterTime !== undefined) return write();
    const isReady = this.marks.whenApplied(at)?.then(
      () => true,
      () => false,
    );
    return this.#waitingWrites.take(at, () => {
      return isReady === undefined ? write() : isReady.then((is) => (is ? write() : TOO_LATE));
    });
  }

  #write(
    keyspace: Keyspace,
    at: KeyAt,
    request: WriteRequest,
    writeOptions: ReplicaWriteOptions,
  ): MaybePromise<LocallyAppliedWrite | Refusal | TooLate> {
    if (request.context !== undefined) this.learnContext(request.context);
    if (this.#actor.isStale) return this.#writeRenewed(keyspace, at, request, writeOptions);
    const result = this.#withKeyLockAndHints(writeOptions.targets, at, (before, neededHints) => {
      // While the old value was read, another node may have shown that this actor is stale.
      if (this.#actor.isStale) return undefined;
      if (this.#clock.monotonicMs() >= writeOptions.deadlineMs) return TOO_LATE;
      return this.#applyWrite(keyspace, at, request, before, neededHints, writeOptions);
    });
    const renewed = () => this.#writeRenewed(keyspace, at, request, writeOptions);
    if (!(result instanceof Promise)) return result ?? renewed();
    return result.then((each) => each ?? renewed());
  }

  /**
   * Applies a write synchronously over `stored`, which the caller has just read while the key was
   * unlocked. Returns undefined if the write could not be decided; write() then waits or reports
   * the reason.
   */
  tryWrite(
    keyspace: Keyspace,
    at: KeyAt,
    { change, stored }: ImmediateWrite,
  ): LocallyAppliedWrite | Refusal | undefined {
    try {
      const request = { keyspace: at.keyspace, key: at.key, change };
      return this.#applyWrite(keyspace, at, request, stored, NO_HINTS, {});
    } catch (error) {
      if (error instanceof KvorumError) return undefined;
      throw error;
    }
  }

  /**
   * Deletes exactly the version that this node holds, if `mayEvict` accepts it. The tombstone is
   * ordered directly after that version. Throws or rejects with the errors of Engine.write.
   */
  evict(
    keyspace: Keyspace,
    at: KeyAt,
    mayEvict: (object: StoredObject) => boolean,
  ): MaybePromise<LocallyAppliedWrite | undefined> {
    return this.#withKeyLock(at, (stored) => {
      if (stored === undefined) return undefined;
      const before = decodeObject(stored.value);
      if (this.learnContext(before.context) || this.#actor.isStale) return undefined;
      if (!mayEvict(before)) return undefined;
      const { dot, object } = nextObject(keyspace, before, replacement(before, undefined), {
        author: this.#successorAuthor,
        order: mayOrder(keyspace, before, true) ? 'derived' : undefined,
        mayCount: false,
        purgedTime: this.#watermarks.coveredTime(at),
        nowMs: this.#view.wallMs(),
      });
      for (const { time } of object.siblings) this.observeTime(time);
      const step = { before, after: object, encoded: encodeObject(object) };
      const ready = { kind: 'ready', dot, previous: undefined, step } as const;
      return this.#toAppliedWrite(keyspace, ready, this.#put(keyspace, at, step));
    });
  }

  /**
   * Removes the siblings with the given dots, by a write that has a dot but adds no sibling.
   * Returns undefined if no sibling would remain or this actor must be replaced first. Throws the
   * errors of Engine.write.
   */
  discard(
    keyspace: Keyspace,
    at: KeyAt,
    dots: readonly Dot[],
  ): MaybePromise<LocallyAppliedWrite | undefined> {
    return this.#withKeyLock(at, (stored) => {
      const before = this.objectOf(at, stored?.value);
      const siblings = before.siblings.filter(({ dot }) => !dots.some((d) => isSameDot(d, dot)));
      if (siblings.length === 0 || this.#actor.isStale) return undefined;
      const dot = this.#actor.nextDot();
      const after = { context: trimmed(withDot(before.context, dot), siblings), siblings };
      const step = { before, after, encoded: encodeObject(after) };
      const ready = { kind: 'ready', dot, previous: undefined, step } as const;
      return this.#toAppliedWrite(keyspace, ready, this.#put(keyspace, at, step));
    });
  }

  /**
   * Merges `incoming` into the local copy. The result is visible immediately; use whenKept() to
   * wait for durability.
   */
  merge(
    keyspace: Keyspace,
    at: KeyAt,
    incoming: Buffer,
    options?: StorageOptions,
  ): MaybePromise<MergeResult> {
    return this.#withKeyLock(at, (before) => {
      return this.#mergeInto(keyspace, at, incoming, before, NO_HINTS, options);
    });
  }

  givesVerdicts({ conflictRule }: Keyspace): boolean {
    return conflictRule === 'latest' && this.#view.hasRelease(ATOMIC_KEYS_RELEASE);
  }

  /** Like merge(), with a hint for the node numbered `target`. Also rejects with HINTS_FULL. */
  mergeFor(
    target: number,
    keyspace: Keyspace,
    at: KeyAt,
    incoming: Buffer,
  ): MaybePromise<MergeResult> {
    return this.#withKeyLockAndHints([target], at, (before, neededHints) => {
      return this.#mergeInto(keyspace, at, incoming, before, neededHints);
    });
  }

  /**
   * Stores hints that node number `target` is missing these copies. The hints do not count toward
   * W, so any hint that the engine rejects is left to anti-entropy.
   */
  async addHints(target: number, copies: Iterable<KeyAt>): Promise<void> {
    try {
      for (const at of copies) await this.#addHint(target, at);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  #addHint(target: number, at: KeyAt): MaybePromise<void> {
    return this.#keyLocks.take(at, () => {
      return thenOrNow(this.#hints.hintFor(target, at), (needed) => {
        if (isUnwritten(needed)) this.#writer.putHints(this.#time, [needed]);
      });
    });
  }

  /** Must precede the read of the copy that is delivered. See HintStore.beginDelivery(). */
  beginHintDelivery(hint: Hint): MaybePromise<void> {
    return this.#keyLocks.take(hint.at, () => this.#hints.beginDelivery(hint));
  }

  /**
   * Removes `hint` after its recipients have acknowledged copies with `contexts`, unless the local
   * copy has writes that a recipient is missing. Returns whether the hint was removed. `others`
   * lists the other nodes for which this node may have hints for the key; if it has no such hints,
   * the local copy is removed too. If `others` is undefined, this node is a primary of the key and
   * keeps its copy. Then later writes count only if they have relied on the hint: the others reach
   * the recipients in the usual way, and a key that is written all the time always has some.
   */
  removeDeliveredHint(
    hint: Hint,
    contexts: readonly VersionVector[],
    others: readonly number[] | undefined,
  ): MaybePromise<boolean> {
    const { at } = hint;
    return this.#keyLocks.take(at, async () => {
      const stored = await this.#engine.get(at);
      const object = stored && decodeObject(stored.value);
      const own = object?.context ?? EMPTY_VECTOR;
      const isComplete = contexts.every((context) => descends(context, own));
      if (!isComplete && (others !== undefined || this.#hints.isRenewed(hint))) return false;
      const isKept = others === undefined || (await this.#hasHints(others, at));
      if (!isKept && object !== undefined) await this.#actor.renewIfInContext(object.context);
      this.#writer.removeHint(hint, isKept ? undefined : object, this.#time);
      return true;
    });
  }

  async #hasHints(targets: readonly number[], at: KeyAt): Promise<boolean> {
    for (const target of targets) if ((await this.#hints.sequenceOf(target, at)) > 0) return true;
    return false;
  }

  /** Decodes a stored copy. For an absent key, returns the object that the watermark implies. */
  objectOf(at: SlotAt, stored: Buffer | undefined): StoredObject {
    return stored === undefined ? this.#watermarks.objectAt(at) : decodeObject(stored);
  }

  /**
   * Erases the key if it has no live value at the wall-clock time `nowMs` and the slot's purge
   * watermark covers its context. Returns whether the key was erased. If the copy is kept, `onKept`
   * receives it under the key lock. Throws or rejects with the errors of Engine.write.
   */
  erase(at: KeyAt, nowMs: number, onKept: (object: StoredObject) => void): MaybePromise<boolean> {
    return this.#withKeyLock(at, (stored) => {
      if (stored === undefined) return false;
      const object = decodeObject(stored.value);
      const mayErase = isErasable(object, this.#watermarks.watermarkOf(at), nowMs);
      if (mayErase) this.#writer.remove(at, object, this.#time);
      else onKept(object);
      return mayErase;
    });
  }

  /**
   * Makes an absent key appear among the changes of the engine. Throws or rejects with the errors
   * of Engine.write.
   */
  recordRemoval(at: KeyAt): MaybePromise<void> {
    return this.#withKeyLock(at, (stored) => {
      if (stored === undefined) this.#engine.write([{ ...at, kind: 'removal', growth: 0 }]);
    });
  }

  /** Starts to record the writes to the keyspace, or to one of its slots, until endRecord(). */
  beginRecord(keyspace: KeyspaceNumber, onlySlot?: Slot): SlotRecord {
    return this.#writtenSlots.begin(keyspace, onlySlot);
  }

  /** Returns the recorded slots plus the slots with a write in progress. */
  slotsWritten({ keyspace, slots }: SlotRecord): ReadonlySet<Slot> {
    return slots.union(this.lockedSlots(keyspace));
  }

  /** Like SlotRecord.keysIn(), after adding the keys with a write in progress to the record. */
  keysWritten(record: SlotRecord, slot: Slot): Buffer[] | undefined {
    const at = { keyspace: record.keyspace, slot };
    for (const key of this.#keyLocks.lockedKeys(at)) record.note({ ...at, key });
    return record.keysIn(slot);
  }

  endRecord(record: SlotRecord): void {
    this.#writtenSlots.end(record);
  }

  /**
   * Returns the slots with a write in progress. Such a write relies on the state that it has read.
   */
  lockedSlots(keyspace: KeyspaceNumber): ReadonlySet<Slot> {
    return this.#keyLocks.lockedSlots(keyspace);
  }

  /**
   * Resolves when a copy is as durable as the keyspace requires. Returns undefined if it is already
   * durable.
   */
  whenKept(
    { durability }: Keyspace,
    { durable, sequence }: Partial<WriteDurability> & Pick<WriteDurability, 'sequence'>,
  ): MaybePromise<void> {
    if (durability === 'interval') return undefined;
    if (durable !== undefined) return durable;
    if (sequence > this.#engine.durableSequence()) return this.#engine.whenDurable(sequence);
  }

  /**
   * Returns whether `context` has later dots of this node than the node itself remembers, which
   * means that its disk or clock was rolled back. New writes must neither cover the forgotten
   * writes nor be covered by them, so the node continues as a new actor that is later than all its
   * earlier actors.
   */
  learnContext(context: VersionVector): boolean {
    return this.#actor.learn(context);
  }

  /**
   * Shortens the context of a copy after all primaries have confirmed that they hold exactly this
   * object. Returns the new encoded object; undefined if the copy has changed since or nothing can
   * be shortened.
   */
  closeIncarnations(
    keyspace: Keyspace,
    at: KeyAt,
    { confirmed, primaries }: Confirmation,
  ): MaybePromise<Buffer | undefined> {
    return this.#withKeyLock(at, (stored) => {
      if (stored === undefined) return undefined;
      const before = decodeObject(stored.value);
      const { context } = before;
      if (!descends(confirmed, context) || !descends(context, confirmed)) return undefined;
      const after = withClosedContext(before, primaries);
      if (after === before) return undefined;
      const encoded = encodeObject(after);
      this.#put(keyspace, at, { before, after, encoded });
      this.counters.contextsClosed += 1;
      return encoded;
    });
  }

  #whenDurable(stored: Stored | undefined): MaybePromise<Buffer | undefined> {
    if (stored === undefined) return undefined;
    if (stored.sequence <= this.#engine.durableSequence()) return stored.value;
    return this.#engine.whenDurable(stored.sequence).then(() => stored.value);
  }

  /** Reads the stored object and runs `act` on it under the key lock. */
  #withKeyLock<T>(at: KeyAt, act: (before: Stored | undefined) => T): MaybePromise<T> {
    return this.#keyLocks.take(at, () => thenOrNow(this.#engine.get(at), act));
  }

  /**
   * Like #withKeyLock(), but also looks up the hints for `targets`. Throws or rejects with
   * HINTS_FULL.
   */
  #withKeyLockAndHints<T>(
    targets: readonly number[],
    at: KeyAt,
    act: (before: Stored | undefined, neededHints: readonly NeededHint[]) => T,
  ): MaybePromise<T> {
    if (targets.length === 0) return this.#withKeyLock(at, (before) => act(before, NO_HINTS));
    this.#writtenSlots.note(at);
    return this.#keyLocks.take(at, async () => {
      const neededHints: NeededHint[] = [];
      for (const target of targets) neededHints.push(await this.#hints.hintFor(target, at));
      return act(await this.#engine.get(at), neededHints);
    });
  }

  /**
   * Decides a write and applies it locally. Returns undefined if this actor must be replaced first.
   */
  #applyWrite(
    keyspace: Keyspace,
    at: KeyAt,
    request: WriteRequest,
    stored: Stored | undefined,
    neededHints: readonly NeededHint[],
    options: VersionOptions,
  ): LocallyAppliedWrite | Refusal | undefined {
    const ready = this.#prepare(keyspace, at, request, stored, options);
    if (ready === undefined || ready.kind === 'condition-failed') return ready;
    const written = this.#put(keyspace, at, ready.step, neededHints);
    if (options.tentativeUntil !== undefined) this.tentative.add(at, options.tentativeUntil);
    return this.#toAppliedWrite(keyspace, ready, written);
  }

  #toAppliedWrite(
    { durability }: Keyspace,
    { dot, step, previous }: PreparedWrite,
    written: Written,
  ): LocallyAppliedWrite {
    const durable = durability === 'interval' ? IN_MEMORY : written.durable;
    const { context } = step.after;
    return { kind: 'minted', dot, context, object: step.encoded, previous, durable };
  }

  /** Decides a write and builds the resulting object without storing it. */
  #prepare(
    keyspace: Keyspace,
    at: KeyAt,
    request: WriteRequest,
    stored: Stored | undefined,
    { mayCount = false, mayDerive = false, coverage = 'all', assembled, afterTime }: VersionOptions,
  ): PreparedWrite | Refusal | undefined {
    const known = this.objectOf(at, stored?.value);
    if (this.learnContext(known.context)) return undefined;
    const decideOn = coverage === 'all' ? decide : decideOnStaleCopy;
    const whole = assembled === undefined ? known : withAssembledStrings(known, assembled);
    const shown = withEndedHashExpired(whole, this.#view.wallMs());
    const decision = decideOn(keyspace, shown, request, this.#view.wallMs());
    const { previous } = decision;
    const isPaged = previous !== undefined && isPagedString(previous);
    // The log has written the string after the read.
    if (isPaged && usesPreviousValue(request)) throw STRING_CHANGED;
    if (decision.kind === 'condition-failed') return decision;

    // The merge of counters keeps either text of one base, so the bytes of a head need a new base.
    const effect = whole !== known && hasCounter(known) ? undefined : decision.effect;
    // Only a write with a context may leave siblings in place.
    const replaced = request.context === undefined ? shown : known;
    // This copy may be stale, and an old head must never be written again.
    const rewritten = request.context === undefined || known.siblings.length === 1 ? whole : known;
    const isHeadUsed =
      effect === 'expire'
        ? liveSiblings(rewritten, this.#view.wallMs()).some((each) => each.isCollection)
        : previous?.isCollection && !isPaged;
    if (isHeadUsed && request.change.kind !== 'put') throw NEEDS_MAJORITY;
    // The client has read a version that this copy is missing, and a derived write would lose to
    // that version.
    const isInputMissing = effect === undefined && isVersionMissing(known, request.context);
    const wanted = orderOf(request, previous, coverage);
    const order = isInputMissing ? 'blind' : wanted;
    if (wanted === 'derived' && previous !== undefined && !decision.isTombstone) {
      this.#writtenSlots.noteDerivedWrite(at.keyspace);
    }
    const write = effect === decision.effect ? decision : { ...decision, effect };
    // An expiry change carries the old value, so it must lose to whatever a leader has written.
    const yieldsToLeader = decision.effect === 'expire' && readsMajority(keyspace);
    const { dot, object } = nextObject(keyspace, replaced, write, {
      afterTime,
      author: yieldsToLeader ? this.#successorAuthor : this.#author,
      order: mayOrder(keyspace, known, mayDerive) ? order : undefined,
      mayCount,
      purgedTime: this.#watermarks.coveredTime(at),
      nowMs: this.#view.wallMs(),
    });
    if (yieldsToLeader) for (const { time } of object.siblings) this.observeTime(time);
    const bytes = whole === known ? (stored?.value.length ?? 0) : encodeObject(whole).length;
    const sizeBefore = { siblings: known.siblings.length, bytes };
    const encoded = encodeChecked(keyspace, object, sizeBefore);
    const before = stored === undefined ? EMPTY_OBJECT : known;
    return { kind: 'ready', dot, previous, step: { before, after: object, encoded } };
  }

  #mergeInto(
    keyspace: Keyspace,
    at: KeyAt,
    incoming: Buffer,
    stored: Stored | undefined,
    neededHints: readonly NeededHint[],
    options?: StorageOptions,
  ): MergeResult {
    const theirs = decodeObject(incoming);
    for (const { time } of theirs.siblings) this.observeCopy(keyspace, time);
    this.learnContext(theirs.context);
    const ours = this.objectOf(at, stored?.value);
    const merged = mergeCopies(keyspace, ours, theirs);
    const { context } = merged;
    const verdict = this.givesVerdicts(keyspace) ? judgePut(theirs, merged) : undefined;
    // An absent key needs no stored object, even if its context has grown.
    const isNew = stored === undefined ? merged.siblings.length > 0 : merged !== ours;
    if (!isNew && !neededHints.some(isUnwritten)) {
      const sequences = neededHints.map(({ sequence }) => sequence);
      const sequence = Math.max(stored?.sequence ?? 0, ...sequences);
      return { context, verdict, sequence, durable: undefined };
    }
    if (stored === undefined && merged !== theirs) this.onWidened?.(at);
    const encoded = merged === theirs ? incoming : encodeObject(merged);
    const before = stored === undefined ? EMPTY_OBJECT : ours;
    const excerpt = encoded === incoming ? options?.excerpt : undefined;
    const step = { before, after: merged, encoded, excerpt, use: options?.use };
    const { sequence, durable } = isNew
      ? this.#put(keyspace, at, step, neededHints)
      : this.#writer.putHints(this.#time, neededHints);
    return { context, verdict, sequence, durable };
  }

  #put(keyspace: Keyspace, at: KeyAt, step: ObjectChange, neededHints = NO_HINTS): Written {
    this.#noteStep(keyspace, at, step);
    return this.#writer.put(at, step, this.#time, neededHints);
  }

  #noteStep(keyspace: Keyspace, at: KeyAt, { before, after }: ObjectChange): void {
    this.#writtenSlots.note(at);
    this.#watch.note(keyspace, at, before, after);
    if (this.listeners.hasSlot(at)) this.listeners.notify(at, at.key);
    if (this.onChange === undefined || isPage(at)) return;
    const [last, ...others] = after.siblings;
    const { actor = 0, counter = 0 } = others.length > 0 ? {} : (last?.dot ?? {});
    this.onChange({ keyspace: at.keyspace, key: at.key, actor, counter });
  }

  #writeRenewed(
    keyspace: Keyspace,
    at: KeyAt,
    request: WriteRequest,
    writeOptions: ReplicaWriteOptions,
  ) {
    return this.#actor.renewed().then(() => this.#write(keyspace, at, request, writeOptions));
  }
}

const IN_MEMORY: Promise<void> = Promise.resolve();

function withAssembledStrings(known: StoredObject, assembled: StoredObject): StoredObject {
  const siblings = known.siblings.map((sibling) => {
    const whole = assembled.siblings.find(({ dot }) => isSameDot(dot, sibling.dot));
    if (whole === undefined || !isPagedString(sibling)) return sibling;
    return { ...sibling, value: whole.value, isCollection: undefined };
  });
  return { context: known.context, siblings };
}

function isVersionMissing(known: StoredObject, read: VersionVector = EMPTY_VECTOR): boolean {
  return known.siblings.length > 0 && !descends(known.context, read);
}

function bytesOf(stored: Stored | undefined): Buffer | undefined {
  return stored?.value;
}
