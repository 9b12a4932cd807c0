// The encoding of a version vector, on disk, between nodes and in the contexts that clients get:
//
//   count, then per entry: node number, incarnation, counter        (all varints)
//   02  05 01 2a  09 01 07   =   actor (5, 1) up to 42, actor (9, 1) up to 7
//
// The node number of a closed entry is encoded with 2^21 added to it.

import { type ByteReader, type ByteWriter, badBytes } from '../../base/bytes.ts';
import {
  type Actor,
  actorOf,
  INCARNATION_MAX,
  incarnationOf,
  NODE_NUMBER_MAX,
  nodeNumberOf,
} from './dot.ts';
import {
  CUT_ACTOR,
  EMPTY_VECTOR,
  isSameNode,
  type VectorEntry,
  type VersionVector,
} from './version-vector.ts';

// Maximum number of entries in a decoded vector. A large cluster that loses a disk every week
// accumulates a hundredth of this number in a year. A longer vector is corrupt and must not make
// this process allocate memory for it.
const ENTRY_COUNT_MAX = 10_000;
const ENTRY_BYTES_MIN = 3;

/** Offset that is added to the encoded node number of a closed entry. */
export const CLOSED_NODE_OFFSET = NODE_NUMBER_MAX + 1;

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
  const actor = decodeActor(isClosed ? first - CLOSED_NODE_OFFSET : first, r.varint());
  const counter = r.varint();
  if (!isClosed) {
    if (counter === 0) throw badBytes('a version vector has a counter of 0');
    return { actor, counter };
  }
  if (actor === CUT_ACTOR)
    throw badBytes('the cut marker of a version vector is flagged as closed');
  return { actor, counter, isClosed };
}

/** Like actorOf(), for numbers that have been read. Throws BAD_BYTES. */
export function decodeActor(nodeNumber: number, incarnation: number): Actor {
  if (nodeNumber > NODE_NUMBER_MAX || incarnation > INCARNATION_MAX) {
    throw badBytes(`invalid actor (${nodeNumber}, ${incarnation})`);
  }
  return actorOf(nodeNumber, incarnation);
}
