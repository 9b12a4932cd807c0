// The engine's part in the repair of damaged files (replication/repair/corruption-repair.ts): it
// copies what a damaged table can still deliver, and lets slots abandon the damaged files.

import { assert } from '../../../base/assert.ts';
import { type Clock, sleep } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { sumBytes } from '../../../base/lists/sums.ts';
import type { DamageControl, KnownDamage, Written } from '../engine.ts';
import type { Change, EngineKey, SpaceUse } from '../engine-key.ts';
import type { LayeredView } from '../layered-view.ts';
import { boundsOf } from '../scan-merge.ts';
import { damageOf, type Table } from '../sstable/table-reader.ts';
import { diskFull, isCorruption } from '../storage-errors.ts';
import { engineKeyOf, POINTER, REMOVAL, type TableEntry, type TableFile } from '../table-entry.ts';
import type { TableStore } from '../tables/table-store.ts';
import { decodePointer, recordBytesOf } from '../values/value-pointer.ts';

type SlotAt = Omit<EngineKey, 'key'>;

export interface DamagedFilesDependencies {
  readonly clock: Clock;
  readonly tables: TableStore;
  readonly view: () => LayeredView;
  readonly lastSequence: () => number;
  /** Like Engine.write(), but does not call Engine.onChange. */
  readonly write: (changes: readonly Change[], use: SpaceUse) => Written;
  /** Disk space that the copies may use, in bytes. */
  readonly bytesMax: () => number;
  readonly isSyncBehind: () => boolean;
  readonly isClosing: () => boolean;
  /** Called in the tick in which the tables that readers must use have changed. */
  readonly onTables: () => void;
  /** Called in the tick in which slots are abandoned. */
  readonly onAbandoned: () => void;
}

export class DamagedFiles implements DamageControl {
  readonly #dependencies: DamagedFilesDependencies;
  /** For each damaged table, the bytes of its large values that have been written again. */
  readonly #copiedValueBytes = new WeakMap<TableFile, number>();
  #dropCount = 0;

  constructor(parts: DamagedFilesDependencies) {
    this.#dependencies = parts;
  }

  noteDrop(): void {
    this.#dropCount += 1;
  }

  async list(): Promise<KnownDamage> {
    const { isClosing, onTables, tables } = this.#dependencies;
    // A table that a slot has abandoned must not count as intact after a restart.
    while (tables.hasUnrecordedSuspects && !isClosing()) {
      await tables.install({ added: [], removed: [] }, onTables);
    }
    const suspects = tables.set.infos.suspects;
    return {
      files: tables.damagedFiles,
      hasValueFiles: tables.values.isDamaged,
      sequenceMax: suspects.reduce((max, { sequenceMax }) => Math.max(max, sequenceMax), 0),
      mayBeHalfRepaired: suspects.some(({ number }) => tables.suspectsAtStart.has(number)),
      dropCount: this.#dropCount,
    };
  }

  isCurrent({ dropCount, files }: KnownDamage): boolean {
    const { damagedFiles } = this.#dependencies.tables;
    return dropCount === this.#dropCount && damagedFiles.isSubsetOf(files);
  }

  /**
   * Whether the disk has room to copy the remaining large values twice: to the log and to a file.
   */
  get hasRoomForValues(): boolean {
    const { bytesMax, tables } = this.#dependencies;
    const bytesLeft = tables.set.infos.suspects.reduce((sum, info) => {
      return sum + sumBytes(info.values) - (this.#copiedValueBytes.get(info) ?? 0);
    }, 0);
    return bytesLeft <= 0 || 2 * bytesLeft <= bytesMax();
  }

  async salvage(at: SlotAt): Promise<boolean> {
    const view = this.#dependencies.view();
    const suspects = view.suspectsIn(at);
    if (suspects.some(({ content }) => damageOf(content) !== undefined)) return false;
    view.tables.pin();
    try {
      for (const { content } of suspects) await this.#copySlot(content as Table, at);
      return true;
    } catch (error) {
      if (!isCorruption(error)) throw error;
      return false;
    } finally {
      view.tables.unpin();
    }
  }

  abandon(
    { files }: KnownDamage,
    keyspace: KeyspaceNumber,
    slots: readonly Slot[],
    changes: readonly Change[] = [],
  ): void {
    const { lastSequence, onAbandoned, tables, write } = this.#dependencies;
    assert(slots.length > 0, 'at least one slot is abandoned');
    if (changes.length > 0) write(changes, 'drop');
    tables.abandoned = tables.abandoned.with(files, keyspace, slots, lastSequence());
    onAbandoned();
  }

  async #copySlot(table: Table, { keyspace, slot }: SlotAt): Promise<void> {
    const { from, to } = boundsOf({ keyspace, fromSlot: slot, toSlot: slot });
    const cursor = table.cursor(from, to);
    for (let block = await cursor.nextBlock(); block; block = await cursor.nextBlock()) {
      for (const entry of block) {
        if (entry.key.compare(to) < 0) await this.#copyEntry(table, entry);
      }
      await sleep(this.#dependencies.clock, 0);
    }
  }

  /** Writes the entry again, unless its key has a newer entry. */
  async #copyEntry({ info, number }: Table, entry: TableEntry): Promise<void> {
    const { isSyncBehind, tables, view: currentView, write } = this.#dependencies;
    const at = engineKeyOf(entry.key);
    for (;;) {
      const view = currentView();
      // The drops that hid a deleted table may have been forgotten.
      if (view.tables.find(number) === undefined) return;
      if (await view.isReplacedInTables(entry, number)) return;
      if (view.isReplacedInMemory(entry)) return;
      if (entry.kind === POINTER && !this.hasRoomForValues) throw diskFull();
      const { value } = entry.kind === POINTER ? await tables.values.stored(entry) : entry;
      // A flush may have moved a newer entry to a table that was not searched.
      if (view !== currentView() || view.isReplacedInMemory(entry)) continue;
      const change: Change =
        entry.kind === REMOVAL
          ? { ...at, kind: 'removal', growth: 0 }
          : { ...at, kind: 'put', value, growth: 0 };
      const { durable } = write([change], 'upkeep');
      if (entry.kind === POINTER) {
        const copied = this.#copiedValueBytes.get(info) ?? 0;
        this.#copiedValueBytes.set(info, copied + recordBytesOf(decodePointer(entry.value)));
      }
      if (isSyncBehind()) await durable;
      return;
    }
  }
}
