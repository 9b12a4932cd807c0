// The pages of an open collection, with the changes that have not been saved yet. A command that
// fails before it saves has therefore changed nothing. A page that it edits many times is
// written once, or not at all if the edits cancel each other.

import type { PageNumber, PageSizes, Pages } from './pages.ts';

export class PageChanges {
  readonly sizes: PageSizes;
  nextPage: PageNumber;
  readonly #pages: Pages;
  /** The first page number that storage has never seen. */
  #firstUnsaved: PageNumber;
  /** Maps a page to its new content, or to undefined if it is freed. */
  #changed: Map<PageNumber, Buffer | undefined> | undefined;
  #detached: PageNumber[] | undefined;

  constructor(pages: Pages, sizes: PageSizes, nextPage: PageNumber) {
    this.#pages = pages;
    this.sizes = sizes;
    this.nextPage = nextPage;
    this.#firstUnsaved = nextPage;
  }

  read(page: PageNumber): Buffer {
    return this.#changed?.get(page) ?? this.#pages.read(page);
  }

  prefetch(page: PageNumber): boolean {
    return this.#changed?.has(page) === true || this.#pages.prefetch(page);
  }

  add(node: Buffer): PageNumber {
    this.write(this.nextPage, node);
    return this.nextPage++;
  }

  write(page: PageNumber, node: Buffer): void {
    const changed = (this.#changed ??= new Map());
    // An element that moves within a subtree restores the counts in the pages above it.
    const mayBeRestored = page < this.#firstUnsaved && changed.has(page);
    if (mayBeRestored && node.equals(this.#pages.read(page))) changed.delete(page);
    else changed.set(page, node);
  }

  free(page: PageNumber): void {
    if (page >= this.#firstUnsaved) this.#changed?.delete(page);
    else (this.#changed ??= new Map()).set(page, undefined);
  }

  detach(page: PageNumber): void {
    (this.#detached ??= []).push(page);
  }

  /** Passes the changes to storage. Detached subtrees come last, since they may have new pages. */
  save(): void {
    if (this.#changed === undefined && this.#detached === undefined) return;
    for (const [page, node] of this.#changed ?? []) {
      if (node === undefined) this.#pages.free(page);
      else this.#pages.write(page, node);
    }
    for (const page of this.#detached ?? []) this.#pages.detach(page);
    this.#changed = undefined;
    this.#detached = undefined;
    this.#firstUnsaved = this.nextPage;
  }
}
