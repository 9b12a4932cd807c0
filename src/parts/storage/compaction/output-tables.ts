// Writes the output of a compaction: tables that are split as planned, and value files with the
// relocated values. At most one file of each type is open at a time. Removals that have nothing
// left to hide are filtered out here, and expired values are stripped.

import type { Disk, DiskFile } from '../../../base/host/host.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import type { Drop } from '../drop-map.ts';
import type { RemovalRetention } from '../engine.ts';
import type { EntrySpan } from '../entry-span.ts';
import type { ExpiryStripper } from '../expiry-filter.ts';
import type { MergeOutput } from '../merge/paced-merge.ts';
import { TableWriter } from '../sstable/table-writer.ts';
import {
  compareTableKeys,
  POINTER,
  REMOVAL,
  type TableInfo,
  type TableKey,
  tableName,
  type ValueUse,
} from '../table-entry.ts';
import { type MovedValues, ValueMover, type ValueMoves } from '../values/value-mover.ts';
import { PointerFields, UseCounter } from '../values/value-pointer.ts';
import type { PlannedOutput } from './compaction-plan.ts';
import { isRetained } from './removal-retention.ts';

/** The part of a compaction job that determines its outputs. */
export interface OutputRequest {
  readonly inputs: readonly TableInfo[];
  /** The key ranges of the output tables, in ascending order, with their levels. */
  readonly outputs: readonly PlannedOutput[];
  /** Size at which an output table is closed and its range continues in a new table. */
  readonly tableBytesMax: number;
  /**
   * First file number of the outputs. `numbersCount` numbers from here on are reserved for this
   * job.
   */
  readonly numbersFrom: number;
  readonly numbersCount: number;
  readonly moves: ValueMoves;
  /**
   * The first level whose tables are compressed. Tables at shallower levels are not, because they
   * will soon be read and rewritten.
   */
  readonly compressedFromLevel: number;
  /** The drops to apply. Entries that they hide are omitted. */
  readonly drops: readonly Drop[];
  /** `drops` contains all drops up to this sequence. */
  readonly droppedUpTo: number;
  /** The removals that stay although they have nothing left to hide. */
  readonly retention?: RemovalRetention;
}

export interface Outputs {
  /** The output tables, in key order. */
  readonly tables: readonly TableInfo[];
  readonly moved: MovedValues;
  /** The large values of the entries that a drop hid. */
  readonly droppedValues: readonly ValueUse[];
}

export class OutputTables implements MergeOutput {
  readonly #disk: Disk;
  readonly #job: OutputRequest;
  readonly #mover: ValueMover;
  readonly #stripper: ExpiryStripper;
  readonly #expectedEntries: number;
  readonly #droppedValues = new UseCounter();
  readonly #pointer = new PointerFields();
  readonly #names: string[] = [];
  readonly #infos: TableInfo[] = [];
  /** Index in `job.outputs` of the range that is being written. */
  #range = 0;
  /** First key of the next range; undefined while the last range is being written. */
  #nextFrom: TableKey | undefined;
  #file: DiskFile | undefined;
  #writer: TableWriter | undefined;
  /** Number of entries that were filtered out. */
  dropped = 0;

  constructor(disk: Disk, job: OutputRequest, stripper: ExpiryStripper) {
    this.#disk = disk;
    this.#job = job;
    this.#mover = new ValueMover(disk, job.moves, stripper);
    this.#stripper = stripper;
    const entries = sumOf(job.inputs, (info) => info.entries);
    this.#expectedEntries = Math.ceil(entries / Math.max(1, job.outputs.length));
    this.#nextFrom = job.outputs[1]?.from;
  }

  /** Bytes of large values that were read so far. */
  get valueBytesRead(): number {
    return this.#mover.bytesRead;
  }

  add(entry: EntrySpan): void | Promise<void> {
    if (this.#isBeyondRange(entry)) return this.#addToItsRange(entry);
    const isDone = entry.kind === REMOVAL && this.#output.isBottom;
    if (isDone && !isRetained(this.#job.retention ?? {}, entry)) return this.discard(entry);
    if (this.#mover.needsRewrite(entry)) return this.#move(entry);
    this.#stripper.strip(entry);
    return this.#keep(entry);
  }

  discard({ kind, value }: EntrySpan): void {
    this.dropped += 1;
    if (kind === POINTER) this.#droppedValues.add(this.#pointer.read(value));
  }

  async #move(entry: EntrySpan): Promise<void> {
    await this.#keep(entry.of(await this.#mover.move(entry.view())));
  }

  #keep(entry: EntrySpan): void | Promise<void> {
    const writer = this.#writer;
    return writer === undefined || this.#isFull(writer)
      ? this.#addToNewTable(entry)
      : writer.add(entry);
  }

  /**
   * Whether the table has reached its maximum size. If the remaining file numbers are just enough
   * for the remaining ranges, a table may exceed it.
   */
  #isFull(writer: TableWriter): boolean {
    const { outputs, numbersCount, tableBytesMax } = this.#job;
    const rangesLeft = outputs.length - 1 - this.#range;
    const numbersLeft = numbersCount - this.#names.length;
    return writer.estimatedBytes >= tableBytesMax && numbersLeft > rangesLeft;
  }

  #isBeyondRange({ key }: EntrySpan): boolean {
    return this.#nextFrom !== undefined && compareTableKeys(key, this.#nextFrom) >= 0;
  }

  async #addToItsRange(entry: EntrySpan): Promise<void> {
    await this.#finishTable();
    while (this.#isBeyondRange(entry)) {
      this.#range += 1;
      this.#nextFrom = this.#job.outputs[this.#range + 1]?.from;
    }
    await this.add(entry);
  }

  async #addToNewTable(entry: EntrySpan): Promise<void> {
    await this.#finishTable();
    await (await this.#startTable()).add(entry);
  }

  /** Finishes all outputs, which are durable when the promise resolves. */
  async finish(): Promise<Outputs> {
    const moved = await this.#mover.finish();
    await this.#finishTable();
    await this.#disk.syncDirectory();
    return { tables: this.#infos, moved, droppedValues: this.#droppedValues.uses() };
  }

  /** Deletes all outputs on a best-effort basis. */
  async remove(): Promise<void> {
    await this.#mover.remove();
    const ignoreError = (): undefined => undefined;
    await this.#file?.close().catch(ignoreError);
    for (const name of this.#names) await this.#disk.remove(name).catch(ignoreError);
  }

  get #output(): PlannedOutput {
    return this.#job.outputs[this.#range] as PlannedOutput;
  }

  async #startTable(): Promise<TableWriter> {
    const { numbersFrom, compressedFromLevel } = this.#job;
    const number = numbersFrom + this.#names.length;
    this.#names.push(tableName(number));
    this.#file = await this.#disk.create(tableName(number));
    const compression = this.#output.level >= compressedFromLevel;
    const expectedEntries = this.#expectedEntries;
    this.#writer = new TableWriter(this.#file, number, {
      compression,
      expectedEntries,
      expiry: this.#stripper.filter,
    });
    return this.#writer;
  }

  async #finishTable(): Promise<void> {
    if (this.#writer === undefined) return;
    const { level } = this.#output;
    const { droppedUpTo } = this.#job;
    this.#infos.push({ ...(await this.#writer.finish()), level, droppedUpTo });
    this.#writer = undefined;
    const file = this.#file;
    this.#file = undefined;
    await file?.close();
  }
}
