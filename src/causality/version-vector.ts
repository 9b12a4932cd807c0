// A version vector describes a set of known writes: for each actor the highest counter, which
// stands for all writes of that actor up to it. Clients receive the same value as the context of a
// read.
//
// It is a sorted array of dots, not a Map. Vectors usually have 0 to 3 entries and are compared on
// every request, and two sorted arrays can be compared and merged in one pass without hashing. If
// nothing changes, functions return an argument itself, so callers can detect that with ===.
//
//   count, then per entry: node number, incarnation, counter        (all varints)
//   02  05 01 2a  09 01 07   =   actor (5, 1) up to 42, actor (9, 1) up to 7
//
// Two kinds of entries keep vectors short (pruning.ts describes when they are created):
//
//   closed   The entry also covers all writes of earlier incarnations of its node, whose entries
//            are removed. Its node number is encoded with 2^21 added to it.
//   the cut  An entry of actor 0, which no node has. It is always the first. Its counter is an
//            incarnation: entries of earlier incarnations may have been removed, if their node has
//            a later entry here. When vectors are compared, such writes count as known, because
//            replicas would otherwise exchange them for ever. When it is decided whether a sibling
//            survives, they do not count as covered.
//
// Source: Parker et al., "Detection of Mutual Inconsistency in Distributed Systems" (1983).
// Invariants: entries are in strictly ascending order of actors; a closed entry is the first of its
// node; a counter is at least 1, or at least 0 in a closed entry.

import { type ByteReader, type ByteWriter, badBytes } from '../base/bytes.ts';
import {
  type Actor,
  actorOf,
  type Dot,
  INCARNATION_MAX,
  incarnationOf,
  NODE_NUMBER_MAX,
  nodeNumberOf,
} from './dot.ts';

export interface VectorEntry extends Dot {
  readonly isClosed?: true;
}

export type VersionVector = readonly VectorEntry[];

export const EMPTY_VECTOR: VersionVector = [];

// Maximum number of entries in a decoded vector. A large cluster that loses a disk every week
// accumulates a hundredth of this number in a year. A longer vector is corrupt and must not make
// this process allocate memory for it.
const ENTRY_COUNT_MAX = 10_000;
const ENTRY_BYTES_MIN = 3;

/** The pseudo-actor whose entry marks a vector as cut (see the file header). */
export const CUT_ACTOR = 0 as Actor;
/** Offset that is added to the encoded node number of a closed entry. */
export const CLOSED_NODE_OFFSET = NODE_NUMBER_MAX + 1;

export function covers(vector: VersionVector, dot: Dot): boolean {
  for (const entry of vector) {
    if (entry.actor < dot.actor) continue;
    if (entry.actor === dot.actor) return entry.counter >= dot.counter;
    return entry.isClosed === true && isSameNode(entry, dot);
  }
  return false;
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
    if (ours.actor === theirs.actor) append(merged, greaterOf(ours, theirs));
    else append(merged, ours.actor < theirs.actor ? ours : theirs);
  }
  while (i < a.length) append(merged, a[i++]!);
  while (j < b.length) append(merged, b[j++]!);
  return merged;
}

/** Returns the union of two entries of the same actor. */
function greaterOf(a: VectorEntry, b: VectorEntry): VectorEntry {
  const greater = a.counter >= b.counter ? a : b;
  if (greater.isClosed || !(a.isClosed || b.isClosed)) return greater;
  return { ...greater, isClosed: true };
}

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

export function writeVector(w: ByteWriter, vector: VersionVector): void {
  w.varint(vector.length);
  for (const { actor, counter, isClosed } of vector) {
    w.varint(nodeNumberOf(actor) + (isClosed ? CLOSED_NODE_OFFSET : 0));
    w.varint(incarnationOf(actor));
    w.varint(counter);
  }
}

/** Reads a vector. Throws BAD_BYTES for any input that writeVector() would not have written. */
export function readVector(r: ByteReader): VersionVector {
  const count = r.varint();
  if (count === 0) return EMPTY_VECTOR;
  if (count > ENTRY_COUNT_MAX || count * ENTRY_BYTES_MIN > r.left) {
    throw badBytes(`a version vector claims ${count} entries, with ${r.left} bytes left`);
  }
  // An array that grows by push() takes room for 17 elements.
  const vector = new Array<VectorEntry>(count);
  for (let i = 0; i < count; i++) {
    const entry = readEntry(r);
    const before = i === 0 ? undefined : vector[i - 1];
    if (before !== undefined && entry.actor <= before.actor) {
      throw badBytes('the actors of a version vector are not ascending');
    }
    if (before !== undefined && entry.isClosed && isSameNode(before, entry)) {
      throw badBytes('a version vector has an entry that a closed entry already covers');
    }
    vector[i] = entry;
  }
  return vector;
}

function readEntry(r: ByteReader): VectorEntry {
  const first = r.varint();
  const isClosed = first >= CLOSED_NODE_OFFSET;
  const nodeNumber = isClosed ? first - CLOSED_NODE_OFFSET : first;
  const incarnation = r.varint();
  if (nodeNumber > NODE_NUMBER_MAX || incarnation > INCARNATION_MAX) {
    throw badBytes(`invalid actor (${nodeNumber}, ${incarnation})`);
  }
  const actor = actorOf(nodeNumber, incarnation);
  const counter = r.varint();
  if (!isClosed) {
    if (counter === 0) throw badBytes('a version vector has a counter of 0');
    return { actor, counter };
  }
  if (actor === CUT_ACTOR)
    throw badBytes('the cut marker of a version vector is flagged as closed');
  return { actor, counter, isClosed };
}
