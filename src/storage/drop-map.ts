// The drops of all slots: for each slot the sequence of its last drop, or 0 if it was never
// dropped. An entry that is older than the last drop of its slot is hidden, in memtables and tables
// alike.
//
//   keyspace 0   0 0 0 812 812 812 0 … 0        8 bytes a slot, 128 KiB for a keyspace with drops
//   keyspace 5   901 901 901 … 901
//
// So checking an entry costs one look-up, however many drops there were, and their number is not
// limited. LevelDB's descendants store range tombstones in their tables instead, and must split and
// sort them for each read; they have to, because they can delete any range of keys.
//
// A map is immutable: a reader keeps the one that it started with. Places are those of
// key-region.ts: keyspace · 2^14 + slot.

import { type ByteReader, type ByteWriter, badBytes } from '../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../base/ids.ts';
import { placeOf, type Span, spanOf } from './compaction/key-region.ts';
import type { EngineKey, SlotRange } from './engine.ts';
import type { TableInfo, TableKey } from './table-entry.ts';

export interface Drop extends SlotRange {
  readonly sequence: number;
}

type TableExtent = Pick<TableInfo, 'firstKey' | 'lastKey' | 'sequenceMax'>;

/** Sequence of the last drop of each slot. */
type Row = Float64Array;

export class DropMap {
  /** By keyspace; undefined for a keyspace without drops. */
  readonly #rows: readonly (Row | undefined)[];
  readonly isEmpty: boolean;

  /** Other files build maps with `NO_DROPS.with()`. */
  constructor(rows: readonly (Row | undefined)[] = []) {
    this.#rows = rows;
    this.isEmpty = rows.every((row) => row === undefined);
  }

  /** Sequence of the slot's last drop; 0 if there is none. */
  sequenceAt({ keyspace, slot }: Pick<EngineKey, 'keyspace' | 'slot'>): number {
    return this.isEmpty ? 0 : (this.#rows[keyspace]?.[slot] ?? 0);
  }

  /** Whether a drop hides the entry of `key` with this sequence. */
  hides(key: TableKey, sequence: number): boolean {
    return !this.isEmpty && this.#after(placeOf(key), sequence);
  }

  /**
   * First place of the span without a drop after `sequence`; the end of the span if all have one.
   */
  firstKept(span: Span, sequence: number): number {
    if (this.isEmpty) return span.from;
    let place = span.from;
    while (place < span.to && this.#after(place, sequence)) place += 1;
    return place;
  }

  /**
   * Whether drops hide all entries of the table. `isWritten` tells whether a keyspace was ever
   * written to: the range of a table may include keyspaces of which it has no entries.
   */
  hidesTable(table: TableExtent, isWritten = (_: KeyspaceNumber) => true): boolean {
    if (this.isEmpty) return false;
    const span = spanOf(table);
    for (let number = keyspaceOf(span.from); number <= keyspaceOf(span.to - 1); number++) {
      const keyspace = number as KeyspaceNumber;
      if (isWritten(keyspace) && this.shownSlots(table, keyspace).length > 0) return false;
    }
    return true;
  }

  /** Slots of the keyspace in which the table may have visible entries. */
  shownSlots(table: TableExtent, keyspace: KeyspaceNumber): Slot[] {
    const { from, to } = slotsWithin(spanOf(table), keyspace);
    const row = this.#rows[keyspace];
    const slots: Slot[] = [];
    for (let slot = from as Slot; slot < to; slot++) {
      if (((row?.[slot] as number | undefined) ?? 0) <= table.sequenceMax) slots.push(slot);
    }
    return slots;
  }

  /**
   * Share of the table's slots that were dropped since it was written. Keyspaces without drops in
   * the middle of its range do not count: the table may have no entries there.
   */
  hiddenShare(table: TableInfo): number {
    const span = spanOf(table);
    let hidden = 0;
    let all = 0;
    this.#eachIn(span, (row, slot) => {
      all += 1;
      if ((row[slot] as number) > table.droppedUpTo) hidden += 1;
    });
    for (const keyspace of new Set([keyspaceOf(span.from), keyspaceOf(span.to - 1)])) {
      const { from, to } = slotsWithin(span, keyspace);
      if (this.#rows[keyspace] === undefined) all += to - from;
    }
    return hidden / all;
  }

  /** Adds drops. Each must be later than all earlier drops of the same slots. */
  with(drops: readonly Drop[]): DropMap {
    if (drops.length === 0) return this;
    const rows = [...this.#rows];
    for (const { keyspace, fromSlot, toSlot, sequence } of drops) {
      const before = this.#rows[keyspace];
      const isOwn = rows[keyspace] !== before;
      if (!isOwn) rows[keyspace] = before?.slice() ?? new Float64Array(SLOT_COUNT);
      rows[keyspace]?.fill(sequence, fromSlot, toSlot + 1);
    }
    return new DropMap(rows);
  }

  /** The drops that still hide entries of one of the tables. */
  neededBy(tables: readonly TableInfo[]): DropMap {
    if (this.isEmpty) return this;
    const rows: (Row | undefined)[] = [];
    for (const table of tables) {
      this.#eachIn(spanOf(table), (row, slot, keyspace) => {
        const sequence = row[slot] as number;
        if (sequence <= table.droppedUpTo) return;
        const needed = rows[keyspace] ?? new Float64Array(SLOT_COUNT);
        needed[slot] = sequence;
        rows[keyspace] = needed;
      });
    }
    return new DropMap(rows);
  }

  /** Adds the drops of `later` that come after `sequence`; `later` must include this map. */
  withLater(later: DropMap, sequence: number): DropMap {
    if (later.isEmpty) return this;
    const rows = later.#rows.map((row, keyspace) => {
      const own = this.#rows[keyspace];
      let merged = own;
      for (let slot = 0; row !== undefined && slot < SLOT_COUNT; slot++) {
        const drop = row[slot] as number;
        if (drop <= sequence) continue;
        if (merged === own) merged = own?.slice() ?? new Float64Array(SLOT_COUNT);
        (merged as Row)[slot] = drop;
      }
      return merged;
    });
    return new DropMap(rows);
  }

  /** The map as the smallest list of drops, ordered by keyspace and slot. */
  drops(): Drop[] {
    const drops: Drop[] = [];
    for (const [keyspace, row] of this.#rows.entries()) {
      for (let from = 0, to = 0; row !== undefined && from < SLOT_COUNT; from = to) {
        const sequence = row[from] as number;
        while (to < SLOT_COUNT && row[to] === sequence) to += 1;
        if (sequence === 0) continue;
        const range = { fromSlot: from as Slot, toSlot: (to - 1) as Slot };
        drops.push({ keyspace: keyspace as KeyspaceNumber, ...range, sequence });
      }
    }
    return drops;
  }

  #after(place: number, sequence: number): boolean {
    const row = this.#rows[keyspaceOf(place)];
    return row !== undefined && (row[place % SLOT_COUNT] as number) > sequence;
  }

  /** Visits the slots of the span, except those of keyspaces without drops. */
  #eachIn(span: Span, visit: (row: Row, slot: number, keyspace: number) => void): void {
    for (const [keyspace, row] of this.#rows.entries()) {
      if (row === undefined) continue;
      const { from, to } = slotsWithin(span, keyspace);
      for (let slot = from; slot < to; slot++) visit(row, slot, keyspace);
    }
  }
}

function keyspaceOf(place: number): number {
  return Math.floor(place / SLOT_COUNT);
}

/** The slots of `keyspace` that the span covers, as a half-open range. */
function slotsWithin({ from, to }: Span, keyspace: number): Span {
  const first = keyspace * SLOT_COUNT;
  return { from: Math.max(from - first, 0), to: Math.min(to - first, SLOT_COUNT) };
}

export const NO_DROPS = new DropMap();

/**
 * The drops that may still hide entries. Readers see a drop at once, like a write. Compactions may
 * apply it only when it is settled, that is, when all writes up to it are flushed and the manifest
 * says so. Otherwise a log that lost its end would leave half of a drop behind: tables without the
 * newer values, older values visible again, and the drop's sequence free to be used a second time.
 *
 *   add ──► visible ──flushed──► settled ──► applied by compactions ──► forgotten
 *          (in the log)         (in the manifest)
 *
 * Each table records up to which sequence drops were applied to it (`droppedUpTo`). All memtables
 * that wait for a flush are newer than a settled drop, so it is forgotten when every table that
 * overlaps its slots has applied it or is deleted. Flushed memtables may have older entries:
 * readers know the drop until those are released.
 */
export class LiveDrops {
  #settled: DropMap;
  #settledUpTo: number;
  /** Drops after `#settledUpTo`, oldest first. */
  #unsettled: Drop[] = [];
  #visible: DropMap;
  /** Drops that #visible lacks, oldest first. */
  #added: Drop[] = [];
  /** Sequence of the oldest write that is in a memtable; 0 if there is none. */
  neededFrom = () => 0;

  /** Takes the drops and the flushed sequence of the manifest. */
  constructor(drops: readonly Drop[], flushedSequence: number) {
    this.#settled = NO_DROPS.with(drops);
    this.#settledUpTo = flushedSequence;
    this.#visible = this.#settled;
  }

  /** All drops, as readers see them. */
  get visible(): DropMap {
    if (this.#added.length > 0) this.#visible = this.#visible.with(this.#added.splice(0));
    return this.#visible;
  }

  /** The drops that compactions may apply. */
  get settled(): DropMap {
    return this.#settled;
  }

  /** Drops up to this sequence are settled, later ones are not. */
  get settledUpTo(): number {
    return this.#settledUpTo;
  }

  get areSettled(): boolean {
    return this.#unsettled.length === 0;
  }

  /** Adds a drop, which must be later than all others. */
  add(drop: Drop): void {
    this.#unsettled.push(drop);
    this.#added.push(drop);
  }

  /** The drops that a manifest with this flushed sequence settles. */
  upTo(flushedSequence: number): DropMap {
    return this.#settled.with(this.#unsettled.filter((drop) => drop.sequence <= flushedSequence));
  }

  /**
   * Called when the manifest with this flushed sequence is durable; `tables` are all its tables.
   */
  settle(flushedSequence: number, tables: readonly TableInfo[]): void {
    this.#settled = this.upTo(flushedSequence).neededBy(tables);
    this.#settledUpTo = flushedSequence;
    this.#unsettled = this.#unsettled.filter((drop) => drop.sequence > flushedSequence);
    // Drops that are not settled hide entries of tables, even if they are older than all memtables.
    const needed = Math.min(this.neededFrom() || flushedSequence, flushedSequence);
    this.#visible = this.#settled.withLater(this.visible, needed);
  }
}

/**
 * Encodes a range of slots for the log and the manifest:
 *
 *   keyspace u8 · first slot u16 · last slot u16
 */
export function writeSlotRange(
  writer: ByteWriter,
  { keyspace, fromSlot, toSlot }: SlotRange,
): void {
  writer.u8(keyspace);
  writer.u16(fromSlot);
  writer.u16(toSlot);
}

/** Throws BAD_BYTES if the range is empty or has slots that do not exist. */
export function readSlotRange(reader: ByteReader): SlotRange {
  const keyspace = reader.u8() as KeyspaceNumber;
  const fromSlot = reader.u16() as Slot;
  const toSlot = reader.u16() as Slot;
  if (fromSlot > toSlot || toSlot >= SLOT_COUNT) throw badBytes(`slots ${fromSlot} to ${toSlot}`);
  return { keyspace, fromSlot, toSlot };
}
