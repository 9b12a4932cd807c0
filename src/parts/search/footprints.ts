// How much of V8's heap the objects of an index take, with the 8-byte pointers of Node.js. Hash
// maps and growing arrays are counted with their average spare capacity. A test compares the sums
// with the heap.

import type { Value } from './analysis.ts';
import type { Vector } from './vectors.ts';

const SLOT_BYTES = 8;
const ARRAY_BYTES = 48;
const STRING_BYTES = 16;
const BOXED_NUMBER_BYTES = 16;
const MAP_ENTRY_BYTES = 44;
/** A typed array, its ArrayBuffer, and the records of its allocation outside the heap. */
const VECTOR_BYTES = 256;

export const FOOTPRINTS = {
  /** The object and its boxed numbers, which remain as a shell when the document is reclaimed. */
  document: 176,
  /** The object, its array of documents, and its places in a dictionary. */
  term: 80 + ARRAY_BYTES + MAP_ENTRY_BYTES + 12,
  stem: 48 + ARRAY_BYTES + 17 * SLOT_BYTES + MAP_ENTRY_BYTES,
  keptBitmap: 72 + VECTOR_BYTES + MAP_ENTRY_BYTES,
  column: 48 + ARRAY_BYTES + 16 * SLOT_BYTES + MAP_ENTRY_BYTES,
  /** The object, its collections, and the typed array of its center. */
  vectorCodes: 512 + VECTOR_BYTES,
  /** The object, its typed array, and its place in a map. */
  codeBlock: 56 + VECTOR_BYTES + MAP_ENTRY_BYTES,
  /** An element of an array that grows by half when it is full. */
  growingSlot: 10,
  /** Such an array also grows by 16 elements. */
  spareSlots: 12 * SLOT_BYTES,
} as const;

export function measureValue(value: Value): number {
  if (typeof value === 'number') return Number.isInteger(value) ? 0 : BOXED_NUMBER_BYTES;
  return STRING_BYTES + Math.ceil(value.length / SLOT_BYTES) * SLOT_BYTES;
}

interface Contents {
  readonly key: string;
  readonly termIds: readonly number[];
  readonly vectors: readonly (Vector | undefined)[];
  readonly sortValues: readonly (Value | undefined)[];
  readonly fingerprints: readonly (number | undefined)[];
  readonly inexactFields: readonly number[];
}

/** Returns the bytes that reclaiming a document frees, without the elements of its vectors. */
export function measureDocument(contents: Contents): number {
  const { key, termIds, vectors, sortValues, fingerprints, inexactFields } = contents;
  let bytes = MAP_ENTRY_BYTES + measureValue(key);
  for (const { length } of [termIds, vectors, sortValues, fingerprints, inexactFields]) {
    if (length > 0) bytes += ARRAY_BYTES + length * SLOT_BYTES;
  }
  for (const vector of vectors) if (vector !== undefined) bytes += VECTOR_BYTES;
  for (const value of sortValues) if (value !== undefined) bytes += measureValue(value);
  return bytes;
}
