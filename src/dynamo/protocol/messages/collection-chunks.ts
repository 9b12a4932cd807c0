// A collection that has pages is backed up and restored in chunks. The chunks of one token show the
// collection at one position of the log. The first chunk begins it, and the last chunk has its
// head.
//
//   chunk    u8 flags: 1 first, 2 last │ bytes key │ varint token │ varint count
//            │ (varint page number │ bytes page)* │ in the last chunk: value
//   value    u8 0 missing, or u8 1 string or 2 collection │ varint expiry │ bytes value
//   cursor   bytes key │ varint token │ varint count │ varint number of an unread page*

import { ByteReader, ByteWriter, badBytes, readMany } from '../../../base/bytes.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import { oneOf } from '../field-codec.ts';
import { END_OF_PAGES } from '../page-keys.ts';
import type { LiveValue } from '../request.ts';

/** Tokens are below this number, and all positions of the log are above it. */
export const TOKEN_COUNT = 2 ** 50;
/** A chunk takes no further page once it has this size. */
export const CHUNK_BYTES = 512 * 1024;

const FIRST = 1;
const LAST = 2;
const VALUE_KINDS = ['missing', 'string', 'collection'] as const;

export type ChunkValue = Pick<LiveValue, 'value' | 'expiresAt' | 'isCollection'>;

export interface Chunk {
  readonly key: Buffer;
  readonly token: number;
  readonly isFirst: boolean;
  readonly isLast: boolean;
  readonly pages: readonly (readonly [PageNumber, Buffer])[];
  /** Undefined except in the last chunk, and if the key had no value any more. */
  readonly value: ChunkValue | undefined;
}

export interface ChunkCursor {
  readonly key: Buffer;
  readonly token: number;
  /** The pages that are still to be read, with all pages below them. Empty at the beginning. */
  readonly unread: readonly PageNumber[];
}

export function writeChunk(w: ByteWriter, chunk: Chunk): void {
  const { isFirst, isLast, key, pages, token, value } = chunk;
  w.u8((isFirst ? FIRST : 0) | (isLast ? LAST : 0));
  w.bytes(key);
  w.varint(token);
  w.varint(pages.length);
  for (const [number, bytes] of pages) {
    w.varint(number);
    w.bytes(bytes);
  }
  if (!isLast) return;
  w.u8(value === undefined ? 0 : value.isCollection ? 2 : 1);
  if (value === undefined) return;
  w.varint(value.expiresAt);
  w.bytes(value.value);
}

/** Returns a chunk with views of the reader's bytes. Throws BAD_BYTES. */
export function readChunk(r: ByteReader): Chunk {
  const flags = r.u8();
  if (flags > (FIRST | LAST)) throw badBytes(`a chunk has the unknown flags ${flags}`);
  const isFirst = (flags & FIRST) !== 0;
  const isLast = (flags & LAST) !== 0;
  const key = r.bytes();
  const token = r.varint();
  const pages = readMany(r, () => [readPageNumber(r), r.bytes()] as const);
  const kind = isLast ? oneOf(VALUE_KINDS, r.u8(), 'kind of value') : 'missing';
  if (kind === 'missing') return { key, token, isFirst, isLast, pages, value: undefined };
  const isCollection = kind === 'collection' || undefined;
  const value = { expiresAt: r.varint(), value: r.bytes(), isCollection };
  return { key, token, isFirst, isLast, pages, value };
}

export function encodeCursor({ key, token, unread }: ChunkCursor): Buffer {
  const w = new ByteWriter();
  w.bytes(key);
  for (const number of [token, unread.length, ...unread]) w.varint(number);
  return w.view();
}

/** Throws BAD_BYTES. */
export function decodeCursor(bytes: Buffer): ChunkCursor {
  const r = new ByteReader(bytes);
  const cursor = { key: r.bytes(), token: r.varint(), unread: readMany(r, readPageNumber) };
  r.end();
  return cursor;
}

function readPageNumber(r: ByteReader): PageNumber {
  const number = r.varint();
  if (number === 0 || number >= END_OF_PAGES) throw badBytes(`${number} is not a page number`);
  return number;
}
