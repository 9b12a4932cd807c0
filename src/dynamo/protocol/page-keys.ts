// The keys under which the pages of collections are stored. A page is an ordinary object in the
// slot of its collection's key, so it is repaired, moved and purged like any other.
//
//   00 00 "{" tag "}" │ u32 hash │ u56 collection id │ u40 page number
//
// The hash tag belongs to another slot. A client's key with the same bytes is stored in that other
// slot, so no client can name a page, and no key name is reserved.
//
// Pages are stored in the order of their hashes. The first 18 bits of the hash depend on the
// collection, and the others on the page number, so that the pages of a collection stay together.

import type { ByteSpan } from '../../base/bytes.ts';
import type { Slot } from '../../base/ids.ts';
import type { CollectionId } from '../../parts/datatypes/envelope.ts';
import type { PageNumber } from '../../parts/datatypes/tree/pages.ts';
import { slotOf } from '../ring/slot.ts';
import type { SlotKey } from './addressing.ts';
import { hashWords } from './key-digest.ts';

/** The number of the page that names the collection's key (leader/pages/anchor.ts). */
export const ANCHOR: PageNumber = 0;

const USUAL_PREFIX = Buffer.from('\0\0{0}');
const OTHER_PREFIX = Buffer.from('\0\0{1}');
const SLOT_OF_USUAL_PREFIX = slotOf(USUAL_PREFIX);
const HASH_AT = USUAL_PREFIX.length;
const ID_AT = HASH_AT + 4;
const NUMBER_AT = ID_AT + 7;
const NUMBER_BYTES = 5;
export const PAGE_KEY_BYTES = NUMBER_AT + NUMBER_BYTES;
const PAGES_PER_HASH = 256;
const HASHES_PER_ID = 2 ** 14;

/** Greater than the number of every page. */
export const END_OF_PAGES: PageNumber = 2 ** (8 * NUMBER_BYTES) - 1;

export interface PageAt {
  readonly slot: Slot;
  readonly id: CollectionId;
  readonly page: PageNumber;
}

export function pageKey(at: PageAt): Buffer {
  return writePageKey(Buffer.allocUnsafe(PAGE_KEY_BYTES), at);
}

/** Fills and returns a buffer of PAGE_KEY_BYTES. */
export function writePageKey(key: Buffer, { slot, id, page }: PageAt): Buffer {
  key.set(prefixOf(slot));
  key.writeUInt32BE(
    firstHashOf(slot, id) + (Math.floor(page / PAGES_PER_HASH) % HASHES_PER_ID),
    HASH_AT,
  );
  key.writeUIntBE(Math.floor(id / 2 ** 32), ID_AT, 3);
  key.writeUInt32BE(id % 2 ** 32, ID_AT + 3);
  key.writeUIntBE(page, NUMBER_AT, NUMBER_BYTES);
  return key;
}

/** Returns the page that a stored key names, or undefined for a client's key. */
export function pageAt(at: SlotKey): PageAt | undefined {
  if (!isPage(at)) return undefined;
  const { key, slot } = at;
  return { slot, id: idAt(key, 0), page: key.readUIntBE(NUMBER_AT, NUMBER_BYTES) };
}

export function isPage({ slot, key }: SlotKey): boolean {
  return key.length === PAGE_KEY_BYTES && hasPrefix(slot, key, 0);
}

/** Like isPage(), without allocating. */
export function isPageSpan(key: ByteSpan & { readonly slot: Slot }): boolean {
  return key.length === PAGE_KEY_BYTES && hasPrefix(key.slot, key.bytes, key.from);
}

/** Returns the id of the collection if the key of a page, at `from` in `bytes`, names an anchor. */
export function anchoredIdAt(bytes: Buffer, from: number): CollectionId | undefined {
  if (bytes.readUIntBE(from + NUMBER_AT, NUMBER_BYTES) !== ANCHOR) return undefined;
  return idAt(bytes, from);
}

function idAt(bytes: Buffer, from: number): CollectionId {
  return bytes.readUIntBE(from + ID_AT, 3) * 2 ** 32 + bytes.readUInt32BE(from + ID_AT + 3);
}

export function hashOfPage(key: Buffer): number {
  return key.readUInt32BE(HASH_AT);
}

/** Returns the first and the last hash that the pages of a collection can have. */
export function hashesOf(slot: Slot, id: CollectionId): readonly [number, number] {
  const first = firstHashOf(slot, id);
  return [first, first + HASHES_PER_ID - 1];
}

function firstHashOf(slot: Slot, id: CollectionId): number {
  const hash = hashWords(slot, Math.floor(id / 2 ** 32), id | 0) >>> 0;
  return hash - (hash % HASHES_PER_ID);
}

/** Returns a key that sorts directly before the slot's pages with this hash or a greater one. */
export function keyBeforePages(slot: Slot, hash = 0): Buffer {
  const key = Buffer.alloc(ID_AT);
  key.set(prefixOf(slot));
  key.writeUInt32BE(hash, HASH_AT);
  return key;
}

/** Returns a key that sorts directly after the pages with the hash and the id of this page. */
export function keyAfterRun(page: Buffer): Buffer {
  return Buffer.from(page).fill(0xff, NUMBER_AT);
}

/** Returns a key that sorts directly after all pages of the slot. */
export function keyAfterPages(slot: Slot): Buffer {
  return Buffer.concat([prefixOf(slot), Buffer.alloc(PAGE_KEY_BYTES, 0xff)]);
}

function prefixOf(slot: Slot): Buffer {
  return slot === SLOT_OF_USUAL_PREFIX ? OTHER_PREFIX : USUAL_PREFIX;
}

function hasPrefix(slot: Slot, bytes: Buffer, from: number): boolean {
  const prefix = prefixOf(slot);
  for (let i = 0; i < HASH_AT; i++) if (bytes[from + i] !== prefix[i]) return false;
  return true;
}
