// Chooses the pages of one chunk (protocol/messages/collection-chunks.ts), for a caller that reads
// them from the leader or from a snapshot. It follows the trees from the head, so it leaves out the
// pages that wait for the sweeper. It goes depth first, which keeps a cursor short enough for a
// URL.

import { assert } from '../../../base/assert.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import {
  CHUNK_BYTES,
  type Chunk,
  type ChunkCursor,
  type ChunkValue,
} from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { decodeEnvelope, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import { pagesOfHead } from '../../../parts/datatypes/head.ts';
import { childPagesOf } from '../../../parts/datatypes/tree/node.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import { bytesOfPage } from '../pages/anchor.ts';
import { PAGE_MISSING } from '../write-set/write-set-pages.ts';

export interface WalkedChunk {
  readonly chunk: Chunk;
  /** Undefined after the last chunk. */
  readonly next: ChunkCursor | undefined;
}

export class ChunkWalk {
  readonly #cursor: ChunkCursor;
  readonly #value: ChunkValue | undefined;
  readonly #unread: PageNumber[] = [];
  readonly #pages: [PageNumber, Buffer][] = [];
  #bytes = 0;

  /** The value of the key must be the same for all chunks of a token. */
  constructor(cursor: ChunkCursor, value: ChunkValue | undefined) {
    this.#cursor = cursor;
    this.#value = value;
    if (!value?.isCollection) return;
    const { id, head } = decodeEnvelope(value.value);
    if (id === NO_PAGES) return;
    this.#unread = cursor.unread.length === 0 ? pagesOfHead(head) : [...cursor.unread];
  }

  /** The page that add() expects; undefined if the chunk is complete. */
  get nextPage(): PageNumber | undefined {
    return this.#bytes < CHUNK_BYTES ? this.#unread.at(-1) : undefined;
  }

  /** Returns up to `count` of the pages that are known to be needed, beginning with the next. */
  listUpcoming(count: number): PageNumber[] {
    return this.#unread.slice(-count).reverse();
  }

  /** Adds the next page, and returns its children. Throws if the object has no page. */
  add(object: StoredObject): readonly PageNumber[] {
    const bytes = bytesOfPage(object);
    if (bytes === undefined) throw PAGE_MISSING;
    const page = this.#unread.pop();
    assert(page !== undefined, 'the chunk needs a page');
    const children = childPagesOf(bytes);
    this.#unread.push(...children);
    this.#pages.push([page, bytes]);
    this.#bytes += bytes.length;
    return children;
  }

  finish(): WalkedChunk {
    const { key, token } = this.#cursor;
    const isFirst = this.#cursor.unread.length === 0;
    const isLast = this.#unread.length === 0;
    const chunk = { key, token, isFirst, isLast, pages: this.#pages, value: this.#value };
    return { chunk, next: isLast ? undefined : { key, token, unread: this.#unread } };
  }
}
