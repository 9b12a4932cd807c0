// The temporary SQLite database of a staging area. SQLite creates the file when its cache is full,
// readable by the owner alone, and unlinks it at once. So nothing is left behind, even if the
// process is killed.

import { DatabaseSync, type SQLInputValue, type StatementSync } from 'node:sqlite';
import { asBuffer } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';

const CACHE_KIB = 32 * 1024;
/** SQLite reads and writes each page with a system call, and most rows are large. */
const PAGE_BYTES = 16 * 1024;
const EMPTY = Buffer.alloc(0);

/** The placeholder for a buffer. Some versions of Node.js bind an empty buffer as NULL. */
export const BYTES = "coalesce(?, x'')";

export type Row = Readonly<Record<string, unknown>>;

export class TemporaryDatabase {
  readonly #database = new DatabaseSync('');
  readonly #statements = new Map<string, StatementSync>();

  constructor() {
    this.#database.exec(`
      PRAGMA page_size = ${PAGE_BYTES};
      PRAGMA journal_mode = OFF;
      PRAGMA cache_size = -${CACHE_KIB};
      BEGIN;`);
  }

  /** Runs a statement and returns its first row. Throws IO_ERROR. */
  query(sql: string, ...parameters: SQLInputValue[]): Row | undefined {
    const statement = this.#prepare(sql);
    try {
      return statement.get(...parameters);
    } catch (error) {
      const message = 'cannot write the temporary copy of the source';
      const fix = 'Nothing was changed. Set TMPDIR to a directory with room for all its data.';
      throw new KvorumError('IO_ERROR', message, fix, error);
    }
  }

  /** Yields the rows of a query. The same query may run several times at once. */
  *iterate(sql: string, ...parameters: SQLInputValue[]): Generator<Row, void> {
    yield* this.#database.prepare(sql).iterate(...parameters);
  }

  close(): void {
    this.#database.close();
  }

  #prepare(sql: string): StatementSync {
    return this.#statements.getOrInsertComputed(sql, () => this.#database.prepare(sql));
  }
}

/** Converts the value of a BLOB column, which may be missing. */
export function toBuffer(column: unknown): Buffer {
  const bytes = column as Uint8Array | null | undefined;
  return bytes?.length ? asBuffer(bytes) : EMPTY;
}
