// The local copies of keys, and the only entrance for their changes. No other component can write
// them to the engine (local-data/node-engine.ts). So every path gets the same rules:
//
//   a client's write ─► guard, marks ─► write-builder.ts ─┐
//   a copy of another node, or of the log ─► merge ───────┴► copy-writer.ts ─┬► engine
//   a flush, a table, a dropped slot ──────────────────────► slot-writer.ts ─┴► copy-observers.ts
//
// A write names its issuer, which stale-write-guard.ts judges. Any other change names its source
// (register/change-source.ts). It may be acknowledged when whenVisible() has resolved.
//
// Only one writer at a time holds a key's lock, under which it reads the old object, decides and
// writes. The lock is released as soon as the engine has accepted the bytes, before they are
// durable, so that a frequently written key does not cost one fdatasync per write.
//
// Invariants:
//
// - A dot is created under the key lock, from a counter that this incarnation never reuses. Within
//   one key, this actor has therefore seen all its own earlier dots.
// - A read returns only data that is as durable as the keyspace requires. With `fsync`, it never
//   returns data that a power failure could undo.
// - A copy never loses causal history: a new object covers everything that the old object covered.

import type { ByteSpan } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { Engine, KeySpan, SlotRange } from '../../../parts/storage/engine.ts';
import type { Excerpt, Stored } from '../../../parts/storage/engine-key.ts';
import type { PauseDetector } from '../../admission/pause-detector.ts';
import { withClosedContext } from '../../causality/counter.ts';
import type { Dot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT, type ObjectVersion } from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import { descends, type VersionVector } from '../../causality/version-vector.ts';
import { isErasable } from '../../objects/watermark-rules.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import { type Keyspace, mergeCopies } from '../../protocol/keyspace.ts';
import type { StoreReport } from '../../protocol/messages/messages.ts';
import type { IssuedWrite } from '../../protocol/request.ts';
import type { ChangeSource } from '../register/change-source.ts';
import { judgePut } from '../register/put-rules.ts';
import { CopyObservers } from './copy-observers.ts';
import type { PutOptions } from './copy-writer.ts';
import { CopyWriter, isUnwritten, NO_HINTS, type StorageOptions } from './copy-writer.ts';
import type { DirectCopy } from './direct-copy.ts';
import { ExpiryMarks } from './expiry/expiry-marks.ts';
import type { ImmediatePut } from './fast-path-copies.ts';
import { FastPathCopies, ON_DISK } from './fast-path-copies.ts';
import type { NeededHint } from './hint-store.ts';
import { HintedCopies } from './hinted-copies.ts';
import { type Hold, KeyLocks } from './key-locks.ts';
import { KeyMarks } from './key-marks.ts';
import { LeaseTable } from './leases/lease-table.ts';
import { RunningLoads } from './recovery/running-loads.ts';
import { ReplicaClock } from './replica-clock.ts';
import type { ReplicaContext } from './replica-context.ts';
import { SlotWriter } from './slot-writer.ts';
import { StaleWriteGuard } from './stale-write-guard.ts';
import { type PendingPut, TentativePuts } from './tentative-puts.ts';
import type { LocallyAppliedWrite } from './write-builder.ts';
import {
  type PreparedWrite,
  type Refusal,
  type VersionOptions,
  WriteBuilder,
} from './write-builder.ts';
import type { SlotRecord } from './written-slots.ts';
import { WrittenSlots } from './written-slots.ts';

/** The write got its turn after the deadline, or was held up. Nothing was written. */
export interface TooLate {
  readonly kind: 'too-late';
  /** Whether it must return to the peer whose client has sent it (protocol/write-guard.ts). */
  readonly isHeldUp: boolean;
}

interface ReplicaDependencies {
  /** The engine of the context, with the methods that change copies. */
  readonly engine: Engine;
  readonly pauses: PauseDetector;
}

/** Confirms that all `primaries` hold exactly the object with the context `confirmed`. */
export interface Confirmation {
  readonly confirmed: VersionVector;
  /** The node numbers of the primaries. */
  readonly primaries: readonly number[];
}

export interface ReplicaWriteOptions extends VersionOptions {
  /** Monotonic time after which the write is not applied. */
  readonly deadlineMs: number;
  /** Node numbers for which hints are stored together with the object. */
  readonly targets: readonly number[];
}

export interface MergeOptions extends StorageOptions {
  readonly source: ChangeSource;
}

interface Eviction {
  mayEvict(object: StoredObject): boolean;
  /** Resolves when the other replicas have the tombstone. */
  readonly replicated: PendingPut;
}

/** Identifies the write that makes a local copy durable: see Replica.whenVisible(). */
export interface WriteDurability {
  /** Sequence number of the write that produced the current state of the copy. */
  readonly sequence: number;
  /** Resolves when that write is durable; undefined if nothing had to be written. */
  readonly durable?: Promise<void> | undefined;
}

/** The copy on which direct writes have changed nothing. */
interface Unchanged extends WriteDurability {
  readonly kind: 'unchanged';
}

/** The state of this copy after a merge. */
export type MergeResult = WriteDurability & StoreReport;

const TOO_LATE: TooLate = { kind: 'too-late', isHeldUp: false };
const HELD_UP: TooLate = { kind: 'too-late', isHeldUp: true };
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
  readonly guard: StaleWriteGuard;
  readonly slots: SlotWriter;
  readonly #context: ReplicaContext;
  readonly #writer: CopyWriter;
  readonly #builder: WriteBuilder;
  readonly #loggedCopies: FastPathCopies;
  readonly #keyLocks = new KeyLocks();
  /**
   * Orders the writes that wait for a logged write of their key to be applied. They cannot wait
   * under the key lock, because applying the logged write needs that lock.
   */
  readonly #waitingWrites = new KeyLocks();

  constructor(context: ReplicaContext, { engine, pauses }: ReplicaDependencies) {
    this.#context = context;
    this.leases = new LeaseTable(context);
    this.marks = new KeyMarks(context, this.leases);
    this.expiryMarks = new ExpiryMarks(context);
    this.tentative = new TentativePuts(context, this.leases);
    this.loads = new RunningLoads(context.clock);
    this.guard = new StaleWriteGuard(context, pauses);
    this.hybridClock = new ReplicaClock(context);
    this.writtenSlots = new WrittenSlots(this.#keyLocks);
    this.observers = new CopyObservers(context, this);
    const { hybridClock: clock, observers } = this;
    this.#writer = new CopyWriter(context, { clock, engine, observers });
    this.slots = new SlotWriter(engine, observers, context.digestSeed);
    this.#builder = new WriteBuilder(context, this);
    this.hinted = new HintedCopies(context, this.#keyLocks, this.#writer);
    this.#loggedCopies = this.createFastPath();
  }

  /** Returns the access to encoded copies for one user, which keeps the results of its calls. */
  createFastPath(): FastPathCopies {
    return new FastPathCopies(this.#context, this, this.#writer);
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

  /** Prepares for a flush of the keyspace, and returns the record of the writes that follow. */
  beginFlush(keyspace: KeyspaceNumber): SlotRecord {
    // The members drop their slots at different moments, so no single copy is reliable.
    this.leases.endAllIn(keyspace);
    this.guard.noteUnseenDeletes(keyspace, SlotSet.ALL);
    return this.writtenSlots.begin(keyspace);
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
    const stored = this.#context.engine.get(at);
    if (keyspace.durability === 'interval') return thenOrNow(stored, bytesOf);
    if (stored instanceof Promise) return stored.then((found) => this.#readDurable(found));
    return this.#readDurable(stored);
  }

  /**
   * Applies a write to the local copy as its coordinator. If the deadline passes first, the write
   * is never applied. Throws or rejects with STALE_WRITE, HINTS_FULL and the errors of Engine.write
   * and checkObjectGrowth. The write follows the logged writes that have marked the key.
   */
  write(
    keyspace: Keyspace,
    at: KeyAt,
    request: IssuedWrite,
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
    request: IssuedWrite,
    writeOptions: ReplicaWriteOptions,
  ): MaybePromise<LocallyAppliedWrite | Refusal | TooLate> {
    const { actor, clock } = this.#context;
    const { context, issuer } = request;
    if (context !== undefined) this.learnContext(context);
    const { deadlineMs, targets, tentativeUntil } = writeOptions;
    const writeAgain = () => this.#write(keyspace, at, request, writeOptions);
    const waiting = actor.isStale ? actor.renewed() : this.guard.whenResumed(issuer);
    if (waiting !== undefined) return waiting.then(writeAgain);
    const result = this.#withKeyLockAndHints(targets, at, (stored, hints) => {
      // While the old value was read, the actor may have become stale, or the node been paused.
      if (this.guard.mustWait(issuer, 0)) return issuer.kind === 'peer' ? HELD_UP : undefined;
      if (actor.isStale) return undefined;
      if (clock.monotonicMs() >= deadlineMs) return TOO_LATE;
      const ready = this.#builder.prepare(keyspace, at, request, stored, writeOptions);
      if (ready?.kind !== 'ready') return ready;
      const source = tentativeUntil === undefined ? 'direct-write' : 'put';
      const applied = this.#apply(keyspace, at, ready, { source, hints });
      if (tentativeUntil !== undefined) this.tentative.add(at, tentativeUntil);
      return applied;
    });
    return thenOrNow(result, (each) => each ?? writeAgain());
  }

  /**
   * Lets `change` write to the local copy of a key in an active-active keyspace, and stores the
   * result. Throws or rejects with the errors of `change` and of Engine.write.
   */
  writeDirectly(
    keyspace: Keyspace,
    at: KeyAt,
    change: (copy: DirectCopy) => void,
  ): MaybePromise<LocallyAppliedWrite | Unchanged> {
    const { actor } = this.#context;
    const writeAgain = () => this.writeDirectly(keyspace, at, change);
    if (actor.isStale) return actor.renewed().then(writeAgain);
    const result = this.#withKeyLock(at, (stored): LocallyAppliedWrite | Unchanged | undefined => {
      const copy = this.#builder.openDirectCopy(keyspace, at, stored);
      if (copy === undefined) return undefined;
      const known = copy.object;
      change(copy);
      const after = copy.object;
      if (after === known) return { kind: 'unchanged', sequence: stored?.sequence ?? 0 };
      if (stored !== undefined) this.writtenSlots.noteDerivedWrite(at.keyspace);
      const before = stored === undefined ? EMPTY_OBJECT : known;
      const step = { before, after, encoded: encodeObject(after) };
      const { dot } = after.siblings[0] as Sibling;
      const ready = { kind: 'ready', dot, previous: undefined, step } as const;
      return this.#apply(keyspace, at, ready, { source: 'direct-write' });
    });
    return thenOrNow(result, (each) => each ?? writeAgain());
  }

  /**
   * Applies a put of the fast path synchronously over `stored`, which the caller has just read
   * while the key was unlocked. Returns undefined if the put could not be decided; write() then
   * waits or reports the reason.
   */
  tryPut(
    keyspace: Keyspace,
    at: KeyAt,
    { change, isExclusive, issuer, stored }: ImmediatePut,
  ): LocallyAppliedWrite | undefined {
    try {
      const request = { keyspace: at.keyspace, key: at.key, change, issuer };
      const ready = this.#builder.prepare(keyspace, at, request, stored, { isExclusive });
      if (ready?.kind !== 'ready') return undefined;
      return this.#apply(keyspace, at, ready, { source: 'put' });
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
      const applied = this.#apply(keyspace, at, ready, { source: 'put' });
      // Under a lease, the tombstone is tentative like a put, so that a full cache keeps its lease.
      if (this.leases.findActiveAt(at) !== undefined) this.tentative.add(at, replicated);
      return applied;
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
      return ready && this.#apply(keyspace, at, ready, { source: 'direct-write' });
    });
  }

  /**
   * Removes the hidden siblings of a copy, so that its reads return to the fast path. Read repair
   * tells the other replicas. Throws or rejects with the errors of Engine.write.
   */
  discardHidden(at: KeyAt): MaybePromise<void> {
    return this.#withKeyLock(at, (stored) => {
      // A tentative put hides nothing for certain, because it may be repeated.
      if (stored === undefined || this.tentative.whenSettled(at) !== undefined) return;
      const before = decodeObject(stored.value);
      const after = this.#builder.discardHidden(before);
      if (after === before) return;
      const step = { before, after, encoded: encodeObject(after) };
      this.#writer.put(at, step, { source: 'direct-write' });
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
      if (step !== undefined) this.#writer.put(at, step, { source: 'direct-write' });
    });
  }

  /**
   * Merges `incoming` into the local copy. Local reads find the result at once, but it may be
   * acknowledged only after whenVisible().
   */
  merge(
    keyspace: Keyspace,
    at: KeyAt,
    incoming: Buffer,
    options: MergeOptions,
  ): MaybePromise<MergeResult> {
    return this.#withKeyLock(at, (before) => {
      return this.#mergeInto(keyspace, at, incoming, before, NO_HINTS, options);
    });
  }

  /**
   * Like merge() for an object of a committed entry, without allocating. `excerpt` says where the
   * engine has the key and the object already. Nothing has changed unless the result is `merged`.
   */
  tryMergeLogged(
    key: KeySpan,
    object: ByteSpan,
    excerpt: Excerpt | undefined,
  ): 'merged' | 'on-disk' | 'declined' {
    const sequence = this.#loggedCopies.merge(key, object, 'log', excerpt);
    if (sequence > 0) return 'merged';
    return sequence === ON_DISK ? 'on-disk' : 'declined';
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
      return this.#mergeInto(keyspace, at, incoming, before, neededHints, { source: 'hint' });
    });
  }

  /** See PurgeWatermarks.objectOf(). */
  objectOf(at: SlotAt, stored: Buffer | undefined): StoredObject {
    return this.#context.watermarks.objectOf(at, stored);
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
      const mayErase = isErasable(object, this.#context.watermarks.watermarkOf(at), nowMs);
      if (mayErase) this.#writer.erase(at, object);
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
      if (stored === undefined || stored.sequence <= sequence)
        this.#writer.rewrite(at, stored?.value);
    });
  }

  /**
   * Resolves when a change may be acknowledged: it is as durable as the keyspace requires, and no
   * leaseholder can miss it. Returns undefined if that is so already. `slot` limits the
   * wait to the lease of its replica group.
   */
  whenVisible(keyspace: Keyspace, written: WriteDurability, slot?: Slot): MaybePromise<void> {
    const durable = this.whenDurable(keyspace, written);
    const revoking = this.leases.whenRevoked(keyspace.number, slot);
    if (revoking === undefined) return durable;
    return Promise.all([durable, revoking]).then(() => undefined);
  }

  /**
   * Resolves when a copy that has been read is as durable as the keyspace requires. Returns
   * undefined if it is already durable.
   */
  whenDurable(
    { durability }: Keyspace,
    { durable, sequence }: WriteDurability,
  ): MaybePromise<void> {
    const { engine } = this.#context;
    if (durability === 'interval') return undefined;
    if (durable !== undefined) return durable;
    if (sequence > engine.durableSequence()) return engine.whenDurable(sequence);
  }

  /**
   * Returns whether `context` has later dots of this node than the node itself remembers, which
   * means that its disk or clock was rolled back. New writes must neither cover the forgotten
   * writes nor be covered by them, so the node continues as a new actor that is later than all its
   * earlier actors.
   */
  learnContext(context: VersionVector): boolean {
    return this.#context.actor.learn(context);
  }

  /**
   * Shortens the context of a copy after all primaries have confirmed that they hold exactly this
   * object. Returns the new encoded object; undefined if the copy has changed since or nothing can
   * be shortened.
   */
  closeIncarnations(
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
      this.#writer.put(at, { before, after, encoded }, { source: 'upkeep' });
      this.observers.counters.contextsClosed += 1;
      return encoded;
    });
  }

  #readDurable(stored: Stored | undefined): MaybePromise<Buffer | undefined> {
    const { engine } = this.#context;
    if (stored === undefined) return undefined;
    if (stored.sequence <= engine.durableSequence()) return stored.value;
    return engine.whenDurable(stored.sequence).then(() => stored.value);
  }

  /** Reads the stored object and runs `act` on it under the key lock. */
  #withKeyLock<T>(at: KeyAt, act: (before: Stored | undefined) => T): MaybePromise<T> {
    return this.#keyLocks.take(at, () => thenOrNow(this.#context.engine.get(at), act));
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
      for (const target of targets) neededHints.push(await this.#context.hints.hintFor(target, at));
      return act(await this.#context.engine.get(at), neededHints);
    });
  }

  #apply(
    { durability }: Keyspace,
    at: KeyAt,
    { dot, previous, step }: PreparedWrite,
    options: PutOptions,
  ): LocallyAppliedWrite {
    const written = this.#writer.put(at, step, options);
    const durable = durability === 'interval' ? IN_MEMORY : written.durable;
    const { context } = step.after;
    return { kind: 'minted', dot, context, object: step.encoded, previous, durable };
  }

  #mergeInto(
    keyspace: Keyspace,
    at: KeyAt,
    incoming: Buffer,
    stored: Stored | undefined,
    neededHints: readonly NeededHint[],
    options: MergeOptions,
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
    const encoded = merged === theirs ? incoming : encodeObject(merged);
    const before = stored === undefined ? EMPTY_OBJECT : ours;
    const excerpt = encoded === incoming ? options.excerpt : undefined;
    const step = { before, after: merged, encoded, excerpt, use: options.use };
    const { sequence, durable } = isNew
      ? this.#writer.put(at, step, { source: options.source, hints: neededHints })
      : this.#writer.putHints(neededHints);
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
    const { view } = this.#context;
    const isReplica = view.replicas(keyspace, at.slot).includes(view.self);
    return isReplica ? this.#builder.discardHidden(merged) : merged;
  }
}

function bytesOf(stored: Stored | undefined): Buffer | undefined {
  return stored?.value;
}
