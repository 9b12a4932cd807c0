// A growing array of bytes: the contents of a simulated file. Holes read as zeros, as on a real
// disk.

const EMPTY = Buffer.alloc(0);

export class SimBytes {
  #bytes = EMPTY;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** Returns a copy of `length` bytes from `offset`, or fewer if the file ends earlier. */
  read(offset: number, length: number): Buffer {
    const end = Math.min(offset + length, this.#length);
    return copyInOwnMemory(this.#bytes.subarray(offset, end));
  }

  write(offset: number, bytes: Uint8Array): void {
    const end = Math.max(this.#length, offset + bytes.length);
    if (end > this.#bytes.length) {
      const larger = Buffer.alloc(Math.max(end, this.#bytes.length * 2));
      larger.set(this.#bytes);
      this.#bytes = larger;
    }
    this.#bytes.set(bytes, offset);
    this.#length = end;
  }

  truncate(length: number): void {
    if (length < this.#length) this.#bytes.fill(0, length, this.#length);
    else this.write(length, EMPTY);
    this.#length = length;
  }

  copyFrom(other: SimBytes): void {
    this.truncate(0);
    this.write(0, other.#bytes.subarray(0, other.#length));
  }

  clone(): SimBytes {
    const copy = new SimBytes();
    copy.copyFrom(this);
    return copy;
  }
}

/**
 * Copies long-lived bytes into their own allocation. Node.js slices small buffers from 64 KiB pool
 * blocks, and a single slice keeps its whole block alive.
 */
function copyInOwnMemory(bytes: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}
