// A growing array of bytes: the contents of a simulated file. Holes read as zeros, as on a real
// disk.
//
// The bytes are kept in chunks, so that a large file is not copied when it grows. A chunk may be
// missing or short, and the rest of it is a hole. A preallocated log segment thus takes no memory.

export const CHUNK_BYTES = 64 * 1024;
const ZEROS = Buffer.alloc(CHUNK_BYTES);
const EMPTY = new Uint8Array(0);

export class SimBytes {
  #chunks: (Uint8Array | undefined)[] = [];
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** Returns a copy of `length` bytes from `offset`, or fewer if the file ends earlier. */
  read(offset: number, length: number): Buffer {
    // The copy may live long, so it must not keep a block of the buffer pool alive.
    const copy = Buffer.alloc(Math.max(0, Math.min(length, this.#length - offset)));
    for (let done = 0; done < copy.length; ) {
      const chunk = this.#chunks[Math.floor((offset + done) / CHUNK_BYTES)] ?? EMPTY;
      const start = (offset + done) % CHUNK_BYTES;
      copy.set(chunk.subarray(start, start + copy.length - done), done);
      done += CHUNK_BYTES - start;
    }
    return copy;
  }

  write(offset: number, bytes: Uint8Array): void {
    for (let done = 0; done < bytes.length; ) {
      const start = (offset + done) % CHUNK_BYTES;
      const part = bytes.subarray(done, done + CHUNK_BYTES - start);
      this.#writeInChunk(Math.floor((offset + done) / CHUNK_BYTES), start, part);
      done += part.length;
    }
    this.#length = Math.max(this.#length, offset + bytes.length);
  }

  truncate(length: number): void {
    const last = Math.floor(length / CHUNK_BYTES);
    this.#chunks.splice(last + 1);
    this.#chunks[last]?.fill(0, length % CHUNK_BYTES);
    this.#length = length;
  }

  copyFrom(other: SimBytes): void {
    this.#chunks = other.#chunks.map((chunk) => chunk?.slice());
    this.#length = other.#length;
  }

  clone(): SimBytes {
    const copy = new SimBytes();
    copy.copyFrom(this);
    return copy;
  }

  #writeInChunk(index: number, start: number, part: Uint8Array): void {
    let chunk = this.#chunks[index] ?? EMPTY;
    if (chunk === EMPTY && part.length === CHUNK_BYTES && ZEROS.equals(part)) return;
    const end = start + part.length;
    if (end > chunk.length) {
      // Most files are tiny, so the first chunk grows gradually.
      const larger = new Uint8Array(index === 0 ? Math.min(2 * end, CHUNK_BYTES) : CHUNK_BYTES);
      larger.set(chunk);
      chunk = larger;
      this.#chunks[index] = chunk;
    }
    chunk.set(part, start);
  }
}
