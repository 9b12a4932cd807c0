// The byte format of a collection's head, which is the value under the user's key.
//
//   head   u8 format │ u8 type │ u8 encoding │ varint next page number │ bytes metadata │ tree …
//   tree   varint number of elements │ varint size of the elements │ bytes root node
//
// The type defines the meaning of the metadata and of each tree. Formats 1 and 2 differ only in
// the hash of names (name-hash.ts). A collection keeps the format with which it was created.

import { ByteReader, badBytes, storeVarint } from '../base/bytes.ts';
import { isLeaf, pagesOfPage, storeBytes, varintBytes } from './tree/node.ts';
import type { PageNumber } from './tree/pages.ts';
import type { Root } from './tree/tree.ts';

export type HeadFormat = 1 | 2;
/** The index in each of these lists is stored, so new names go to the end. */
export const COLLECTION_TYPES = ['hash', 'set', 'zset', 'list', 'stream'] as const;
const ENCODINGS = ['listpack', 'intset', 'hashtable', 'skiplist', 'quicklist', 'stream'] as const;

/** The name that TYPE returns. */
export type CollectionType = (typeof COLLECTION_TYPES)[number];
/** The name that OBJECT ENCODING returns: the encoding that Redis would have chosen. */
export type Encoding = (typeof ENCODINGS)[number];

export interface Head {
  readonly format: HeadFormat;
  readonly type: CollectionType;
  readonly encoding: Encoding;
  readonly nextPage: PageNumber;
  readonly metadata: Buffer;
  readonly roots: readonly Root[];
}

/** The result begins with `frontBytes` uninitialized bytes, which the caller must fill. */
export function encodeHead(decoded: Head, frontBytes = 0): Buffer {
  const { format, type, encoding, nextPage, metadata, roots } = decoded;
  let length = 3 + varintBytes(nextPage) + varintBytes(metadata.length) + metadata.length;
  for (const { node, count, bytes } of roots) {
    length += varintBytes(count) + varintBytes(bytes) + varintBytes(node.length) + node.length;
  }
  const head = Buffer.allocUnsafe(frontBytes + length);
  head[frontBytes] = format;
  head[frontBytes + 1] = COLLECTION_TYPES.indexOf(type);
  head[frontBytes + 2] = ENCODINGS.indexOf(encoding);
  let at = storeVarint(head, frontBytes + 3, nextPage);
  at = storeBytes(head, storeVarint(head, at, metadata.length), metadata);
  for (const { node, count, bytes } of roots) {
    at = storeVarint(head, storeVarint(head, at, count), bytes);
    at = storeBytes(head, storeVarint(head, at, node.length), node);
  }
  return head;
}

/** Returns views of the bytes. Throws BAD_BYTES, as do the other functions that read a head. */
export function decodeHead(head: Buffer): Head {
  const type = typeOfHead(head);
  const reader = new ByteReader(head, 2);
  const encoding = ENCODINGS[reader.u8()];
  if (encoding === undefined) throw badBytes(`a collection has the unknown encoding ${head[2]}`);
  const nextPage = reader.varint();
  const metadata = reader.bytes();
  const roots: Root[] = [];
  while (reader.left > 0) {
    const count = reader.varint();
    const bytes = reader.varint();
    roots.push({ node: reader.bytes(), count, bytes });
  }
  return { format: head[0] as HeadFormat, type, encoding, nextPage, metadata, roots };
}

export function typeOfHead(head: Buffer): CollectionType {
  if (head[0] !== 1 && head[0] !== 2) {
    throw badBytes(`a collection has the unknown format ${head[0]}`);
  }
  const type = COLLECTION_TYPES[head[1] ?? -1];
  if (type === undefined) throw badBytes(`a collection has the unknown type ${head[1]}`);
  return type;
}

/** Returns the pages that a head refers to directly. */
export function pagesOfHead(head: Buffer): PageNumber[] {
  return decodeHead(head).roots.flatMap(({ node }) => pagesOfPage(node));
}

/** Estimates the size of a collection's pages from its head. It is 0 if there are no pages. */
export function pageBytesOfHead(head: Buffer): number {
  let total = 0;
  for (const { node, bytes } of decodeHead(head).roots) if (!isLeaf(node)) total += bytes;
  return total;
}
