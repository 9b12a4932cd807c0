// Holds the live tables of an open engine. install() is the only way to change them, and recovery
// relies on the order of its steps:
//
//   1. The new tables and their directory entries are synced by the caller, before install().
//   2. The manifest that names them is written. Changes are made one after the other.
//   3. The new set becomes visible to new readers, in the same tick as the caller's `inSameTick`.
//   4. Replaced tables are removed when the last reader that may need them has finished.
//
// A manifest may have reached the disk even though its write failed. If install() rejects, the
// caller must therefore keep its files and retry until the engine is closed.

import { messageOf } from '../../../base/errors.ts';
import type { Host } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SerialQueue } from '../../../base/serial-queue.ts';
import { type DropMap, LiveDrops } from '../drop-map.ts';
import type { CorruptRange } from '../engine.ts';
import { OPEN_FILES_MAX, OpenFiles, type OpenFilesMax } from '../files/open-files.ts';
import { type DamageFinding, DamageFindings } from '../health/damage-findings.ts';
import { Summary } from '../slot-summary.ts';
import type { BlockCache } from '../sstable/block-cache.ts';
import { damageOf, FilterCounts, Table, type TableResources } from '../sstable/table-reader.ts';
import { corruption, ignoreCorruption, openOrCorruption } from '../storage-errors.ts';
import {
  engineKeyOf,
  hasEarlierFormat,
  type TableInfo,
  tableName,
  type ValueUse,
} from '../table-entry.ts';
import type { Installation } from '../table-transfer.ts';
import { valuesName } from '../values/value-file.ts';
import { type Damage, type KnownFiles, ValueFiles } from '../values/value-files.ts';
import { sumBytesByFile } from '../values/value-pointer.ts';
import { AbandonedSlots } from './abandoned-slots.ts';
import { LoadedEntries } from './loaded-entries.ts';
import {
  MANIFEST_NAME,
  type Manifest,
  type ManifestTable,
  readManifest,
  writeManifest,
} from './manifest.ts';
import { LiveTable, type SharedBySets, TableSet } from './table-set.ts';

/**
 * The last flushed sequence number, the log segment in which later writes begin, and the summary up
 * to that sequence number.
 */
export type FlushedState = Pick<Manifest, 'flushedSequence' | 'firstSegment' | 'summary'>;

export interface TableChange {
  readonly added: readonly TableInfo[];
  /** Numbers of the tables that the added tables replace. */
  readonly removed: readonly number[];
  /** The large values that the removed tables referred to in dropped slots. */
  readonly droppedValues?: readonly ValueUse[];
  /** The tables that were found to be partly unreadable. */
  readonly suspects?: readonly DamageFinding[];
  /** Returns the manifest's new flushed state. Called when the change is installed, not queued. */
  readonly flushedState?: () => FlushedState;
  /** The tables that move up by one level. */
  readonly lifted?: readonly TableInfo[];
}

interface OpenedTable {
  readonly table: LiveTable;
  /** The corruption found in the table, or in a value file that was opened for it. */
  readonly damage: Error | undefined;
}

export interface TableStoreOptions {
  /** Maximum number of tables and value files that are open for reads. Defaults to 512. */
  readonly openFilesMax?: OpenFilesMax;
}

type StoreHost = Pick<Host, 'disk' | 'log'>;

export class TableStore {
  readonly #host: StoreHost;
  readonly #resources: TableResources;
  readonly #shared: SharedBySets;
  /** Called when a read finds corruption in a file. `why` is given if it cannot be opened. */
  onDamage: ((file: string, why?: string) => void) | undefined;
  readonly drops: LiveDrops;
  readonly findings: DamageFindings;
  /** The value files to which the tables refer. */
  readonly values: ValueFiles;
  abandoned = new AbandonedSlots();
  /** The numbers of the tables that were already suspects before the start. */
  readonly suspectsAtStart = new Set<number>();
  #manifest: Manifest;
  #nextTable: number;
  #set: TableSet;
  /** Serializes the changes of the tables. */
  readonly #changes = new SerialQueue();
  /** Tables that have not been closed. */
  readonly #open = new Set<LiveTable>();
  /** Tables that are being closed, and removed if they are obsolete. */
  readonly #disposals = new Set<Promise<void>>();
  #isClosed = false;
  readonly filterCounts = new FilterCounts();

  /** `nextTable` must be greater than the number of every table and value file. */
  constructor(
    host: StoreHost,
    cache: BlockCache,
    manifest: Manifest,
    nextTable: number,
    { openFilesMax = OPEN_FILES_MAX }: TableStoreOptions = {},
  ) {
    this.#host = host;
    const files = new OpenFiles(host.disk, openFilesMax);
    const onDamage = ({ number }: Table, damage: Error) => this.#reportDamage(number, damage);
    this.#resources = { files, cache, counts: this.filterCounts, onDamage };
    this.drops = new LiveDrops(manifest.drops, manifest.flushedSequence);
    this.#manifest = manifest;
    this.#nextTable = nextTable;
    this.findings = new DamageFindings(host.log);
    this.values = new ValueFiles(host, this.findings, files);
    this.#shared = { values: this.values, loaded: new LoadedEntries(cache) };
    this.#set = new TableSet([], this.#shared);
  }

  /**
   * Takes over the tables that the manifest lists, and opens only suspects and tables of earlier
   * formats. A table that is missing or cannot be opened becomes a suspect. Rejects with IO_ERROR.
   */
  async open(): Promise<void> {
    const names = new Set(await this.#host.disk.list());
    const tables: LiveTable[] = [];
    const known = {
      isThere: (name: string) => names.has(name),
      sizes: this.#manifest.valueFileSizes,
    };
    for (const listed of this.#manifest.tables) {
      const opens = listed.isSuspect || hasEarlierFormat(listed.info);
      const { table } = await this.#addTable(listed, known, opens);
      tables.push(table);
      if (!listed.isSuspect) continue;
      this.suspectsAtStart.add(listed.info.number);
      const why = 'it was found to be damaged before the start';
      this.findings.record({ file: tableName(listed.info.number), why, foundBy: 'open' });
    }
    this.#set = new TableSet(tables, this.#shared);
  }

  /** The manifest that was last made durable. */
  get manifest(): Manifest {
    return this.#manifest;
  }

  /** The current table set. A reader that keeps it beyond the current tick must pin it. */
  get set(): TableSet {
    return this.#set;
  }

  /** The next file number, which is greater than every file number used so far. */
  get nextNumber(): number {
    return this.#nextTable;
  }

  /**
   * Reserves `count` unused numbers for new tables or value files, and returns the first of them.
   */
  takeNumbers(count: number): number {
    const first = this.#nextTable;
    this.#nextTable += count;
    return first;
  }

  /**
   * Removes the files of a job whose thread died, or whose result is discarded. The job had
   * reserved the numbers from `from` (inclusive) to `to` (exclusive). Files that cannot be removed
   * are removed at the next startup.
   */
  async removeUnfinished(from: number, to: number): Promise<void> {
    const { disk, log } = this.#host;
    try {
      const names = new Set(await disk.list());
      for (let number = from; number < to; number++) {
        for (const name of [tableName(number), valuesName(number)]) {
          if (names.has(name)) await disk.remove(name);
        }
      }
    } catch (error) {
      log.warn('unfinished-not-removed', { why: messageOf(error) });
    }
  }

  /**
   * Makes the change durable and then visible, and calls `inSameTick` in the tick in which it
   * becomes visible. Rejects with DISK_FULL, IO_ERROR or CORRUPTION, in which case nothing becomes
   * visible.
   */
  install(change: TableChange, inSameTick: () => void = () => undefined): Promise<void> {
    return this.#changes.run(() => this.#install(change, inSameTick));
  }

  /**
   * Like install(), for a change that was computed from the tables `sources`. If one of them has
   * become a suspect, it resolves with false, and no manifest on the disk names the added tables.
   */
  installIfSound(
    sources: readonly TableInfo[],
    change: TableChange,
    inSameTick: (isInstalled: boolean) => void,
  ): Promise<boolean> {
    return this.#changes.run(async () => {
      const isSound = sources.every(({ number }) => this.#set.find(number)?.isSuspect === false);
      // An earlier attempt may have left a manifest with the change, which must be replaced.
      await this.#install(isSound ? change : { added: [], removed: [] }, () => inSameTick(isSound));
      return isSound;
    });
  }

  /**
   * Like install(), for a table from another node, whose totals are added to the summary. Resolves
   * with false if the table is not wanted when its turn has come, or if no level is free. No
   * compaction may be running.
   */
  installBelow(
    table: TableInfo,
    { isWanted, totals }: Pick<Installation, 'isWanted' | 'totals'>,
    inSameTick: () => void,
  ): Promise<boolean> {
    return this.#changes.run(async () => {
      const lifted = this.#set.infos.levels.findTablesToLift(table);
      if (lifted === undefined || !isWanted()) return false;
      const manifest = this.#manifest;
      const summary = Summary.from(manifest.summary).add(totals).sealed();
      const flushedState = () => ({ ...manifest, summary });
      await this.#install({ added: [table], removed: [], lifted, flushedState }, inSameTick);
      return true;
    });
  }

  /** Rewrites the manifest if the file cannot be read. */
  repairManifest(): Promise<void> {
    return this.#changes.run(async () => {
      const { disk } = this.#host;
      const found = await readManifest(disk).catch(ignoreCorruption);
      if (found !== undefined) return;
      this.findings.record({ file: MANIFEST_NAME, why: 'it could not be read', foundBy: 'scrub' });
      await writeManifest(disk, this.#manifest);
      this.findings.noteRewritten(MANIFEST_NAME);
    });
  }

  /** Whether any table or value file is known to be corrupt. */
  get isDamaged(): boolean {
    return this.values.isDamaged || this.#set.suspects.length > 0;
  }

  get damaged(): CorruptRange[] {
    if (!this.isDamaged) return [];
    const tables = this.#set.suspects.map(({ content, info }) => {
      const extent = damageOf(content) === undefined ? 'part' : 'whole';
      return corruptRange({ file: tableName(info.number), extent }, info);
    });
    const values = this.#set.all.flatMap(({ info }) => {
      return this.values.damagedOf(info.values).map((damage) => corruptRange(damage, info));
    });
    return [...tables, ...values];
  }

  /** The numbers of the damaged tables and value files. */
  get damagedFiles(): Set<number> {
    const tables = this.#set.suspects.map(({ info }) => info.number);
    return new Set([...tables, ...this.values.damagedNumbers]);
  }

  /** Whether the manifest lacks a suspect, as it does for a table that the start has missed. */
  get hasUnrecordedSuspects(): boolean {
    const recorded = this.#manifest.tables.filter(({ isSuspect }) => isSuspect);
    return recorded.length < this.#set.suspects.length;
  }

  /**
   * Returns, in ascending order, the slots that may contain unreadable entries, and have neither
   * been dropped since nor abandoned the damaged files.
   */
  damagedSlots(keyspace: KeyspaceNumber): Set<Slot> {
    if (!this.isDamaged) return new Set();
    const { visible } = this.drops;
    const slots = this.#set.all.flatMap(({ info, isSuspect }) => {
      const files = [...(isSuspect ? [info.number] : []), ...this.#damagedValuesOf(info)];
      return files.flatMap((file) => {
        return this.abandoned.hiding(file, visible).visibleSlots(info, keyspace);
      });
    });
    return new Set(slots.sort((one, other) => one - other));
  }

  /** Whether a reader keeps replaced tables, and so their value files, on the disk. */
  get hasPinnedObsoleteTables(): boolean {
    for (const { isObsolete } of this.#open) if (isObsolete) return true;
    return false;
  }

  /** Whether readers see no entry of the table. Its drops may be unsettled. */
  isDropped(info: TableInfo): boolean {
    return this.#hidesTable(this.drops.visible, info);
  }

  /** Returns the tables whose entries are all hidden by settled drops. */
  get droppedTables(): TableInfo[] {
    return infosOf(this.#set).filter((info) => this.#hidesTable(this.drops.settled, info));
  }

  /**
   * Returns all suspects if no slot needs any of them. They must be deleted together, because after
   * a restart one of them could show entries that another had removed.
   */
  get abandonedTables(): readonly TableInfo[] {
    const { suspects } = this.#set.infos;
    const isAbandoned = (info: TableInfo) => this.#hidesTable(this.#settledFor(info.number), info);
    return suspects.every(isAbandoned) ? suspects : [];
  }

  /**
   * Returns a table that refers to a damaged value file only in replaced entries. Rewriting it
   * removes these entries, unless a suspect holds the newer ones.
   */
  findTableWithLostValues(): TableInfo | undefined {
    if (this.#set.suspects.length > 0 || !this.values.isDamaged) return undefined;
    return this.#set.infos.sound.find((info) => {
      const files = this.#damagedValuesOf(info);
      return files.some((file) => this.#hidesTable(this.#settledFor(file), info));
    });
  }

  #damagedValuesOf({ values }: TableInfo): number[] {
    return values.map(({ file }) => file).filter((file) => this.values.isDamagedFile(file));
  }

  /** Returns the settled drops, and the file's abandoned slots once their writes are flushed. */
  #settledFor(file: number): DropMap {
    const { settled } = this.drops;
    const isFlushed = this.abandoned.sequence <= this.#manifest.flushedSequence;
    return isFlushed ? this.abandoned.hiding(file, settled) : settled;
  }

  #hidesTable(drops: DropMap, info: TableInfo): boolean {
    const { keyspaces } = this.#manifest.summary;
    return drops.hidesTable(info, (keyspace) => keyspaces.includes(keyspace));
  }

  /** Closes all files, even if their tables are pinned. No change may be installed afterwards. */
  async close(): Promise<void> {
    await this.#changes.drained;
    this.#isClosed = true;
    for (const table of this.#open) this.#dispose(table);
    await Promise.all(this.#disposals);
  }

  async #install(change: TableChange, inSameTick: () => void): Promise<void> {
    const added = await this.#openAdded(change);
    const before = this.#set;
    const removed = new Set(change.removed);
    const kept = before.all.filter(({ info }) => !removed.has(info.number));
    for (const table of kept) {
      const name = tableName(table.info.number);
      if (change.suspects?.some(({ file }) => file === name)) table.isSuspect = true;
    }
    const { lifted = [] } = change;
    for (const info of lifted) before.tableOf(info).info = { ...info, level: info.level - 1 };
    const set = new TableSet([...kept, ...added], this.#shared, before);
    const manifest = this.#manifestOf(set, change);
    try {
      await writeManifest(this.#host.disk, manifest);
    } catch (error) {
      for (const info of lifted) before.tableOf(info).info = info;
      set.unpin();
      throw error;
    } finally {
      // A damaged disk may be unable to write the manifest, which must not hide the damage.
      for (const finding of change.suspects ?? []) this.findings.record(finding);
    }
    this.#manifest = manifest;
    this.#set = set;
    this.abandoned = this.abandoned.only(this.damagedFiles);
    this.drops.settle(manifest.flushedSequence, infosOf(set));
    for (const table of before.all) {
      if (removed.has(table.info.number)) table.isObsolete = true;
    }
    inSameTick();
    before.unpin();
  }

  #manifestOf(set: TableSet, { droppedValues = [], flushedState }: TableChange): Manifest {
    const tables: ManifestTable[] = set.all.map(({ info, isSuspect }) => ({ info, isSuspect }));
    const reached = { ...this.#manifest, ...flushedState?.() };
    const drops = this.drops.upTo(reached.flushedSequence).neededBy(infosOf(set)).drops();
    const valueFileSizes = this.values.sizes();
    const known = [...(reached.droppedValueBytes ?? [])].filter(([file]) =>
      valueFileSizes.has(file),
    );
    const droppedValueBytes = sumBytesByFile(droppedValues, new Map(known));
    const nextTable = this.#nextTable;
    const files = { nextTable, tables, valueFileSizes, droppedValueBytes };
    return { ...reached, ...files, drops };
  }

  /** Opens the new tables. Rejects with CORRUPTION if a table differs from what was written. */
  async #openAdded({ added }: TableChange): Promise<LiveTable[]> {
    const opened: LiveTable[] = [];
    try {
      for (const info of added) {
        const { table, damage } = await this.#addTable(
          { info, isSuspect: false },
          { isThere: () => true },
          true,
        );
        opened.push(table);
        if (damage !== undefined) throw damage;
        const oldestLevel = this.#set.infos.levels.levels.at(-1)?.level ?? 1;
        await (table.content as Table).preload(info.level >= oldestLevel);
      }
      return opened;
    } catch (error) {
      for (const table of opened) this.#dispose(table);
      throw error;
    }
  }

  async #addTable(
    { info, isSuspect }: ManifestTable,
    known: KnownFiles,
    opens: boolean,
  ): Promise<OpenedTable> {
    const corruptValues = await this.values.hold(info.values, known);
    try {
      const isThere = known.isThere(tableName(info.number));
      let content = isThere ? new Table(info, this.#resources) : missing(info);
      if (content instanceof Error) this.#reportDamage(info.number, content);
      else if (opens) content = await this.#openOrDamage(content);
      const table = new LiveTable(info, content, isSuspect, (each) => this.#dispose(each));
      this.#open.add(table);
      return { table, damage: content instanceof Error ? content : corruptValues };
    } catch (error) {
      await this.values.release(info.values, false);
      throw error;
    }
  }

  /**
   * Resolves with the open table, or with its damage, which includes an end that the disk fails to
   * read twice. Rejects with any other error.
   */
  async #openOrDamage(table: Table): Promise<Table | Error> {
    try {
      const opened = await openOrCorruption(tableName(table.number), async () => table.open());
      if (!(opened instanceof Error)) return table;
      if (table.damage === undefined) this.#reportDamage(table.number, opened);
      await table.close();
      return opened;
    } catch (error) {
      await table.close();
      throw error;
    }
  }

  #reportDamage(number: number, { message }: Error): void {
    this.findings.record({ file: tableName(number), why: message, foundBy: 'open' });
    this.onDamage?.(tableName(number), message);
  }

  #dispose(table: LiveTable): void {
    if (!this.#open.delete(table)) return;
    const disposal = this.#release(table).catch((error) => {
      const file = tableName(table.info.number);
      this.#host.log.warn('table-not-removed', { file, why: messageOf(error) });
    });
    this.#disposals.add(disposal);
    disposal.then(() => this.#disposals.delete(disposal));
  }

  async #release({ content, info, isObsolete }: LiveTable): Promise<void> {
    if (!(content instanceof Error)) await content.close();
    const name = tableName(info.number);
    const isThere =
      damageOf(content) === undefined || (await this.#host.disk.list()).includes(name);
    if (isObsolete && isThere) await this.#host.disk.remove(name);
    await this.values.release(info.values, isObsolete && !this.#isClosed);
  }
}

function infosOf({ all }: TableSet): TableInfo[] {
  return all.map(({ info }) => info);
}

function corruptRange(damage: Damage, { firstKey, lastKey }: TableInfo): CorruptRange {
  const from = engineKeyOf(firstKey);
  const to = engineKeyOf(lastKey);
  return {
    ...damage,
    fromKeyspace: from.keyspace,
    fromSlot: from.slot,
    toKeyspace: to.keyspace,
    toSlot: to.slot,
  };
}

function missing({ number }: TableInfo): Error {
  return corruption(tableName(number), 'missing, though the manifest names it');
}
