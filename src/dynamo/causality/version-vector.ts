// A version vector tells whether one copy of a key has seen all writes of another copy, without
// trusting any clock. Each write has a unique name, its dot: the actor that made it, and that
// actor's counter (dot.ts). A vector keeps the highest counter of each actor, and so covers all
// writes of that actor up to it. With the actors a and b:
//
//   [a2 b1] covers the writes a1, a2 and b1
//   [a2 b1] descends from [a1 b1]          the first copy has seen all writes of the second
//   [a2 b1] and [a1 b2] are concurrent     each has seen a write that the other has not
//   [a2 b2] is their merge
//
// A vector is a sorted array, because it usually has at most three entries, and two arrays merge in
// one pass. If nothing changes, functions return an argument itself, which callers detect with ===.
//
// An actor is one incarnation of a node: the time from a start of its process to its end. So every
// restart could add an entry. Two kinds of entries prevent that growth (pruning.ts creates them). A
// first reading can skip both.
//
//   closed   The entry also covers all writes of earlier incarnations of its node, whose entries
//            are removed.
//   the cut  An entry of actor 0, which no node has. It is always the first. Its counter is an
//            incarnation: entries of earlier incarnations may have been removed, if their node has
//            a later entry here. descends() counts such writes as known, because replicas would
//            otherwise exchange them for ever. covers() does not, so that no value is lost.
//
// Sources: Parker et al.: "Detection of Mutual Inconsistency in Distributed Systems" (1983);
// DeCandia et al.: "Dynamo" (SOSP 2007), section 4.4.
//
// Invariants, which vector-format.ts checks when it decodes a vector: entries are in strictly
// ascending order of actors; a closed entry is the first of its node; a counter is at least 1, or
// at least 0 in a closed entry.

import { type Actor, type Dot, incarnationOf, nodeNumberOf } from './dot.ts';

export interface VectorEntry extends Dot {
  readonly isClosed?: true;
}

export type VersionVector = readonly VectorEntry[];

export const EMPTY_VECTOR: VersionVector = [];

/** The pseudo-actor whose entry marks a vector as cut (see the file header). */
export const CUT_ACTOR = 0 as Actor;

/** Whether the write `dot` is among the writes that the vector has seen. */
export function covers(vector: VersionVector, dot: Dot): boolean {
  for (const entry of vector) {
    if (entry.actor < dot.actor) continue;
    if (entry.actor === dot.actor) return entry.counter >= dot.counter;
    return entry.isClosed === true && isSameNode(entry, dot);
  }
  return false;
}

/** Whether `a` covers everything that `b` covers. Equal vectors descend from each other. */
export function descends(a: VersionVector, b: VersionVector): boolean {
  if (a === b) return true;
  let i = 0;
  for (const theirs of b) {
    while (i < a.length && a[i]!.actor < theirs.actor) i++;
    const ours = a[i];
    if (ours === undefined) return false;
    if (ours.actor !== theirs.actor) {
      if (!isSameNode(ours, theirs)) return false;
      if (!ours.isClosed && incarnationOf(theirs.actor) >= cutOf(a)) return false;
    } else {
      if (ours.counter < theirs.counter) return false;
      if (theirs.isClosed && !ours.isClosed) return false;
    }
  }
  return true;
}

/**
 * Returns the union of two vectors. Returns `a` itself if it descends from `b`, and otherwise `b`
 * itself if it descends from `a`.
 */
export function mergeVectors(a: VersionVector, b: VersionVector): VersionVector {
  if (descends(a, b)) return a;
  if (descends(b, a)) return b;
  const merged: VectorEntry[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length && j < b.length) {
    const ours = a[i]!;
    const theirs = b[j]!;
    if (ours.actor <= theirs.actor) i++;
    if (theirs.actor <= ours.actor) j++;
    if (ours.actor === theirs.actor) append(merged, mergeEntries(ours, theirs));
    else append(merged, ours.actor < theirs.actor ? ours : theirs);
  }
  while (i < a.length) append(merged, a[i++]!);
  while (j < b.length) append(merged, b[j++]!);
  return merged;
}

/** Returns the union of two entries of the same actor. */
function mergeEntries(a: VectorEntry, b: VectorEntry): VectorEntry {
  const greater = a.counter >= b.counter ? a : b;
  if (greater.isClosed || !(a.isClosed || b.isClosed)) return greater;
  return { ...greater, isClosed: true };
}

/** Appends an entry. A closed entry replaces the earlier entries of its node. */
function append(merged: VectorEntry[], entry: VectorEntry): void {
  if (entry.isClosed) {
    while (merged.length > 0 && isSameNode(merged.at(-1)!, entry)) merged.pop();
  }
  merged.push(entry);
}

export function isSameNode(a: Dot, b: Dot): boolean {
  return nodeNumberOf(a.actor) === nodeNumberOf(b.actor);
}

/** Returns the vector extended to cover `dot`, and therefore all earlier writes of its actor. */
export function withDot(vector: VersionVector, dot: Dot): VersionVector {
  if (vector.length === 0) return [dot];
  for (let i = 0; i < vector.length; i++) {
    const entry = vector[i]!;
    if (entry.actor !== dot.actor || entry.isClosed) continue;
    if (entry.counter >= dot.counter) return vector;
    // Array.with() is several times slower.
    const extended = vector.slice();
    extended[i] = dot;
    return extended;
  }
  return mergeVectors(vector, [dot]);
}

/** Whether `vector` contains a later write of the same node, in the same or a later incarnation. */
export function isAheadOf(vector: VersionVector, dot: Dot): boolean {
  for (const entry of vector) {
    if (entry.actor < dot.actor) continue;
    if (entry.actor > dot.actor) return isSameNode(entry, dot);
    if (entry.counter > dot.counter) return true;
  }
  return false;
}

/** Returns the latest incarnation of the node in the vector, or 0 if the node has no entry. */
export function lastIncarnationOf(vector: VersionVector, nodeNumber: number): number {
  const last = vector.findLast(({ actor }) => nodeNumberOf(actor) === nodeNumber);
  return last === undefined ? 0 : incarnationOf(last.actor);
}

/**
 * Returns the incarnation below which entries may have been cut, or 0 if the vector is complete.
 */
export function cutOf(vector: VersionVector): number {
  const first = vector[0];
  return first?.actor === CUT_ACTOR ? first.counter : 0;
}
