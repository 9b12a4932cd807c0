// HyperLogLog, which estimates the number of distinct elements in 12 KiB with an error of 0.81 %.
// The value is a string in the format of Redis, so that it can be moved with GET and SET:
//
//   "HYLL" │ u8 encoding │ 3 unused bytes │ u64 cached count, with the top bit set if it is stale
//   dense (0):   16,384 registers of 6 bits, the lowest bits first
//   sparse (1):  00nnnnnn            n + 1 registers are 0
//                01nnnnnn nnnnnnnn   the same, for a longer run
//                1vvvvvnn            n + 1 registers are v + 1
//
// The estimator is from Ertl, "New cardinality estimation algorithms for HyperLogLog sketches".

const INDEX_BITS = 14;
export const REGISTER_COUNT = 1 << INDEX_BITS;
/** The number of hash bits in which the first 1 is searched. */
const RANK_BITS = 64 - INDEX_BITS;
const REGISTER_BITS = 6;
const REGISTER_MASK = (1 << REGISTER_BITS) - 1;
const MAGIC = 'HYLL';
const ENCODING_AT = 4;
const DENSE = 0;
const SPARSE = 1;
const CACHE_AT = 8;
const HEADER_BYTES = 16;
const STALE = 0x80;
const DENSE_BYTES = HEADER_BYTES + (REGISTER_COUNT * REGISTER_BITS) / 8;
const SHORT_ZEROS_MAX = 64;
const SPARSE_VALUE_MAX = 32;
const SPARSE_REPEATS_MAX = 4;

/** Whether a string has the header of a HyperLogLog. Its registers may still be corrupt. */
export function isHyperLogLog(value: Buffer): boolean {
  if (value.length < HEADER_BYTES || value.toString('latin1', 0, 4) !== MAGIC) return false;
  return isDense(value) ? value.length === DENSE_BYTES : value[ENCODING_AT] === SPARSE;
}

export function isDense(value: Buffer): boolean {
  return value[ENCODING_AT] === DENSE;
}

export function cachedCount(value: Buffer): bigint | undefined {
  return value[HEADER_BYTES - 1]! & STALE ? undefined : value.readBigUInt64LE(CACHE_AT);
}

export function withCachedCount(value: Buffer, count: bigint): Buffer {
  const copy = Buffer.from(value);
  copy.writeBigUInt64LE(count, CACHE_AT);
  return copy;
}

/** A run of equal registers in the sparse encoding. */
export interface Run {
  readonly rank: number;
  readonly length: number;
  readonly isLong: boolean;
}

export function* sparseRuns(value: Buffer): Generator<Run, void> {
  for (let at = HEADER_BYTES; at < value.length;) {
    const first = value[at++]!;
    if (first >= 0x80)
      yield { rank: ((first >> 2) & 31) + 1, length: (first & 3) + 1, isLong: false };
    else if (first < 0x40) yield { rank: 0, length: first + 1, isLong: false };
    else yield { rank: 0, length: (((first & 63) << 8) | (value[at++] ?? 0)) + 1, isLong: true };
  }
}

function denseRegister(value: Buffer, index: number): number {
  const bit = index * REGISTER_BITS;
  const at = HEADER_BYTES + (bit >> 3);
  return ((value[at]! | ((value[at + 1] ?? 0) << 8)) >> (bit & 7)) & REGISTER_MASK;
}

function setDenseRegister(value: Buffer, index: number, rank: number): void {
  const bit = index * REGISTER_BITS;
  const at = HEADER_BYTES + (bit >> 3);
  const change = (denseRegister(value, index) ^ rank) << (bit & 7);
  value[at]! ^= change & 0xff;
  if (change > 0xff) value[at + 1]! ^= change >> 8;
}

/** The registers of a HyperLogLog, or of the union of several. */
export class Registers {
  readonly ranks = new Uint8Array(REGISTER_COUNT);

  /** Raises the registers to those of a value. Returns false if the value is corrupt. */
  merge(value: Buffer): boolean {
    const { ranks } = this;
    let index = 0;
    if (isDense(value)) {
      for (; index < REGISTER_COUNT; index++) this.raise(index, denseRegister(value, index));
      return true;
    }
    for (const { rank, length } of sparseRuns(value)) {
      const end = index + length;
      if (end > ranks.length) return false;
      while (rank > 0 && index < end) this.raise(index++, rank);
      index = end;
    }
    return index === REGISTER_COUNT;
  }

  /** Returns whether the register has changed. */
  raise(index: number, rank: number): boolean {
    if (rank <= this.ranks[index]!) return false;
    this.ranks[index] = rank;
    return true;
  }

  add(element: Buffer): boolean {
    return this.raise(...placeOf(element));
  }

  count(): bigint {
    const histogram = new Uint32Array(REGISTER_MASK + 1);
    for (const rank of this.ranks) histogram[rank]!++;
    const m = REGISTER_COUNT;
    let sum = m * tau((m - histogram[RANK_BITS + 1]!) / m);
    for (let rank = RANK_BITS; rank >= 1; rank--) sum = (sum + histogram[rank]!) / 2;
    sum += m * sigma(histogram[0]! / m);
    const estimate = Math.round(((0.5 / Math.LN2) * m * m) / sum);
    return estimate < 2 ** 63 ? BigInt(estimate) : 2n ** 63n - 1n;
  }

  /**
   * Returns the value, which is sparse if that takes at most `sparseBytesMax`. It has the cached
   * count of `previous`, marked as stale.
   */
  encode(previous: Buffer | undefined, sparseBytesMax: number): Buffer {
    const value = this.#encodeSparse(sparseBytesMax) ?? this.#encodeDense();
    value.write(MAGIC, 'latin1');
    previous?.copy(value, CACHE_AT, CACHE_AT, HEADER_BYTES);
    value[HEADER_BYTES - 1]! |= STALE;
    return value;
  }

  #encodeDense(): Buffer {
    const value = Buffer.alloc(DENSE_BYTES);
    for (const [index, rank] of this.ranks.entries()) setDenseRegister(value, index, rank);
    return value;
  }

  #encodeSparse(bytesMax: number): Buffer | undefined {
    const { ranks } = this;
    const bytes = new Array<number>(HEADER_BYTES).fill(0);
    bytes[ENCODING_AT] = SPARSE;
    for (let index = 0; index < REGISTER_COUNT;) {
      const rank = ranks[index]!;
      const lengthMax = rank === 0 ? REGISTER_COUNT : SPARSE_REPEATS_MAX;
      let more = 0;
      while (more + 1 < lengthMax && ranks[index + more + 1] === rank) more++;
      if (rank > 0) bytes.push(0x80 | ((rank - 1) << 2) | more);
      else if (more < SHORT_ZEROS_MAX) bytes.push(more);
      else bytes.push(0x40 | (more >> 8), more & 0xff);
      if (rank > SPARSE_VALUE_MAX || bytes.length > bytesMax) return undefined;
      index += more + 1;
    }
    return Buffer.from(bytes);
  }
}

/** Adds elements to a dense value without decoding it. Returns undefined if nothing changes. */
export function addToDense(value: Buffer, elements: readonly Buffer[]): Buffer | undefined {
  let changed: Buffer | undefined;
  for (const element of elements) {
    const [index, rank] = placeOf(element);
    if (rank <= denseRegister(changed ?? value, index)) continue;
    changed ??= Buffer.from(value);
    setDenseRegister(changed, index, rank);
    changed[HEADER_BYTES - 1]! |= STALE;
  }
  return changed;
}

/** Returns the register of an element, and the position of the first 1 in the rest of its hash. */
function placeOf(element: Buffer): [index: number, rank: number] {
  const hash = murmurHash64A(element);
  let rank = 1;
  for (let rest = Number(hash >> BigInt(INDEX_BITS)); rank <= RANK_BITS && rest % 2 === 0; rank++) {
    rest /= 2;
  }
  return [Number(BigInt.asUintN(INDEX_BITS, hash)), rank];
}

const MULTIPLIER = 0xc6a4a7935bd1e995n;
const SEED = 0xadc83b19n;

function murmurHash64A(bytes: Buffer): bigint {
  const scramble = (word: bigint) => BigInt.asUintN(64, word * MULTIPLIER);
  const fold = (word: bigint) => word ^ (word >> 47n);
  let hash = SEED ^ scramble(BigInt(bytes.length));
  let at = 0;
  for (; at + 8 <= bytes.length; at += 8) {
    hash = scramble(hash ^ scramble(fold(scramble(bytes.readBigUInt64LE(at)))));
  }
  if (at < bytes.length) {
    let tail = 0n;
    for (let last = bytes.length - 1; last >= at; last--)
      tail = (tail << 8n) | BigInt(bytes[last]!);
    hash = scramble(hash ^ tail);
  }
  return fold(scramble(fold(hash)));
}

/** Corrects for the registers that are still 0; `share` is their share of all registers. */
function sigma(share: number): number {
  if (share === 1) return Number.POSITIVE_INFINITY;
  let sum = share;
  for (let power = share * share, weight = 1; sum + power * weight !== sum; weight *= 2) {
    sum += power * weight;
    power *= power;
  }
  return sum;
}

/** Corrects for the registers that are saturated; `share` is the share of the other registers. */
function tau(share: number): number {
  if (share === 0 || share === 1) return 0;
  let sum = 1 - share;
  for (let root = Math.sqrt(share), weight = 0.5; ; root = Math.sqrt(root), weight /= 2) {
    const next = sum - (1 - root) ** 2 * weight;
    if (next === sum) return sum / 3;
    sum = next;
  }
}
