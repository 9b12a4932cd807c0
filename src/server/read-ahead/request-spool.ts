// A queue of received bytes that keeps only its two ends in memory:
//
//   push() ──▶ tail ──▶ temporary file ──▶ head ──▶ shift()
//
// One file operation runs at a time. The file is closed when all of it has been read. If it cannot
// grow, the bytes stay in the tail, so nothing is lost and the spool is merely full sooner.

import { messageOf } from '../../base/errors.ts';
import type { DiskFile } from '../../base/host/host.ts';
import type { SpoolSpace } from './spool-space.ts';

/** The size of a read from the file, and the size at which the tail is written. */
const BLOCK_BYTES = 64 * 1024;
/** While the file can grow, a longer tail would only take memory. */
const TAIL_BYTES_MAX = 8 * BLOCK_BYTES;
/** The memory of a Buffer object, which matters if a client sends single bytes. */
const CHUNK_OVERHEAD_BYTES = 256;

export interface SpoolListener {
  /** Called, never synchronously, when there may be a chunk to take or room for more. */
  onChange(): void;
  /** Called when spooled bytes cannot be read back. The spool has closed itself. */
  onFailure(reason: string): void;
  /** Returns the name of the user who sends the requests. */
  findUser?(): string | undefined;
}

export class RequestSpool {
  readonly #space: SpoolSpace;
  readonly #listener: SpoolListener;
  #head: Buffer | undefined;
  #file: DiskFile | undefined;
  /** The user towards whose share the file counts. */
  #user: string | undefined;
  /** The end of the last complete append. A failed append may have left bytes after it. */
  #writtenBytes = 0;
  #readBytes = 0;
  readonly #tail: Buffer[] = [];
  /** The memory of the tail, including the overhead of its chunks. */
  #tailBytes = 0;
  /** Why the file cannot grow. It is forgotten when the spool has become empty. */
  #obstacle: string | undefined;
  #isBusy = false;
  #isClosed = false;

  constructor(space: SpoolSpace, listener: SpoolListener) {
    this.#space = space;
    this.#listener = listener;
  }

  get isEmpty(): boolean {
    if (this.#isClosed) return true;
    return this.#head === undefined && this.#tail.length === 0 && !this.#hasUnreadFile;
  }

  /** Whether the caller should stop pushing, until the next onChange() or shift(). */
  get isFull(): boolean {
    if (this.#isClosed) return false;
    if (this.#isAtLimit) return true;
    if (this.#tailBytes < BLOCK_BYTES) return false;
    if (this.#space.memory.isSpent) return true;
    return this.#obstacle === undefined && this.#tailBytes >= TAIL_BYTES_MAX;
  }

  /** Describes the limit that the spool has reached; undefined if it only waits for the disk. */
  get reachedLimit(): string | undefined {
    if (!this.isFull) return undefined;
    if (!this.#isAtLimit) return this.#obstacle;
    return `the maximum is ${this.#space.limits.readAheadBytesMax} bytes`;
  }

  push(chunk: Buffer): void {
    if (this.#isClosed) return;
    if (this.isEmpty) this.#obstacle = undefined;
    this.#tail.push(chunk);
    this.#countTail(chunk.length + CHUNK_OVERHEAD_BYTES);
    this.#continue();
  }

  /** Removes the oldest chunk. Returns undefined if the spool is empty or waits for the disk. */
  shift(): Buffer | undefined {
    if (this.#isClosed) return undefined;
    const head = this.#head;
    if (head === undefined) {
      return this.#isBusy || this.#hasUnreadFile ? undefined : this.#takeFromTail(1)[0];
    }
    this.#head = undefined;
    this.#continue();
    return head;
  }

  /** Drops the contents, and everything that is pushed later. */
  close(): void {
    this.#isClosed = true;
    this.#head = undefined;
    this.#takeFromTail(this.#tail.length);
    this.#continue();
  }

  get #hasUnreadFile(): boolean {
    return this.#readBytes < this.#writtenBytes;
  }

  get #isAtLimit(): boolean {
    const tailLength = this.#tailBytes - this.#tail.length * CHUNK_OVERHEAD_BYTES;
    return this.#writtenBytes + tailLength > this.#space.limits.readAheadBytesMax;
  }

  /** Starts the next file operation, if there is a need and no other operation runs. */
  #continue(): void {
    const operation = this.#isBusy ? undefined : this.#startOperation();
    if (operation === undefined) return;
    this.#isBusy = true;
    void operation
      .catch((error) => this.#fail(error))
      .then(() => {
        this.#isBusy = false;
        this.#continue();
        if (!this.#isClosed) this.#listener.onChange();
      });
  }

  #startOperation(): Promise<void> | undefined {
    const file = this.#file;
    if (file !== undefined && this.#head === undefined) {
      return this.#hasUnreadFile && !this.#isClosed ? this.#readHead(file) : this.#closeFile(file);
    }
    const shouldWrite = this.#tailBytes >= BLOCK_BYTES && this.#obstacle === undefined;
    return shouldWrite ? this.#writeTail() : undefined;
  }

  async #writeTail(): Promise<void> {
    let reservedBytes = 0;
    try {
      if (this.#file === undefined) this.#user = this.#listener.findUser?.();
      this.#file ??= await this.#space.createFile();
      const count = this.#tail.length;
      const bytes = Buffer.concat(this.#tail);
      this.#space.reserve(bytes.length, this.#user);
      reservedBytes = bytes.length;
      await this.#file.append(bytes);
      this.#writtenBytes += bytes.length;
      this.#takeFromTail(count);
    } catch (error) {
      this.#space.release(reservedBytes, this.#user);
      this.#obstacle = messageOf(error);
    }
  }

  async #readHead(file: DiskFile): Promise<void> {
    const length = Math.min(BLOCK_BYTES, this.#writtenBytes - this.#readBytes);
    const bytes = await file.read(this.#readBytes, length);
    if (bytes.length < length) throw new Error('the temporary file is truncated');
    this.#readBytes += length;
    if (!this.#isClosed) this.#head = bytes;
  }

  #closeFile(file: DiskFile): Promise<void> {
    this.#space.release(this.#writtenBytes, this.#user);
    this.#file = undefined;
    this.#writtenBytes = 0;
    this.#readBytes = 0;
    return this.#space.closeFile(file);
  }

  #fail(error: unknown): void {
    if (this.#isClosed) return;
    this.close();
    this.#listener.onFailure(messageOf(error));
  }

  #takeFromTail(count: number): Buffer[] {
    const chunks = this.#tail.splice(0, count);
    for (const { length } of chunks) this.#countTail(-length - CHUNK_OVERHEAD_BYTES);
    return chunks;
  }

  #countTail(bytes: number): void {
    this.#tailBytes += bytes;
    this.#space.memory.add(bytes);
  }
}
