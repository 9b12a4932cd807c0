// The block index of a table determines which block may contain a key, and where that block is in
// the file. The layout is documented in sstable-format.ts. In memory the index consists of three
// flat arrays and one buffer, about 30 bytes per block.
//
// A block's separator is the shortest key that is greater than the last key of the previous block
// and not greater than the block's own first key. The first six bytes of each separator (keyspace,
// slot and three key bytes) are also stored as a number in a Float64Array, so that most steps of
// the binary search compare two numbers, and bytes are compared only on a tie. Interpolation search
// by slot would not help, because the cache misses for the block itself take far longer than these
// steps.

import { ByteReader, ByteWriter, badBytes } from '../../base/bytes.ts';
import type { TableKey } from '../table-entry.ts';

const HEAD_BYTES = 6;

export class IndexWriter {
  readonly #entries = new ByteWriter(4096);
  #last: Buffer = Buffer.alloc(0);
  #blocks = 0;

  /** Length of the result of encode(). */
  get length(): number {
    return 4 + this.#entries.length;
  }

  get blocks(): number {
    return this.#blocks;
  }

  /** Begins a block. Copies `separator`. */
  begin(separator: Buffer): void {
    let shared = 0;
    const lengthMax = Math.min(separator.length, this.#last.length);
    while (shared < lengthMax && separator[shared] === this.#last[shared]) shared += 1;
    this.#entries.varint(shared);
    this.#entries.bytes(separator.subarray(shared));
    this.#last = Buffer.from(separator);
    this.#blocks += 1;
  }

  /** Ends the block. `pieceBytes` is the size of the block as stored in the file. */
  end(pieceBytes: number): void {
    this.#entries.varint(pieceBytes);
  }

  encode(): Buffer {
    const writer = new ByteWriter(this.length);
    writer.u32(this.#blocks);
    writer.raw(this.#entries.view());
    return writer.view();
  }
}

export class BlockIndex {
  readonly blocks: number;
  readonly #heads: Float64Array;
  /** All separators in sequence; separator i ends at #ends[i]. */
  readonly #keys: Buffer;
  readonly #ends: Uint32Array;
  /** File offset of each stored block, followed by the end offset of the last block. */
  readonly #offsets: Float64Array;

  /**
   * Decodes a block index. Throws BAD_BYTES if the index is malformed or the block lengths do not
   * add up to `blocksBytes`.
   */
  constructor(payload: Buffer, blocksBytes: number) {
    const reader = new ByteReader(payload);
    this.blocks = reader.u32();
    // An entry has at least three bytes. This check prevents a corrupt count from causing a huge
    // allocation.
    if (this.blocks === 0 || this.blocks * 3 > reader.left) throw badBytes('invalid block count');
    this.#heads = new Float64Array(this.blocks);
    this.#ends = new Uint32Array(this.blocks);
    this.#offsets = new Float64Array(this.blocks + 1);
    let keys = Buffer.allocUnsafe(this.blocks * 16);
    let end = 0;
    let lastLength = 0;
    for (let block = 0; block < this.blocks; block++) {
      const shared = reader.varint();
      if (shared > lastLength) throw badBytes('invalid shared prefix length of a separator');
      const length = shared + reader.varint();
      if (length - shared > reader.left)
        throw badBytes('a separator extends past the end of the index');
      const start = end;
      end += length;
      if (end > keys.length) keys = Buffer.concat([keys], 2 * end);
      // Most separators are short, so copying byte by byte costs less than making a view of each.
      for (let at = start; at < start + shared; at++) keys[at] = keys[at - lastLength] as number;
      for (let at = start + shared; at < end; at++) keys[at] = reader.u8();
      this.#ends[block] = end;
      this.#heads[block] = headAt(keys, start, length);
      this.#offsets[block + 1] = this.offset(block) + reader.varint();
      lastLength = length;
    }
    reader.end();
    if (this.offset(this.blocks) !== blocksBytes) throw badBytes('the block lengths do not add up');
    this.#keys = Buffer.from(keys.subarray(0, end));
  }

  /** Memory used by the index. */
  get bytes(): number {
    return this.#keys.length + this.blocks * 20;
  }

  /**
   * Returns the file offset of `block`, or the end of the last block if `block` equals `blocks`.
   */
  offset(block: number): number {
    return this.#offsets[block] as number;
  }

  /** Returns the size of `block` as stored in the file. */
  length(block: number): number {
    return this.offset(block + 1) - this.offset(block);
  }

  /** Returns the only block that may contain `key`. */
  find(key: TableKey): number {
    const head = headAt(key, 0, key.length);
    let low = 0;
    for (let high = this.blocks - 1; low < high; ) {
      const middle = (low + high + 1) >>> 1;
      const other = this.#heads[middle] as number;
      if (other < head || (other === head && this.#isNotAbove(middle, key))) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  #isNotAbove(block: number, key: TableKey): boolean {
    const start = block === 0 ? 0 : (this.#ends[block - 1] as number);
    const length = (this.#ends[block] as number) - start;
    const common = Math.min(length, key.length);
    for (let index = 0; index < common; index++) {
      const difference = (this.#keys[start + index] as number) - (key[index] as number);
      if (difference !== 0) return difference < 0;
    }
    return length <= key.length;
  }
}

/**
 * Packs the first six bytes of a key into a number that sorts in the same order. A shorter key is
 * padded with zeros.
 */
function headAt(bytes: Buffer, at: number, length: number): number {
  const byte = (index: number) => (index < length ? (bytes[at + index] as number) : 0);
  const high = (byte(0) << 16) | (byte(1) << 8) | byte(2);
  const low = (byte(3) << 16) | (byte(4) << 8) | byte(HEAD_BYTES - 1);
  return high * 2 ** 24 + low;
}
