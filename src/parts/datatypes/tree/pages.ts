// The interface between a collection and the storage of its pages.
//
// A head refers to pages, and a page refers to further pages. Each page is referred to exactly
// once. So storage can free, copy and verify any collection with pagesOfHead() and childPagesOf(),
// without knowing its type.

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { DirtyNodes } from './dirty-nodes.ts';

/** Ends a command that runs again when the page is in memory, so no client sees this error. */
export const PAGE_NOT_LOADED = new KvorumError(
  'OVERLOADED',
  'a page is on disk',
  'Retry the request.',
);

/** Page numbers begin at 1, and a collection never uses a number again. */
export type PageNumber = number;

/**
 * The pages of one collection. Neither side modifies a buffer that it has passed or received,
 * except for dirty nodes. Only Collection.savePages() calls the methods that change pages.
 */
export interface Pages {
  /** Set if saved nodes may be edited in place. Storage must then keep the buffers that it gets. */
  readonly dirtyNodes?: DirtyNodes | undefined;
  /** Reports that a save has failed, so that the pages may not match the head. */
  noteHalfSaved?(): void;
  /** May throw PAGE_NOT_LOADED. The caller then abandons the open collection. */
  read(page: PageNumber): Buffer;
  /** Starts to load a page that will be read, and returns whether it can be read already. */
  prefetch(page: PageNumber): boolean;
  write(page: PageNumber, bytes: Buffer): void;
  /** Frees one page, but not the pages that it refers to. */
  free(page: PageNumber): void;
  /** Gives up a page and all pages below it. Storage may free them later. */
  detach(page: PageNumber): void;
}

/** The pages of a collection that is known to have none. */
export const ABSENT_PAGES: Pages = {
  read: usePage,
  prefetch: usePage,
  write: usePage,
  free: usePage,
  detach: usePage,
};

function usePage(): never {
  assert(false, 'a collection without pages uses no page');
}

/** The sizes at which nodes are split. They are no part of the format, and tests use tiny ones. */
export interface PageSizes {
  /** A page is larger only if it has a single element, or a few long separators. */
  readonly pageBytes: number;
  /** Up to this size, the elements of a tree are stored in the head. */
  readonly inlineBytes: number;
}

/** Each change logs whole pages and the whole head, so both are small. */
export const PAGE_SIZES: PageSizes = { pageBytes: 1024, inlineBytes: 2048 };
/** With these sizes a tree never gets pages. */
export const UNPAGED_SIZES: PageSizes = { ...PAGE_SIZES, inlineBytes: Number.POSITIVE_INFINITY };
