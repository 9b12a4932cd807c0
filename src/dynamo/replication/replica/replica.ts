// The local copies of keys. The coordinator reads and writes them, and merges copies that other
// nodes send. Only one writer at a time holds a key's lock, under which it reads the old object,
// decides and writes. The lock is released as soon as the engine has accepted the bytes, before
// they are durable, so that a frequently written key does not cost one fdatasync per write.
//
//   key-locks.ts ──► read ──► write-builder.ts, or merge ──► copy-observers.ts ──► copy-writer.ts
//
// Invariants:
//
// - A dot is created under the key lock, from a counter that this incarnation never reuses. Within
//   one key, this actor has therefore seen all its own earlier dots.
// - A read returns only data that is as durable as the keyspace requires. With `fsync`, it never
//   returns data that a power failure could undo.
// - A copy never loses causal history: a new object covers everything that the old object covered.

import { KvorumError } from '../../../base/errors.ts';
import type { Clock } from '../../../base/host/host.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type { Engine, KeySpan, SlotRange, Written } from '../../../parts/storage/engine.ts';
import type { Stored } from '../../../parts/storage/engine-key.ts';
import { withClosedContext } from '../../causality/counter.ts';
import type { Dot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT, type ObjectVersion } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { descends, type VersionVector } from '../../causality/version-vector.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { type Keyspace, mergeCopies } from '../../protocol/keyspace.ts';
import type { StoreReport } from '../../protocol/messages/messages.ts';
import type { LiveValue, WriteRequest } from '../../protocol/request.ts';
import type { ChangeSource } from '../register/lease-rules.ts';
import { judgePut } from '../register/put-rules.ts';
import { CopyObservers } from './copy-observers.ts';
import {
  CopyWriter,
  isUnwritten,
  NO_HINTS,
  type ObjectChange,
  type StorageOptions,
} from './copy-writer.ts';
import { ExpiryMarks } from './expiry/expiry-marks.ts';
import type { HintStore, NeededHint } from './hint-store.ts';
import { HintedCopies } from './hinted-copies.ts';
import { type Hold, KeyLocks } from './key-locks.ts';
import { KeyMarks } from './key-marks.ts';
import { LeaseTable } from './leases/lease-table.ts';
import type { OwnActor } from './own-actor.ts';
import { isErasable, type PurgeWatermarks } from './purge-watermarks.ts';
import { RunningLoads } from './recovery/running-loads.ts';
import { ReplicaClock } from './replica-clock.ts';
import type { ReplicaContext } from './replica-context.ts';
import { StaleWrites } from './stale-writes.ts';
import { type PendingPut, TentativePuts } from './tentative-puts.ts';
import {
  type PreparedWrite,
  type Refusal,
  type VersionOptions,
  WriteBuilder,
} from './write-builder.ts';
import { WrittenSlots } from './written-slots.ts';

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

/** The write got its turn after the deadline, or was refused. Nothing was written. */
export interface TooLate {
  readonly kind: 'too-late';
}

/** Confirms that all `primaries` hold exactly the object with the context `confirmed`. */
export interface Confirmation {
  readonly confirmed: VersionVector;
  /** The node numbers of the primaries. */
  readonly primaries: readonly number[];
}

interface ImmediateWrite extends Pick<WriteRequest, 'change'>, Pick<VersionOptions, 'isExclusive'> {
  readonly stored: Stored | undefined;
}

export interface ReplicaWriteOptions extends VersionOptions {
  /** Monotonic time after which the write is not applied. */
  readonly deadlineMs: number;
  /** Node numbers for which hints are stored together with the object. */
  readonly targets: readonly number[];
  /** Asked after all waits, just before the write gets its time (protocol/write-guard.ts). */
  readonly isRefused?: () => boolean;
  /** Returns a promise while a node that was paused does not know whether the client has left. */
  readonly whenResumed?: () => Promise<void> | undefined;
}

export interface MergeOptions extends StorageOptions {
  /** Without it, a merge that changes the copy ends the lease of its group. */
  readonly source?: ChangeSource | undefined;
}

interface Eviction {
  mayEvict(object: StoredObject): boolean;
  /** Resolves when the other replicas have the tombstone. */
  readonly replicated: PendingPut;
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

const TOO_LATE: TooLate = { kind: 'too-late' };
const IN_MEMORY: Promise<void> = Promise.resolve();

export class Replica {
  /**
   * Called for each incoming copy of an absent key whose context does not include the purge
   * watermark.
   */
  onWidened: ((at: KeyAt) => void) | undefined;
  readonly leases: LeaseTable;
  readonly marks: KeyMarks;
  readonly expiryMarks: ExpiryMarks;
  readonly tentative: TentativePuts;
  readonly hybridClock: ReplicaClock;
  readonly hinted: HintedCopies;
  readonly writtenSlots: WrittenSlots;
  readonly observers: CopyObservers;
  readonly loads: RunningLoads;
  readonly staleWrites = new StaleWrites();
  readonly #engine: Engine;
  readonly #clock: Clock;
  readonly #view: ClusterView;
  readonly #actor: OwnActor;
  readonly #hints: HintStore;
  readonly #watermarks: PurgeWatermarks;
  readonly #writer: CopyWriter;
  readonly #builder: WriteBuilder;
  readonly #keyLocks = new KeyLocks();
  /**
   * Orders the writes that wait for a logged write of their key to be applied. They cannot wait
   * under the key lock, because applying the logged write needs that lock.
   */
  readonly #waitingWrites = new KeyLocks();

  constructor(context: ReplicaContext) {
    this.leases = new LeaseTable(context);
    this.marks = new KeyMarks(context, this.leases);
    this.expiryMarks = new ExpiryMarks(context);
    this.tentative = new TentativePuts(context, this.leases);
    this.loads = new RunningLoads(context.clock);
    this.#engine = context.engine;
    this.#clock = context.clock;
    this.#view = context.view;
    this.#actor = context.actor;
    this.#hints = context.hints;
    this.#watermarks = context.watermarks;
    this.#writer = new CopyWriter(context);
    this.hybridClock = new ReplicaClock(context);
    this.writtenSlots = new WrittenSlots(this.#keyLocks);
    this.observers = new CopyObservers(context.log, this.#writer, this);
    this.#builder = new WriteBuilder(context, this);
    this.hinted = new HintedCopies(context, {
      keyLocks: this.#keyLocks,
      writer: this.#writer,
      clock: this.hybridClock,
    });
  }

  /** The latest hybrid time that this node knows. It is sent with every message. */
  get time(): HybridTime {
    return this.hybridClock.time;
  }

  /** Whether no writer holds the key's lock. */
  isFree(key: KeySpan): boolean {
    return this.#keyLocks.isFree(key);
  }

  /** See KeyLocks.hold(). */
  holdWrites(range: SlotRange): Hold {
    return this.#keyLocks.hold(range);
  }

  /** Whether a plain write of the key would have to wait for the log, or behind such a write. */
  isAwaitingLog(key: KeySpan): boolean {
    return this.marks.isMarked(key) || !this.#waitingWrites.isFree(key);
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
    const { deadlineMs, isRefused, targets, whenResumed } = writeOptions;
    const writeAgain = () => this.#write(keyspace, at, request, writeOptions);
    const waiting = this.#actor.isStale ? this.#actor.renewed() : whenResumed?.();
    if (waiting !== undefined) return waiting.then(writeAgain);
    const result = this.#withKeyLockAndHints(targets, at, (before, neededHints) => {
      // While the old value was read, the actor may have become stale, or the node been paused.
      if (this.#actor.isStale || whenResumed?.() !== undefined) return undefined;
      if (this.#clock.monotonicMs() >= deadlineMs) return TOO_LATE;
      if (isRefused?.()) return TOO_LATE;
      const applied = this.#applyWrite(keyspace, at, request, before, neededHints, writeOptions);
      const source = writeOptions.tentativeUntil === undefined ? 'other' : 'put';
      if (applied?.kind === 'minted') this.leases.noteChange(at, source);
      return applied;
    });
    return thenOrNow(result, (each) => each ?? writeAgain());
  }

  /**
   * Applies a write synchronously over `stored`, which the caller has just read while the key was
   * unlocked. Returns undefined if the write could not be decided; write() then waits or reports
   * the reason.
   */
  tryWrite(
    keyspace: Keyspace,
    at: KeyAt,
    { change, isExclusive = false, stored }: ImmediateWrite,
  ): LocallyAppliedWrite | Refusal | undefined {
    try {
      const request = { keyspace: at.keyspace, key: at.key, change };
      return this.#applyWrite(keyspace, at, request, stored, NO_HINTS, { isExclusive });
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
    { mayEvict, replicated }: Eviction,
  ): MaybePromise<LocallyAppliedWrite | undefined> {
    return this.#withKeyLock(at, (stored) => {
      const ready = stored && this.#builder.prepareEviction(keyspace, at, stored, mayEvict);
      if (ready === undefined) return undefined;
      const written = this.#put(keyspace, at, ready.step);
      // Under a lease, the tombstone is tentative like a put, so that a full cache keeps its lease.
      if (this.leases.findActiveAt(at) !== undefined) this.tentative.add(at, replicated);
      return toAppliedWrite(keyspace, ready, written);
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
      const ready = this.#builder.prepareDiscard(at, stored, dots);
      if (ready !== undefined) this.leases.noteChange(at, 'other');
      return ready && toAppliedWrite(keyspace, ready, this.#put(keyspace, at, ready.step));
    });
  }

  /**
   * Removes the hidden siblings of a copy, so that its reads return to the fast path. Read repair
   * tells the other replicas. Throws or rejects with the errors of Engine.write.
   */
  discardHidden(keyspace: Keyspace, at: KeyAt): MaybePromise<void> {
    return this.#withKeyLock(at, (stored) => {
      // A tentative put hides nothing for certain, because it may be repeated.
      if (stored === undefined || this.tentative.whenSettled(at) !== undefined) return;
      const before = decodeObject(stored.value);
      const after = this.#builder.discardHidden(before);
      if (after !== before)
        this.#put(keyspace, at, { before, after, encoded: encodeObject(after) });
    });
  }

  /**
   * Turns an exclusive sibling into an ordinary sibling. Hints and repairs tell the other replicas.
   * Throws or rejects with the errors of Engine.write.
   */
  unmarkExclusive(keyspace: Keyspace, at: KeyAt, dot: Dot): MaybePromise<void> {
    return this.#withKeyLock(at, (stored) => {
      // Larger values would add up to more than a frame can carry.
      if (stored === undefined || stored.value.length > keyspace.limits.objectBytesMax) return;
      const step = this.#builder.prepareUnmarking(decodeObject(stored.value), dot);
      if (step !== undefined) this.#put(keyspace, at, step);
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
    options?: MergeOptions,
  ): MaybePromise<MergeResult> {
    return this.#withKeyLock(at, (before) => {
      return this.#mergeInto(keyspace, at, incoming, before, NO_HINTS, options);
    });
  }

  /** Whether judgePut() applies to an incoming object. */
  givesVerdicts({ conflictRule }: Keyspace, { siblings }: ObjectVersion): boolean {
    if (conflictRule === 'siblings') return siblings.every(({ isExclusive }) => isExclusive);
    return conflictRule === 'latest';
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

  /** See PurgeWatermarks.objectOf(). */
  objectOf(at: SlotAt, stored: Buffer | undefined): StoredObject {
    return this.#watermarks.objectOf(at, stored);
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
      if (mayErase) this.#writer.remove(at, object, this.time);
      else onKept(object);
      return mayErase;
    });
  }

  /**
   * Makes an absent key appear among the changes of the engine. Throws or rejects with the errors
   * of Engine.write.
   */
  recordRemoval(at: KeyAt): MaybePromise<void> {
    return this.renew(at, 0);
  }

  /**
   * Writes the state of a key again, unless it is a copy with a higher sequence. Throws or rejects
   * with the errors of Engine.write.
   */
  renew(at: KeyAt, sequence: number): MaybePromise<void> {
    return this.#withKeyLock(at, (stored) => {
      if (stored === undefined) this.#engine.write([{ ...at, kind: 'removal', growth: 0 }]);
      else if (stored.sequence <= sequence) {
        this.#engine.write([{ ...at, kind: 'put', value: Buffer.from(stored.value), growth: 0 }]);
      }
    });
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
      this.observers.counters.contextsClosed += 1;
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
    this.writtenSlots.note(at);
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
    const ready = this.#builder.prepare(keyspace, at, request, stored, options);
    if (ready === undefined || ready.kind === 'condition-failed') return ready;
    const written = this.#put(keyspace, at, ready.step, neededHints);
    if (options.tentativeUntil !== undefined) this.tentative.add(at, options.tentativeUntil);
    return toAppliedWrite(keyspace, ready, written);
  }

  #mergeInto(
    keyspace: Keyspace,
    at: KeyAt,
    incoming: Buffer,
    stored: Stored | undefined,
    neededHints: readonly NeededHint[],
    options?: MergeOptions,
  ): MergeResult {
    const theirs = decodeObject(incoming);
    for (const { time } of theirs.siblings) this.hybridClock.observeCopy(keyspace, time);
    this.learnContext(theirs.context);
    const ours = this.objectOf(at, stored?.value);
    const merged = this.#limitSize(keyspace, at, mergeCopies(keyspace, ours, theirs));
    const { context } = merged;
    const verdict = this.givesVerdicts(keyspace, theirs) ? judgePut(theirs, merged) : undefined;
    // An absent key needs no stored object, even if its context has grown.
    const isNew = stored === undefined ? merged.siblings.length > 0 : merged !== ours;
    if (!isNew && !neededHints.some(isUnwritten)) {
      const sequences = neededHints.map(({ sequence }) => sequence);
      const sequence = Math.max(stored?.sequence ?? 0, ...sequences);
      return { context, verdict, sequence, durable: undefined };
    }
    if (stored === undefined && merged !== theirs) this.onWidened?.(at);
    if (isNew) this.leases.noteChange(at, options?.source ?? 'other');
    const encoded = merged === theirs ? incoming : encodeObject(merged);
    const before = stored === undefined ? EMPTY_OBJECT : ours;
    const excerpt = encoded === incoming ? options?.excerpt : undefined;
    const step = { before, after: merged, encoded, excerpt, use: options?.use };
    const { sequence, durable } = isNew
      ? this.#put(keyspace, at, step, neededHints)
      : this.#writer.putHints(this.time, neededHints);
    return { context, verdict, sequence, durable };
  }

  /**
   * Discards the hidden siblings of an object that exceeds the size limit. Otherwise concurrent
   * large exclusive writes could add up to more than a frame can carry.
   */
  #limitSize(keyspace: Keyspace, at: KeyAt, merged: StoredObject): StoredObject {
    if (merged.siblings.length <= 1) return merged;
    const bytes = merged.siblings.reduce((sum, { value }) => sum + value.length, 0);
    if (bytes <= keyspace.limits.objectBytesMax) return merged;
    const isHolder = this.#view.holders(keyspace, at.slot).includes(this.#view.self);
    return isHolder ? this.#builder.discardHidden(merged) : merged;
  }

  #put(keyspace: Keyspace, at: KeyAt, step: ObjectChange, neededHints = NO_HINTS): Written {
    this.observers.noteDecoded(keyspace, at, step);
    return this.#writer.put(at, step, this.time, neededHints);
  }
}

function toAppliedWrite(
  { durability }: Keyspace,
  { dot, step, previous }: PreparedWrite,
  written: Written,
): LocallyAppliedWrite {
  const durable = durability === 'interval' ? IN_MEMORY : written.durable;
  const { context } = step.after;
  return { kind: 'minted', dot, context, object: step.encoded, previous, durable };
}

function bytesOf(stored: Stored | undefined): Buffer | undefined {
  return stored?.value;
}
