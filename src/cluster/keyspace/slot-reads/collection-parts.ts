// Completes the parts of a backup with the pages of their collections. These are read in chunks,
// from a snapshot (snapshot/snapshot-chunks.ts) or else from the leader (maintenance/chunks.ts).

import { printable } from '../../../base/byte-text.ts';
import { ByteReader } from '../../../base/bytes.ts';
import { KvorumError, messageOf } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import type { Random } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import {
  type ChunkCursor,
  decodeCursor,
  encodeCursor,
  TOKEN_COUNT,
} from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { idOf } from '../../../log/leader/pages/anchor.ts';
import { PAGE_MISSING } from '../../../log/leader/write-set/write-set-pages.ts';
import { NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import { readPart } from './slot-part.ts';

export interface ChunkPortion {
  /** A part with one chunk. It is empty if the collection must be begun again. */
  readonly parts: Buffer;
  /** The cursor of the next chunk; undefined after the last. */
  readonly next: Buffer | undefined;
}

export type ReadChunk = (cursor: Buffer) => Promise<ChunkPortion>;

/** Number of collections whose first chunks are fetched at once. Most have no further chunk. */
const FETCHED_AT_ONCE = 32;
const ATTEMPTS_MAX = 10;
/** Stands for the rest of a collection that lacks a page. */
const DAMAGED: ChunkPortion = { parts: Buffer.alloc(0), next: undefined };

/**
 * Yields the parts, and before each of them the chunks of its collections. A collection that lacks
 * a page gets no last chunk, and is passed to `onDamaged`, which by default throws CORRUPTION.
 */
export async function* withCollections(
  keyspace: KeyspaceNumber,
  parts: Buffer,
  readChunk: ReadChunk,
  onDamaged: (key: Buffer) => void = refuseDamagedKey,
): AsyncGenerator<Buffer> {
  const heads = pagedHeadsIn(keyspace, parts);
  const readIntactChunk = (cursor: Buffer) => {
    return readChunk(cursor).catch((error): ChunkPortion => {
      if (!isPageMissing(error)) throw error;
      onDamaged(decodeCursor(cursor).key);
      return DAMAGED;
    });
  };
  let yielded = 0;
  for (let from = 0; from < heads.length; from += FETCHED_AT_ONCE) {
    const some = heads.slice(from, from + FETCHED_AT_ONCE);
    const firsts = await fanOut(some, some.length, ({ start }) => readIntactChunk(start));
    for (const [index, { partAt, start }] of some.entries()) {
      if (partAt > yielded) yield parts.subarray(yielded, partAt);
      yielded = partAt;
      yield* chunksFrom(firsts[index] as ChunkPortion, start, readIntactChunk);
    }
  }
  yield parts.subarray(yielded);
}

/**
 * The chunks of an abandoned attempt stay in the backup. Without a last chunk they restore nothing.
 */
async function* chunksFrom(first: ChunkPortion, start: Buffer, readChunk: ReadChunk) {
  for (let portion = first, attempts = 1; ; portion = await readChunk(portion.next ?? start)) {
    if (portion === DAMAGED) return;
    if (portion.parts.length > 0) {
      yield portion.parts;
      if (portion.next === undefined) return;
    } else if (++attempts > ATTEMPTS_MAX) {
      const why = 'the leader of a collection kept changing while the collection was read';
      throw new KvorumError('NO_ANSWER', why, 'Run the backup again.');
    }
  }
}

/** Whether a chunk has failed because a page is missing. The error may be that of another node. */
export function isPageMissing(error: unknown): boolean {
  return messageOf(error) === PAGE_MISSING.message;
}

/** Throws CORRUPTION for a collection that lacks a page, and names it. */
export function refuseDamagedKey(key: Buffer): never {
  const why = `${PAGE_MISSING.message} "${printable(key)}"`;
  throw new KvorumError('CORRUPTION', why, PAGE_MISSING.fix);
}

function pagedHeadsIn(keyspace: KeyspaceNumber, parts: Buffer) {
  const heads: { readonly partAt: number; readonly start: Buffer }[] = [];
  for (const r = new ByteReader(parts); r.left > 0;) {
    const partAt = r.at;
    for (const items = new ItemReader(keyspace, readPart(r).items); items.next();) {
      const { siblings } = decodeObject(items.value.view());
      if (!siblings.some((sibling) => idOf(sibling) !== NO_PAGES)) continue;
      heads.push({ partAt, start: encodeCursor({ key: items.key.view(), token: 0, unread: [] }) });
    }
  }
  return heads;
}

/** Gives the cursor of a first chunk the random token that identifies the collection's chunks. */
export function withToken(cursor: ChunkCursor, random: Random): ChunkCursor {
  if (cursor.unread.length > 0) return cursor;
  const bits = random.u32() * 2 ** 18 + (random.u32() >>> 14);
  return { ...cursor, token: (bits % (TOKEN_COUNT - 1)) + 1 };
}
