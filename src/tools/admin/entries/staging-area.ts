// Holds the keys of a source in a temporary SQLite database until they are written. An import needs
// look-ups by key: to replay an append-only file, to detect duplicate keys, to read a live server
// only once, and to find the keys that only the target has. Keeping them on disk takes constant
// memory, however large the source is. Collections have the same trees and pages as in a node.
//
// SQLite creates the file when its cache is full, readable by the owner alone, and unlinks it at
// once. So nothing is left behind, even if the process is killed.

import { createHash } from 'node:crypto';
import { DatabaseSync, type SQLInputValue, type StatementSync } from 'node:sqlite';
import { deserialize, serialize } from 'node:v8';
import type { CollectionType } from '../../../base/data-types.ts';
import { badOption, KvorumError } from '../../../base/errors.ts';
import type { StoredPages } from '../../../dynamo/protocol/execution.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import {
  type CollectionId,
  decodeEnvelope,
  encodeEnvelope,
  NO_PAGES,
} from '../../../parts/datatypes/envelope.ts';
import {
  isEntry,
  isUnsupportedKey,
  KEY_BYTES_MAX,
  type MovedValue,
  type SourceItem,
} from './entry.ts';

const CACHE_KIB = 64 * 1024;
/**
 * Maximum number of source keyspaces. Redis has 16 databases by default, and a Kvorum cluster at
 * most 254 keyspaces.
 */
const KEYSPACES_MAX = 16_384;

/** The value is the last column, so that queries for other columns do not read its pages. */
const SCHEMA = `
  PRAGMA journal_mode = OFF;
  PRAGMA cache_size = -${CACHE_KIB};
  CREATE TABLE keys (
    space INTEGER NOT NULL, slot INTEGER NOT NULL, key BLOB NOT NULL,
    misfit TEXT, type TEXT, expiresAt INTEGER NOT NULL, line INTEGER NOT NULL,
    extra BLOB, value BLOB,
    UNIQUE (space, slot, key)
  );
  CREATE TABLE pages (
    collection INTEGER NOT NULL, number INTEGER NOT NULL, value BLOB NOT NULL,
    UNIQUE (collection, number)
  );
  BEGIN;`;

/** Some versions of Node.js bind an empty buffer as NULL. */
const KEY = "coalesce(?, x'')";
const BY_NAME = `space = ? AND slot = ? AND key = ${KEY}`;

interface Row {
  readonly space: number;
  readonly key: Uint8Array;
  readonly misfit: string | null;
  readonly type: CollectionType | null;
  readonly expiresAt: number;
  readonly line: number;
  /** The serialized siblings of an entry, or whether an unsupported key may be empty. */
  readonly extra: Uint8Array | null;
  readonly value?: Uint8Array | null;
}

export class StagingArea {
  readonly #database = new DatabaseSync('');
  readonly #statements = new Map<string, StatementSync>();
  /** Maps each keyspace to the id that its rows use, so that SWAPDB changes no row. */
  readonly #spaces = new Map<string, number>();
  #lastCollectionId: CollectionId = NO_PAGES;

  constructor() {
    this.#database.exec(SCHEMA);
  }

  /** Adds or replaces a key. `line` is its line in a text file. */
  put(found: SourceItem, line = 0): void {
    const sql = `REPLACE INTO keys VALUES (?, ?, ${KEY}, ?, ?, ?, ?, ?, ?)`;
    const name = this.#nameOf(found.keyspace, found.key);
    if (isUnsupportedKey(found)) {
      const mayBeEmpty = found.mayBeEmpty ? serialize(true) : null;
      this.#query(sql, ...name, found.misfit, null, found.expiresAt, line, mayBeEmpty, null);
      return;
    }
    if (!isEntry(found)) {
      this.#query(sql, ...name, null, found.type, found.expiresAt, line, null, found.envelope);
      return;
    }
    const [{ value, expiresAt }, ...siblings] = found.values as [MovedValue, ...MovedValue[]];
    const extra = siblings.length === 0 ? null : serialize(siblings);
    this.#query(sql, ...name, null, null, expiresAt, line, extra, value);
  }

  get(keyspace: string, key: Buffer): SourceItem | undefined {
    const row = this.#query(`SELECT * FROM keys WHERE ${BY_NAME}`, ...this.#nameOf(keyspace, key));
    return row && toSourceItem(row, keyspace);
  }

  /** Like get(), but the newest value or the envelope is left empty. */
  peek(keyspace: string, key: Buffer): (SourceItem & { readonly line: number }) | undefined {
    const sql = `SELECT key, misfit, type, expiresAt, line, extra FROM keys WHERE ${BY_NAME}`;
    const row = this.#query(sql, ...this.#nameOf(keyspace, key));
    return row && { ...toSourceItem(row, keyspace), line: row.line };
  }

  delete(keyspace: string, key: Buffer): void {
    this.#query(`DELETE FROM keys WHERE ${BY_NAME}`, ...this.#nameOf(keyspace, key));
  }

  deleteByPrefix(keyspace: string, prefix: Buffer): void {
    const sql = 'DELETE FROM keys WHERE space = ? AND hex(substr(key, 1, ?)) = upper(?)';
    this.#query(sql, this.#spaceOf(keyspace), prefix.length, prefix.toString('hex'));
  }

  /** Deletes the keys in a range of slots, from one keyspace or from all. */
  deleteSlots([first, last]: readonly [number, number], keyspace?: string): void {
    const sql = 'DELETE FROM keys WHERE space = ? AND slot BETWEEN ? AND ?';
    const spaces = keyspace === undefined ? this.#spaces.values() : [this.#spaceOf(keyspace)];
    for (const space of spaces) this.#query(sql, space, first, last);
  }

  swap(a: string, b: string): void {
    const first = this.#spaceOf(a);
    const second = this.#spaceOf(b);
    this.#spaces.set(a, second).set(b, first);
  }

  /** Returns the non-empty keyspaces. */
  keyspaces(): string[] {
    const sql = 'SELECT space FROM keys WHERE space = ? LIMIT 1';
    return [...this.#spaces].filter(([, id]) => this.#query(sql, id)).map(([keyspace]) => keyspace);
  }

  /** Yields all keys. Without `hasValues` the newest value of each entry is left empty. */
  *all({ hasValues }: { readonly hasValues: boolean }): Generator<SourceItem, void> {
    const names = new Map([...this.#spaces].map(([keyspace, space]) => [space, keyspace]));
    const columns = hasValues ? '*' : 'space, key, misfit, type, expiresAt, extra';
    for (const each of this.#prepare(`SELECT ${columns} FROM keys`).iterate()) {
      const row = each as unknown as Row;
      yield toSourceItem(row, names.get(row.space) as string);
    }
  }

  /** Returns a key that is live in at least two of these keyspaces, if there is one. */
  findSharedKey(keyspaces: readonly string[], nowMs: number): Buffer | undefined {
    const spaces = keyspaces.map((keyspace) => this.#spaceOf(keyspace)).join();
    const live = `space IN (${spaces}) AND misfit IS NULL AND expiresAt NOT BETWEEN 1 AND ?`;
    const sql = `SELECT key FROM keys WHERE ${live} GROUP BY key HAVING count(*) > 1 LIMIT 1`;
    const row = this.#query(sql, nowMs);
    return row && toBuffer(row.key);
  }

  /**
   * Returns the pages of a collection, or with NO_PAGES those of a new collection. The pages of a
   * deleted key stay until the import ends.
   */
  pagesOf(known: CollectionId): StoredPages {
    const id = known === NO_PAGES ? ++this.#lastCollectionId : known;
    const byNumber = 'FROM pages WHERE collection = ? AND number = ?';
    const free = (number: number) => void this.#query(`DELETE ${byNumber}`, id, number);
    return {
      id,
      read: (number) => toBuffer(this.#query(`SELECT value ${byNumber}`, id, number)?.value),
      prefetch: () => true,
      write: (number, page) =>
        void this.#query(`REPLACE INTO pages VALUES (?, ?, ${KEY})`, id, number, page),
      free,
      detach: free,
      moveTo: () => true,
    };
  }

  /** Copies the pages of a collection, and returns the envelope of the copy. */
  copyCollection(envelope: Buffer): Buffer {
    const { id, head } = decodeEnvelope(envelope);
    const sql = 'INSERT INTO pages SELECT ?, number, value FROM pages WHERE collection = ?';
    this.#query(sql, ++this.#lastCollectionId, id);
    return encodeEnvelope({ id: this.#lastCollectionId, head });
  }

  close(): void {
    this.#database.close();
  }

  #nameOf(keyspace: string, key: Buffer): [space: number, slot: number, key: Buffer] {
    return [this.#spaceOf(keyspace), slotOf(key), shortenKey(key)];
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

  #prepare(sql: string): StatementSync {
    const statement = this.#statements.get(sql) ?? this.#database.prepare(sql);
    this.#statements.set(sql, statement);
    return statement;
  }

  /** Runs a statement and returns its first row. Throws IO_ERROR. */
  #query(sql: string, ...parameters: SQLInputValue[]): Row | undefined {
    const statement = this.#prepare(sql);
    try {
      return statement.get(...parameters) as Row | undefined;
    } catch (error) {
      const message = 'cannot write the temporary copy of the source';
      const fix = 'Nothing was changed. Set TMPDIR to a directory with room for all its data.';
      throw new KvorumError('IO_ERROR', message, fix, error);
    }
  }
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

function toSourceItem(row: Row, keyspace: string): SourceItem {
  const { misfit, type, expiresAt } = row;
  const key = toBuffer(row.key);
  const extra: unknown = row.extra === null ? undefined : deserialize(row.extra);
  if (misfit !== null) return { keyspace, key, misfit, expiresAt, mayBeEmpty: extra === true };
  if (type !== null) return { keyspace, key, type, envelope: toBuffer(row.value), expiresAt };
  const newest = { value: toBuffer(row.value), expiresAt };
  return { keyspace, key, values: [newest, ...((extra ?? []) as MovedValue[])] };
}

const EMPTY = Buffer.alloc(0);

function toBuffer(bytes: Uint8Array | null | undefined): Buffer {
  return bytes?.length ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length) : EMPTY;
}
