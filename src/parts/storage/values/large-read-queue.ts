// Limits the bytes of large values that are being read at the same time. A request learns the size
// of a value only when it has the value. So a hundred reads that start together would take
// gigabytes before the request could drop any of the values.

/** Enough to keep a disk busy. The last read that starts may exceed this size. */
export const IN_FLIGHT_BYTES_MAX = 16 * 1024 * 1024;

export class LargeReadQueue {
  #inFlightBytes = 0;
  readonly #waiting: { readonly bytes: number; readonly start: () => void }[] = [];

  /** Calls `read` in order of arrival, as soon as the reads in flight leave room. */
  async run(bytes: number, read: () => Promise<Buffer>): Promise<Buffer> {
    if (this.#inFlightBytes < IN_FLIGHT_BYTES_MAX) this.#inFlightBytes += bytes;
    else await new Promise<void>((start) => this.#waiting.push({ bytes, start }));
    try {
      return await read();
    } finally {
      this.#inFlightBytes -= bytes;
      this.#startWaiting();
    }
  }

  #startWaiting(): void {
    while (this.#inFlightBytes < IN_FLIGHT_BYTES_MAX) {
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#inFlightBytes += next.bytes;
      next.start();
    }
  }
}
