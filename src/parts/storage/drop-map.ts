// Maps each slot to the sequence of its last drop, or to 0 if it was never dropped. An entry that
// is older than the last drop of its slot is hidden, in both memtables and tables.
//
//   slots 3 to 5: 812 · slots 81,920 to 98,303: 901
//
// Slots are dropped in ranges, and a later drop replaces an earlier drop. Checking an entry
// therefore costs one binary search over non-overlapping ranges, however many drops there were.
//
// A map is immutable, so a reader keeps the map that it started with. The slot index is defined in
// key-region.ts: keyspace · 2^14 + slot.

import { type ByteReader, type ByteWriter, badBytes } from '../../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { type Span, spanOf } from './compaction/key-region.ts';
import type { SlotRange } from './engine.ts';
import type { EngineKey } from './engine-key.ts';
import { slotIndexOf, type TableInfo, type TableKey } from './table-entry.ts';

export interface Drop extends SlotRange {
  readonly sequence: number;
}

type TableExtent = Pick<TableInfo, 'firstKey' | 'lastKey' | 'sequenceMax'>;

/** A range of slots in one keyspace whose last drop has the same sequence. */
interface DroppedRange extends Span {
  readonly sequence: number;
}

export class DropMap {
  /** The dropped ranges, in ascending order and without overlaps. */
  readonly #runs: readonly DroppedRange[];
  readonly isEmpty: boolean;

  /** This constructor is internal: other files build maps with `NO_DROPS.with()`. */
  constructor(runs: readonly DroppedRange[] = []) {
    this.#runs = runs;
    this.isEmpty = runs.length === 0;
  }

  /** Returns the sequence of the slot's last drop, or 0 if it was never dropped. */
  sequenceAt({ keyspace, slot }: Pick<EngineKey, 'keyspace' | 'slot'>): number {
    return this.isEmpty ? 0 : this.#sequenceOf(keyspace * SLOT_COUNT + slot);
  }

  /** Returns the sequence of the last drop in the span, or 0 if there is none. */
  findLastIn(span: Span): number {
    let last = 0;
    this.#visitWithin(span, 0, (index) => {
      last = Math.max(last, (this.#runs[index] as DroppedRange).sequence);
    });
    return last;
  }

  /** Whether a drop hides the entry of `key` with this sequence. */
  hides(key: TableKey, sequence: number): boolean {
    return !this.isEmpty && this.#sequenceOf(slotIndexOf(key)) > sequence;
  }

  /**
   * Returns the first slot index in the span that has no drop after `sequence`, or the end of the
   * span if there is none.
   */
  firstKept(span: Span, sequence: number): number {
    let slotIndex = span.from;
    for (let at = firstEndingAfter(this.#runs, slotIndex); slotIndex < span.to; at++) {
      const run = this.#runs[at];
      if (run === undefined || run.from > slotIndex || run.sequence <= sequence) break;
      slotIndex = Math.min(run.to, span.to);
    }
    return slotIndex;
  }

  /**
   * Whether drops hide all entries of the table. `isWritten` reports whether a keyspace was ever
   * written to, because a table's key range may span keyspaces in which it has no entries.
   */
  hidesTable(table: TableExtent, isWritten = (_: KeyspaceNumber) => true): boolean {
    if (this.isEmpty) return false;
    const span = spanOf(table);
    for (let keyspace = keyspaceOf(span.from); keyspace * SLOT_COUNT < span.to; keyspace++) {
      const part = partIn(span, keyspace);
      if (this.firstKept(part, table.sequenceMax) < part.to && isWritten(keyspace)) return false;
    }
    return true;
  }

  /** Returns the slots of the keyspace in which the table may have visible entries. */
  visibleSlots(table: TableExtent, keyspace: KeyspaceNumber): Slot[] {
    const { from, to } = partIn(spanOf(table), keyspace);
    const slots: Slot[] = [];
    for (let slotIndex = from; slotIndex < to; slotIndex++) {
      if (this.#sequenceOf(slotIndex) <= table.sequenceMax) slots.push(slotAt(slotIndex));
    }
    return slots;
  }

  /**
   * Returns a map with the drops added. Each drop must be later than all previous drops of the same
   * slots.
   */
  with(drops: readonly Drop[]): DropMap {
    return this.#coveredBy(
      drops.map(({ keyspace, fromSlot, toSlot, sequence }) => {
        const first = keyspace * SLOT_COUNT;
        return { from: first + fromSlot, to: first + toSlot + 1, sequence };
      }),
    );
  }

  /** Returns the drops that still hide entries in at least one of the tables. */
  neededBy(tables: readonly TableInfo[]): DropMap {
    if (this.isEmpty) return this;
    // Tables are visited by their first slot, so the needed parts of each run are found in order.
    const parts = this.#runs.map((): { from: number; to: number; sequence: number }[] => []);
    const extents = tables.map((table) => ({ span: spanOf(table), after: table.droppedUpTo }));
    for (const { span, after } of extents.sort((one, other) => one.span.from - other.span.from)) {
      this.#visitWithin(span, after, (index, from, to) => {
        const last = parts[index]!.at(-1);
        if (last !== undefined && from <= last.to) last.to = Math.max(last.to, to);
        else parts[index]!.push({ from, to, sequence: this.#runs[index]!.sequence });
      });
    }
    return new DropMap(parts.flat());
  }

  /**
   * Returns a map with the drops of `later` that come after `sequence` added. `later` must include
   * this map.
   */
  withLater(later: DropMap, sequence: number): DropMap {
    return this.#coveredBy(later.#runs.filter((run) => run.sequence > sequence));
  }

  /** Returns a map in which the drops of `later` replace the drops of the same slots. */
  overlaidWith(later: DropMap): DropMap {
    return this.#coveredBy(later.#runs);
  }

  /** Returns the map as a minimal list of drops, ordered by keyspace and slot. */
  drops(): Drop[] {
    return this.#runs.map(({ from, to, sequence }) => {
      return {
        keyspace: keyspaceOf(from),
        fromSlot: slotAt(from),
        toSlot: slotAt(to - 1),
        sequence,
      };
    });
  }

  #sequenceOf(slotIndex: number): number {
    const run = this.#runs[firstEndingAfter(this.#runs, slotIndex)];
    return run !== undefined && run.from <= slotIndex ? run.sequence : 0;
  }

  /**
   * Calls `visit` for each part of the span that has a drop after the sequence `after`, with the
   * index of its run.
   */
  #visitWithin(
    span: Span,
    after: number,
    visit: (index: number, from: number, to: number) => void,
  ): void {
    for (let at = firstEndingAfter(this.#runs, span.from); at < this.#runs.length; at++) {
      const { from, to, sequence } = this.#runs[at] as DroppedRange;
      if (from >= span.to) break;
      if (sequence > after) visit(at, Math.max(from, span.from), Math.min(to, span.to));
    }
  }

  /** Returns a copy of this map with the runs overlaid in order. */
  #coveredBy(later: readonly DroppedRange[]): DropMap {
    if (later.length === 0) return this;
    const runs = [...this.#runs];
    for (const run of later) {
      const first = firstEndingAfter(runs, run.from);
      let end = first;
      while (end < runs.length && (runs[end] as DroppedRange).from < run.to) end += 1;
      const covered = runs.slice(first, end);
      const head = covered[0] ?? run;
      const tail = covered.at(-1) ?? run;
      const parts = [{ ...head, to: run.from }, run, { ...tail, from: run.to }];
      runs.splice(first, end - first, ...parts.filter(({ from, to }) => from < to));
    }
    return new DropMap(mergeAdjacent(runs));
  }
}

/**
 * Returns the index of the run that contains the slot index `slotIndex`, or else of the next run.
 */
function firstEndingAfter(runs: readonly DroppedRange[], slotIndex: number): number {
  let low = 0;
  for (let high = runs.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((runs[middle] as DroppedRange).to <= slotIndex) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Merges adjacent runs that have the same keyspace and sequence. */
function mergeAdjacent(runs: readonly DroppedRange[]): DroppedRange[] {
  const all: DroppedRange[] = [];
  for (const run of runs) {
    const last = all.at(-1);
    const isAdjacent =
      last?.to === run.from && last.sequence === run.sequence && slotAt(run.from) > 0;
    if (isAdjacent) all[all.length - 1] = { ...last, to: run.to };
    else all.push(run);
  }
  return all;
}

function keyspaceOf(slotIndex: number): KeyspaceNumber {
  return Math.floor(slotIndex / SLOT_COUNT) as KeyspaceNumber;
}

function slotAt(slotIndex: number): Slot {
  return (slotIndex % SLOT_COUNT) as Slot;
}

function partIn({ from, to }: Span, keyspace: number): Span {
  const first = keyspace * SLOT_COUNT;
  return { from: Math.max(from, first), to: Math.min(to, first + SLOT_COUNT) };
}

export const NO_DROPS = new DropMap();

/**
 * Tracks the drops that may still hide entries. Readers see a drop immediately, like a write.
 * Compactions may apply a drop only once it is settled, that is, once all writes up to it are
 * flushed and the manifest records that. Otherwise a log that lost its tail would leave a partially
 * applied drop: tables without the newer values, older values visible again, and the drop's
 * sequence available for reuse.
 *
 *   add ──► visible ──flushed──► settled ──► applied by compactions ──► forgotten
 *          (in the log)         (in the manifest)
 *
 * Each table records the sequence up to which drops were applied to it (`droppedUpTo`). All
 * memtables that await a flush are newer than a settled drop, so the drop is forgotten once every
 * table that overlaps its slots has applied it or has been deleted. Flushed memtables may have
 * older entries, so readers keep seeing the drop until those memtables are released.
 */
export class LiveDrops {
  #settled: DropMap;
  #settledUpTo: number;
  /** Drops after `#settledUpTo`, oldest first. */
  #unsettled: Drop[] = [];
  #visible: DropMap;
  /** Drops that have not yet been added to #visible, oldest first. */
  #added: Drop[] = [];
  /** Returns the sequence of the oldest write in any memtable, or 0 if there is none. */
  neededFrom = () => 0;

  /** `drops` and `flushedSequence` come from the manifest. */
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

  /** The sequence up to which drops are settled. */
  get settledUpTo(): number {
    return this.#settledUpTo;
  }

  get areSettled(): boolean {
    return this.#unsettled.length === 0;
  }

  /** Adds a drop, which must be later than all previous drops. */
  add(drop: Drop): void {
    this.#unsettled.push(drop);
    this.#added.push(drop);
  }

  /** Returns the drops that a manifest with this flushed sequence settles. */
  upTo(flushedSequence: number): DropMap {
    return this.#settled.with(this.#unsettled.filter((drop) => drop.sequence <= flushedSequence));
  }

  /**
   * Settles drops once the manifest with this flushed sequence is durable. `tables` lists all
   * tables in that manifest.
   */
  settle(flushedSequence: number, tables: readonly TableInfo[]): void {
    this.#settled = this.upTo(flushedSequence).neededBy(tables);
    this.#settledUpTo = flushedSequence;
    this.#unsettled = this.#unsettled.filter((drop) => drop.sequence > flushedSequence);
    // Unsettled drops hide table entries even if the drops are older than all memtables.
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

/**
 * Reads a slot range. Throws BAD_BYTES if the range is empty or includes slots that do not exist.
 */
export function readSlotRange(reader: ByteReader): SlotRange {
  const keyspace = reader.u8() as KeyspaceNumber;
  const fromSlot = reader.u16() as Slot;
  const toSlot = reader.u16() as Slot;
  if (fromSlot > toSlot || toSlot >= SLOT_COUNT)
    throw badBytes(`invalid slot range ${fromSlot} to ${toSlot}`);
  return { keyspace, fromSlot, toSlot };
}
