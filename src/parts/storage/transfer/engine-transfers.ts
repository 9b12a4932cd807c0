// The transfers of an engine (table-transfer.ts), and the rules by which a received table joins it.
//
// The table goes to the last level, so that no compaction follows, and the tables that it overlaps
// there move up. Its entries have one sequence, which was taken before the table was written. So
// this is the only place where a deeper entry can have a higher sequence than an entry above it:
//
// - A drop may hide the entry above. The earlier drops of the slots are flushed first, so that
//   entry is in a table, and a look-up in tables passes over hidden entries.
// - Otherwise the caller has written the key again, which replaces both entries.
//
// The table does not pass through the log, so its counts and digests are added to every summary:
// to that in the manifest, to those of the sealed memtables, and to the current one. A replay then
// adds the writes after the manifest, which is right in either order. Only a drop would not be.

import { hasCode } from '../../../base/errors.ts';
import { type Host, sleep } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import type { Compactor, CompactorOptions } from '../compaction/compactor.ts';
import type { DeadBytesEstimator } from '../compaction/dead-bytes.ts';
import { intersects, spanOfSlots } from '../compaction/key-region.ts';
import type { SlotRange, Written } from '../engine.ts';
import type { CommitLog } from '../log/commit-log.ts';
import type { MemtableStack } from '../memtable/memtable-stack.ts';
import { AWAITED_JOB_PACE, type JobHost } from '../paced-job.ts';
import type { SpaceWatch } from '../space-watch.ts';
import type { BlockCache } from '../sstable/block-cache.ts';
import { corruption, diskFull, engineClosed } from '../storage-errors.ts';
import type { TableFile } from '../table-entry.ts';
import type {
  IncomingTable,
  Installation,
  OutgoingTable,
  RangePart,
  RangeSize,
  TableOrder,
  TableTotals,
  TableTransfers,
  TransferRange,
} from '../table-transfer.ts';
import type { TableStore } from '../tables/table-store.ts';
import { type InstallOutcome, ReceivedTable } from './incoming-table.ts';
import { WrittenTable } from './outgoing-table.ts';
import {
  boundsOfTransfer,
  type FlushedData,
  findFirstPart,
  findTablesIn,
  measureRange,
} from './range-size.ts';
import type { SendJob } from './transfer-job.ts';

export interface TransferDependencies {
  readonly host: Pick<Host, 'disk' | 'clock'> & JobHost;
  readonly log: CommitLog;
  readonly memtables: MemtableStack;
  readonly tables: TableStore;
  readonly cache: BlockCache;
  readonly space: SpaceWatch;
  readonly compactor: Compactor;
  readonly options: CompactorOptions;
  readonly largeValueBytes: number;
  readonly horizonMs: () => number;
  readonly estimator: Pick<DeadBytesEstimator, 'estimates'>;
  /** Takes a sequence for a write without changes. Throws like Engine.write(). */
  readonly writeNothing: () => Written;
  /** Seals the active memtable, even if it is empty. */
  readonly seal: () => void;
  readonly onReadError: (error: unknown) => void;
  /** Is called in the tick in which a table becomes visible. */
  readonly onInstalled: (keyspace: KeyspaceNumber) => void;
}

/** A table as it was ordered, and the damage that was known then. */
interface Reception extends TableOrder {
  readonly range: SlotRange;
  readonly isLoad: boolean;
  readonly damageFound: number;
  /** Whether any of the slots has been dropped since. */
  isDropped: boolean;
}

/** A part may exceed the target size of tables by half, and a table is cut at twice that size. */
const SIZE_FACTORS = { part: 1.5, table: 2 };
/** Bounds the memory for the filter of a table, and for the keys that the receiver has already. */
const PART_ENTRIES_MAX = 1_000_000;
/** A node sends and receives several tables at once, and each gets this share of the free room. */
const ROOM_SHARE = 1 / 8;
const TABLE_BYTES_MIN = 64 * 1024;
const RETRY_MS = 1_000;
const REMEMBERED_TABLES_MAX = 4_096;

export class EngineTransfers implements TableTransfers {
  readonly #dependencies: TransferDependencies;
  readonly #open = new Set<WrittenTable | ReceivedTable>();
  readonly #receptions = new Set<Reception>();
  /** For the latest tables: their sequence, and the last sequence before they were visible. */
  readonly #installed: { readonly sequence: number; readonly hiddenUpTo: number }[] = [];
  /** The highest sequence that flushUpTo() has been asked for. */
  #awaitedSequence = 0;
  #isStopped = false;

  constructor(dependencies: TransferDependencies) {
    this.#dependencies = dependencies;
  }

  /** The rate in bytes per second that the transfers need of a flush. */
  get flushPace(): number {
    const { flushedSequence } = this.#dependencies.tables.manifest;
    return flushedSequence < this.#awaitedSequence ? AWAITED_JOB_PACE : 0;
  }

  /** Ends all transfers, and resolves when their files are closed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all([...this.#open].map((table) => table.discard()));
  }

  measureBytes(range: SlotRange): Promise<number> {
    return this.#read(async (data) => {
      const unflushed = this.#dependencies.memtables.newestFirst().map((memtable) => {
        return memtable.estimateBytesIn(range, data.drops);
      });
      const { bytes } = await measureRange(data, range);
      return Math.round(unflushed.reduce((sum, each) => sum + each, bytes));
    });
  }

  measureSinceDrop(range: TransferRange): Promise<RangeSize> {
    return this.#read((data) => {
      return measureRange(data, range, data.drops.findLastIn(spanOfSlots(range)));
    });
  }

  findPart(range: TransferRange): Promise<RangePart> {
    const bytes = SIZE_FACTORS.part * this.#dependencies.options.tableBytesTarget;
    return this.#read((data) => findFirstPart(data, range, { bytes, entries: PART_ENTRIES_MAX }));
  }

  flushUpTo(sequence: number): boolean {
    const { log, memtables, seal, tables } = this.#dependencies;
    const awaited = Math.min(sequence, log.lastSequence);
    if (tables.manifest.flushedSequence >= awaited) return true;
    this.#awaitedSequence = Math.max(this.#awaitedSequence, awaited);
    if (memtables.sealedCount === 0 && log.state === 'open') seal();
    return false;
  }

  send(range: TransferRange, order: TableOrder, rules: unknown): OutgoingTable {
    const { host, horizonMs, largeValueBytes, onReadError, tables } = this.#dependencies;
    this.#checkUsable(range);
    const drops = tables.drops.visible;
    const inputs = findTablesIn({ set: tables.set, drops }, range).map(({ info }) => info);
    const entries = sumOf(inputs, (info) => info.entries);
    const job: SendJob = {
      number: order.number,
      sequence: order.sequence,
      bytesMax: Math.min(order.bytesMax, this.#tableBytesMax),
      inputs,
      bounds: boundsOfTransfer(range),
      drops: drops.drops(),
      ownNumber: tables.takeNumbers(2),
      expectedEntries: Math.min(entries, PART_ENTRIES_MAX),
      largeValueBytes,
      horizonMs: horizonMs(),
      rules,
    };
    return this.#keep(new WrittenTable({ host, tables, onError: onReadError }, job));
  }

  receive(range: TransferRange, source = 'transfer'): IncomingTable {
    const { cache, host, largeValueBytes, space, tables, writeNothing } = this.#dependencies;
    this.#checkUsable(range);
    const bytesMax = this.#tableBytesMax;
    if (bytesMax > space.compactionBytesMax) throw diskFull();
    const order = { sequence: writeNothing().sequence, number: tables.takeNumbers(2), bytesMax };
    const damageFound = tables.findings.count;
    const reception = { ...order, range, isLoad: source === 'load', damageFound, isDropped: false };
    this.flushUpTo(this.#findLastDrop(range));
    const install = (table: TableFile, installation: Installation) => {
      return this.#install(reception, table, installation);
    };
    const dependencies = { cache, host, tables, largeValueBytes, install };
    const table = this.#keep(new ReceivedTable(dependencies, order));
    this.#receptions.add(reception);
    table.discarded.then(() => this.#receptions.delete(reception));
    return table;
  }

  /** Must be called for each drop. The map of drops may forget it before a table arrives. */
  noteDrop(range: SlotRange): void {
    for (const reception of this.#receptions) {
      reception.isDropped ||= intersects(spanOfSlots(range), spanOfSlots(reception.range));
    }
  }

  withoutCompactions<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.#dependencies.compactor.runBetweenSteps(work);
  }

  lastSettledSequence(): number {
    const oldest = this.#receptions.values().find(({ isLoad }) => isLoad);
    return oldest === undefined ? this.#dependencies.log.lastSequence : oldest.sequence - 1;
  }

  rewind(since: number): number {
    const missed = this.#installed.filter(({ hiddenUpTo }) => since <= hiddenUpTo);
    return missed.reduce((least, { sequence }) => Math.min(least, sequence - 1), since);
  }

  get #tableBytesMax(): number {
    const { options, space } = this.#dependencies;
    const room = Math.max(TABLE_BYTES_MIN, ROOM_SHARE * space.compactionBytesMax);
    return Math.floor(Math.min(SIZE_FACTORS.table * options.tableBytesTarget, room));
  }

  #checkUsable({ keyspace, fromSlot, toSlot }: SlotRange): void {
    if (this.#isStopped) throw engineClosed();
    const { tables } = this.#dependencies;
    const slot = [...tables.damagedSlots(keyspace)].find((at) => at >= fromSlot && at <= toSlot);
    if (slot === undefined) return;
    throw corruption(tables.damaged[0]?.file ?? 'a file', `slot ${slot} has not been repaired`);
  }

  #keep<Table extends WrittenTable | ReceivedTable>(table: Table): Table {
    this.#open.add(table);
    table.discarded.then(() => this.#open.delete(table));
    return table;
  }

  async #read<Result>(read: (data: FlushedData) => Promise<Result>): Promise<Result> {
    if (this.#isStopped) throw engineClosed();
    const { estimator, onReadError, tables } = this.#dependencies;
    const { set } = tables;
    set.pin();
    try {
      return await read({ set, drops: tables.drops.visible, dead: estimator.estimates });
    } catch (error) {
      onReadError(error);
      throw error;
    } finally {
      set.unpin();
    }
  }

  #findLastDrop(range: SlotRange): number {
    return this.#dependencies.tables.drops.visible.findLastIn(spanOfSlots(range));
  }

  async #install(
    reception: Reception,
    file: TableFile,
    installation: Installation,
  ): Promise<InstallOutcome> {
    const { log, options, tables, writeNothing } = this.#dependencies;
    const { damageFound, range, sequence } = reception;
    // The totals rely on these writes. A start cuts off a damaged last batch, so another follows.
    await log.whenDurable(log.lastSequence);
    await writeNothing().durable;
    const isWanted = () => {
      if (reception.isDropped || !this.flushUpTo(this.#findLastDrop(range))) return false;
      return tables.findings.count === damageFound && installation.isWanted();
    };
    const info = { ...file, level: options.lastLevel, droppedUpTo: sequence };
    try {
      const { totals } = installation;
      const show = () => this.#show(sequence, installation);
      if (!(await tables.installBelow(info, { isWanted, totals }, show))) return 'declined';
    } catch (error) {
      installation.onStuck(error);
      if (await this.#restoreManifest()) throw error;
      return 'uncertain';
    }
    return 'installed';
  }

  #show(sequence: number, { onInstalled, totals }: Installation): void {
    const { log, memtables, tables } = this.#dependencies;
    const { keyspace } = totals;
    const drops = tables.drops.visible;
    // A slot may have been dropped while the manifest was written.
    memtables.addTotals((lastSequence): TableTotals => {
      const slots = totals.slots.filter(({ slot }) => {
        const dropped = drops.sequenceAt({ keyspace, slot });
        return dropped < sequence || dropped > lastSequence;
      });
      return { ...totals, slots };
    });
    this.#installed.push({ sequence, hiddenUpTo: log.lastSequence });
    if (this.#installed.length > REMEMBERED_TABLES_MAX) this.#installed.shift();
    // Readers of changes get a sequence beyond `hiddenUpTo`.
    if (log.state === 'open') log.append([], 0);
    this.#dependencies.onInstalled(keyspace);
    onInstalled();
  }

  /** Replaces a manifest that may list a table. Resolves with false if the engine closes first. */
  async #restoreManifest(): Promise<boolean> {
    const { host, tables } = this.#dependencies;
    while (!this.#isStopped) {
      try {
        await tables.install({ added: [], removed: [] });
        return true;
      } catch (error) {
        if (!hasCode(error, 'DISK_FULL') && !hasCode(error, 'IO_ERROR')) throw error;
      }
      await sleep(host.clock, RETRY_MS);
    }
    return false;
  }
}
