// Pages in memory, for tests. They reject every use that real storage could not serve.

import assert from 'node:assert/strict';
import { childPagesOf } from '../../../src/parts/datatypes/tree/node.ts';
import type { PageNumber, PageSizes, Pages } from '../../../src/parts/datatypes/tree/pages.ts';

/** With these sizes a few dozen elements make a tree of several levels. */
export const TINY_PAGES: PageSizes = { pageBytes: 64, inlineBytes: 96 };

export class MemoryPages implements Pages {
  readonly stored = new Map<PageNumber, Buffer>();
  reads = 0;
  writes = 0;
  writtenBytes = 0;

  read(page: PageNumber): Buffer {
    this.reads += 1;
    return this.#existing(page);
  }

  prefetch(page: PageNumber): boolean {
    this.#existing(page);
    return true;
  }

  write(page: PageNumber, bytes: Buffer): void {
    this.writes += 1;
    this.writtenBytes += bytes.length;
    this.stored.set(page, bytes);
  }

  free(page: PageNumber): void {
    assert.ok(this.stored.delete(page), `the freed page ${page} exists`);
  }

  detach(page: PageNumber): void {
    for (const child of childPagesOf(this.#existing(page))) this.detach(child);
    this.free(page);
  }

  #existing(page: PageNumber): Buffer {
    return this.stored.get(page) ?? assert.fail(`page ${page} does not exist`);
  }
}
