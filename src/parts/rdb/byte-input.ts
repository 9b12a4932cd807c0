// Incremental input for parsers that are generators: when bytes are missing they yield, receive the
// next piece through add(), and continue. So a file of any size takes little memory, and the parser
// still reads from top to bottom.

import { badBytes, NO_BYTES } from '../../base/bytes.ts';
import { Crc64 } from './crc64.ts';

/** A parsing step that yields each time it needs more bytes. */
export type Reading<Result> = Generator<undefined, Result, void>;

export class ByteInput {
  #bytes: Buffer = NO_BYTES;
  #at = 0;
  readonly #checksum = new Crc64();
  /** The offset up to which the bytes have been added to the checksum. */
  #summedTo = 0;
  #readBefore = 0;

  /** Number of bytes that were read. */
  get position(): number {
    return this.#readBefore + this.#at;
  }

  get left(): number {
    return this.#bytes.length - this.#at;
  }

  add(piece: Buffer): void {
    this.#updateChecksum();
    this.#readBefore += this.#at;
    this.#bytes = this.left === 0 ? piece : Buffer.concat([this.#bytes.subarray(this.#at), piece]);
    this.#at = 0;
    this.#summedTo = 0;
  }

  /**
   * Whether the next eight bytes, which must have arrived, are the checksum of all earlier bytes.
   */
  isChecksumValid(): boolean {
    this.#updateChecksum();
    return this.#checksum.matches(this.#bytes.subarray(this.#at, this.#at + 8));
  }

  *u8(): Reading<number> {
    while (this.left === 0) yield;
    return this.#bytes[this.#at++] as number;
  }

  /** Returns the next byte without consuming it. */
  *peek(): Reading<number> {
    while (this.left === 0) yield;
    return this.#bytes[this.#at] as number;
  }

  /** Returns a later byte without consuming it, or undefined if it has not arrived. */
  byteAt(offset: number): number | undefined {
    return this.#bytes[this.#at + offset];
  }

  /** Skips some bytes and reads the next `length` bytes, all of which must have arrived. */
  takeArrived(skipped: number, length: number): Buffer {
    this.#at += skipped;
    return this.#next(length);
  }

  /** Reads Latin-1 text up to and including the next line feed. Throws BAD_BYTES. */
  *line(bytesMax: number): Reading<string> {
    while (true) {
      const end = this.#bytes.indexOf(0x0a, this.#at) + 1;
      const length = end === 0 ? this.left : end - this.#at;
      if (length > bytesMax) throw badBytes(`a line is longer than ${bytesMax} bytes`);
      if (end !== 0) return this.#next(length).toString('latin1');
      yield;
    }
  }

  /** Reads the next `length` bytes. Memory is allocated only for bytes that have arrived. */
  *take(length: number): Reading<Buffer> {
    if (this.left >= length) return this.#next(length);
    const pieces: Buffer[] = [];
    for (let missing = length; missing > 0;) {
      while (this.left === 0) yield;
      const piece = this.#next(Math.min(missing, this.left));
      pieces.push(piece);
      missing -= piece.length;
    }
    return Buffer.concat(pieces, length);
  }

  *skip(length: number): Reading<void> {
    for (let missing = length; missing > 0;) {
      while (this.left === 0) yield;
      missing -= this.#next(Math.min(missing, this.left)).length;
    }
  }

  #next(length: number): Buffer {
    const from = this.#at;
    this.#at += length;
    return this.#bytes.subarray(from, this.#at);
  }

  #updateChecksum(): void {
    if (this.#summedTo === this.#at) return;
    this.#checksum.add(this.#bytes.subarray(this.#summedTo, this.#at));
    this.#summedTo = this.#at;
  }
}
