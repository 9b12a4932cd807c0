// When two clients write a key without having seen each other's write, both values are kept, as
// siblings. A client that reads them also gets a version vector, the context. A write with that
// context replaces exactly the siblings that the client has read (Dynamo, section 4.4).
//
// A replica's copy of a key is called an object. It is a dotted version vector set: `context`
// covers every write that the copy has received, and `siblings` are the writes that no later write
// has replaced. A dot that is covered but has no sibling was therefore replaced, so merging needs
// no history:
//
//   A  context a2 b1   siblings a2            (a2 replaced b1)
//   B  context b1 c1   siblings b1, c1        (the writer of c1 had not seen b1)
//   merged: a2 b1 c1   siblings a2, c1        (b1 is dropped: A covers it without having it)
//
// Version vectors alone are not enough. When two clients write through one coordinator, a vector
// cannot express which siblings the second client had seen. Then either a value is lost, or
// siblings accumulate.
//
// Source: Almeida, Baquero, Gonçalves, Preguiça, Fonte: "Scalable and Accurate Causality Tracking
// for Eventually Consistent Stores" (DAIS 2014).
//
// Invariants: siblings are in strictly ascending order of their dots; the context covers each of
// them; the metadata of a write (SiblingFacts) never changes; copies with equal contexts have equal
// siblings.

import { assert } from '../../base/assert.ts';
import { hasExpired } from '../../base/expiry.ts';
import { hasCounter, mergeCounted } from './counter.ts';
import { compareDots } from './dot.ts';
import { compareOrigins, originOf } from './origin.ts';
import { trimmed } from './pruning.ts';
import type { Sibling, SiblingFacts, StoredObject, Versioned } from './stored-object.ts';
import {
  covers,
  cutOf,
  descends,
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
  withDot,
} from './version-vector.ts';

/** An object without its values, which is enough to compare two copies. */
export type ObjectVersion = Versioned<SiblingFacts>;

export const EMPTY_OBJECT: StoredObject = { context: EMPTY_VECTOR, siblings: [] };

/**
 * Adds a write and removes the siblings that it replaces, which are the siblings covered by `seen`,
 * the context that the writer had read. For a write without a context, `seen` is `object.context`.
 * The dot must be new, so the caller must first reject contexts that claim more writes of this
 * actor than the actor has made.
 *
 * The result gives the write a time greater than that of every sibling, even if one of them was
 * written by a node whose clock is far ahead. So hybrid time never contradicts causality.
 * A first reading can skip trimmed(), which only shortens the context.
 */
export function writeSibling(
  object: StoredObject,
  seen: VersionVector,
  sibling: Sibling,
): StoredObject {
  const known = mergeVectors(object.context, seen);
  assert(!covers(known, sibling.dot), 'the dot of a write is fresh');
  const siblings = [sibling];
  let time = sibling.time;
  for (const other of object.siblings) {
    if (other.time >= time) time = other.time + 1;
    if (!covers(seen, other.dot)) siblings.push(other);
  }
  if (time !== sibling.time) siblings[0] = { ...sibling, time };
  if (siblings.length > 1) siblings.sort(byDot);
  return { context: trimmed(withDot(known, sibling.dot), siblings), siblings };
}

/**
 * Merges two copies. A sibling survives if both copies have it, or if the other copy does not cover
 * it. The function is commutative, associative and idempotent. It returns `a` or `b` itself if that
 * equals the result.
 */
export function mergeObjects<S extends SiblingFacts>(
  a: Versioned<S>,
  b: Versioned<S>,
): Versioned<S> {
  if (a === b) return a;
  // Concurrent increments are added up (counter.ts). Versions without values need no such merge,
  // because the context determines its result.
  if (hasCounter(a) || hasCounter(b)) {
    if (hasValues(a) && hasValues(b)) return mergeCounted(a, b) as Versioned<S> & StoredObject;
  }
  const siblings = mergeSiblings(findSurvivors(a, b), findSurvivors(b, a));
  const context = trimmed(mergeVectors(a.context, b.context), siblings);
  if (siblings === a.siblings && context === a.context) return a;
  if (siblings.length === b.siblings.length && descends(b.context, context)) {
    if (haveSameDots(siblings, b.siblings)) return b;
  }
  return { context, siblings };
}

/**
 * Returns the siblings of `own` that survive a merge with `other`. Returns the original array if
 * all survive.
 */
function findSurvivors<S extends SiblingFacts>(
  own: Versioned<S>,
  other: Versioned<S>,
): readonly S[] {
  let kept: S[] | undefined;
  let j = 0;
  for (let i = 0; i < own.siblings.length; i++) {
    const sibling = own.siblings[i]!;
    while (j < other.siblings.length && byDot(other.siblings[j]!, sibling) < 0) j++;
    const isShared = j < other.siblings.length && byDot(other.siblings[j]!, sibling) === 0;
    const survives = isShared || !covers(other.context, sibling.dot);
    if (!survives) kept ??= own.siblings.slice(0, i);
    else if (kept !== undefined) kept.push(sibling);
  }
  return kept ?? own.siblings;
}

/**
 * Merges two sibling lists in dot order. A shared sibling is exclusive only if it is exclusive in
 * both lists. Returns `a` itself if `b` changes nothing.
 */
function mergeSiblings<S extends SiblingFacts>(a: readonly S[], b: readonly S[]): readonly S[] {
  if (b.length === 0) return a;
  if (a.length === 0) return b;
  const both: S[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const order = i === a.length ? 1 : j === b.length ? -1 : byDot(a[i]!, b[j]!);
    const isUnmarked = order === 0 && a[i]!.isExclusive && !b[j]!.isExclusive;
    both.push(order > 0 || isUnmarked ? b[j]! : a[i]!);
    if (order <= 0) i++;
    if (order >= 0) j++;
  }
  return both.every((sibling, index) => sibling === a[index]) ? a : both;
}

function haveSameDots(a: readonly SiblingFacts[], b: readonly SiblingFacts[]): boolean {
  for (let i = 0; i < a.length; i++) if (byDot(a[i]!, b[i]!) !== 0) return false;
  return true;
}

function hasValues<S extends SiblingFacts>(
  object: Versioned<S>,
): object is Versioned<S> & StoredObject {
  return object.siblings.every((sibling) => 'value' in sibling);
}

/** Whether merging `b` into `a` would change nothing. */
export function subsumes(a: ObjectVersion, b: ObjectVersion): boolean {
  // A sibling of `b` may restore entries that were cut from the context of `a`.
  if (cutOf(a.context) > 0) return mergeObjects<SiblingFacts>(a, b) === a;
  // The siblings of `b` need no check: `a` covers them, so they survive only if `a` has them too.
  return descends(a.context, b.context) && findSurvivors(a, b) === a.siblings;
}

/**
 * Whether the copy `own` is missing a write that `newest` has. If neither copy has a sibling, the
 * key is absent in both, and their contexts do not matter.
 */
export function isBehind(own: ObjectVersion, newest: ObjectVersion): boolean {
  if (own.siblings.length === 0 && newest.siblings.length === 0) return false;
  return !subsumes(own, newest);
}

/**
 * The conflict rule `latest`: keeps only the greatest sibling by origin, time and dot. It is
 * applied after every write and every merge.
 *
 * Replicas converge even though each drops siblings independently. A reduced copy consists of the
 * set of writes that it covers and the greatest of those writes. Merging two such copies yields the
 * union of the sets and the greater sibling: if a copy covered that sibling and had dropped it, the
 * copy would hold an even greater sibling. Union and maximum are commutative, associative and
 * idempotent.
 *
 * This requires that a write is greater than everything its context covers. writeSibling ensures
 * that for the siblings that the coordinator has, so under this rule `seen` must lie within
 * `object.context`. If a client has seen more, the coordinator first reads those writes from other
 * replicas, or else treats them as unseen. Otherwise three writes could replace each other in a
 * circle (t replaced w, w is newer than s, s is newer than t), and a merge would drop all three.
 */
export function keepLatest<S extends SiblingFacts>(object: Versioned<S>): Versioned<S> {
  if (object.siblings.length <= 1) return object;
  const siblings = [latestOf(object)!];
  return { context: trimmed(object.context, siblings), siblings };
}

/**
 * Returns the greatest sibling by origin, time and dot, including tombstones and expired values.
 */
export function latestOf<S extends SiblingFacts>(object: Versioned<S>): S | undefined {
  let latest = object.siblings[0];
  for (let i = 1; i < object.siblings.length; i++) {
    const sibling = object.siblings[i]!;
    if (newestFirst(sibling, latest!) < 0) latest = sibling;
  }
  return latest;
}

/**
 * Returns the siblings without those that have lost a race. Under the rule `siblings`, a write is
 * _exclusive_ if it replaces the whole key while a majority of the primaries takes part. Such
 * writes are ordered as under `latest`: the greatest of them hides the others, even if it is
 * deleted or expired. Unlogged puts with a context and writes on the minority side of a split are
 * not exclusive, so they neither hide a sibling nor are hidden.
 *
 * A merge keeps hidden siblings. If it dropped them, a replica that had never seen the greatest
 * write before it was replaced would end with the same context, but with other siblings.
 */
export function unhiddenSiblings<S extends SiblingFacts>({ siblings }: Versioned<S>): readonly S[] {
  if (siblings.length <= 1) return siblings;
  const [greatest] = siblings.filter(({ isExclusive }) => isExclusive).sort(newestFirst);
  return siblings.filter((sibling) => !sibling.isExclusive || sibling === greatest);
}

/** Returns the siblings that unhiddenSiblings() leaves out. */
export function hiddenSiblings<S extends SiblingFacts>(object: Versioned<S>): readonly S[] {
  const unhidden = unhiddenSiblings(object);
  return object.siblings.filter((sibling) => !unhidden.includes(sibling));
}

/** Whether clients see a value at `nowMs`. */
export function hasLiveSibling(version: ObjectVersion, nowMs: number): boolean {
  return unhiddenSiblings(version).some((sibling) => isLive(sibling, nowMs));
}

/** Returns the siblings that are not hidden, deleted or expired at `nowMs`, newest first. */
export function liveSiblings<S extends SiblingFacts>(
  object: Versioned<S>,
  nowMs: number,
): readonly S[] {
  const siblings = unhiddenSiblings(object);
  if (siblings.length === 1 && isLive(siblings[0]!, nowMs)) return siblings;
  const live: S[] = [];
  for (const sibling of siblings) if (isLive(sibling, nowMs)) live.push(sibling);
  return live.length > 1 ? live.sort(newestFirst) : live;
}

/** Returns the sibling that clients take for the value of the key. */
export function newestLive<S extends SiblingFacts>(
  object: Versioned<S>,
  nowMs: number,
): S | undefined {
  return liveSiblings(object, nowMs)[0];
}

/** Whether the sibling is neither deleted nor expired. */
export function isLive(sibling: SiblingFacts, nowMs: number): boolean {
  return !sibling.isTombstone && !hasExpired(sibling.expiresAt, nowMs);
}

/** Returns the object without its values, so that the values can be garbage-collected. */
export function versionOf(object: StoredObject): ObjectVersion {
  return { context: object.context, siblings: object.siblings.map(factsOf) };
}

function factsOf(sibling: Sibling): SiblingFacts {
  const { dot, time, expiresAt, isTombstone, origin, deleted, isCollection, isExclusive } = sibling;
  if (isExclusive) {
    return { dot, time, expiresAt, isTombstone, origin, deleted, isCollection, isExclusive };
  }
  if (!origin && !deleted && !isCollection) return { dot, time, expiresAt, isTombstone };
  return { dot, time, expiresAt, isTombstone, origin, deleted, isCollection };
}

function byDot(a: SiblingFacts, b: SiblingFacts): number {
  return compareDots(a.dot, b.dot);
}

function newestFirst(a: SiblingFacts, b: SiblingFacts): number {
  return compareOrigins(originOf(b), originOf(a)) || b.time - a.time || compareDots(b.dot, a.dot);
}

/**
 * Returns the time after which the object has no live sibling, in milliseconds since 1970. Returns
 * 0 if it has only tombstones or no siblings, and Infinity if a value never expires.
 */
export function deadFrom(version: ObjectVersion): number {
  let fromMs = 0;
  for (const sibling of unhiddenSiblings(version)) {
    if (!isLive(sibling, 0)) continue;
    if (sibling.expiresAt === 0) return Number.POSITIVE_INFINITY;
    if (sibling.expiresAt > fromMs) fromMs = sibling.expiresAt;
  }
  return fromMs;
}
