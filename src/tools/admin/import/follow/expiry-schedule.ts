// Keeps the cluster from expiring a key or field before the source does. The stream may still bring
// a PERSIST or an INCR for it, and otherwise brings the source's DEL.
//
// An expiry within the margin is _postponed_ by a constant, so its true time can be restored. A
// later expiry is written as it is, and postponed when it comes near. So a cutover restores only
// the expiries of the next seconds, however many keys expire.
//
//   true time:   ── past ── now ── margin ──│── later ──►
//   stored as:      time + POSTPONEMENT_MS  │   time
//
// The schedule is a temporary SQLite table of the expiries to look at. A row may be outdated, since
// many commands remove an expiry. But every expiry has a row, whose deadline is not too late.

import { DatabaseSync, type SQLInputValue, type StatementSync } from 'node:sqlite';
import { KvorumError } from '../../../../base/errors.ts';
import { BYTES } from '../../entries/temporary-database.ts';

/** About 1,100 years, which is half of what the expiry of a field can hold. */
export const POSTPONEMENT_MS = 2 ** 45;
/** A stored time that would be restored to more than a year from now is the source's own. */
const POSTPONED_AHEAD_MS_MAX = 365 * 86_400_000;
/** The share of the margin that is reserved for the differences between the nodes' clocks. */
const CLOCK_SHARE = 0.1;
/** Expiries are postponed together when the first has used up this share of the margin. */
const BATCHING_SHARE = 0.02;
const PAGE_ROWS = 1_000;

/**
 * `deadline` is the earliest time at which the cluster may expire the item. `reviewAt` is set if
 * the expiry may be postponed. The row of a key itself has NO_FIELD.
 */
const SCHEMA = `
  PRAGMA journal_mode = OFF;
  PRAGMA cache_size = -16384;
  CREATE TABLE expiries (
    keyspace INTEGER, key BLOB, field BLOB, deadline INTEGER, reviewAt INTEGER,
    PRIMARY KEY (keyspace, key, field)
  ) WITHOUT ROWID;
  CREATE INDEX byDeadline ON expiries (deadline) WHERE deadline IS NOT NULL;
  CREATE INDEX byReview ON expiries (reviewAt) WHERE reviewAt IS NOT NULL;
  BEGIN;`;
const MERGE = `ON CONFLICT DO UPDATE SET
  deadline = coalesce(min(deadline, excluded.deadline), deadline, excluded.deadline),
  reviewAt = coalesce(reviewAt, excluded.reviewAt)`;
const INSERT = `INSERT INTO expiries VALUES (?, ${BYTES}, ${BYTES}, ?, ?) ${MERGE}`;
const BY_KEY = `keyspace = ? AND key = ${BYTES}`;
const NO_FIELD = 0;

/** A key, or a field of a hash. */
export interface ExpiringItem {
  readonly keyspace: string;
  readonly key: Buffer;
  readonly field?: Buffer | undefined;
}

/** Returns the expiry that the source has set, given the stored expiry. */
export function trueExpiryOf(storedMs: number): number {
  const restoredMs = storedMs - POSTPONEMENT_MS;
  return restoredMs > 0 && restoredMs < Date.now() + POSTPONED_AHEAD_MS_MAX ? restoredMs : storedMs;
}

export class ExpirySchedule {
  readonly #database = new DatabaseSync('');
  readonly #statements = new Map<string, StatementSync>();
  /** The keyspaces by the ids that their rows use, so that SWAPDB changes no row. */
  readonly #keyspaces: string[] = [];
  readonly #marginMs: number;
  readonly #nowMs: () => number;
  /** It outlasts a removed row, because the command that removed it may not be committed yet. */
  #firstDeadline = Number.POSITIVE_INFINITY;

  /** `nowMs` returns the time of the cluster. */
  constructor(marginMs: number, nowMs: () => number) {
    this.#marginMs = marginMs;
    this.#nowMs = nowMs;
    this.#database.exec(SCHEMA);
  }

  /** Whether some expiry must be postponed. */
  get isDue(): boolean {
    return this.#firstDeadline < this.#nowMs() + (1 - BATCHING_SHARE) * this.#marginMs;
  }

  /** Whether the cluster may have expired something by itself. */
  get isOverdue(): boolean {
    return this.#firstDeadline < this.#nowMs() + CLOCK_SHARE * this.#marginMs;
  }

  /** The expiries up to this time are near. */
  get horizonMs(): number {
    return this.#nowMs() + this.#marginMs;
  }

  /** Records an expiry that is about to be written for these items. Returns the time to store. */
  add(items: readonly ExpiringItem[], expiresAt: number): number {
    const isNear = expiresAt <= this.horizonMs;
    for (const item of items) {
      if (isNear) this.postpone(item, expiresAt);
      else this.watch(item, expiresAt);
    }
    return isNear ? expiresAt + POSTPONEMENT_MS : expiresAt;
  }

  /** Records an expiry that is stored as it is. */
  watch(item: ExpiringItem, expiresAt: number): void {
    this.#run(INSERT, ...this.#nameOf(item), expiresAt, null);
    this.#firstDeadline = Math.min(this.#firstDeadline, expiresAt);
  }

  /** Returns the time to store. An expiry that is not near is restored at the next review. */
  postpone(item: ExpiringItem, expiresAt: number): number {
    const { horizonMs } = this;
    const reviewAt = expiresAt <= horizonMs ? horizonMs + this.#marginMs : 0;
    this.#run(INSERT, ...this.#nameOf(item), null, reviewAt);
    return expiresAt + POSTPONEMENT_MS;
  }

  /** Removes the row of an item. Returns whether its expiry was near. */
  remove(item: ExpiringItem): boolean {
    return this.#delete(`${BY_KEY} AND field = ${BYTES}`, ...this.#nameOf(item));
  }

  /** Removes the rows of a key and its fields. Returns whether any expiry was near. */
  removeKey({ keyspace, key }: ExpiringItem): boolean {
    return this.#delete(BY_KEY, this.#idOf(keyspace), key);
  }

  /** Gives the rows of a key and its fields to another key as well. */
  copyKey(from: ExpiringItem, to: ExpiringItem): void {
    const rows = `SELECT ?, ${BYTES}, field, deadline, reviewAt FROM expiries WHERE ${BY_KEY}`;
    const names = [this.#idOf(to.keyspace), to.key, this.#idOf(from.keyspace), from.key];
    this.#run(`INSERT INTO expiries ${rows} ${MERGE}`, ...names);
  }

  swap(first: string, second: string): void {
    const firstId = this.#idOf(first);
    this.#keyspaces[this.#idOf(second)] = first;
    this.#keyspaces[firstId] = second;
  }

  /** Returns some items that may expire within the margin, the most urgent first. */
  listNear(): ExpiringItem[] {
    return this.#list('deadline', this.horizonMs);
  }

  /** Returns some items whose expiry may be postponed. */
  listPostponed(): ExpiringItem[] {
    return this.#list('reviewAt', Number.MAX_SAFE_INTEGER);
  }

  /** Returns some postponed items that the source should have deleted, and has probably changed. */
  listOutdated(): ExpiringItem[] {
    return this.#list('reviewAt', this.#nowMs());
  }

  /** Call it when all recorded changes are committed. */
  updateFirstDeadline(): void {
    const sql = 'SELECT min(deadline) AS first FROM expiries WHERE deadline IS NOT NULL';
    this.#firstDeadline = Number(this.#prepare(sql).get()?.first ?? Number.POSITIVE_INFINITY);
  }

  /** Call it before a snapshot replaces all keys. Postponed expiries can still be restored. */
  clearDeadlines(): void {
    this.#run('DELETE FROM expiries WHERE reviewAt IS NULL');
    this.#run('UPDATE expiries SET deadline = NULL');
    this.updateFirstDeadline();
  }

  close(): void {
    this.#database.close();
  }

  #list(column: 'deadline' | 'reviewAt', latestMs: number): ExpiringItem[] {
    const sql = `SELECT * FROM expiries WHERE ${column} <= ? ORDER BY ${column} LIMIT ${PAGE_ROWS}`;
    const rows = this.#prepare(sql).all(latestMs);
    return rows.map(({ keyspace, key, field }) => ({
      keyspace: this.#keyspaces[keyspace as number] as string,
      key: Buffer.from(key as Uint8Array),
      field: field === NO_FIELD ? undefined : Buffer.from(field as Uint8Array),
    }));
  }

  /** Returns whether a deleted row was postponed. */
  #delete(condition: string, ...parameters: SQLInputValue[]): boolean {
    const sql = `DELETE FROM expiries WHERE ${condition}`;
    this.#run(`${sql} AND reviewAt IS NULL`, ...parameters);
    return this.#run(sql, ...parameters) > 0;
  }

  #nameOf({ keyspace, key, field }: ExpiringItem): SQLInputValue[] {
    return [this.#idOf(keyspace), key, field ?? NO_FIELD];
  }

  #idOf(keyspace: string): number {
    const id = this.#keyspaces.indexOf(keyspace);
    return id < 0 ? this.#keyspaces.push(keyspace) - 1 : id;
  }

  #prepare(sql: string): StatementSync {
    return this.#statements.getOrInsertComputed(sql, () => this.#database.prepare(sql));
  }

  /** Returns the number of changed rows. Throws IO_ERROR. */
  #run(sql: string, ...parameters: SQLInputValue[]): number {
    const statement = this.#prepare(sql);
    try {
      return Number(statement.run(...parameters).changes);
    } catch (error) {
      const fix = 'Set TMPDIR to a directory with more room, and start again.';
      throw new KvorumError('IO_ERROR', 'cannot write the temporary list of expiries', fix, error);
    }
  }
}
