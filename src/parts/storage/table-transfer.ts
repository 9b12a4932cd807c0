// The interface with which an engine sends and receives ranges of keys as tables. A transfer is a
// compaction whose output lands on another node:
//
//   sender     tables ──merge──► one table, with the receiver's file number and sequence
//                                    │ bytes
//   receiver                     the same file ──verify──► last level, below everything else
//
// Only background jobs look at the entries. The folder transfer/ implements these interfaces.

import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { Digest, EngineKey, ScanRange } from './engine-key.ts';

export interface TransferRange extends ScanRange {
  /** The last key in `toSlot` (inclusive). By default the range ends with that slot. */
  readonly last?: Buffer;
}

/** An estimate of what the tables hold in a range. */
export interface RangeSize {
  /** Replaced entries count. */
  readonly entries: number;
  /** The live bytes on disk, with those of large values. */
  readonly bytes: number;
}

export interface RangePart extends RangeSize {
  readonly range: TransferRange;
}

/** What the receiver of a table decides. */
export interface TableOrder {
  /** The file number of the table. Its value file has the next number. */
  readonly number: number;
  /** The sequence of all entries. */
  readonly sequence: number;
  /** The table ends when its files have reached this size. */
  readonly bytesMax: number;
}

export const TRANSFER_FILES = ['table', 'values'] as const;
export type TransferFile = (typeof TRANSFER_FILES)[number];

/** The sizes of a table's files. A size of 0 means that there is no such file. */
export interface TableFiles extends Readonly<Record<TransferFile, number>> {
  /** The last key that the table covers, if it ends before the range does. */
  readonly end: Omit<EngineKey, 'keyspace'> | undefined;
}

export interface OutgoingTable {
  /** Rejects with CORRUPTION, DISK_FULL, IO_ERROR, JOB_FAILED or CLOSED. */
  readonly written: Promise<TableFiles>;
  /** Rejects like `written`. */
  read(file: TransferFile, offset: number, length: number): Promise<Buffer>;
  /** Ends the job and removes the files. Never rejects. */
  discard(): Promise<void>;
}

/** What a table adds to the count and the digest of a slot. */
export interface SlotTotal extends Digest {
  readonly slot: Slot;
  readonly count: number;
}

export interface TableTotals {
  readonly keyspace: KeyspaceNumber;
  readonly slots: readonly SlotTotal[];
  /** See Engine.newestTime(). */
  readonly time: number;
}

export interface Installation {
  /** The table's totals, without the keys for which the engine has an entry, even a removal. */
  readonly totals: TableTotals;
  /** Is asked just before the manifest is written. */
  isWanted(): boolean;
  /** Is called in the tick in which the table becomes visible. */
  onInstalled(): void;
  /** Called if the manifest cannot be written. install() rejects once it can be written again. */
  onStuck(error: unknown): void;
}

/** All methods but discard() reject with CORRUPTION, DISK_FULL, IO_ERROR, JOB_FAILED or CLOSED. */
export interface IncomingTable {
  readonly order: TableOrder;
  append(file: TransferFile, bytes: Buffer): Promise<void>;
  /**
   * Makes the files durable, and verifies every byte. Resolves with the result of the job, which
   * gets `rules` (transfer/transfer-job.ts).
   */
  verify(range: TransferRange, rules: unknown): Promise<unknown>;
  /**
   * Writes the files on this node, instead of append() and verify(). The job gets `rules`, which
   * yield about `entries` entries. Resolves with its result, or with undefined if they yield none.
   */
  build(entries: number, rules: unknown): Promise<unknown>;
  /** Reads a value of the verified or built table. */
  get(at: EngineKey): Promise<Buffer | undefined>;
  /**
   * Adds the table below all other entries, in one change of the manifest. Resolves with false if
   * it is not wanted, if its slots were dropped or damaged meanwhile, or if no level is free.
   *
   * The caller runs in TableTransfers.withoutCompactions(), and lets nobody write to the table's
   * slots. Each key that both have must have an entry after `order.sequence` in the engine.
   */
  install(installation: Installation): Promise<boolean>;
  /** Closes the files, and removes them unless they are installed. Never rejects. */
  discard(): Promise<void>;
}

export interface TableTransfers {
  /**
   * Estimates the live bytes of the slots in tables, value files and memtables. It reads a few
   * blocks of each table that the slots cover in part. Rejects like Engine.scan().
   */
  measureBytes(range: Omit<ScanRange, 'after'>): Promise<number>;
  /**
   * Measures the tables since the last drop of any slot in the range. A node drops only its used
   * slots, so earlier tables may have the entries of a given-up range. Rejects like Engine.scan().
   */
  measureSinceDrop(range: TransferRange): Promise<RangeSize>;
  /** Returns the beginning of the range that makes about one table. Rejects like measureBytes(). */
  findPart(range: TransferRange): Promise<RangePart>;
  /** Starts a flush if the writes up to `sequence` need one. Returns whether they are in tables. */
  flushUpTo(sequence: number): boolean;
  /**
   * Writes the flushed values of a range into a table for another engine. The job gets `rules`
   * (transfer/transfer-job.ts). Throws CORRUPTION if a slot of the range is damaged.
   */
  send(range: TransferRange, order: TableOrder, rules: unknown): OutgoingTable;
  /** Prepares for a table from another engine or a load. Throws the errors of Engine.write(). */
  receive(range: TransferRange, source?: 'transfer' | 'load'): IncomingTable;
  /**
   * Returns the last sequence before that of any table which a load has yet to add. A reader of
   * changes continues there, because its keys are new, and a restart makes rewind() forget it.
   */
  lastSettledSequence(): number;
  /** Runs `work` between two compactions. Rejects as it does, or with CLOSED. */
  withoutCompactions<Result>(work: () => Promise<Result>): Promise<Result>;
  /**
   * A table becomes visible later than its sequence. For a reader that has listed the changes up to
   * `since`, returns the sequence from which it must continue in order to miss no table.
   */
  rewind(since: number): number;
}

/** Returns the part of the range that follows `part`, which is its beginning. */
export function rangeAfterPart(
  range: TransferRange,
  { toSlot, last }: Pick<TransferRange, 'toSlot' | 'last'>,
): TransferRange | undefined {
  const isEnd = last === undefined || range.last?.equals(last) === true;
  if (toSlot === range.toSlot && isEnd) return undefined;
  return { ...range, fromSlot: (last === undefined ? toSlot + 1 : toSlot) as Slot, after: last };
}
