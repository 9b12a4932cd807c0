// The byte format of a collection's head, which is the value under the user's key.
//
//   head      u8 format │ u8 type │ u8 encoding │ expiries, only in formats 3 and 4
//             │ varint next page number │ bytes metadata │ tree …
//   expiries  u48 next time │ u48 last time │ u48 number of expired fields
//   tree      varint number of elements │ varint size of the elements │ bytes root node
//
// The type defines the meaning of the metadata and of each tree. Formats 1 and 2 differ only in
// the hash of names (name-hash.ts). A collection keeps the format with which it was created. A
// hash has format 3 or 4 instead while it has expiring fields (expiring-fields.ts).
//
// Format 5 is the head of a paged string (strings/paged-string.ts), which is no collection:
//
//   head      u8 format │ varint length of the string │ root node

import { ByteReader, badBytes, NO_BYTES, storeVarint, varintBytes } from '../../base/bytes.ts';
import { COLLECTION_TYPES, type CollectionType } from '../../base/data-types.ts';
import { childPagesOf, isLeaf, loadVarint, storeBytes } from './tree/node.ts';
import type { PageNumber } from './tree/pages.ts';
import type { Root } from './tree/tree-editor.ts';

export type HeadFormat = 1 | 2;
/** The index in this list is stored, so new names go to the end. */
const ENCODINGS = [
  'listpack',
  'intset',
  'hashtable',
  'skiplist',
  'quicklist',
  'stream',
  'raw',
] as const;

/** The name that OBJECT ENCODING returns: the encoding that Redis would have chosen. */
export type Encoding = (typeof ENCODINGS)[number];

export const TIME_BYTES = 6;
const FIXED_BYTES = 3;
const EXPIRIES_BYTES = 3 * TIME_BYTES;
/** The expiries add this to the format. */
const WITH_EXPIRIES = 2;
const STRING_FORMAT = 5;

/** The metadata of every large hash and set (dictionary.ts), for which no view is made. */
export const IS_HASHED: Buffer = Buffer.from([1]);

/** The state of a hash's expiring fields. Times are milliseconds since 1970. */
export interface FieldExpiries {
  /** The earliest and the latest time of the fields that have not expired. */
  readonly nextMs: number;
  readonly lastMs: number;
  /** The number of fields that have expired, and are still in the trees. */
  readonly expiredCount: number;
}

export interface Head {
  readonly format: HeadFormat;
  readonly type: CollectionType;
  readonly encoding: Encoding;
  readonly expiries?: FieldExpiries | undefined;
  readonly nextPage: PageNumber;
  readonly metadata: Buffer;
  readonly roots: readonly Root[];
}

/** The result begins with `frontBytes` uninitialized bytes, which the caller must fill. */
export function encodeHead(decoded: Head, frontBytes = 0): Buffer {
  const { format, type, encoding, expiries, nextPage, metadata, roots } = decoded;
  const fixedBytes = expiries ? FIXED_BYTES + EXPIRIES_BYTES : FIXED_BYTES;
  let length = fixedBytes + varintBytes(nextPage) + varintBytes(metadata.length) + metadata.length;
  for (const root of roots) length += bytesOfRoot(root);
  const head = Buffer.allocUnsafe(frontBytes + length);
  head[frontBytes] = expiries ? format + WITH_EXPIRIES : format;
  head[frontBytes + 1] = COLLECTION_TYPES.indexOf(type);
  head[frontBytes + 2] = ENCODINGS.indexOf(encoding);
  if (expiries) {
    const afterNext = head.writeUIntBE(expiries.nextMs, frontBytes + FIXED_BYTES, TIME_BYTES);
    const afterLast = head.writeUIntBE(expiries.lastMs, afterNext, TIME_BYTES);
    head.writeUIntBE(expiries.expiredCount, afterLast, TIME_BYTES);
  }
  let at = storeVarint(head, frontBytes + fixedBytes, nextPage);
  at = storeBytes(head, storeVarint(head, at, metadata.length), metadata);
  for (const { node, count, bytes } of roots) {
    at = storeVarint(head, storeVarint(head, at, count), bytes);
    at = storeBytes(head, storeVarint(head, at, node.length), node);
  }
  return head;
}

/**
 * Decodes the head that begins at the offset `from` into views of the bytes. Throws BAD_BYTES, as
 * do the other functions that read a head.
 */
export function decodeHead(bytes: Buffer, from = 0): Head {
  const type = typeOfHead(bytes, from);
  const expiries = expiriesOfHead(bytes, from);
  const encoding = ENCODINGS[bytes[from + 2] ?? -1];
  if (encoding === undefined) {
    throw badBytes(`a collection has the unknown encoding ${bytes[from + 2]}`);
  }
  // This runs for nearly every command on a collection, and a ByteReader would be allocated.
  let at = from + FIXED_BYTES + (expiries ? EXPIRIES_BYTES : 0);
  const nextPage = loadVarint(bytes, at);
  at += varintBytes(nextPage);
  const metadata = metadataAt(bytes, at);
  at += varintBytes(metadata.length) + metadata.length;
  const roots = rootsAt(bytes, at);
  const format = (bytes[from]! - (expiries ? WITH_EXPIRIES : 0)) as HeadFormat;
  return { format, type, encoding, expiries, nextPage, metadata, roots };
}

function metadataAt(head: Buffer, at: number): Buffer {
  const isHashed = head[at] === IS_HASHED.length && head[at + 1] === IS_HASHED[0];
  return isHashed ? IS_HASHED : viewAt(head, at);
}

/** Most heads have one or two trees, and push() would reserve room for seventeen. */
function rootsAt(head: Buffer, from: number): Root[] {
  if (from === head.length) return [];
  const first = rootAt(head, from);
  let at = from + bytesOfRoot(first);
  if (at === head.length) return [first];
  const roots = [first, rootAt(head, at)];
  for (at += bytesOfRoot(roots[1]!); at < head.length; at += bytesOfRoot(roots.at(-1)!)) {
    roots.push(rootAt(head, at));
  }
  return roots;
}

function rootAt(head: Buffer, at: number): Root {
  const count = loadVarint(head, at);
  const bytes = loadVarint(head, at + varintBytes(count));
  return { node: viewAt(head, at + varintBytes(count) + varintBytes(bytes)), count, bytes };
}

/** Returns a view of length-prefixed bytes. */
function viewAt(head: Buffer, at: number): Buffer {
  const length = loadVarint(head, at);
  const from = at + varintBytes(length);
  if (from + length > head.length) throw badBytes('a head ends within its metadata or a root');
  return length === 0 ? NO_BYTES : head.subarray(from, from + length);
}

function bytesOfRoot({ node, count, bytes }: Root): number {
  return varintBytes(count) + varintBytes(bytes) + varintBytes(node.length) + node.length;
}

/** Reads only the expiries of the head that begins at the offset `from`. */
export function expiriesOfHead(bytes: Buffer, from = 0): FieldExpiries | undefined {
  if (!hasExpiries(bytes, from)) return undefined;
  const at = from + FIXED_BYTES;
  if (at + EXPIRIES_BYTES > bytes.length) throw badBytes('a head ends within its expiries');
  return {
    nextMs: bytes.readUIntBE(at, TIME_BYTES),
    lastMs: bytes.readUIntBE(at + TIME_BYTES, TIME_BYTES),
    expiredCount: bytes.readUIntBE(at + 2 * TIME_BYTES, TIME_BYTES),
  };
}

export function hasExpiries(bytes: Buffer, from: number): boolean {
  return bytes[from] === 3 || bytes[from] === 4;
}

/** Returns the number of elements. They are in the first tree, except for expiring fields. */
export function countOfHead({ expiries, roots }: Head): number {
  return (roots[0]?.count ?? 0) + (expiries ? (roots[1]?.count ?? 0) - expiries.expiredCount : 0);
}

export function typeOfHead(bytes: Buffer, from = 0): CollectionType {
  if (!(bytes[from]! >= 1 && bytes[from]! <= 4)) {
    throw badBytes(`a collection has the unknown format ${bytes[from]}`);
  }
  const type = COLLECTION_TYPES[bytes[from + 1] ?? -1];
  if (type === undefined) throw badBytes(`a collection has the unknown type ${bytes[from + 1]}`);
  return type;
}

export interface StringHead {
  readonly length: number;
  readonly root: Buffer;
}

export function isStringHead(bytes: Buffer, from = 0): boolean {
  return bytes[from] === STRING_FORMAT;
}

export function encodeStringHead({ length, root }: StringHead): Buffer {
  const head = Buffer.allocUnsafe(1 + varintBytes(length) + root.length);
  head[0] = STRING_FORMAT;
  storeBytes(head, storeVarint(head, 1, length), root);
  return head;
}

export function decodeStringHead(head: Buffer): StringHead {
  if (!isStringHead(head)) throw badBytes(`a string has the unknown format ${head[0]}`);
  const reader = new ByteReader(head, 1);
  const length = reader.varint();
  return { length, root: reader.raw(reader.left) };
}

/** Returns the pages that a head refers to directly. */
export function pagesOfHead(head: Buffer): PageNumber[] {
  if (isStringHead(head)) return childPagesOf(decodeStringHead(head).root);
  return decodeHead(head).roots.flatMap(({ node }) => childPagesOf(node));
}

/** Estimates the size of a collection's pages from its head. It is 0 if there are no pages. */
export function pageBytesOfHead(head: Buffer): number {
  if (isStringHead(head)) return decodeStringHead(head).length;
  let total = 0;
  for (const { node, bytes } of decodeHead(head).roots) if (!isLeaf(node)) total += bytes;
  return total;
}
