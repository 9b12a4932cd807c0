// Copies small buffers that are kept for long, and are released in roughly the order of their
// creation. Buffer.from() would put each copy into Node.js' shared pool, where a few live bytes
// keep a block of 64 KiB in memory. Here the copies share blocks only with each other.

const SLAB_BYTES = 64 * 1024;
/** A larger copy gets its own memory, so that little is wasted at the end of a slab. */
const SHARED_BYTES_MAX = SLAB_BYTES / 8;

export class Slabs {
  #slab = Buffer.alloc(0);
  #used = 0;

  copy(bytes: Buffer): Buffer {
    const { length } = bytes;
    const copy = length > SHARED_BYTES_MAX ? Buffer.allocUnsafeSlow(length) : this.#take(length);
    copy.set(bytes);
    return copy;
  }

  /** Like copy() for bytes that nobody changes. Returns them if they fill most of their memory. */
  keep(bytes: Buffer): Buffer {
    return bytes.length >= 0.75 * bytes.buffer.byteLength ? bytes : this.copy(bytes);
  }

  #take(length: number): Buffer {
    if (this.#used + length > this.#slab.length) {
      this.#slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
      this.#used = 0;
    }
    this.#used += length;
    return this.#slab.subarray(this.#used - length, this.#used);
  }
}
