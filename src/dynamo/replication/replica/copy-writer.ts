// Writes a changed object to the storage engine. The local copy, its hints and the slot's dead-data
// flag go into one batch, so that a power failure loses all of them or none. The counters of hints,
// dead slots and expiring keys are updated only here.

import { printable } from '../../../base/byte-text.ts';
import type { Log } from '../../../base/host/host.ts';
import {
  type CollectionId,
  idUnlessFieldsExpire,
  NO_PAGES,
} from '../../../parts/datatypes/envelope.ts';
import type { KeySpan, Written } from '../../../parts/storage/engine.ts';
import type {
  Change,
  Excerpt,
  Growth,
  Put,
  Removal,
  SpaceUse,
} from '../../../parts/storage/engine-key.ts';
import { compareDots } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { hasCollection } from '../../causality/object-format.ts';
import type { PlainObject } from '../../causality/plain-object.ts';
import { ACTORS_WARNING_THRESHOLD } from '../../causality/pruning.ts';
import { EMPTY_OBJECT, unhiddenSiblings } from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import { cutOf } from '../../causality/version-vector.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import { digestChange, digestOf } from '../../protocol/key-digest.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { anchoredIdAt, isPage } from '../../protocol/page-keys.ts';
import { type Hint, hintPut, hintRemoval, type NeededHint } from './hint-store.ts';
import { deadFrom, isCoveredByWatermark } from './purge-watermarks.ts';
import type { ReplicaContext } from './replica-context.ts';

const NO_CHANGES: readonly Change[] = [];
export const NO_HINTS: readonly NeededHint[] = [];

/**
 * Is notified of each change to a local copy after the engine has accepted it
 * (eviction/size-limits.ts).
 */
export interface SizeListener {
  noteObject(at: KeyAt, before: StoredObject, after: StoredObject): void;
  /**
   * Reports a fast-path write. Only the numeric fields of `before` are valid, because its bytes may
   * have been overwritten.
   */
  recordFastPathWrite(at: KeySpan, before: PlainObject | undefined, after: PlainObject): void;
}

/** Is notified of the changes that may leave pages unused (maintenance/sweeper.ts). */
export interface PageListener {
  /** Reports a change of a key that was or has become a collection; see needsDecoded(). */
  noteHead(at: KeyAt, before: StoredObject, after: StoredObject): void;
  /** Reports a written page. `anchorOf` is the id of its collection if the page is an anchor. */
  notePage(at: SlotAt, anchorOf: CollectionId | undefined): void;
}

export class CopyWriter {
  pages: PageListener | undefined;
  /** The listener that enforces size limits. Undefined while no keyspace has a size limit. */
  sizes: SizeListener | undefined;
  readonly #context: ReplicaContext;

  constructor(context: ReplicaContext) {
    this.#context = context;
  }

  /**
   * Writes the new object. If it has no siblings and the purge watermark covers its context, the
   * key is erased instead, because its absence means the same.
   */
  put(
    at: KeyAt,
    step: ObjectChange,
    time: HybridTime,
    neededHints: readonly NeededHint[],
  ): Written {
    const { watermarks, digestSeed, expiring } = this.#context;
    const { before, after } = step;
    if (
      after.siblings.length === 0 &&
      isCoveredByWatermark(after.context, watermarks.watermarkOf(at))
    ) {
      const removed = this.#write([removalOf(digestSeed, at, before)], time, neededHints);
      expiring.note(at, before, EMPTY_OBJECT);
      this.#notify(at, before, EMPTY_OBJECT);
      return removed;
    }
    const use = this.#context.dead.isPast(deadFrom(after)) ? 'upkeep' : spaceUseOf(step);
    const written = this.#write(this.#changesOf(at, step), time, neededHints, use);
    this.#note(at, step);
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

  #note(at: KeyAt, { before, after }: ObjectChange): void {
    const { dead, expiring } = this.#context;
    const deadFromMs = deadFrom(after);
    if (deadFromMs !== Number.POSITIVE_INFINITY) dead.note(at, deadFromMs);
    expiring.note(at, before, after);
    this.#notify(at, before, after);
  }

  #notify(at: KeyAt, before: StoredObject, after: StoredObject): void {
    this.#context.liveIndex.noteWrite(at, deadFrom(after));
    if (isPage(at)) {
      if (after.siblings.length > 0) this.pages?.notePage(at, anchoredIdAt(at.key, 0));
      return;
    }
    this.sizes?.noteObject(at, before, after);
    if (!hasCollection(before) && !hasCollection(after)) return;
    this.pages?.noteHead(at, before, after);
    this.#context.fieldExpirer.noteHead(at, before, after);
  }

  /**
   * Whether a listener needs the decoded objects of a change. Most writes of a collection keep its
   * pages, and so concern neither the sweeper nor the expiry of fields.
   */
  needsDecoded(before: PlainObject | undefined, after: PlainObject): boolean {
    if (!before?.isCollection && !after.isCollection) return false;
    const oldId = idOfCopy(before);
    const newId = idOfCopy(after);
    if (oldId === undefined || newId === undefined || this.sizes !== undefined) return true;
    const abandonsPages = oldId !== NO_PAGES && oldId !== newId;
    const hasExpiringPages = newId !== NO_PAGES && after.expiresAt !== 0;
    return abandonsPages || hasExpiringPages;
  }

  /** Writes only hints, for a copy that is already stored. */
  putHints(time: HybridTime, neededHints: readonly NeededHint[]): Written {
    return this.#write(NO_CHANGES, time, neededHints);
  }

  /** Erases the stored copy `object`. */
  remove(at: KeyAt, object: StoredObject, time: HybridTime): Written {
    const removal = removalOf(this.#context.digestSeed, at, object);
    const written = this.#write([removal], time, NO_HINTS, 'drop');
    this.#context.expiring.note(at, object, EMPTY_OBJECT);
    this.#notify(at, object, EMPTY_OBJECT);
    return written;
  }

  /**
   * Removes a hint. Also removes the local copy `object`, which the caller passes if no other node
   * needs it.
   */
  removeHint(hint: Hint, object: StoredObject | undefined, time: HybridTime): void {
    const removed = object && [removalOf(this.#context.digestSeed, hint.at, object)];
    this.#write([hintRemoval(hint), ...(removed ?? NO_CHANGES)], time, NO_HINTS);
    this.#context.hints.recordDelivered(hint);
    if (object !== undefined) this.#context.expiring.note(hint.at, object, EMPTY_OBJECT);
  }

  #write(
    changes: readonly Change[],
    time: HybridTime,
    neededHints: readonly NeededHint[],
    use: SpaceUse = 'upkeep',
  ): Written {
    const { engine, hints } = this.#context;
    if (neededHints.length === 0) return engine.write(changes, time, use);
    const missing = neededHints.filter(isUnwritten);
    const hintPuts = missing.map(({ hint }) => hintPut(hint));
    const written = engine.write([...changes, ...hintPuts], time, use);
    for (const { hint } of missing) hints.recordStored(hint);
    return written;
  }
}

/** Returns undefined for a hash with expiring fields, and for a head that has lost its bytes. */
function idOfCopy(copy: PlainObject | undefined): CollectionId | undefined {
  if (!copy?.isCollection) return NO_PAGES;
  return copy.valueLength === 0 ? undefined : idUnlessFieldsExpire(copy.bytes, copy.valueFrom);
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

/** Counts how often objects on this node exceeded each limit. */
export interface ObjectCounters {
  manySiblings: number;
  longContexts: number;
  contextsCut: number;
  /** Number of contexts that were shortened after all primaries had confirmed them. */
  contextsClosed: number;
}

const KEY_CHARACTERS_MAX = 100;

/**
 * Logs and counts objects that grow too large, once each time a limit is crossed. It watches for
 * many siblings (no client merges them), long contexts (coordinators crash while a primary is down)
 * and contexts that had to be truncated.
 */
export class ObjectSizeMonitor {
  readonly counters: ObjectCounters = {
    manySiblings: 0,
    longContexts: 0,
    contextsCut: 0,
    contextsClosed: 0,
  };
  readonly #log: Log;

  constructor(log: Log) {
    this.#log = log;
  }

  note(keyspace: Keyspace, at: KeyAt, before: StoredObject, after: StoredObject): void {
    const { siblingsWarned } = keyspace.limits;
    const { siblings, context } = after;
    if (siblings.length > siblingsWarned && before.siblings.length <= siblingsWarned) {
      this.counters.manySiblings += 1;
      const fields = { ...nameOf(keyspace, at), siblings: siblings.length };
      this.#log.warn('many siblings', { ...fields, max: keyspace.limits.siblingsMax });
    }
    if (context.length <= ACTORS_WARNING_THRESHOLD) return;
    if (before.context.length <= ACTORS_WARNING_THRESHOLD) {
      this.counters.longContexts += 1;
      this.#log.warn('long context', { ...nameOf(keyspace, at), actors: context.length });
    }
    if (cutOf(context) > cutOf(before.context)) {
      this.counters.contextsCut += 1;
      const what = 'context cut: what was replaced may come back as a sibling';
      this.#log.error(what, { ...nameOf(keyspace, at), actors: context.length });
    }
  }
}

function nameOf(keyspace: Keyspace, { slot, key }: KeyAt) {
  const text = printable(key).slice(0, KEY_CHARACTERS_MAX);
  return { keyspace: keyspace.name, slot, key: text };
}
