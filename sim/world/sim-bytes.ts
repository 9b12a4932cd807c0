// A growing array of bytes: the contents of a simulated file. Holes read as zeros, as on a real
// disk.
//
// The bytes are kept in chunks, so that a large file is not copied when it grows. A chunk may be
// missing or short, and the rest of it is a hole. A preallocated log segment thus takes no memory.
// Copies share their chunks until they write to them.

export const CHUNK_BYTES = 64 * 1024;
const ZEROS = Buffer.alloc(CHUNK_BYTES);
const EMPTY = new Uint8Array(0);

export class SimBytes {
  #chunks: (Uint8Array | undefined)[] = [];
  /** For each chunk, whether no copy refers to it, so that it may be changed in place. */
  #isOwned: boolean[] = [];
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** Returns a copy of `length` bytes from `offset`, or fewer if the file ends earlier. */
  read(offset: number, length: number): Buffer {
    // The copy may live long, so it must not keep a block of the buffer pool alive.
    const copy = Buffer.allocUnsafeSlow(Math.max(0, Math.min(length, this.#length - offset)));
    this.readInto(copy, offset);
    return copy;
  }

  /** Fills `into` from `offset`, or less if the file ends earlier. Returns the number of bytes. */
  readInto(into: Uint8Array, offset: number): number {
    const length = Math.max(0, Math.min(into.length, this.#length - offset));
    for (let done = 0; done < length;) {
      const chunk = this.#chunks[Math.floor((offset + done) / CHUNK_BYTES)] ?? EMPTY;
      const start = (offset + done) % CHUNK_BYTES;
      const wanted = Math.min(length - done, CHUNK_BYTES - start);
      const part = chunk.subarray(start, start + wanted);
      into.set(part, done);
      if (part.length < wanted) into.fill(0, done + part.length, done + wanted);
      done += wanted;
    }
    return length;
  }

  write(offset: number, bytes: Uint8Array): void {
    for (let done = 0; done < bytes.length;) {
      const start = (offset + done) % CHUNK_BYTES;
      const fits = done === 0 && start + bytes.length <= CHUNK_BYTES;
      const part = fits ? bytes : bytes.subarray(done, done + CHUNK_BYTES - start);
      this.#writeInChunk(Math.floor((offset + done) / CHUNK_BYTES), start, part);
      done += part.length;
    }
    this.#length = Math.max(this.#length, offset + bytes.length);
  }

  truncate(length: number): void {
    const last = Math.floor(length / CHUNK_BYTES);
    this.#chunks.splice(last + 1);
    this.#chunks[last] &&= this.#chunks[last].subarray(0, length % CHUNK_BYTES);
    this.#length = length;
  }

  copyFrom(other: SimBytes): void {
    this.#chunks = [...other.#chunks];
    this.#isOwned = [];
    other.#isOwned = [];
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
    if (end > chunk.length || !this.#isOwned[index]) {
      // Most files are tiny and written only once, so the first chunk grows gradually.
      const grown = chunk === EMPTY ? end : Math.max(chunk.length, 2 * end);
      const wanted = index === 0 ? grown : CHUNK_BYTES;
      const own = new Uint8Array(Math.min(wanted, CHUNK_BYTES));
      own.set(chunk);
      chunk = own;
      this.#chunks[index] = chunk;
      this.#isOwned[index] = true;
    }
    chunk.set(part, start);
  }
}
