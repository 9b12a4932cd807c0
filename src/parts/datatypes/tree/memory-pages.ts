// The pages of a collection that is built or edited in memory.

import { childPagesOf } from './node.ts';
import type { PageNumber, Pages } from './pages.ts';

export class MemoryPages implements Pages {
  readonly written = new Map<PageNumber, Buffer>();

  read(page: PageNumber): Buffer {
    return this.written.get(page) as Buffer;
  }

  prefetch(): boolean {
    return true;
  }

  write(page: PageNumber, bytes: Buffer): void {
    this.written.set(page, bytes);
  }

  free(page: PageNumber): void {
    this.written.delete(page);
  }

  detach(page: PageNumber): void {
    for (const child of childPagesOf(this.read(page))) this.detach(child);
    this.free(page);
  }
}
