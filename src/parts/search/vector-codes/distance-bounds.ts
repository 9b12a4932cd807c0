// Bounds the distances of documents from a query, using their codes. The bounds are certain, so a
// search that measures only the documents which they cannot rule out is exact.
//
// With p = query − center and r = vector − center, the distances are
//
//   L2:           |p|²                 + |r|²          − 2 p·r
//   IP, COSINE:   (1 − query·center)   − center·r      − p·r
//                 of the query           of the row
//
// Only p·r is estimated. Let p = P + f and r = R + e, where P and R are the scaled codes. Then
// p·r = P·R + f·R + p·e, and by the Cauchy-Schwarz inequality P·R is off by at most
// |f||R| + |p||e|. The query has up to 16 bits for each element, so |f| is small.

import { roundToPrecision, sumProducts, type Vector } from '../vectors.ts';
import { COSTS, type WorkMeter } from '../work-meter.ts';
import { type CodeMultiplier, getCodeMultiplier, PART_BYTES_MAX, ROW } from './code-multiplier.ts';
import {
  BLOCK_DOCUMENTS,
  type Block,
  CODE_MAX,
  MAGNITUDE_MAX,
  SCALE_MIN,
  type VectorCodes,
} from './vector-codes.ts';

const QUERY_CODE_MAX = 2 ** 15 - 1;
const PRODUCT_MAX = 2 ** 31 - 1;
/**
 * Covers the rounding of doubles, here and in measureDistance(). A sum of 2^15 products is off by
 * at most 2^-38 of the product of the lengths, and a distance consists of a few such sums.
 */
const ROUNDING_SHARE = 2 ** -32;
/** The bytes of rows that are copied and multiplied in a unit of work. */
const UNIT_BYTES = 10;

interface EncodedQuery {
  readonly codes: Int16Array;
  /** Turns the product of the codes, times the scale of a row, into its part of the distance. */
  readonly factor: number;
  readonly constant: number;
  /** The margin is `fixed + perError × error + (perScale + perSquaredScale × scale) × scale`. */
  readonly margin: Readonly<Record<'fixed' | 'perError' | 'perScale' | 'perSquaredScale', number>>;
}

export class DistanceBounds {
  readonly #codes: VectorCodes;
  readonly #query: Vector;
  readonly #meter: WorkMeter;
  readonly #multiply = getCodeMultiplier() as CodeMultiplier;
  readonly #encodedQueries = new Map<Float32Array, EncodedQuery | undefined>();
  /** The bounds of the block that was asked for last, which are NaN for documents without rows. */
  readonly #lower = new Float64Array(BLOCK_DOCUMENTS);
  readonly #upper = new Float64Array(BLOCK_DOCUMENTS);
  #firstNumber = -BLOCK_DOCUMENTS;

  /** Ask for documents in the order of their numbers, because a whole block is bounded at once. */
  constructor(codes: VectorCodes, query: Vector, meter: WorkMeter) {
    this.#codes = codes;
    this.#query = query;
    this.#meter = meter;
  }

  /** Whether the distance is certain to be greater than `limit`. */
  isBeyond(number: number, limit: number): boolean {
    return this.findLower(number) > limit;
  }

  /** Both bounds are NaN if nothing is known about the document. */
  findLower(number: number): number {
    return this.#lower[this.#findPlace(number)] as number;
  }

  findUpper(number: number): number {
    return this.#upper[this.#findPlace(number)] as number;
  }

  #findPlace(number: number): number {
    const place = number % BLOCK_DOCUMENTS;
    if (number - place !== this.#firstNumber) this.#boundBlock(number - place);
    return place;
  }

  #boundBlock(firstNumber: number): void {
    this.#firstNumber = firstNumber;
    this.#lower.fill(Number.NaN);
    this.#upper.fill(Number.NaN);
    const block = this.#codes.findBlock(firstNumber);
    const query = block && this.#getEncodedQuery(block);
    if (block === undefined || query === undefined) return;
    this.#meter.charge(COSTS.visit + Math.ceil(block.usedBytes / UNIT_BYTES));
    const partBytes = PART_BYTES_MAX - (PART_BYTES_MAX % this.#codes.rowBytes);
    for (let from = 0; from < block.usedBytes; from += partBytes) {
      const rows = block.rows.subarray(from, Math.min(block.usedBytes, from + partBytes));
      this.#boundRows(query, this.#multiply(query.codes, rows), rows.length);
    }
  }

  #boundRows({ factor, constant, margin }: EncodedQuery, rows: DataView, bytes: number): void {
    const { rowBytes, space } = this.#codes;
    const { fixed, perError, perScale, perSquaredScale } = margin;
    const lowerBounds = this.#lower;
    const upperBounds = this.#upper;
    for (let at = 0; at < bytes; at += rowBytes) {
      const scale = rows.getFloat64(at + ROW.scale, true);
      const product = factor * scale * rows.getInt32(at + ROW.product, true);
      const estimate = constant + rows.getFloat64(at + ROW.constant, true) - product;
      const error = rows.getFloat64(at + ROW.error, true);
      const width = fixed + perError * error + (perScale + perSquaredScale * scale) * scale;
      // Rounding keeps the order, so the rounded distance is between the rounded bounds.
      const lower = roundToPrecision(space, estimate - width);
      const upper = roundToPrecision(space, estimate + width);
      // A document is as near as its nearest vector. The negations are also true for NaN.
      const place = rows.getInt8(at + ROW.place);
      if (!(lowerBounds[place]! <= lower)) lowerBounds[place] = lower;
      if (!(upperBounds[place]! <= upper)) upperBounds[place] = upper;
    }
  }

  #getEncodedQuery({ center }: Block): EncodedQuery | undefined {
    return this.#encodedQueries.getOrInsertComputed(center, () => {
      this.#meter.charge(COSTS.clause * center.length);
      return encodeQuery(this.#codes, this.#query, center);
    });
  }
}

/** Returns undefined if an element is not a number, or is too large. */
function encodeQuery(
  { space: { dimensions, metric }, rowBytes }: VectorCodes,
  query: Vector,
  center: Float32Array,
): EncodedQuery | undefined {
  const differences = new Float64Array(query).map((element, at) => element - center[at]!);
  const largest = differences.reduce((most, each) => Math.max(most, Math.abs(each)), 0);
  if (!(largest <= MAGNITUDE_MAX)) return undefined;
  const codeMax = Math.min(QUERY_CODE_MAX, Math.floor(PRODUCT_MAX / (CODE_MAX * dimensions)));
  const scale = Math.max(SCALE_MIN, largest / codeMax);
  const codes = new Int16Array(rowBytes - ROW.codes);
  codes.set(differences.map((each) => Math.round(each / scale)));
  const length = measureLength(differences);
  const error = measureLength(differences.map((each, at) => each - scale * codes[at]!));
  const isEuclidean = metric === 'L2';
  const weight = isEuclidean ? 2 : 1;
  // Neither r nor R is longer than this multiple of the scale of their row.
  const lengthPerScale = CODE_MAX * Math.sqrt(dimensions);
  // All sums are within (reach + |r|)², which is at most 2 reach² + 2 |r|².
  const reach = isEuclidean ? length : 1 + length + 2 * measureLength(center);
  return {
    codes,
    factor: weight * scale,
    constant: isEuclidean ? length ** 2 : 1 - sumProducts(query, center, 0),
    margin: {
      fixed: SCALE_MIN + 2 * ROUNDING_SHARE * reach ** 2,
      perError: weight * length,
      perScale: weight * error * lengthPerScale,
      perSquaredScale: 2 * ROUNDING_SHARE * lengthPerScale ** 2,
    },
  };
}

function measureLength(vector: Vector): number {
  let sum = 0;
  for (const element of vector) sum += element * element;
  return Math.sqrt(sum);
}
