// Writes the copies of single keys to the storage engine, and tells the observers of each change
// (copy-observers.ts). The local copy, its hints and the slot's flags go into one batch, so that a
// power failure loses all of them or none.

import { KvorumError } from '../../../base/errors.ts';
import type { KeySpan, Written } from '../../../parts/storage/engine.ts';
import { ChangeView, type Engine, VALUE } from '../../../parts/storage/engine.ts';
import type {
  Change,
  Excerpt,
  Growth,
  Put,
  Removal,
  SpaceUse,
} from '../../../parts/storage/engine-key.ts';
import { compareDots } from '../../causality/dot.ts';
import type { PlainObject } from '../../causality/plain-object.ts';
import { deadFrom, EMPTY_OBJECT, unhiddenSiblings } from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import { isCoveredByWatermark } from '../../objects/watermark-rules.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import { DigestSum, digestChange, digestOf } from '../../protocol/key-digest.ts';
import { isPage, isPageSpan } from '../../protocol/page-keys.ts';
import type { ChangeSource } from '../register/change-source.ts';
import type { CopyObservers } from './copy-observers.ts';
import { type Hint, hintPut, hintRemoval, type NeededHint } from './hint-store.ts';
import type { ReplicaClock } from './replica-clock.ts';
import type { ReplicaContext } from './replica-context.ts';

const NO_CHANGES: readonly Change[] = [];
export const NO_HINTS: readonly NeededHint[] = [];

interface WriterParts {
  readonly engine: Engine;
  readonly observers: CopyObservers;
  readonly clock: ReplicaClock;
}

export interface PutOptions {
  readonly source: ChangeSource;
  readonly hints?: readonly NeededHint[];
}

/** A change on the fast path. The caller may reuse it after the call. */
export interface EncodedChange {
  /** Undefined if the key was absent. */
  before: PlainObject | undefined;
  after: PlainObject;
  source: ChangeSource;
  /** Where the engine has the key and the encoded object already. */
  excerpt: Excerpt | undefined;
  /** Is set if the engine delays the write, and must be awaited beside its sequence number. */
  durable: Promise<void> | undefined;
}

export class CopyWriter {
  readonly #context: ReplicaContext;
  readonly #engine: Engine;
  readonly #observers: CopyObservers;
  readonly #clock: ReplicaClock;
  readonly #digest = new DigestSum();
  readonly #view = new ChangeView();

  constructor(context: ReplicaContext, { clock, engine, observers }: WriterParts) {
    this.#context = context;
    this.#engine = engine;
    this.#observers = observers;
    this.#clock = clock;
  }

  /**
   * Writes the new object. If it has no siblings and the purge watermark covers its context, the
   * key is erased instead, because its absence means the same.
   */
  put(at: KeyAt, step: ObjectChange, { hints = NO_HINTS, source }: PutOptions): Written {
    const { dead, digestSeed, watermarks } = this.#context;
    const { before, after } = step;
    const isErased =
      after.siblings.length === 0 &&
      isCoveredByWatermark(after.context, watermarks.watermarkOf(at));
    if (isErased) {
      const removed = this.#write([removalOf(digestSeed, at, before)], hints);
      this.#observers.noteObject(at, { before, after: EMPTY_OBJECT }, source);
      return removed;
    }
    const use = dead.isPast(deadFrom(after)) ? 'upkeep' : spaceUseOf(step);
    const written = this.#write(this.#changesOf(at, step), hints, use);
    this.#observers.noteObject(at, step, source);
    return written;
  }

  #changesOf(at: KeyAt, step: ObjectChange): readonly Change[] {
    const { dead, digestSeed, fieldExpirer } = this.#context;
    const put = putOf(digestSeed, at, step);
    const fieldFlag = fieldExpirer.missingFlag(at, step.after);
    const puts = fieldFlag === undefined ? [put] : [put, fieldFlag];
    const neverDies = deadFrom(step.after) === Number.POSITIVE_INFINITY;
    return neverDies ? puts : [...puts, ...dead.missingFlag(at)];
  }

  /**
   * Like put(), without allocating an object. Returns the sequence number of the write, or 0 if
   * nothing has changed, because the change needs put().
   */
  putEncoded(key: KeySpan, change: EncodedChange): number {
    const { after, before } = change;
    const { expiresAt, isTombstone } = after;
    // The flag of a slot is written with its first dead or expiring object.
    if ((isTombstone || expiresAt !== 0) && this.#context.dead.missingFlag(key).length > 0)
      return 0;
    if (this.#observers.needsDecoded(before, after)) return 0;
    const view = this.#view;
    view.kind = VALUE;
    view.setExcerpt(change.excerpt);
    const wasLive = before !== undefined && !before.isTombstone;
    view.growth = isPageSpan(key) ? 0 : ((Number(!isTombstone) - Number(wasLive)) as Growth);
    view.key.keyspace = key.keyspace;
    view.key.slot = key.slot;
    view.key.pointAt(key.bytes, key.from, key.length);
    view.value.pointAt(after.bytes, after.from, after.length);
    const digest = this.#digest;
    digest.begin(this.#context.digestSeed, key.keyspace, key);
    if (before !== undefined) digest.add(before.bytes, before.from);
    digest.add(after.bytes, after.from);
    view.digestHigh = digest.high;
    view.digestLow = digest.low;
    const sequence = this.#engine.put(view, this.#clock.time) || this.#writeView(view, change);
    if (sequence > 0) this.#observers.noteEncoded(key, change);
    return sequence;
  }

  /**
   * Writes a change for which the engine must seal a memtable or delay the acknowledgement, as it
   * must for many of the large values. Returns 0 if the engine rejects the change.
   */
  #writeView(view: ChangeView, change: EncodedChange): number {
    if (this.#engine.isStalled) return 0;
    const { growth, key, value } = view;
    const { excerpt } = change;
    const at = { keyspace: key.keyspace, slot: key.slot, key: key.view() };
    const digest = { high: view.digestHigh, low: view.digestLow };
    const put = { kind: 'put', ...at, value: value.view(), growth, digest, excerpt } as const;
    try {
      const { durable, sequence } = this.#engine.write([put], this.#clock.time);
      const { durability } = this.#context.view.keyspace(at.keyspace);
      if (durability !== 'interval') change.durable = durable;
      return sequence;
    } catch (error) {
      // Replica stalls the write, uses the disk reserve, or reports the error.
      if (error instanceof KvorumError) return 0;
      throw error;
    }
  }

  /** Writes only hints, for a copy that is already stored. */
  putHints(hints: readonly NeededHint[]): Written {
    return this.#write(NO_CHANGES, hints);
  }

  /** Erases the stored copy `object`, which has no live value. */
  erase(at: KeyAt, object: StoredObject): void {
    this.#write([removalOf(this.#context.digestSeed, at, object)], NO_HINTS, 'drop');
    this.#observers.notePurged(at, object);
  }

  /** Writes the state of a key again, which gives it a new sequence number and changes no read. */
  rewrite(at: KeyAt, value: Buffer | undefined): void {
    if (value === undefined) this.#engine.write([{ ...at, kind: 'removal', growth: 0 }]);
    else this.#engine.write([{ ...at, kind: 'put', value: Buffer.from(value), growth: 0 }]);
  }

  /**
   * Removes a hint. Also removes the local copy `object`, which the caller passes if no other node
   * needs it.
   */
  removeHint(hint: Hint, object: StoredObject | undefined): void {
    const removed = object && [removalOf(this.#context.digestSeed, hint.at, object)];
    this.#write([hintRemoval(hint), ...(removed ?? NO_CHANGES)], NO_HINTS);
    this.#context.hints.recordDelivered(hint);
    if (object !== undefined) this.#observers.noteHandedOff(hint.at, object);
  }

  #write(
    changes: readonly Change[],
    neededHints: readonly NeededHint[],
    use: SpaceUse = 'upkeep',
  ): Written {
    const { time } = this.#clock;
    if (neededHints.length === 0) return this.#engine.write(changes, time, use);
    const missing = neededHints.filter(isUnwritten);
    const hintPuts = missing.map(({ hint }) => hintPut(hint));
    const written = this.#engine.write([...changes, ...hintPuts], time, use);
    for (const { hint } of missing) this.#context.hints.recordStored(hint);
    return written;
  }
}

/** Whether the hint still has to be written. */
export function isUnwritten({ sequence }: NeededHint): boolean {
  return sequence === 0;
}

export interface StorageOptions {
  /** Overrides which disk space the change may use. */
  readonly use?: SpaceUse | undefined;
  /** Where the engine has the key and the encoded object already. */
  readonly excerpt?: Excerpt | undefined;
}

/** A change to one local copy: the object before and after. */
export interface ObjectChange extends StorageOptions {
  /**
   * The stored object before the change. Empty if the key was absent, regardless of the purge
   * watermark.
   */
  readonly before: StoredObject;
  readonly after: StoredObject;
  /** The object after the change, in encoded form. */
  readonly encoded: Buffer;
}

/**
 * Returns the engine put for a change, including its effect on the slot's live-key count and
 * digest.
 */
export function putOf(
  digestSeed: number,
  at: KeyAt,
  { before, after, encoded, excerpt }: ObjectChange,
): Put {
  const { keyspace, slot, key } = at;
  const growth = isPage(at) ? 0 : ((liveCount(after) - liveCount(before)) as Growth);
  const digest = digestChange(digestSeed, at, before.context, after.context);
  return { kind: 'put', keyspace, slot, key, value: encoded, growth, digest, excerpt };
}

export function removalOf(digestSeed: number, at: KeyAt, object: StoredObject): Removal {
  const { keyspace, slot, key } = at;
  const growth = isPage(at) ? 0 : (-liveCount(object) as Growth);
  const digest = digestOf(digestSeed, at, object.context);
  return { kind: 'removal', keyspace, slot, key, growth, digest };
}

/**
 * Returns which disk space a change may use. A change that adds no value may use the reserve for
 * maintenance (`upkeep`) because, like a delete, it allows old values to be freed.
 */
export function spaceUseOf({ before, after, use }: ObjectChange): SpaceUse {
  if (use !== undefined) return use;
  for (const sibling of after.siblings) {
    if (!sibling.isTombstone && !isIn(before, sibling)) return 'data';
  }
  return 'upkeep';
}

function isIn({ siblings }: StoredObject, { dot }: Sibling): boolean {
  return siblings.some((each) => compareDots(each.dot, dot) === 0);
}

/**
 * Returns 1 if any sibling is not a tombstone. An expired key counts as live until it is written
 * again.
 */
function liveCount(object: StoredObject): 0 | 1 {
  for (const sibling of unhiddenSiblings(object)) if (!sibling.isTombstone) return 1;
  return 0;
}
