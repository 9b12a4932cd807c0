// The changes of an open collection's pages that have not been saved yet. A command that fails
// before it saves discards them. A page that it edits many times is written once, or not at all if
// the edits cancel each other.

import { DirtyNodes, type EditorId, isDirty, type NodeRange } from './dirty-nodes.ts';
import type { PageNumber, Pages } from './pages.ts';

export class PageChanges {
  nextPage: PageNumber;
  readonly #pages: Pages;
  readonly #dirtyNodes: DirtyNodes;
  readonly #editor: EditorId;
  /** The first page number that storage has never seen. */
  readonly #firstUnsaved: PageNumber;
  /** Maps a page to its new content, or to undefined if it is freed. */
  #changed: Map<PageNumber, Buffer | undefined> | undefined;
  #detached: PageNumber[] | undefined;

  constructor(pages: Pages, nextPage: PageNumber) {
    this.#pages = pages;
    this.#dirtyNodes = pages.dirtyNodes ?? new DirtyNodes();
    this.#editor = this.#dirtyNodes.newEditor();
    this.nextPage = nextPage;
    this.#firstUnsaved = nextPage;
  }

  /** Returns undefined unless the page has unsaved content. */
  get(page: PageNumber): Buffer | undefined {
    return this.#changed?.get(page);
  }

  /** See DirtyNodes.openGap(). */
  openGap(range: NodeRange, length: number): Buffer {
    return this.#dirtyNodes.openGap(range, length, this.#editor);
  }

  add(node: Buffer): PageNumber {
    this.write(this.nextPage, node);
    return this.nextPage++;
  }

  /** Returns the buffer that the page then has. An edit has turned `before` into `node`. */
  write(page: PageNumber, node: Buffer, before?: Buffer): Buffer {
    const isRepeated = this.#changed?.has(page) === true;
    // Storage already has a dirty node that has been edited without a change of its length.
    if (node === before && !isRepeated) return node;
    const changed = (this.#changed ??= new Map());
    // An element that moves within a subtree restores the counts in the pages above it.
    const stored = isRepeated && page < this.#firstUnsaved ? this.#pages.read(page) : undefined;
    if (stored !== undefined && isUnchanged(node, stored)) {
      changed.delete(page);
      return stored;
    }
    changed.set(page, node);
    return node;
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
    const pages = this.#pages;
    if (pages.dirtyNodes === undefined) this.#dirtyNodes.close();
    try {
      this.#changed?.forEach(savePage, pages);
      if (this.#detached !== undefined) for (const page of this.#detached) pages.detach(page);
    } catch (error) {
      pages.noteHalfSaved?.();
      throw error;
    }
  }

  /** Restores the nodes that were edited in place. */
  discard(): void {
    this.#dirtyNodes.undoEditor(this.#editor);
  }
}

function savePage(this: Pages, node: Buffer | undefined, page: PageNumber): void {
  if (node === undefined) this.free(page);
  else this.write(page, node);
}

/** A stored dirty node shares its memory with its later versions, and is logged in any case. */
function isUnchanged(node: Buffer, stored: Buffer): boolean {
  return node.length === stored.length && !isDirty(stored) && node.equals(stored);
}
