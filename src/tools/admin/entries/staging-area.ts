// Holds the keys of a source in a temporary database until they are written, which takes constant
// memory however large the source is. Collections have the same trees and pages as in a node.
//
// Most imports only add keys and then read them in the order of their slots, so the keys go to a
// sorter. Others need look-ups by key: to replay a log, or to find the keys that only the target
// has. The first look-up moves the keys into an indexed table, where they stay.

import { createHash } from 'node:crypto';
import { badOption } from '../../../base/errors.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';
import type { StoredPages } from '../../../dynamo/protocol/execution.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import {
  type CollectionId,
  decodeEnvelope,
  encodeEnvelope,
  NO_PAGES,
} from '../../../parts/datatypes/envelope.ts';
import { isExpiredKey, isUnsupportedKey, KEY_BYTES_MAX, type SourceItem } from './entry.ts';
import { type KeyRecord, POSITIONS_PER_RANGE, RecordSorter } from './record-sorter.ts';
import { decodeItem, encodeItem, type StagedItem } from './staged-item.ts';
import { BYTES, type Row, TemporaryDatabase, toBuffer } from './temporary-database.ts';

/**
 * Maximum number of source keyspaces. Redis has 16 databases by default, and a Kvorum cluster at
 * most 254 keyspaces.
 */
const KEYSPACES_MAX = 16_384;
const RANGES_PER_KEYSPACE = SLOT_COUNT / POSITIONS_PER_RANGE;

/** The value is the last column, so that queries for other columns do not read its pages. */
const TABLES = [
  'keys (position INTEGER, key BLOB, header BLOB, value BLOB, UNIQUE (position, key))',
  'pages (collection INTEGER, number INTEGER, value BLOB, UNIQUE (collection, number))',
];
const BY_NAME = `position = ? AND key = ${BYTES}`;
const BY_POSITIONS = 'position BETWEEN ? AND ?';

export interface ListingOptions {
  /** Without it, the values and envelopes may be left empty. */
  readonly hasValues: boolean;
  /** The only keyspace to list. */
  readonly keyspace?: string;
  /** Alternates between distant slots, so that consecutive keys go to different nodes. */
  readonly isInterleaved?: boolean;
}

export class StagingArea {
  /** The size of all keys, values and pages that were added, also of those that were replaced. */
  addedBytes = 0;
  readonly #database = new TemporaryDatabase();
  /** Undefined once the keys are in the table. */
  #sorter: RecordSorter | undefined = new RecordSorter(this.#database);
  /** Maps each keyspace to the id in the positions of its keys, so that SWAPDB changes no key. */
  readonly #spaces = new Map<string, number>();
  #lastCollectionId: CollectionId = NO_PAGES;

  constructor() {
    for (const table of TABLES) this.#database.query(`CREATE TABLE ${table}`);
  }

  /** Adds or replaces a key. `line` is its line in a text file. */
  put(found: SourceItem, line = 0): void {
    const { key, header, value } = encodeItem(found, line);
    const position = this.#positionOf(found.keyspace, key);
    const record = { position, key: shortenKey(key), header, value };
    this.addedBytes += key.length + value.length;
    if (this.#sorter === undefined) this.#putRow(record);
    else this.#sorter.add(record);
  }

  get(keyspace: string, key: Buffer): StagedItem | undefined {
    const row = this.#queryKey('SELECT key, header, value', keyspace, key);
    return row && decodeRow(keyspace, row);
  }

  /** Like get(), but the values or the envelope are left empty. */
  peek(keyspace: string, key: Buffer): StagedItem | undefined {
    const row = this.#queryKey('SELECT key, header', keyspace, key);
    return row && decodeRow(keyspace, row);
  }

  delete(keyspace: string, key: Buffer): void {
    this.#queryKey('DELETE', keyspace, key);
  }

  deleteByPrefix(keyspace: string, prefix: Buffer): void {
    this.#buildIndex();
    const sql = `DELETE FROM keys WHERE ${BY_POSITIONS} AND hex(substr(key, 1, ?)) = upper(?)`;
    const positions = positionsOf(this.#spaceOf(keyspace));
    this.#database.query(sql, ...positions, prefix.length, prefix.toString('hex'));
  }

  /** Deletes the keys in a range of slots, from one keyspace or from all. */
  deleteSlots(slots: readonly [number, number], keyspace?: string): void {
    this.#buildIndex();
    const sql = `DELETE FROM keys WHERE ${BY_POSITIONS}`;
    const spaces = keyspace === undefined ? this.#spaces.values() : [this.#spaceOf(keyspace)];
    for (const space of spaces) this.#database.query(sql, ...positionsOf(space, slots));
  }

  swap(a: string, b: string): void {
    const first = this.#spaceOf(a);
    const second = this.#spaceOf(b);
    this.#spaces.set(a, second).set(b, first);
  }

  /** Returns the non-empty keyspaces. */
  keyspaces(): string[] {
    const sorted = this.#sorter && new Set(this.#sorter.listRanges().map(spaceOfRange));
    const sql = `SELECT position FROM keys WHERE ${BY_POSITIONS} LIMIT 1`;
    return [...this.#spaces]
      .filter(([, space]) => sorted?.has(space) ?? this.#database.query(sql, ...positionsOf(space)))
      .map(([keyspace]) => keyspace);
  }

  /**
   * Yields the keys of each keyspace, in the order of their slots and names. Meanwhile no key may
   * be added, and the first look-up must not take place.
   */
  *all(options: ListingOptions): Generator<StagedItem, void> {
    for (const keyspace of options.keyspace === undefined ? this.keyspaces() : [options.keyspace]) {
      const first = this.#spaceOf(keyspace) * RANGES_PER_KEYSPACE;
      const ranges = Array.from({ length: RANGES_PER_KEYSPACE }, (_, index) => {
        return this.#listRange(keyspace, first + index, options);
      });
      if (options.isInterleaved) yield* interleave(ranges);
      else for (const range of ranges) yield* range;
    }
  }

  /**
   * Yields each key that has replaced another, together with the first key of its name. The first
   * look-up discards the replaced keys.
   */
  *listRepeatedKeys(): Generator<{ first: StagedItem; repeated: StagedItem }, void> {
    const sorter = this.#sorter;
    if (sorter === undefined) return;
    const names = new Map([...this.#spaces].map(([keyspace, space]) => [space, keyspace]));
    for (const range of sorter.listRanges()) {
      const keyspace = names.get(spaceOfRange(range)) as string;
      let first: StagedItem | undefined;
      for (const record of sorter.read(range, { hasValues: true })) {
        if (first !== undefined) yield { first, repeated: decodeItem(keyspace, record) };
        first = record.isReplaced ? (first ?? decodeItem(keyspace, record)) : undefined;
      }
    }
  }

  /** Returns a key that is live in at least two of these keyspaces, if there is one. */
  findSharedKey(keyspaces: readonly string[], nowMs: number): Buffer | undefined {
    this.#buildIndex();
    const isLive = (found: SourceItem | undefined) => {
      return found !== undefined && !isUnsupportedKey(found) && !isExpiredKey(found, nowMs);
    };
    const spaces = keyspaces.map((keyspace) => this.#spaceOf(keyspace)).join();
    const sql = `SELECT key FROM keys WHERE position / ${SLOT_COUNT} IN (${spaces})
      GROUP BY key HAVING count(*) > 1`;
    for (const row of this.#database.iterate(sql)) {
      const key = toBuffer(row.key);
      if (keyspaces.filter((keyspace) => isLive(this.peek(keyspace, key))).length > 1) return key;
    }
    return undefined;
  }

  /**
   * Returns the pages of a collection, or with NO_PAGES those of a new collection. The pages of a
   * deleted key stay until the import ends.
   */
  pagesOf(known: CollectionId): StoredPages {
    const id = known === NO_PAGES ? ++this.#lastCollectionId : known;
    const byNumber = 'FROM pages WHERE collection = ? AND number = ?';
    const free = (number: number) => void this.#database.query(`DELETE ${byNumber}`, id, number);
    return {
      id,
      read: (number) =>
        toBuffer(this.#database.query(`SELECT value ${byNumber}`, id, number)?.value),
      prefetch: () => true,
      write: (number, page) => {
        this.addedBytes += page.length;
        this.#database.query(`REPLACE INTO pages VALUES (?, ?, ${BYTES})`, id, number, page);
      },
      free,
      detach: free,
      moveTo: () => true,
    };
  }

  /** Returns the size of the largest page of a collection. */
  measureLargestPage(envelope: Buffer): number {
    const sql = 'SELECT max(length(value)) AS bytes FROM pages WHERE collection = ?';
    return Number(this.#database.query(sql, decodeEnvelope(envelope).id)?.bytes);
  }

  /** Copies the pages of a collection, and returns the envelope of the copy. */
  copyCollection(envelope: Buffer): Buffer {
    const { id, head } = decodeEnvelope(envelope);
    const sql = 'INSERT INTO pages SELECT ?, number, value FROM pages WHERE collection = ?';
    this.#database.query(sql, ++this.#lastCollectionId, id);
    return encodeEnvelope({ id: this.#lastCollectionId, head });
  }

  close(): void {
    this.#database.close();
  }

  *#listRange(keyspace: string, range: number, options: ListingOptions): Generator<StagedItem> {
    if (this.#sorter !== undefined) {
      for (const record of this.#sorter.read(range, options)) {
        if (!record.isReplaced) yield decodeItem(keyspace, record);
      }
      return;
    }
    const columns = options.hasValues ? 'key, header, value' : 'key, header';
    const sql = `SELECT ${columns} FROM keys WHERE ${BY_POSITIONS} ORDER BY position, key`;
    const first = range * POSITIONS_PER_RANGE;
    for (const row of this.#database.iterate(sql, first, first + POSITIONS_PER_RANGE - 1)) {
      yield decodeRow(keyspace, row);
    }
  }

  #buildIndex(): void {
    const sorter = this.#sorter;
    if (sorter === undefined) return;
    this.#sorter = undefined;
    for (const record of sorter.drain()) this.#putRow(record);
  }

  #putRow({ position, key, header, value }: KeyRecord): void {
    const sql = `REPLACE INTO keys VALUES (?, ${BYTES}, ?, ?)`;
    this.#database.query(sql, position, key, header, value);
  }

  #queryKey(action: string, keyspace: string, key: Buffer): Row | undefined {
    this.#buildIndex();
    const sql = `${action} FROM keys WHERE ${BY_NAME}`;
    return this.#database.query(sql, this.#positionOf(keyspace, key), shortenKey(key));
  }

  #positionOf(keyspace: string, key: Buffer): number {
    return this.#spaceOf(keyspace) * SLOT_COUNT + slotOf(key);
  }

  #spaceOf(keyspace: string): number {
    const known = this.#spaces.get(keyspace);
    if (known !== undefined) return known;
    if (this.#spaces.size === KEYSPACES_MAX) {
      const fix = 'Check the "keyspace" fields, or import one database at a time.';
      throw badOption(`the source has more than ${KEYSPACES_MAX} keyspaces`, fix);
    }
    this.#spaces.set(keyspace, this.#spaces.size);
    return this.#spaces.size - 1;
  }
}

/** Returns the first and the last position of some slots of a keyspace. */
function positionsOf(
  space: number,
  [first, last]: readonly [number, number] = [0, SLOT_COUNT - 1],
): [number, number] {
  return [space * SLOT_COUNT + first, space * SLOT_COUNT + Math.min(last, SLOT_COUNT - 1)];
}

function spaceOfRange(range: number): number {
  return Math.floor(range / RANGES_PER_KEYSPACE);
}

const DIGEST_BYTES = 32;

/**
 * Truncates an oversized key, which could bloat the index by hundreds of megabytes. An appended
 * hash keeps it unique and too long to import.
 */
function shortenKey(key: Buffer): Buffer {
  if (key.length <= KEY_BYTES_MAX + DIGEST_BYTES) return key;
  const digest = createHash('sha256').update(key).digest();
  return Buffer.concat([key.subarray(0, KEY_BYTES_MAX), digest]);
}

function decodeRow(keyspace: string, { key, header, value }: Row): StagedItem {
  const encoded = { key: toBuffer(key), header: toBuffer(header), value: toBuffer(value) };
  return decodeItem(keyspace, encoded);
}

function* interleave<Item>(sequences: readonly Iterator<Item>[]): Generator<Item, void> {
  const unfinished = new Set(sequences);
  while (unfinished.size > 0) {
    for (const sequence of unfinished) {
      const next = sequence.next();
      if (next.done) unfinished.delete(sequence);
      else yield next.value;
    }
  }
}
