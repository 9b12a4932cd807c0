// Builds and checks the collections of a load in memory, and chooses the ids of their pages.

import { badBytes } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { TOKEN_COUNT } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { hashesOf } from '../../../dynamo/protocol/page-keys.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import { CollectionBuilder } from '../../../parts/datatypes/content.ts';
import type { EncodingLimits } from '../../../parts/datatypes/encoding-limits.ts';
import type { CollectionId } from '../../../parts/datatypes/envelope.ts';
import { pagesOfHead } from '../../../parts/datatypes/head.ts';
import { finish } from '../../../parts/datatypes/steps.ts';
import { MemoryPages } from '../../../parts/datatypes/tree/memory-pages.ts';
import { childPagesOf } from '../../../parts/datatypes/tree/node.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import { readRestoredParts } from '../../../parts/rdb/restored-parts.ts';
import type { DumpPayload } from './load-batch.ts';

/** The limit that RESTORE has by default for the decoded elements of a collection. */
const DECODED_BYTES_MAX = 16 * 1024 * 1024;
/** The hashes of one batch's pages agree in this many leading bits. */
const SHARED_HASH_BITS = 8;

export type NumberedPage = readonly [PageNumber, Buffer];

export interface BuiltCollection {
  readonly head: Buffer;
  readonly pages: readonly NumberedPage[];
}

interface BuildOptions {
  readonly encodingLimits: EncodingLimits;
  readonly nowMs: number;
}

/** Throws BAD_BYTES if the payload is malformed. */
export function buildCollection(
  source: DumpPayload,
  { encodingLimits, nowMs }: BuildOptions,
): BuiltCollection | 'expired' | 'too-large' {
  const read = finish(readRestoredParts(source, { nowMs, bytesMax: DECODED_BYTES_MAX }));
  if (read === 'size') return 'too-large';
  if (read === 'content') throw badBytes('the payload of a collection is malformed');
  if (read.parts.length === 0) return 'expired';
  const pages = new MemoryPages();
  const collection = Collection.create(read.type, pages);
  const builder = new CollectionBuilder(collection, { limits: encodingLimits });
  for (const part of read.parts) builder.add(part);
  builder.finish();
  const head = collection.save();
  return { head, pages: [...pages.written] };
}

/** Throws BAD_BYTES unless the pages are exactly those of the head's trees. */
export function checkTrees(head: Buffer, pages: readonly NumberedPage[]): void {
  const unreached = new Map(pages);
  const unread = pagesOfHead(head);
  for (let page = unread.pop(); page !== undefined; page = unread.pop()) {
    const bytes = unreached.get(page);
    if (bytes === undefined) throw badBytes(`page ${page} of a collection is missing or shared`);
    unreached.delete(page);
    unread.push(...childPagesOf(bytes));
  }
  if (unreached.size > 0) throw badBytes('a collection has pages outside of its trees');
}

/**
 * Draws the ids of one batch from the range that restored collections have. Their pages lie close
 * together in each slot, so the tables of a slot that takes many batches rarely overlap.
 */
export class CollectionIds {
  readonly #leadingBits: number;
  #last: number;

  constructor(seed: number) {
    this.#leadingBits = seed % 2 ** SHARED_HASH_BITS;
    this.#last = seed % TOKEN_COUNT;
  }

  take(slot: Slot): CollectionId {
    for (;;) {
      this.#last = (this.#last % TOKEN_COUNT) + 1;
      const [hash] = hashesOf(slot, this.#last);
      if (hash >>> (32 - SHARED_HASH_BITS) === this.#leadingBits) return this.#last;
    }
  }
}
