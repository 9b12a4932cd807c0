// Knows where the live keys are in slots whose dead keys cannot be purged, as while a primary is
// down. Scans for live keys skip the rest (live-scan.ts), so their cost does not grow with the
// outage. The index is only in memory, and has no slots while the purges keep up.

import { ByteReader } from '../../../../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot, toSlotIndex } from '../../../../base/ids.ts';
import { KeySpan, type ScanRange } from '../../../../parts/storage/engine.ts';
import { readVersion } from '../../../causality/object-format.ts';
import { deadFrom } from '../../../causality/siblings.ts';
import { keyBefore, scanClientKeys } from '../../../local-data/client-keys.ts';
import type { KeyAt, SlotAt } from '../../../protocol/addressing.ts';
import { isPage } from '../../../protocol/page-keys.ts';
import type { BaseContext } from '../base-context.ts';
import {
  estimateEntries,
  type IndexState,
  LiveSpans,
  type RangePortion,
  type Span,
} from './live-spans.ts';

const PORTION_LIMITS = { entriesMax: 512, bytesMax: 512 * 1024, isPrefixEnough: true };
/** A slot stays indexed after its purge, because scans pass erased keys until a compaction. */
const KEPT_MS = 60_000;
/** Slots are added up to this share of the memory, so that their ranges can still be divided. */
const ADDING_SHARE = 3 / 4;
/** The heap size of a slot without its spans. */
const SLOT_BYTES = 256;

interface IndexedSlot extends SlotAt {
  readonly spans: LiveSpans;
  /** The monotonic time at which the slot was last reported as unpurged. */
  neededMs: number;
}

export class LiveIndex implements IndexState {
  nowMs = 0;
  readonly #context: BaseContext;
  /** The slots by keyspace × SLOT_COUNT + slot, and their number in each keyspace. */
  readonly #slots = new Map<number, IndexedSlot>();
  readonly #slotCounts: number[] = [];
  #bytes = 0;
  #isClosed = false;

  constructor(context: BaseContext) {
    this.#context = context;
  }

  get isFull(): boolean {
    return this.#bytes >= this.#context.engine.memory.indexBytesMax;
  }

  close(): void {
    this.#isClosed = true;
  }

  /**
   * Whether scans of the keyspace may use the index. They may not if the engine is damaged, because
   * a scan must then fail where keys may be lost.
   */
  isUsedFor(keyspace: KeyspaceNumber): boolean {
    if (!this.#slotCounts[keyspace]) return false;
    return !this.#context.engine.condition().isDamaged && !this.#hasClockGoneBack;
  }

  /** Whether the wall clock has gone back, so that keys omitted as expired may be live again. */
  get #hasClockGoneBack(): boolean {
    return this.#context.view.wallMs() < this.nowMs;
  }

  spansOf(keyspace: KeyspaceNumber, slot: Slot): LiveSpans | undefined {
    return this.#slots.get(keyspace * SLOT_COUNT + slot)?.spans;
  }

  /** Must be called for every object that the engine has accepted. */
  noteWrite(at: KeyAt | KeySpan, deadFromMs: number): void {
    const spans = this.#slots.size === 0 ? undefined : this.spansOf(at.keyspace, at.slot);
    if (spans === undefined) return;
    const key = at instanceof KeySpan ? at.view() : at.key;
    if (isPage({ slot: at.slot, key })) return;
    const bytesBefore = spans.list.bytes;
    spans.noteWrite({ key: key.toString('latin1'), deadFromMs }, this);
    this.#bytes += spans.list.bytes - bytesBefore;
  }

  /** Must be called for a slot that has received keys in a table. */
  forget({ keyspace, slot }: SlotAt): void {
    const indexed = this.#slots.get(toSlotIndex({ keyspace, slot }));
    if (indexed !== undefined) this.#remove(indexed);
  }

  /**
   * Adds the unpurged slots, and brings all slots up to date. Only one call may be in progress.
   * Rejects if Engine.scan does.
   */
  async update(unpurged: readonly SlotAt[]): Promise<void> {
    const { clock, engine, view } = this.#context;
    if (unpurged.length + this.#slots.size === 0 || engine.condition().isDamaged) return;
    const startMs = clock.monotonicMs();
    if (this.#hasClockGoneBack) for (const indexed of this.#slots.values()) this.#remove(indexed);
    this.nowMs = Math.max(view.erasableMs(), this.#slots.size === 0 ? 0 : this.nowMs);
    for (const at of unpurged) {
      const known = this.#slots.get(toSlotIndex(at));
      if (known !== undefined) known.neededMs = startMs;
      else if (this.#bytes < ADDING_SHARE * engine.memory.indexBytesMax) this.#add(at, startMs);
    }
    for (const indexed of this.#slots.values()) {
      const { neededMs, spans } = indexed;
      if (startMs - neededMs > KEPT_MS || (spans.isFragmented && this.isFull)) {
        this.#remove(indexed);
      } else if (spans.list.length > 0) await this.#updateSlot(indexed);
      if (this.#isClosed) return;
    }
    engine.memory.setUsage('live-keys', this.#bytes);
  }

  #add({ keyspace, slot }: SlotAt, neededMs: number): void {
    const spans = new LiveSpans({ isEmpty: this.#context.engine.countOf(keyspace, slot) === 0 });
    const indexed = { keyspace, slot, spans, neededMs };
    this.#slots.set(toSlotIndex(indexed), indexed);
    this.#slotCounts[keyspace] = (this.#slotCounts[keyspace] ?? 0) + 1;
    this.#bytes += SLOT_BYTES + spans.list.bytes;
  }

  #isIndexed(indexed: IndexedSlot): boolean {
    return this.#slots.get(toSlotIndex(indexed)) === indexed;
  }

  #remove(indexed: IndexedSlot): void {
    if (!this.#isIndexed(indexed)) return;
    this.#slots.delete(toSlotIndex(indexed));
    (this.#slotCounts[indexed.keyspace] as number) -= 1;
    this.#bytes -= SLOT_BYTES + indexed.spans.list.bytes;
  }

  async #updateSlot(indexed: IndexedSlot): Promise<void> {
    const { budget } = this.#context;
    const { spans } = indexed;
    const bytesBefore = spans.list.bytes;
    spans.removeExpiredKeys(this.nowMs);
    this.#bytes += spans.list.bytes - bytesBefore;
    for (const { last } of spans.listDueRanges(this.nowMs)) {
      let hasRest = true;
      while (hasRest && !this.isFull && !this.#isClosed && this.#isIndexed(indexed)) {
        hasRest = await this.#divide(indexed, last);
        await budget.turn('scan');
      }
    }
    await budget.turn('scan');
  }

  /** Divides the first portion of the range that ends with `last`. Returns whether more is left. */
  async #divide(indexed: IndexedSlot, last: string): Promise<boolean> {
    const { spans } = indexed;
    const range = spans.beginDivision(last);
    try {
      const portion = await this.#readPortion(indexed, range);
      if (!this.#isIndexed(indexed)) return false;
      const bytesBefore = spans.list.bytes;
      const hasRest = spans.endDivision(range, portion, this);
      this.#bytes += spans.list.bytes - bytesBefore;
      return hasRest;
    } catch (error) {
      this.#remove(indexed);
      throw error;
    }
  }

  async #readPortion({ keyspace, slot }: SlotAt, span: Span): Promise<RangePortion> {
    const after = keyBefore(Buffer.from(span.first, 'latin1'));
    const range = { keyspace, fromSlot: slot, toSlot: slot, after };
    const entriesMax = Math.min(PORTION_LIMITS.entriesMax, estimateEntries(span));
    const portion = await scanClientKeys(this.#context.engine, range, {
      ...PORTION_LIMITS,
      entriesMax,
    });
    const keys = portion.entries.map(({ key, value }) => ({
      key: key.toString('latin1'),
      deadFromMs: deadFrom(readVersion(new ByteReader(value))),
    }));
    return { keys, next: portion.next && findFirstKeyOf(portion.next) };
  }
}

/** Returns the lowest key that a scan of the range can find in its first slot. */
export function findFirstKeyOf({ after }: Pick<ScanRange, 'after'>): string {
  return after === undefined ? '' : `${after.toString('latin1')}\0`;
}
