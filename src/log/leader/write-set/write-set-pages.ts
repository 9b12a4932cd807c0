// The pages of one collection, as a write set of the log sees and changes them.

import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import type { StoredPages } from '../../../dynamo/protocol/execution.ts';
import { ANCHOR, type PageAt } from '../../../dynamo/protocol/page-keys.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { type CollectionId, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import type { ByteRange, StringValue } from '../../../parts/datatypes/strings/excerpt.ts';
import type { PagedString } from '../../../parts/datatypes/strings/paged-string.ts';
import type { DirtyNodes } from '../../../parts/datatypes/tree/dirty-nodes.ts';
import { childPagesOf } from '../../../parts/datatypes/tree/node.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import { type Anchor, decodeAnchor, encodeAnchor } from '../pages/anchor.ts';
import type { BatchPages } from './batch-pages.ts';
import { readCommittedString } from './committed-strings.ts';

/** A command frees this many detached pages itself, and leaves further pages to the sweeper. */
const FREED_AT_ONCE_MAX = 64;

/**
 * The error for a page that the leader does not have. Nearly always the check then finds it on a
 * follower, or finds a newer head, and the batch runs again. The error is final only after damage.
 */
export const PAGE_MISSING = new KvorumError(
  'CORRUPTION',
  'a majority of the replicas is missing a page of the collection',
  'Nothing was written. Start all nodes and run "kvorum repair", or restore or delete the key.',
);

export class WriteSetPages implements StoredPages {
  readonly slot: Slot;
  id: CollectionId;
  /** The page of the current access. */
  page = ANCHOR;
  readonly #pages: BatchPages;
  readonly #key: Buffer;
  #freedCount = 0;

  constructor(pages: BatchPages, { slot, key }: { slot: Slot; key: Buffer }, id: CollectionId) {
    pages.writeSet.checkIntact(id);
    this.id = id;
    this.#pages = pages;
    this.slot = slot;
    this.#key = key;
  }

  get dirtyNodes(): DirtyNodes {
    return this.#pages.writeSet.dirtyNodes;
  }

  read(page: PageNumber): Buffer {
    const bytes = this.#pages.read(this.#at(page));
    if (bytes === undefined) throw (this.#pages.writeSet.failure ??= PAGE_MISSING);
    return bytes;
  }

  readString(string: PagedString, ranges: readonly ByteRange[] | undefined): StringValue {
    return readCommittedString(string, { ranges, pages: this, writeSet: this.#pages.writeSet });
  }

  prefetch(page: PageNumber): boolean {
    return this.#pages.prefetch(this.#at(page));
  }

  write(page: PageNumber, bytes: Buffer): void {
    if (this.id === NO_PAGES) {
      this.id = this.#pages.newCollectionId(this.slot);
      this.#putAnchor({ key: this.#key, keptUntilMs: 0, detached: [] });
    }
    this.#pages.write(this.#at(page), bytes);
  }

  free(page: PageNumber): void {
    this.#pages.write(this.#at(page), undefined);
  }

  detach(page: PageNumber): void {
    const detached = [page];
    while (detached.length > 0 && this.#freedCount < FREED_AT_ONCE_MAX) {
      if (!this.prefetch(detached.at(-1) as PageNumber)) break;
      this.#freeLast(detached);
    }
    if (detached.length === 0) return;
    const anchor = this.#anchor();
    this.#putAnchor({ ...anchor, detached: [...anchor.detached, ...detached] });
  }

  noteHalfSaved(): void {
    if (this.id !== NO_PAGES) this.#pages.writeSet.noteHalfSaved(this.id);
  }

  /** Frees up to `count` of the anchor's detached pages. Returns whether any are left. */
  freeDetached(count: number): boolean {
    const anchor = this.#anchor();
    if (anchor.detached.length === 0) return false;
    const detached = [...anchor.detached];
    while (detached.length > 0 && this.#freedCount < count) {
      for (const page of this.#freeLast(detached)) this.prefetch(page);
    }
    this.#putAnchor({ ...anchor, detached });
    return detached.length > 0;
  }

  moveTo(key: Buffer): boolean {
    if (this.id === NO_PAGES) return true;
    if (slotOf(key) !== this.slot) return false;
    this.#putAnchor({ ...this.#anchor(), key });
    return true;
  }

  /** Frees the last of the pages, and replaces it with the pages below it, which it returns. */
  #freeLast(detached: PageNumber[]): PageNumber[] {
    const page = detached.pop() as PageNumber;
    const children = childPagesOf(this.read(page));
    this.free(page);
    this.#freedCount += 1;
    detached.push(...children);
    return children;
  }

  /** Returns the address of a page, which is valid until the next call. */
  #at(page: PageNumber): PageAt {
    this.page = page;
    return this;
  }

  #anchor(): Anchor {
    return decodeAnchor(this.read(ANCHOR));
  }

  #putAnchor(anchor: Anchor): void {
    this.#pages.write(this.#at(ANCHOR), encodeAnchor(anchor));
  }
}
