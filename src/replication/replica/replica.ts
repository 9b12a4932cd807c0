// The copies of keys on this node. The coordinator reads and writes them, and merges what other
// nodes send. Only one writer at a time works on a key: it reads the old object, decides and
// writes. It is done as soon as the engine has taken the bytes, before they are durable, so that a
// frequently written key does not cost one fdatasync per write.
//
// Invariants:
//
// - A dot is created while no other writer works on the key, from a counter that this incarnation
//   never reuses. Within one key, this actor has therefore seen all its own earlier dots.
// - A read returns only what is as durable as the keyspace requires. With `fsync`, it never shows
//   data that a power failure could take back.
// - A copy never loses knowledge: a new object covers everything that the old one did.

import { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { withoutOldActors } from '../../causality/counter.ts';
import { type Dot, isSameDot } from '../../causality/dot.ts';
import { type HybridTime, observe, tick } from '../../causality/hybrid-clock.ts';
import { decodeObject, encodeObject, hasOrigins } from '../../causality/object-format.ts';
import { originOf } from '../../causality/origin.ts';
import type { PlainObject } from '../../causality/plain-object.ts';
import { closed, trimmed } from '../../causality/pruning.ts';
import {
  EMPTY_OBJECT,
  liveSiblings,
  mergeObjects,
  writeSibling,
} from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import { type SuccessorOptions, successorOf } from '../../causality/successor.ts';
import {
  covers,
  descends,
  EMPTY_VECTOR,
  type VersionVector,
  withDot,
} from '../../causality/version-vector.ts';
import type { Clock } from '../../host/host.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { type Keyspace, resolved } from '../../protocol/keyspace.ts';
import type { LiveValue, WriteRequest } from '../../protocol/request.ts';
import { slotOf } from '../../ring/slot.ts';
import type { Engine, KeySpan, Written } from '../../storage/engine.ts';
import type { Stored } from '../../storage/engine-key.ts';
import {
  type Decision,
  decide,
  decideOnStaleCopy,
  orderOf,
  type ReadCoverage,
  refuseGrowth,
} from './change.ts';
import {
  CopyWriter,
  isUnwritten,
  NO_HINTS,
  type ObjectCounters,
  ObjectWatch,
  type SizeListener,
  type Step,
} from './copy-writer.ts';
import { type SlotRecord, WrittenSlots } from './dead-slots.ts';
import type { Hint, HintBook, NeededHint } from './hint-store.ts';
import { type FoundCopy, JointTurn, type JointTurnParts, type Kept } from './joint-turn.ts';
import type { OwnActor } from './own-actor.ts';
import { isErasable, type PurgeWatermarks } from './purge-watermarks.ts';
import type { ReplicaContext } from './replica-context.ts';

/** A write that this node coordinated and applied to its own copy. */
export interface Minted {
  readonly kind: 'minted';
  readonly dot: Dot;
  readonly context: VersionVector;
  /** The whole encoded object after the write, as the other primaries get it. */
  readonly object: Buffer;
  readonly previous: LiveValue | undefined;
  /** Resolves when the write is as durable as the keyspace requires; see Written.durable. */
  readonly durable: Promise<void>;
}

/** A write that is decided, with the object that it makes. */
interface Ready {
  readonly kind: 'ready';
  readonly dot: Dot;
  readonly previous: LiveValue | undefined;
  readonly step: Step;
}

type NewExpiry = Pick<Extract<Decision, { kind: 'write' }>, 'seen' | 'expiresAt'>;

export type Refusal = Extract<Decision, { kind: 'condition-failed' }>;

/** The write reached the head of the queue for its key after the deadline. Nothing was written. */
export interface TooLate {
  readonly kind: 'too-late';
}

/** Says that all `primaries` hold exactly the object with the context `confirmed`. */
export interface Confirmation {
  readonly confirmed: VersionVector;
  /** Node numbers. */
  readonly primaries: readonly number[];
}

/** What a write may use and rely on. */
export interface VersionOptions {
  /** Whether all nodes know values with counters. */
  readonly mayCount?: boolean;
  /** Whether the write may get an origin (causality/origin.ts). Otherwise it is ordered by time. */
  readonly mayDerive?: boolean;
  /** Of the read before the write; `all` by default. */
  readonly coverage?: ReadCoverage;
}

interface ImmediateWrite extends Pick<WriteRequest, 'change'> {
  readonly stored: Stored | undefined;
  readonly options: VersionOptions;
}

export interface TurnTerms extends VersionOptions {
  /** From this monotonic time on, nothing is written any more. */
  readonly deadlineMs: number;
  /** Node numbers for which hints are stored together with the object. */
  readonly targets: readonly number[];
}

/** The state of this copy after a merge. */
export interface Merged extends Kept {
  readonly context: VersionVector;
}

/** A copy of this node is another one from now on. */
export interface CopyChange {
  readonly keyspace: KeyspaceNumber;
  /** Valid during the call. */
  readonly key: Buffer;
  /** The dot of the write that made it; both are 0 if it was none alone. */
  readonly actor: number;
  readonly counter: number;
}

const TOO_LATE: TooLate = { kind: 'too-late' };

export class Replica {
  /**
   * Hears at once of each change of a copy, whatever brought it about;
   * `undefined` stands for all keys (a flush). Not set as long as nobody wants to know.
   */
  onChange: ((change: CopyChange | undefined) => void) | undefined;
  /** Is told of each copy that arrives for an absent key and lacks the purge watermark. */
  onWidened: ((at: KeyAt) => void) | undefined;
  /** Whether an object with origins has passed since the start, so all members can read them. */
  hasSeenOrigins = false;
  readonly #engine: Engine;
  readonly #clock: Clock;
  readonly #view: ClusterView;
  readonly #actor: OwnActor;
  readonly #hints: HintBook;
  readonly #watermarks: PurgeWatermarks;
  readonly #writer: CopyWriter;
  readonly #turns = new KeyTurns();
  readonly #watch: ObjectWatch;
  readonly #writtenSlots = new WrittenSlots();
  #time: HybridTime = 0;

  constructor(context: ReplicaContext) {
    this.#engine = context.engine;
    this.#clock = context.clock;
    this.#view = context.view;
    this.#actor = context.actor;
    this.#hints = context.hints;
    this.#watermarks = context.watermarks;
    this.#writer = new CopyWriter(context);
    this.#watch = new ObjectWatch(context.log);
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
   * The same for a copy that was written at `time`. In a linearizable keyspace that names a term,
   * and terms that follow each other quickly are far ahead of all clocks (term-store.ts).
   */
  observeCopy({ isLinearizable }: Keyspace, time: HybridTime): void {
    if (!isLinearizable) this.observeTime(time);
  }

  /** The time of a new write of this node. */
  nextTime(): HybridTime {
    this.#time = tick(this.#time, this.#clock.wallMs());
    return this.#time;
  }

  /** Whether no other writer works on the key. */
  isFree(key: KeySpan): boolean {
    return this.#turns.isFree(key);
  }

  reportSizesTo(listener: SizeListener | undefined): void {
    this.#writer.sizes = listener;
  }

  /** Records a write that did not go through this class. */
  noteWritten(at: KeySpan, before: PlainObject | undefined, written: PlainObject): void {
    this.#writer.sizes?.notePlain(at, before, written);
    const { dotActor: actor, dotCounter: counter } = written;
    this.hasSeenOrigins ||= written.hasOrigins;
    this.#writtenSlots.note(at);
    this.onChange?.({ keyspace: at.keyspace, key: at.view(), actor, counter });
  }

  /** The encoded copy, once it is as durable as the keyspace requires. Rejects if it cannot be. */
  read(keyspace: Keyspace, at: KeyAt): MaybePromise<Buffer | undefined> {
    const stored = this.#engine.get(at);
    if (keyspace.durability === 'interval') return thenOrNow(stored, bytesOf);
    if (stored instanceof Promise) return stored.then((found) => this.#whenDurable(found));
    return this.#whenDurable(stored);
  }

  /**
   * Applies a write to this copy as its coordinator. If the deadline passes first, the write is not
   * applied and never will be. Throws or rejects as Engine.write and refuseGrowth do, and with
   * HINTS_FULL.
   */
  write(
    keyspace: Keyspace,
    at: KeyAt,
    request: WriteRequest,
    terms: TurnTerms,
  ): MaybePromise<Minted | Refusal | TooLate> {
    if (request.context !== undefined) this.learnContext(request.context);
    if (this.#actor.isStale) return this.#writeRenewed(keyspace, at, request, terms);
    const taken = this.#turnFor(terms.targets, at, (before, neededHints) => {
      // While the old value was read, another node may have shown that this actor is stale.
      if (this.#actor.isStale) return undefined;
      if (this.#clock.monotonicMs() >= terms.deadlineMs) return TOO_LATE;
      return this.#mint(keyspace, at, request, before, neededHints, terms);
    });
    const renewed = () => this.#writeRenewed(keyspace, at, request, terms);
    if (!(taken instanceof Promise)) return taken ?? renewed();
    return taken.then((each) => each ?? renewed());
  }

  /**
   * Applies a write synchronously over `stored`, which the caller has just read while the key was
   * free. Undefined if it could not be decided; write() then waits or reports the reason.
   */
  tryWrite(
    keyspace: Keyspace,
    at: KeyAt,
    { change, stored, options }: ImmediateWrite,
  ): Minted | Refusal | undefined {
    try {
      const request = { keyspace: at.keyspace, key: at.key, change };
      return this.#mint(keyspace, at, request, stored, NO_HINTS, options);
    } catch (error) {
      if (error instanceof KvorumError) return undefined;
      throw error;
    }
  }

  /**
   * Applies writes of different keys of one slot, all of them or none: if a condition fails,
   * nothing is written. Undefined if this actor must be replaced first. Otherwise as write().
   */
  async writeAll(
    keyspace: Keyspace,
    writes: readonly (readonly [KeyAt, WriteRequest])[],
    terms: TurnTerms,
  ): Promise<readonly Minted[] | Refusal | TooLate | undefined> {
    const { deadlineMs } = terms;
    if (this.#actor.isStale) await this.#actor.renewed();
    const act = async () => {
      const stored = await Promise.all(writes.map(([at]) => this.#engine.get(at)));
      if (this.#actor.isStale) return undefined;
      if (this.#clock.monotonicMs() >= deadlineMs) return TOO_LATE;
      return this.#mintAll(keyspace, writes, stored, terms);
    };
    return await this.#turns.takeAll(
      writes.map(([at]) => at),
      act,
    );
  }

  #mintAll(
    keyspace: Keyspace,
    writes: readonly (readonly [KeyAt, WriteRequest])[],
    stored: readonly (Stored | undefined)[],
    options: VersionOptions,
  ): readonly Minted[] | Refusal | undefined {
    const all: Ready[] = [];
    for (const [place, [at, request]] of writes.entries()) {
      const ready = this.#prepare(keyspace, at, request, stored[place], options);
      if (ready === undefined || ready.kind === 'condition-failed') return ready;
      all.push(ready);
    }
    const steps = writes.map(([at], place) => [at, all[place]!.step] as const);
    for (const [at, step] of steps) this.#noteStep(keyspace, at, step);
    const written = this.#writer.putAll(steps, this.#time);
    return all.map((ready) => this.#minted(keyspace, ready, written));
  }

  /**
   * Replaces the siblings with these dots by nothing: the write has a dot, but no sibling.
   * Undefined if no other sibling would be left, or this actor must be replaced first. Throws as
   * Engine.write.
   */
  discard(keyspace: Keyspace, at: KeyAt, dots: readonly Dot[]): MaybePromise<Minted | undefined> {
    return this.#turn(at, (stored) => {
      const before = this.objectOf(at, stored?.value);
      const siblings = before.siblings.filter(({ dot }) => !dots.some((d) => isSameDot(d, dot)));
      if (siblings.length === 0 || this.#actor.isStale) return undefined;
      const dot = this.#actor.nextDot();
      const after = { context: trimmed(withDot(before.context, dot), siblings), siblings };
      const step = { before, after, encoded: encodeObject(after) };
      const ready = { kind: 'ready', dot, previous: undefined, step } as const;
      return this.#minted(keyspace, ready, this.#put(keyspace, at, step));
    });
  }

  /** Merges `incoming` into this copy. It is visible at once, and durable as whenKept() tells. */
  merge(keyspace: Keyspace, at: KeyAt, incoming: Buffer): MaybePromise<Merged> {
    return this.#turn(at, (before) => this.#mergeInto(keyspace, at, incoming, before));
  }

  /** Like merge(), with a hint for the node numbered `target`. Also rejects with HINTS_FULL. */
  mergeFor(target: number, keyspace: Keyspace, at: KeyAt, incoming: Buffer): MaybePromise<Merged> {
    return this.#turnFor([target], at, (before, neededHints) => {
      return this.#mergeInto(keyspace, at, incoming, before, neededHints);
    });
  }

  /**
   * Reads the copies of distinct keys of one slot, and runs `act` on them while no other writer
   * works on any of these keys. Throws as Engine.write.
   */
  together<T>(
    { keyspace, slot }: { readonly keyspace: Keyspace; readonly slot: Slot },
    keys: readonly Buffer[],
    act: (turn: JointTurn) => MaybePromise<T>,
  ): MaybePromise<T> {
    const ats = keys.map((key) => ({ keyspace: keyspace.number, slot, key }));
    return this.#turns.takeAll(ats, () => {
      return thenOrNow(allOf(ats.map((at) => this.#engine.get(at))), (found) => {
        const copies = ats.map((at, place) => {
          const stored = found[place];
          return { at, stored, object: this.objectOf(at, stored?.value) };
        });
        return act(new JointTurn(this.#partsFor(keyspace, copies)));
      });
    });
  }

  #partsFor(keyspace: Keyspace, copies: FoundCopy[]): JointTurnParts {
    return {
      ...{ keyspace, copies },
      ready: async () => {
        for (const { object } of copies) this.learnContext(object.context);
        while (this.#actor.isStale) await this.#actor.renewed();
      },
      nextDot: () => this.#actor.nextDot(),
      successor: ({ at, object }, sibling, order) => {
        return this.#successor(keyspace, at, object, sibling, { order, mayCount: false });
      },
      learn: ({ context, siblings }) => {
        for (const { time } of siblings) this.observeCopy(keyspace, time);
        this.learnContext(context);
      },
      put: (steps) => {
        for (const step of steps) this.#noteStep(keyspace, step.at, step);
        return this.#writer.putAll(
          steps.map((step) => [step.at, step]),
          this.#time,
        );
      },
    };
  }

  /**
   * Stores hints that the node numbered `target` lacks these copies. They do not count for W, so
   * what the engine refuses is left to comparisons of replicas.
   */
  async addHints(target: number, copies: Iterable<KeyAt>): Promise<void> {
    try {
      for (const at of copies) await this.#addHint(target, at);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  #addHint(target: number, at: KeyAt): MaybePromise<void> {
    return this.#turns.take(at, () => {
      return thenOrNow(this.#hints.hintFor(target, at), (needed) => {
        if (isUnwritten(needed)) this.#writer.putHints(this.#time, [needed]);
      });
    });
  }

  /**
   * Removes `hint` after its recipients have confirmed copies with `contexts`, unless the local one
   * knows more than any of them. Returns whether it was removed. `others` are the other nodes for
   * which this one may have hints of the key. If it has none, the copy is removed as well. If
   * `others` is undefined, this node is a primary of the key and keeps its copy.
   */
  delivered(
    hint: Hint,
    contexts: readonly VersionVector[],
    others: readonly number[] | undefined,
  ): MaybePromise<boolean> {
    const { at } = hint;
    return this.#turns.take(at, async () => {
      const stored = await this.#engine.get(at);
      const object = stored && decodeObject(stored.value);
      const own = object?.context ?? EMPTY_VECTOR;
      if (!contexts.every((context) => descends(context, own))) return false;
      const isKept = others === undefined || (await this.#hasHints(others, at));
      if (!isKept && object !== undefined) await this.#actor.outlive(object.context);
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
   * Erases the key if it has no live value at the wall-clock time `nowMs` and the purge watermark
   * of the slot covers its context. Returns whether it was erased. `onKept` gets a copy that stays,
   * before any other writer works on the key. Throws or rejects as Engine.write.
   */
  erase(at: KeyAt, nowMs: number, onKept: (object: StoredObject) => void): MaybePromise<boolean> {
    return this.#turn(at, (stored) => {
      if (stored === undefined) return false;
      const object = decodeObject(stored.value);
      const mayErase = isErasable(object, this.#watermarks.watermarkOf(at), nowMs);
      if (mayErase) this.#writer.remove(at, object, this.#time);
      else onKept(object);
      return mayErase;
    });
  }

  /** Starts to record the slots of the keyspace that are written to, until endRecord(). */
  beginRecord(keyspace: KeyspaceNumber): SlotRecord {
    return this.#writtenSlots.begin(keyspace);
  }

  /** The recorded slots and those with a write in progress. */
  slotsWritten({ keyspace, slots }: SlotRecord): ReadonlySet<Slot> {
    return slots.union(this.slotsInTurn(keyspace));
  }

  endRecord(record: SlotRecord): void {
    this.#writtenSlots.end(record);
  }

  /** Slots with a write in progress, which relies on the state that it has read. */
  slotsInTurn(keyspace: KeyspaceNumber): ReadonlySet<Slot> {
    return new Set([...this.#turns.inFlight(keyspace)].map(slotOf));
  }

  /** Resolves when the writes of the slot that are in progress have come to an end here. */
  whenWritten(at: SlotAt): Promise<unknown> {
    return this.#turns.whenOver(at);
  }

  /** Resolves when a copy is as durable as the keyspace requires; undefined if it is already. */
  whenKept(
    { durability }: Keyspace,
    { durable, sequence }: Partial<Kept> & Pick<Kept, 'sequence'>,
  ): MaybePromise<void> {
    if (durability === 'interval') return undefined;
    if (durable !== undefined) return durable;
    if (sequence > this.#engine.durableSequence()) return this.#engine.whenDurable(sequence);
  }

  /**
   * Returns whether `context` has later dots of this node than the node itself remembers. In that
   * case its disk or its clock went back in time. Its next writes must neither cover the forgotten
   * ones nor count as covered by them, so the node continues as a new actor, later than all others.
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
    return this.#turn(at, (stored) => {
      if (stored === undefined) return undefined;
      const before = decodeObject(stored.value);
      const { context, siblings } = before;
      if (!descends(confirmed, context) || !descends(context, confirmed)) return undefined;
      const shorter = closed(context, siblings, primaries);
      if (shorter === context) return undefined;
      const left = siblings.map((sibling) => withoutOldActors(sibling, shorter));
      const after = { context: shorter, siblings: left };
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

  /** Reads the stored object and runs `act` on it while no other writer works on the key. */
  #turn<T>(at: KeyAt, act: (before: Stored | undefined) => T): MaybePromise<T> {
    return this.#turns.take(at, () => thenOrNow(this.#engine.get(at), act));
  }

  /** Like #turn(), with the hints for `targets`. Throws or rejects with HINTS_FULL. */
  #turnFor<T>(
    targets: readonly number[],
    at: KeyAt,
    act: (before: Stored | undefined, neededHints: readonly NeededHint[]) => T,
  ): MaybePromise<T> {
    if (targets.length === 0) return this.#turn(at, (before) => act(before, NO_HINTS));
    this.#writtenSlots.note(at);
    return this.#turns.take(at, async () => {
      const neededHints: NeededHint[] = [];
      for (const target of targets) neededHints.push(await this.#hints.hintFor(target, at));
      return act(await this.#engine.get(at), neededHints);
    });
  }

  /** Undefined if this actor must be replaced first. */
  #mint(
    keyspace: Keyspace,
    at: KeyAt,
    request: WriteRequest,
    stored: Stored | undefined,
    neededHints: readonly NeededHint[],
    options: VersionOptions,
  ): Minted | Refusal | undefined {
    const ready = this.#prepare(keyspace, at, request, stored, options);
    if (ready === undefined || ready.kind === 'condition-failed') return ready;
    return this.#minted(keyspace, ready, this.#put(keyspace, at, ready.step, neededHints));
  }

  #minted({ durability }: Keyspace, { dot, step, previous }: Ready, written: Written): Minted {
    const durable = durability === 'interval' ? IN_MEMORY : written.durable;
    const { context } = step.after;
    return { kind: 'minted', dot, context, object: step.encoded, previous, durable };
  }

  /** Decides the write and makes the object, which is not written yet. */
  #prepare(
    keyspace: Keyspace,
    at: KeyAt,
    request: WriteRequest,
    stored: Stored | undefined,
    { mayCount = false, mayDerive = false, coverage = 'all' }: VersionOptions,
  ): Ready | Refusal | undefined {
    const known = this.objectOf(at, stored?.value);
    if (this.learnContext(known.context)) return undefined;
    const decideOn = coverage === 'all' ? decide : decideOnStaleCopy;
    const decision = decideOn(keyspace, known, request, this.#view.wallMs());
    if (decision.kind === 'condition-failed') return decision;

    const { effect, expiresAt, isTombstone, previous, value } = decision;
    const hasOrder = keyspace.conflictRule !== 'merge' && (mayDerive || hasOrigins(known));
    const kept = effect === 'expire' ? this.#othersExpiring(known, decision, hasOrder) : known;
    const dot = this.#actor.nextDot();
    const plain: Sibling = { dot, time: this.nextTime(), expiresAt, isTombstone, value };
    // The client has read a version that this copy lacks, and a derived write would yield to it.
    const lacksInput = effect === undefined && lacksVersion(known, request.context);
    const order = hasOrder && !lacksInput ? orderOf(request, previous, coverage) : 'blind';
    const sibling = this.#successor(keyspace, at, known, plain, { order, effect, mayCount });
    // With `latest`, the writer counts as having seen only this copy: keepLatest explains why.
    const seen = keyspace.conflictRule === 'latest' ? known.context : decision.seen;
    const object = resolved(keyspace, writeSibling(kept, seen, sibling));
    const encoded = encodeObject(object);
    const sizeBefore = { siblings: known.siblings.length, bytes: stored?.value.length ?? 0 };
    const sizeAfter = { siblings: object.siblings.length, bytes: encoded.length };
    refuseGrowth(keyspace, sizeBefore, sizeAfter);
    const before = stored === undefined ? EMPTY_OBJECT : known;
    return { kind: 'ready', dot, previous, step: { before, after: object, encoded } };
  }

  /**
   * The object with all its values but the newest written once more, with the new expiry. So they
   * stay when the newest one is written, which replaces all that stood there before.
   */
  #othersExpiring(
    known: StoredObject,
    { seen, expiresAt }: NewExpiry,
    keepsOrigins: boolean,
  ): StoredObject {
    if (known.siblings.length < 2) return known;
    const [, ...others] = liveSiblings(known, this.#view.wallMs());
    const replaced = others.filter(({ dot }) => covers(seen, dot)).reverse();
    return replaced.reduce((object, old) => {
      const [dot, time] = [this.#actor.nextDot(), this.nextTime()];
      const sibling = { dot, time, expiresAt, isTombstone: false, value: old.value };
      const origin = keepsOrigins && { origin: originOf(old) };
      return writeSibling(object, EMPTY_VECTOR, { ...sibling, ...origin });
    }, known);
  }

  #successor(
    { conflictRule }: Keyspace,
    at: SlotAt,
    known: StoredObject,
    write: Sibling,
    { order, effect, mayCount }: Pick<SuccessorOptions, 'order' | 'effect' | 'mayCount'>,
  ): Sibling {
    const keepsLatest = conflictRule === 'latest';
    const [purgedTime, nowMs] = [this.#watermarks.coveredTime(at), this.#view.wallMs()];
    return successorOf(known, write, { order, effect, mayCount, keepsLatest, purgedTime, nowMs });
  }

  #mergeInto(
    keyspace: Keyspace,
    at: KeyAt,
    incoming: Buffer,
    stored: Stored | undefined,
    neededHints: readonly NeededHint[] = NO_HINTS,
  ): Merged {
    const theirs = decodeObject(incoming);
    for (const { time } of theirs.siblings) this.observeCopy(keyspace, time);
    this.learnContext(theirs.context);
    const ours = this.objectOf(at, stored?.value);
    const merged = resolved(keyspace, mergeObjects(ours, theirs));
    const { context } = merged;
    // An absent key needs no stored object, even if its context has grown.
    const isNew = stored === undefined ? merged.siblings.length > 0 : merged !== ours;
    if (!isNew && !neededHints.some(isUnwritten)) {
      const sequences = neededHints.map(({ sequence }) => sequence);
      const sequence = Math.max(stored?.sequence ?? 0, ...sequences);
      return { context, sequence, durable: undefined };
    }
    if (stored === undefined && merged !== theirs) this.onWidened?.(at);
    const encoded = merged === theirs ? incoming : encodeObject(merged);
    const before = stored === undefined ? EMPTY_OBJECT : ours;
    const step = { before, after: merged, encoded };
    const { sequence, durable } = isNew
      ? this.#put(keyspace, at, step, neededHints)
      : this.#writer.putHints(this.#time, neededHints);
    return { context, sequence, durable };
  }

  #put(keyspace: Keyspace, at: KeyAt, step: Step, neededHints = NO_HINTS): Written {
    this.#noteStep(keyspace, at, step);
    return this.#writer.put(at, step, this.#time, neededHints);
  }

  #noteStep(keyspace: Keyspace, at: KeyAt, { before, after }: Step): void {
    this.#writtenSlots.note(at);
    this.#watch.note(keyspace, at, before, after);
    this.hasSeenOrigins ||= hasOrigins(after);
    if (this.onChange === undefined) return;
    const [last, ...others] = after.siblings;
    const { actor = 0, counter = 0 } = others.length > 0 ? {} : (last?.dot ?? {});
    this.onChange({ keyspace: at.keyspace, key: at.key, actor, counter });
  }

  #writeRenewed(keyspace: Keyspace, at: KeyAt, request: WriteRequest, terms: TurnTerms) {
    return this.#actor.renewed().then(() => this.write(keyspace, at, request, terms));
  }
}

const IN_MEMORY: Promise<void> = Promise.resolve();

function lacksVersion(known: StoredObject, read: VersionVector = EMPTY_VECTOR): boolean {
  return known.siblings.length > 0 && !descends(known.context, read);
}

function allOf<T>(values: readonly MaybePromise<T>[]): MaybePromise<readonly T[]> {
  return values.some((value) => value instanceof Promise)
    ? Promise.all(values)
    : (values as readonly T[]);
}

function bytesOf(stored: Stored | undefined): Buffer | undefined {
  return stored?.value;
}

/**
 * Serializes the writers of each key on this node. If the old value is in memory, a
 * read-modify-write finishes synchronously and never waits. Only a writer that must read from disk
 * creates a queue for its key, which later writers join. Without a queue this class costs nothing.
 */
export class KeyTurns {
  readonly #lastInLine = new Map<string, Promise<unknown>>();

  /** Whether no turn of the key is unfinished. */
  isFree(key: KeySpan): boolean {
    if (this.#lastInLine.size === 0) return true;
    return !this.#lastInLine.has(
      nameOf({ keyspace: key.keyspace, slot: key.slot, key: key.view() }),
    );
  }

  /** Runs `turn` after all earlier unfinished turns of the same key. */
  take<T>(at: KeyAt, turn: () => MaybePromise<T>): MaybePromise<T> {
    const before = this.#lastInLine.size === 0 ? undefined : this.#lastInLine.get(nameOf(at));
    const result = before === undefined ? turn() : before.then(turn, turn);
    if (result instanceof Promise) this.#queue(nameOf(at), result);
    return result;
  }

  /** Runs `turn` after all earlier unfinished turns of any of these keys. */
  takeAll<T>(ats: readonly KeyAt[], turn: () => MaybePromise<T>): MaybePromise<T> {
    const before = ats.flatMap((at) => this.#lastInLine.get(nameOf(at)) ?? []);
    const result = before.length === 0 ? turn() : Promise.all(before).then(turn);
    if (result instanceof Promise) for (const at of ats) this.#queue(nameOf(at), result);
    return result;
  }

  /** Keys of the keyspace with unfinished turns. */
  *inFlight(keyspace: KeyspaceNumber): Iterable<Buffer> {
    const prefix = `${keyspace}:`;
    for (const name of this.#lastInLine.keys()) {
      if (name.startsWith(prefix)) yield Buffer.from(name.slice(prefix.length), 'latin1');
    }
  }

  /** Resolves when all turns of keys of the slot that have begun are over. */
  whenOver({ keyspace, slot }: SlotAt): Promise<unknown> {
    const keys = [...this.inFlight(keyspace)].filter((key) => slotOf(key) === slot);
    return Promise.all(keys.map((key) => this.#lastInLine.get(nameOf({ keyspace, slot, key }))));
  }

  #queue(name: string, turn: Promise<unknown>): void {
    const finished: Promise<void> = turn.then(
      () => this.#leave(name, finished),
      () => this.#leave(name, finished),
    );
    this.#lastInLine.set(name, finished);
  }

  #leave(name: string, finished: Promise<unknown>): void {
    if (this.#lastInLine.get(name) === finished) this.#lastInLine.delete(name);
  }
}

function nameOf({ keyspace, key }: KeyAt): string {
  return `${keyspace}:${key.toString('latin1')}`;
}
