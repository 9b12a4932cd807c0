// A budget of bytes that all connections share for one purpose. Each connection has limits of its
// own, but there may be ten thousand connections, so the sum needs a limit too.

export class SharedBudget {
  readonly bytesMax: number;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  /** Bytes in use. */
  get bytes(): number {
    return this.#bytes;
  }

  get isSpent(): boolean {
    return this.#bytes >= this.bytesMax;
  }

  /**
   * Counts bytes that are already allocated, even beyond the limit. A negative number releases
   * bytes.
   */
  add(bytes: number): void {
    this.#bytes += bytes;
  }

  /** Reserves bytes, or returns false if too few are left. A negative number releases bytes. */
  take(bytes: number): boolean {
    if (bytes > 0 && this.#bytes + bytes > this.bytesMax) return false;
    this.#bytes += bytes;
    return true;
  }
}
