// The vectors of one field in 8 bits for each element, from which a query quickly bounds their
// distances (distance-bounds.ts). The exact vectors stay in their documents.
//
// The embeddings of one model share a large common part, which would use up the 8 bits. So a row
// encodes the difference of a vector from a center:
//
//   vector = center + scale × codes + rest      `error` is the length of the rest
//
// `constant` is the part of the distance that does not depend on the query. The center is the
// median of a sample. If the vectors move away from it, the following writes encode one block each
// with a new center. Any center gives true bounds, and a good center gives narrow bounds.

import { sumOf } from '../../../base/lists/sums.ts';
import { FOOTPRINTS } from '../footprints.ts';
import {
  PARALLEL_DIMENSIONS_MIN,
  sumSquaredDifferences,
  type Vector,
  type VectorSpace,
} from '../vectors.ts';
import { countRowBytes, getCodeMultiplier, ROW } from './code-multiplier.ts';

/** A block has the rows of the documents with this many consecutive numbers. */
export const BLOCK_DOCUMENTS = 64;
export const CODE_MAX = 127;
/** Between these magnitudes, no square or product overflows or underflows. */
export const SCALE_MIN = 1e-100;
export const MAGNITUDE_MAX = 1e18;
/** A block is encoded without a pause, so a document with more elements in a field has no rows. */
const ELEMENTS_MAX = 65_536;
/** The median of so many vectors widens the bounds by a tenth, compared with the true center. */
const SAMPLE_VECTORS = 15;
/** The center is checked after this many writes, or after writes to this share of the rows. */
const CHECK_WRITES_MIN = 128;
const CHECK_SHARE = 1 / 4;
/** A new center must be nearer to most of the sample by this factor, which chance does not give. */
const IMPROVEMENT_MIN = 1.5;

export interface Block {
  /** The number of its first document, to which the `place` of a row is added. */
  readonly firstNumber: number;
  center: Float32Array;
  rows: Int8Array;
  usedBytes: number;
}

const NO_ROWS = new Int8Array(0);

/** Short vectors are measured as quickly as they are bounded, and are rounded differently. */
export function canEncode({ dimensions }: VectorSpace): boolean {
  return dimensions >= PARALLEL_DIMENSIONS_MIN && getCodeMultiplier() !== undefined;
}

export class VectorCodes {
  readonly space: VectorSpace;
  readonly rowBytes: number;
  readonly #getVectors: (number: number) => Vector | undefined;
  readonly #blocks = new Map<number, Block>();
  /** The blocks that still have the previous center. */
  readonly #outdated = new Set<Block>();
  #center: Float32Array;
  #writesUntilCheck = CHECK_WRITES_MIN;
  #capacityBytes = 0;

  /** `getVectors` returns the joined vectors of the document with a number. */
  constructor(space: VectorSpace, getVectors: (number: number) => Vector | undefined) {
    this.space = space;
    this.rowBytes = countRowBytes(space.dimensions);
    this.#getVectors = getVectors;
    this.#center = new Float32Array(space.dimensions);
  }

  get isEmpty(): boolean {
    return this.#blocks.size === 0;
  }

  /** The memory outside V8's heap. */
  get bufferBytes(): number {
    return this.#capacityBytes + this.#center.byteLength * (this.#outdated.size > 0 ? 2 : 1);
  }

  get objectBytes(): number {
    return FOOTPRINTS.vectorCodes + this.#blocks.size * FOOTPRINTS.codeBlock;
  }

  findBlock(number: number): Block | undefined {
    return this.#blocks.get(number - (number % BLOCK_DOCUMENTS));
  }

  add(number: number): void {
    let block = this.findBlock(number);
    if (block === undefined) {
      const firstNumber = number - (number % BLOCK_DOCUMENTS);
      block = { firstNumber, center: this.#center, rows: NO_ROWS, usedBytes: 0 };
      this.#blocks.set(firstNumber, block);
      // While an index grows, a block is likely to become as long as the block before it.
      this.#resize(block, this.#blocks.get(firstNumber - BLOCK_DOCUMENTS)?.usedBytes ?? 0);
    }
    this.#append(block, number);
    if (block.usedBytes === 0) this.#shrink(block);
    const [outdated] = this.#outdated;
    if (outdated !== undefined) this.#encodeAgain(outdated);
    else if (--this.#writesUntilCheck <= 0 && !this.isEmpty) this.#checkCenter();
  }

  delete(number: number): void {
    const block = this.findBlock(number);
    if (block === undefined) return;
    const { rowBytes } = this;
    const { rows, firstNumber } = block;
    for (let at = block.usedBytes - rowBytes; at >= 0; at -= rowBytes) {
      if (firstNumber + rows[at + ROW.place]! !== number) continue;
      block.usedBytes -= rowBytes;
      rows.copyWithin(at, block.usedBytes, block.usedBytes + rowBytes);
    }
    this.#shrink(block);
  }

  /** Adds a row for each vector of a document, or no row if any of them cannot be encoded. */
  #append(block: Block, number: number): void {
    const joined = this.#getVectors(number);
    if (joined === undefined || joined.length > ELEMENTS_MAX) return;
    const { space, rowBytes } = this;
    const count = joined.length / space.dimensions;
    const end = block.usedBytes + count * rowBytes;
    if (end > block.rows.length) this.#resize(block, Math.max(end, 2 * block.rows.length));
    for (let index = 0; index < count; index++) {
      const rowAt = block.usedBytes + index * rowBytes;
      if (!encodeRow(space, block, { joined, from: index * space.dimensions, rowAt })) return;
      block.rows[rowAt + ROW.place] = number - block.firstNumber;
    }
    block.usedBytes = end;
  }

  #shrink(block: Block): void {
    if (3 * block.usedBytes < block.rows.length) this.#resize(block, block.usedBytes);
    if (block.usedBytes > 0) return;
    this.#blocks.delete(block.firstNumber);
    this.#outdated.delete(block);
  }

  #resize(block: Block, bytes: number): void {
    const rows = new Int8Array(bytes);
    rows.set(block.rows.subarray(0, block.usedBytes));
    this.#capacityBytes += bytes - block.rows.length;
    block.rows = rows;
  }

  #encodeAgain(block: Block): void {
    this.#outdated.delete(block);
    block.center = this.#center;
    block.usedBytes = 0;
    for (let place = 0; place < BLOCK_DOCUMENTS; place++) {
      this.#append(block, block.firstNumber + place);
    }
    this.#shrink(block);
  }

  #checkCenter(): void {
    const blocks = [...this.#blocks.values()];
    const rowCount = sumOf(blocks, ({ usedBytes }) => usedBytes) / this.rowBytes;
    this.#writesUntilCheck = Math.max(CHECK_WRITES_MIN, Math.ceil(CHECK_SHARE * rowCount));
    const sample = Array.from({ length: SAMPLE_VECTORS }, (_, index) => {
      const block = blocks[Math.floor((index * blocks.length) / SAMPLE_VECTORS)] as Block;
      const place = block.rows[((index * this.rowBytes) % block.usedBytes) + ROW.place] as number;
      return this.#getVectors(block.firstNumber + place) as Vector;
    });
    const center = findMedian(sample, this.space.dimensions);
    const improved = sample.filter(
      (vector) =>
        IMPROVEMENT_MIN * sumSquaredDifferences(center, vector, 0) <
        sumSquaredDifferences(this.#center, vector, 0),
    );
    if (2 * improved.length < sample.length) return;
    this.#center = center;
    for (const block of blocks) this.#outdated.add(block);
  }
}

function findMedian(sample: readonly Vector[], dimensions: number): Float32Array {
  const elements = new Float32Array(sample.length);
  return new Float32Array(dimensions).map((_, at) => {
    for (let index = 0; index < sample.length; index++) elements[index] = sample[index]![at]!;
    return elements.sort()[sample.length >> 1] as number;
  });
}

/** Returns false if an element is not a number, or is too large. */
function encodeRow(
  { dimensions, metric }: VectorSpace,
  { center, rows }: Block,
  { joined, from, rowAt }: { joined: Vector; from: number; rowAt: number },
): boolean {
  const isEuclidean = metric === 'L2';
  let largest = 0;
  let constant = 0;
  for (let at = 0; at < dimensions; at++) {
    const difference = joined[from + at]! - center[at]!;
    const magnitude = Math.abs(difference);
    if (magnitude > largest) largest = magnitude;
    constant += difference * (isEuclidean ? difference : -center[at]!);
  }
  if (largest > MAGNITUDE_MAX || Number.isNaN(constant)) return false;
  const scale = Math.max(SCALE_MIN, largest / CODE_MAX);
  const inverse = 1 / scale;
  let squaredError = 0;
  for (let at = 0; at < dimensions; at++) {
    const difference = joined[from + at]! - center[at]!;
    // Truncating a positive number rounds several times faster than Math.round().
    const code = ((difference * inverse + CODE_MAX + 0.5) | 0) - CODE_MAX;
    rows[rowAt + ROW.codes + at] = code;
    const rest = difference - scale * code;
    squaredError += rest * rest;
  }
  const header = new DataView(rows.buffer, rowAt, ROW.codes);
  header.setFloat64(ROW.scale, scale, true);
  header.setFloat64(ROW.error, Math.sqrt(squaredError), true);
  header.setFloat64(ROW.constant, constant, true);
  return true;
}
