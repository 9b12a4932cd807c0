// Holds the pages of one collection until its head has arrived and it has been sent. The first
// megabytes stay in memory, and the rest goes to a file within the space of the spools.

import { assert } from '../../../base/assert.ts';
import { KvorumError, messageOf } from '../../../base/errors.ts';
import type { DiskFile } from '../../../base/host/host.ts';
import type { Chunk } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import type { PageNumber, Pages } from '../../../parts/datatypes/tree/pages.ts';
import type { SpoolSpace } from '../../read-ahead/spool-space.ts';

const MEMORY_BYTES = 2 * 1024 * 1024;

export class PageSpool implements Pages {
  readonly #space: SpoolSpace;
  /** The bytes of each page, or its index in `#offsets`. */
  readonly #pages = new Map<PageNumber, Buffer | number>();
  /** Where each page of the file begins, followed by the size of the file. */
  readonly #offsets = [0];
  #memoryBytes = 0;
  #reservedBytes = 0;
  #file: DiskFile | undefined;

  constructor(space: SpoolSpace) {
    this.#space = space;
  }

  /** Rejects with OVERLOADED. */
  async add(pages: Chunk['pages']): Promise<void> {
    const isInMemory = this.#memoryBytes < MEMORY_BYTES;
    if (!isInMemory) await this.#append(Buffer.concat(pages.map(([, bytes]) => bytes)));
    for (const [number, bytes] of pages) {
      this.#pages.set(number, isInMemory ? bytes : this.#offsets.length - 1);
      if (isInMemory) this.#memoryBytes += bytes.length;
      else this.#offsets.push((this.#offsets.at(-1) as number) + bytes.length);
    }
  }

  read(number: PageNumber): Buffer {
    const page = this.#pages.get(number);
    assert(page !== undefined, 'the chunks of a collection have all its pages');
    if (typeof page !== 'number') return page;
    const offset = this.#offsets[page] as number;
    const bytes = Buffer.allocUnsafe((this.#offsets[page + 1] as number) - offset);
    const length = this.#file?.readBlocking(bytes, offset);
    assert(length === bytes.length, 'a spooled page is in the file');
    return bytes;
  }

  prefetch(): boolean {
    return true;
  }

  readonly write = refuseChange;
  readonly free = refuseChange;
  readonly detach = refuseChange;

  async close(): Promise<void> {
    this.#space.release(this.#reservedBytes);
    this.#reservedBytes = 0;
    const file = this.#file;
    this.#file = undefined;
    if (file !== undefined) await this.#space.closeFile(file);
  }

  async #append(bytes: Buffer): Promise<void> {
    try {
      this.#file ??= await this.#space.createFile();
      this.#space.reserve(bytes.length);
      this.#reservedBytes += bytes.length;
      await this.#file.append(bytes);
    } catch (error) {
      const why = `this node has no room to buffer a large collection: ${messageOf(error)}`;
      const fix = 'Use another node, free disk space, or read the keys without their values.';
      throw new KvorumError('OVERLOADED', why, fix);
    }
  }
}

function refuseChange(): void {
  assert(false, 'a spooled collection is only read');
}
