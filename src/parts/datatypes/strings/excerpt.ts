// A command that needs only some bytes of a string names them as ranges. It may then get an excerpt
// instead of the whole value, so that a large string is neither assembled nor sent.

import { assert } from '../../../base/assert.ts';
import { NO_BYTES } from '../../../base/bytes.ts';
import { bisect } from '../../../base/lists/bisect.ts';

/** Both ends are inclusive, and a negative index counts from the end, as in GETRANGE. */
export interface ByteRange {
  readonly start: number;
  readonly end: number;
}

/** The ranges of a command that needs only the length, the expiry or the version of a value. */
export const NO_RANGES: readonly ByteRange[] = [];

/** The bytes from the offset `from` to before `to`. */
export interface Extent {
  readonly from: number;
  readonly to: number;
}

export interface Excerpt {
  /** The length of the whole string. */
  readonly length: number;
  /** The extents that the value has, one after the other. They ascend, and have gaps in between. */
  readonly extents: readonly Extent[];
}

export interface StringValue {
  readonly value: Buffer;
  /** Set if `value` has only some bytes of the string. */
  readonly excerpt?: Excerpt | undefined;
}

/** The methods of a Buffer that an excerpt has too. Only the requested bytes may be read. */
export interface StringBytes {
  readonly length: number;
  at(index: number): number | undefined;
  subarray(from: number, to: number): Buffer;
}

/** Returns the ranges of a read that serves several readers. Undefined stands for all bytes. */
export function uniteRanges(all: readonly (readonly ByteRange[] | undefined)[]) {
  return all.every((ranges) => ranges !== undefined) ? all.flat() : undefined;
}

/** Returns the extents that ranges select in a string. Without ranges, that is the whole string. */
export function resolveRanges(ranges: readonly ByteRange[] | undefined, length: number): Extent[] {
  if (ranges === undefined) return [{ from: 0, to: length }];
  const resolve = (index: number) => (index < 0 ? Math.max(0, index + length) : index);
  const selected = ranges
    .map(({ start, end }) => ({ from: resolve(start), to: Math.min(resolve(end) + 1, length) }))
    .filter(({ from, to }) => from < to)
    .sort((a, b) => a.from - b.from);
  const extents: typeof selected = [];
  for (const extent of selected) {
    const last = extents.at(-1);
    if (last !== undefined && extent.from <= last.to) last.to = Math.max(last.to, extent.to);
    else extents.push(extent);
  }
  return extents;
}

export function cutExcerpt(whole: Buffer, ranges: readonly ByteRange[]): StringValue {
  const extents = resolveRanges(ranges, whole.length);
  const parts = extents.map(({ from, to }) => whole.subarray(from, to));
  const value = parts.length === 1 ? parts[0]! : Buffer.concat(parts);
  return { value, excerpt: { length: whole.length, extents } };
}

export function countBytes(extents: readonly Extent[]): number {
  return extents.reduce((sum, { from, to }) => sum + to - from, 0);
}

/** Returns the bytes of a value at their offsets in the whole string. A missing value is empty. */
export function viewString(found: StringValue | undefined): StringBytes {
  if (found === undefined) return NO_BYTES;
  return found.excerpt === undefined ? found.value : new ExcerptBytes(found.value, found.excerpt);
}

class ExcerptBytes implements StringBytes {
  readonly length: number;
  readonly #value: Buffer;
  readonly #extents: readonly Extent[];
  /** The offset of each extent in the value. */
  readonly #offsets = [0];

  constructor(value: Buffer, { extents, length }: Excerpt) {
    this.length = length;
    this.#value = value;
    this.#extents = extents;
    for (const { from, to } of extents) this.#offsets.push(this.#offsets.at(-1)! + to - from);
  }

  at(index: number): number | undefined {
    return index < this.length ? this.#value[this.#locate(index, index + 1)] : undefined;
  }

  subarray(from: number, to: number): Buffer {
    const offset = this.#locate(from, to);
    return this.#value.subarray(offset, offset + to - from);
  }

  #locate(from: number, to: number): number {
    const index = bisect(this.#extents.length, (at) => this.#extents[at]!.to < to);
    const extent = this.#extents[index];
    assert(extent !== undefined && extent.from <= from, 'a command reads only its ranges');
    return this.#offsets[index]! + from - extent.from;
  }
}
