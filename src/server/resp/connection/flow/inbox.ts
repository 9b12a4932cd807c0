// The chunks of a connection that have been read but not parsed, with their arrival times. Reading
// continues while commands wait for admission, because only then is it known how long requests have
// waited and whether the client is still sending. While the inbox is full the socket is paused, and
// the next data read may have waited in the kernel since the pause.

import { appendTo } from '../../../../base/lists/short-lists.ts';

/** Reading pauses when the inbox has this size. */
export const INBOX_BYTES_MAX = 128 * 1024;
/** The size of one socket read. After a full read there is usually more data in the socket. */
const READ_BYTES = 64 * 1024;

export interface Chunk {
  readonly bytes: Buffer;
  readonly receivedMs: number;
}

export class Inbox {
  #chunks: Chunk[] = [];
  #bytes = 0;
  #newestMs = 0;
  /**
   * The time since which the next chunk may have waited in the socket; undefined if it has not
   * waited.
   */
  #unreadSinceMs: number | undefined;

  get isEmpty(): boolean {
    return this.#chunks.length === 0;
  }

  get isFull(): boolean {
    return this.#bytes >= INBOX_BYTES_MAX;
  }

  /** When the last chunk arrived, parsed or not. */
  get newestMs(): number {
    return this.#newestMs;
  }

  push(bytes: Buffer, nowMs: number): void {
    this.#newestMs = this.#unreadSinceMs ?? nowMs;
    this.#chunks = appendTo(this.#chunks, { bytes, receivedMs: this.#newestMs });
    this.#bytes += bytes.length;
    if (bytes.length < READ_BYTES) this.#unreadSinceMs = undefined;
  }

  /** Removes the oldest chunk. */
  shift(): Chunk | undefined {
    const chunk = this.#chunks.shift();
    this.#bytes -= chunk?.bytes.length ?? 0;
    return chunk;
  }

  /** Dates all input from now. A wait that the client has caused is no sign of overload. */
  restartWaits(nowMs: number): void {
    this.#chunks = this.#chunks.map(({ bytes }) => ({ bytes, receivedMs: nowMs }));
    this.#newestMs = nowMs;
    this.#unreadSinceMs = undefined;
  }

  /** Records that reading from the socket has been paused. */
  pauseReading(nowMs: number): void {
    this.#unreadSinceMs ??= nowMs;
  }
}
