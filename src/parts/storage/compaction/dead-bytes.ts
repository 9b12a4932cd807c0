// Estimates the dead bytes of each table from its sample (sstable/table-sample.ts), without reading
// its entries and without any work on the path of a write. A sampled entry is
//
//   dropped    if its slot has been dropped since the table was written,
//   expired    if its expiry is not after the horizon,
//   obsolete   if the filter of a newer table contains its key,
//   unflushed  if only a memtable has its key: it becomes obsolete with the next flush.
//
// Estimates are derived only from the current tables, so errors do not accumulate and nothing has
// to be persisted across restarts.
//
// An estimate reads the table's sample and the filters of newer tables. A large store therefore
// renews it only when values expire, when slots are dropped, or when enough newer entries have
// arrived in the table's range to replace a noticeable share of it.

import { KvorumError } from '../../../base/errors.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';
import { sumBytes, sumOf } from '../../../base/lists/sums.ts';
import {
  type MaybePromise,
  mapInTurn,
  someInTurn,
  thenOrNow,
} from '../../../base/maybe-promise.ts';
import { KeySpan } from '../engine-key.ts';
import { NEVER } from '../expiry-filter.ts';
import type { MemtableStack } from '../memtable/memtable-stack.ts';
import { hashOfTableKey } from '../sstable/filter.ts';
import type { Table } from '../sstable/table-reader.ts';
import { decodeSample, type SamplePoint } from '../sstable/table-sample.ts';
import { fileOf, isCorruption } from '../storage-errors.ts';
import { engineKeyOf, hasEarlierFormat, StoredSpan, type TableInfo } from '../table-entry.ts';
import type { LiveTable, TableSet } from '../tables/table-set.ts';
import type { TableStore } from '../tables/table-store.ts';
import { bytesWithValuesOf, valueBytesOf } from './compaction-plan.ts';
import { bytesWithin, spanOf } from './key-region.ts';
import type { DeadBytes } from './reclaim-plan.ts';

interface Estimate extends DeadBytes {
  readonly unflushed: number;
  /**
   * The estimate stays valid while `lastSequence` and `flushedSequence` are unchanged and the
   * horizon is before `nextExpiryMs`.
   */
  readonly lastSequence: number;
  readonly flushedSequence: number;
  readonly nextExpiryMs: number;
  /** The lowest number of newer entries in the table's range since the sums were computed. */
  readonly newerEntries: number;
  /** The result of findLastDrop() when the sums were computed. */
  readonly lastDrop: number;
}

type Sums = Omit<Estimate, 'lastSequence' | 'flushedSequence' | 'newerEntries' | 'lastDrop'>;

interface Totals {
  /** The expired and the obsolete bytes. */
  readonly dead: number;
  readonly dropped: number;
  readonly unflushed: number;
}

const NOTHING_DEAD: Sums = {
  dropped: 0,
  expired: 0,
  obsolete: 0,
  unflushed: 0,
  nextExpiryMs: NEVER,
};

/** With at most this many tables, every change renews the estimates. */
const SMALL_STORE_TABLES_MAX = 16;
/** Share of a table that may be replaced before it is estimated again; below the sampling error. */
const UNNOTICED_SHARE = 1 / 32;

export class DeadBytesEstimator {
  readonly #tables: TableStore;
  readonly #memtables: MemtableStack;
  readonly #key = new KeySpan();
  readonly #found = new StoredSpan();
  readonly #estimates = new Map<number, Estimate | 'unsampled'>();
  /**
   * Maps a table number to a sequence such that the table has no entry replaced by a write up to
   * that sequence. Without this map, a filter's false positive would cause the same table to be
   * rewritten endlessly.
   */
  readonly #maskedUpTo = new Map<number, number>();
  /** The table set for which deleted tables were last removed from the maps. */
  #prunedFor: TableSet | undefined;

  constructor(tables: TableStore, memtables: MemtableStack) {
    this.#tables = tables;
    this.#memtables = memtables;
  }

  /** Maps each table number to its estimate. */
  get estimates(): ReadonlyMap<number, DeadBytes | 'unsampled'> {
    return this.#estimates;
  }

  /** Returns the sums of the estimates of all intact tables. */
  totals(): Totals {
    let dead = 0;
    let dropped = 0;
    let unflushed = 0;
    for (const { info } of this.#tables.set.sound) {
      const estimate = this.#estimates.get(info.number);
      if (estimate === undefined || estimate === 'unsampled') continue;
      dead += estimate.expired + estimate.obsolete;
      dropped += estimate.dropped;
      if (estimate.flushedSequence === this.#flushedSequence) unflushed += estimate.unflushed;
    }
    return { dead, dropped, unflushed };
  }

  /** Records that the tables no longer contain any entry that a write up to `sequence` replaced. */
  recordMasked(tables: readonly TableInfo[], sequence: number): void {
    for (const { number } of tables) this.#maskedUpTo.set(number, sequence);
  }

  /** Forgets deleted tables. Returns the numbers of the tables that update() must look at. */
  outdated(horizonMs: number): number[] {
    const { set } = this.#tables;
    if (set !== this.#prunedFor) {
      for (const known of [this.#estimates, this.#maskedUpTo]) {
        for (const number of known.keys()) {
          if (set.find(number)?.isSuspect !== false) known.delete(number);
        }
      }
      this.#prunedFor = set;
    }
    const numbers = set.infos.sound.map(({ number }) => number);
    return numbers.filter((number) => {
      const estimate = this.#estimates.get(number);
      if (estimate === undefined) return true;
      if (estimate === 'unsampled') return false;
      return (
        estimate.nextExpiryMs <= horizonMs ||
        estimate.lastSequence !== this.#memtables.active.lastSequence ||
        estimate.flushedSequence !== this.#flushedSequence
      );
    });
  }

  /**
   * Updates the estimates of the given tables, skipping tables that have been deleted. Returns a
   * promise if samples or filters must be read from the disk. It never rejects.
   */
  update(numbers: readonly number[], horizonMs: number): MaybePromise<unknown> {
    return mapInTurn(numbers, (number) => this.#update(number, horizonMs));
  }

  #update(number: number, horizonMs: number): MaybePromise<void> {
    const { set } = this.#tables;
    const table = set.find(number);
    if (table === undefined || table.isSuspect) return;
    if (hasEarlierFormat(table.info)) {
      this.#estimates.set(number, 'unsampled');
      return;
    }
    const maskedUpTo = this.#maskedUpTo.get(number) ?? 0;
    const newer = set.infos.levels
      .newerOverlapping(table.info)
      .filter(({ sequenceMax }) => sequenceMax > maskedUpTo)
      .map((each) => set.tableOf(each));
    const { lastSequence } = this.#memtables.active;
    const lastDrop = this.#findLastDrop(table.info);
    const asOf = { lastSequence, flushedSequence: this.#flushedSequence, lastDrop };
    const newerEntries = this.#entriesAbove(table.info, newer);
    const known = this.#knownEstimate(table.info);
    const isCurrent = known.nextExpiryMs > horizonMs && known.lastDrop === lastDrop;
    if (isCurrent && this.#isStillValid(table.info, known, newerEntries)) {
      const lowest = Math.min(known.newerEntries, newerEntries);
      this.#estimates.set(number, { ...known, ...asOf, newerEntries: lowest });
      return;
    }
    const record = (sums: Sums) => {
      this.#estimates.set(number, { ...sums, ...asOf, newerEntries });
    };
    // The estimate stays outdated after a failure, so the next pass tries again.
    const fail = (error: unknown) => {
      if (!(error instanceof KvorumError)) throw error;
      if (isCorruption(error)) this.#tables.onDamage?.(fileOf(error));
    };
    try {
      const sums = this.#estimate(table, newer, horizonMs);
      if (!(sums instanceof Promise)) return record(sums);
      set.pin();
      return sums.then(record, fail).finally(() => set.unpin());
    } catch (error) {
      fail(error);
    }
  }

  /** Returns the last estimate, or that of a table without newer entries. */
  #knownEstimate({ number, firstExpiryMs }: TableInfo): Estimate {
    const known = this.#estimates.get(number);
    if (known !== undefined && known !== 'unsampled') return known;
    const asOf = { lastSequence: 0, flushedSequence: 0, newerEntries: 0, lastDrop: 0 };
    return { ...NOTHING_DEAD, ...asOf, nextExpiryMs: firstExpiryMs as number };
  }

  /** Returns the sequence of the last drop that the table has not applied, or 0. */
  #findLastDrop(info: TableInfo): number {
    const sequence = this.#tables.drops.visible.findLastIn(spanOf(info));
    return sequence > info.droppedUpTo ? sequence : 0;
  }

  /** Whether the writes since the estimate cannot have changed it much. */
  #isStillValid(info: TableInfo, known: Estimate, newerEntries: number): boolean {
    if (this.#tables.set.sound.length <= SMALL_STORE_TABLES_MAX) return false;
    if (known.unflushed > 0 && known.flushedSequence !== this.#flushedSequence) return false;
    return replaceableShareOf(info, newerEntries - known.newerEntries) < UNNOTICED_SHARE;
  }

  /** Estimates the entries in the table's range, assuming an even spread over the slots. */
  #entriesAbove(info: TableInfo, newer: readonly LiveTable[]): number {
    const span = spanOf(info);
    const slotsShare = Math.min(1, (span.to - span.from) / SLOT_COUNT);
    let entries = 0;
    for (const memtable of this.#memtables.newestFirst()) entries += slotsShare * memtable.entries;
    for (const { info: each } of newer) {
      entries += (each.entries * bytesWithin(each, span)) / each.bytes;
    }
    return entries;
  }

  get #flushedSequence(): number {
    return this.#tables.manifest.flushedSequence;
  }

  #estimate(
    { content, info }: LiveTable,
    newer: readonly LiveTable[],
    horizonMs: number,
  ): MaybePromise<Sums> {
    const nextExpiryMs = info.firstExpiryMs as number;
    if (this.#tables.isDropped(info))
      return { ...NOTHING_DEAD, dropped: bytesWithValuesOf([info]) };
    const isUnchanged =
      this.#findLastDrop(info) === 0 &&
      newer.length === 0 &&
      this.#memtables.newestFirst().every(({ isEmpty }) => isEmpty);
    if (isUnchanged && nextExpiryMs > horizonMs) return { ...NOTHING_DEAD, nextExpiryMs };
    return thenOrNow((content as Table).readSample(), (sample) => {
      const { visible } = this.#tables.drops;
      const isDropped = ({ key }: SamplePoint) => visible.hides(key, info.droppedUpTo);
      const all = decodeSample(sample);
      const dropped = sumBytes(all.filter(isDropped));
      const points = all.filter((point) => !isDropped(point));
      const obsolete = mapInTurn(points, ({ key }) => {
        const hash = hashOfTableKey(key);
        return someInTurn(
          newer,
          (each) => each.covers(key) && (each.content as Table).mayHave(hash),
        );
      });
      return thenOrNow(obsolete, (isObsolete) => {
        return { ...this.#sum(points, isObsolete, horizonMs), dropped };
      });
    });
  }

  #sum(points: readonly SamplePoint[], isObsolete: readonly boolean[], horizonMs: number): Sums {
    const memtables = this.#memtables.newestFirst();
    const sums = { ...NOTHING_DEAD };
    for (const [index, { key, bytes, expiringBytes, expiresAt }] of points.entries()) {
      const expired = expiresAt <= horizonMs ? expiringBytes : 0;
      if (expiresAt > horizonMs) sums.nextExpiryMs = Math.min(sums.nextExpiryMs, expiresAt);
      sums.expired += expired;
      const span = this.#key.of(engineKeyOf(key));
      if (isObsolete[index]) {
        sums.obsolete += bytes - expired;
      } else if (memtables.some((memtable) => memtable.peek(span, this.#found) !== undefined)) {
        sums.unflushed += bytes - expired;
      }
    }
    return sums;
  }
}

/** Estimates the share of a table's bytes that `entries` newer entries replace, at worst. */
function replaceableShareOf(info: TableInfo, entries: number): number {
  const values = sumOf(info.values, (use) => use.values);
  const valueBytes = valueBytesOf([info]);
  const ofValues = values === 0 ? 0 : valueBytes * Math.min(1, entries / values);
  return (ofValues + (info.bytes * entries) / info.entries) / (info.bytes + valueBytes);
}
