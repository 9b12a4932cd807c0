// Vectors: their element types, and the distances between them.
//
// Elements are kept in single precision, which holds every type but FLOAT64 exactly. Vectors for
// the metric COSINE are scaled to length 1 when they are read, so their distance is that of IP.

export type Vector = Float32Array | Float64Array;

export const METRICS = ['L2', 'IP', 'COSINE'] as const;

interface ElementFormat {
  readonly bytes: number;
  read(view: DataView, at: number): number;
}

/** From this length on, Redis adds in an order that depends on the processor. */
export const PARALLEL_DIMENSIONS_MIN = 16;

const scratch = new DataView(new ArrayBuffer(4));

export const ELEMENT_TYPES = {
  FLOAT32: { bytes: 4, read: (view, at) => view.getFloat32(at, true) },
  FLOAT64: { bytes: 8, read: (view, at) => view.getFloat64(at, true) },
  FLOAT16: { bytes: 2, read: (view, at) => view.getFloat16(at, true) },
  BFLOAT16: { bytes: 2, read: (view, at) => decodeBrainFloat(view.getUint16(at, true)) },
  INT8: { bytes: 1, read: (view, at) => view.getInt8(at) },
  UINT8: { bytes: 1, read: (view, at) => view.getUint8(at) },
} satisfies Record<string, ElementFormat>;

export interface VectorSpace {
  readonly elementType: keyof typeof ELEMENT_TYPES;
  readonly dimensions: number;
  readonly metric: (typeof METRICS)[number];
}

/** A bfloat16 is the upper half of a float32. */
function decodeBrainFloat(bits: number): number {
  scratch.setUint32(0, bits << 16);
  return scratch.getFloat32(0);
}

export function countBlobBytes(space: VectorSpace): number {
  return space.dimensions * ELEMENT_TYPES[space.elementType].bytes;
}

export function allocateVector(space: VectorSpace, length: number): Vector {
  return space.elementType === 'FLOAT64' ? new Float64Array(length) : new Float32Array(length);
}

/** Decodes little-endian elements. Returns undefined if the blob has the wrong size. */
export function decodeVector(space: VectorSpace, blob: Uint8Array): Vector | undefined {
  if (blob.length !== countBlobBytes(space)) return undefined;
  const { bytes, read } = ELEMENT_TYPES[space.elementType];
  const vector = allocateVector(space, space.dimensions);
  // Like the typed arrays of a saved index, this copy assumes a little-endian processor.
  if (bytes === vector.BYTES_PER_ELEMENT) new Uint8Array(vector.buffer).set(blob);
  else {
    const view = new DataView(blob.buffer, blob.byteOffset, blob.length);
    for (let at = 0; at < vector.length; at++) vector[at] = read(view, at * bytes);
  }
  return scaleForMetric(space, vector);
}

/** Stores vectors of the right length one after another in a single array. */
export function joinVectors(space: VectorSpace, vectors: readonly (readonly number[])[]): Vector {
  const joined = allocateVector(space, vectors.length * space.dimensions);
  for (const [index, elements] of vectors.entries()) {
    const part = joined.subarray(index * space.dimensions, (index + 1) * space.dimensions);
    part.set(elements);
    scaleForMetric(space, part);
  }
  return joined;
}

function scaleForMetric(space: VectorSpace, vector: Vector): Vector {
  if (space.metric !== 'COSINE') return vector;
  const length = roundToPrecision(space, Math.sqrt(sumProducts(vector, vector, 0)));
  for (let at = 0; at < vector.length; at++) vector[at]! /= length;
  return vector;
}

export function roundToPrecision(space: VectorSpace, value: number): number {
  return space.elementType === 'FLOAT64' ? value : Math.fround(value);
}

/**
 * Returns the distance of `query` from the nearest of the joined vectors. L2 is the square of the
 * Euclidean distance, as in Redis. The result is NaN for the cosine of a vector of zeros.
 */
export function measureDistance(space: VectorSpace, query: Vector, joined: Vector): number {
  let nearest = Number.NaN;
  for (let from = 0; from < joined.length; from += query.length) {
    const distance =
      space.metric === 'L2'
        ? sumSquaredDifferences(query, joined, from)
        : 1 - multiply(query, joined, from);
    if (distance < nearest || Number.isNaN(nearest)) nearest = distance;
  }
  return roundToPrecision(space, nearest);
}

/** Short vectors are rounded after each operation, which gives exactly the digits of Redis. */
function multiply(query: Vector, joined: Vector, from: number): number {
  if (query.length >= PARALLEL_DIMENSIONS_MIN || query instanceof Float64Array) {
    return sumProducts(query, joined, from);
  }
  return query.reduce(
    (sum, element, at) => Math.fround(sum + Math.fround(element * joined[from + at]!)),
    0,
  );
}

/** Four products at a time let the processor overlap the additions. */
export function sumProducts(query: Vector, joined: Vector, from: number): number {
  const { length } = query;
  let sum = 0;
  let at = 0;
  for (let other = from; at + 3 < length; at += 4, other += 4) {
    sum +=
      query[at]! * joined[other]! +
      query[at + 1]! * joined[other + 1]! +
      (query[at + 2]! * joined[other + 2]! + query[at + 3]! * joined[other + 3]!);
  }
  for (; at < length; at++) sum += query[at]! * joined[from + at]!;
  return sum;
}

export function sumSquaredDifferences(query: Vector, joined: Vector, from: number): number {
  let sum = 0;
  for (let at = 0; at < query.length; at++) {
    const difference = query[at]! - joined[from + at]!;
    sum += difference * difference;
  }
  return sum;
}
