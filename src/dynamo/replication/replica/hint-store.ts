// Stores this node's hints for hinted handoff: records of which other nodes are missing a copy that
// this node has. The hints are in the storage engine, and the counts per target are also in memory.
//
// A hint is written in the same batch as its copy, or later, and under the key lock. Otherwise a
// power failure could leave a hint without its copy.
//
// Hints are limited per target, by size and by age. If a target is down for longer or misses more
// writes, no further hints are accepted for it, and anti-entropy repairs it.
//
// Hints for a keyspace that was removed from the configuration stay on disk but are ignored, like
// its keys, because no node could accept them and they must not prevent this node from leaving.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), section 4.6.

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Clock } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type { Entry, ScanRange } from '../../../parts/storage/engine.ts';
import type {
  NodeEngine,
  RecordKey,
  RecordPut,
  RecordRemoval,
} from '../../local-data/node-engine.ts';
import { readableEntries } from '../../local-data/readable-entries.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import { HINTS_KEYSPACE } from '../../protocol/keyspace.ts';
import type { BaseContext } from './base-context.ts';

export interface HintLimits {
  /** Maximum size of the hints for one target, in bytes, without the copies that they refer to. */
  readonly bytesMax: number;
  /** Maximum time in milliseconds for which new hints are stored for an unreachable target. */
  readonly windowMs: number;
}

export const HINT_LIMITS: HintLimits = { bytesMax: 64 * 1024 ** 2, windowMs: 24 * 3_600_000 };

/**
 * A small scan portion suffices, because the first hint in a slot nearly always shows whether the
 * slot has any.
 */
const SCAN_LIMITS = { entriesMax: 16, bytesMax: 4 * 1024 };

/** The hints for one target. */
export interface PendingHints {
  count: number;
  bytes: number;
  /** The time at which the oldest hint was written, in Unix milliseconds. */
  sinceMs: number;
  /**
   * The time of the oldest hint on the monotonic clock, which is used to measure the hint window.
   */
  monotonicSinceMs: number;
}

/** The writes that a target has missed and for which no hint could be stored. */
export interface DroppedHints {
  /** The times of the first and the last such write, in Unix milliseconds. */
  readonly sinceMs: number;
  readonly lastMs: number;
  /** Like `sinceMs`, but the earliest possible time. It is -Infinity if no bound is known. */
  readonly earliestMs: number;
}

export interface HintCounters {
  kept: number;
  delivered: number;
  /** Number of hints rejected because of a limit. Anti-entropy repairs their keys. */
  refused: number;
}

/** A hint that is needed, and whether the engine already has it. */
export interface NeededHint {
  readonly hint: Hint;
  /** Sequence number of the write that stored the hint; 0 if it is not stored yet. */
  readonly sequence: number;
}

interface HintStoreDependencies extends Pick<BaseContext, 'clock' | 'engine'> {
  readonly view: Pick<BaseContext['view'], 'keyspaces'>;
}

export class HintStore {
  readonly counters: HintCounters = { kept: 0, delivered: 0, refused: 0 };
  readonly #engine: NodeEngine;
  readonly #clock: Clock;
  readonly #view: HintStoreDependencies['view'];
  readonly #limits: HintLimits;
  #pending = new Map<number, PendingHints>();
  readonly #dropped = new Map<number, DroppedHints>();
  /**
   * The slots that were unreadable when the hints were counted. Their hints may be missing from the
   * counts.
   */
  #uncounted: ReadonlySet<Slot> = new Set();
  /** Number of changes to the counts, with which load() detects concurrent updates. */
  #changes = 0;
  /** Maps each hint that is being delivered to whether a further write has relied on it since. */
  readonly #deliveries = new Map<string, boolean>();
  /** Maps a target's node number to the number of hints delivered to it. */
  readonly #deliveredTo = new Map<number, number>();
  /** For each target, the Unix time before which anti-entropy has brought it all writes. */
  readonly #repairedMs = new Map<number, number>();
  /** For each target of a running pass, the Unix time of the oldest write hinted during it. */
  readonly #hintedInPassMs = new Map<number, number>();
  /** The missed writes whose hints are about to be stored, with their monotonic times. */
  readonly #unstored = new Set<{ readonly target: number; readonly sinceMs: number }>();

  constructor({ clock, engine, view }: HintStoreDependencies, limits: HintLimits = HINT_LIMITS) {
    this.#engine = engine;
    this.#clock = clock;
    this.#view = view;
    this.#limits = limits;
  }

  /** Maps a target's node number to its pending hints. Targets without hints are omitted. */
  get pending(): ReadonlyMap<number, PendingHints> {
    return this.#pending;
  }

  /** Maps a target's node number to the writes that only anti-entropy can bring to it. */
  get dropped(): ReadonlyMap<number, DroppedHints> {
    return this.#dropped;
  }

  /**
   * Records that the target has missed a write of this age, and that no hint says so. If the age is
   * an estimate, the write may be as old as `ageMsMax`.
   */
  recordDropped(target: number, ageMs = 0, { ageMsMax } = { ageMsMax: ageMs }): void {
    const lastMs = this.#clock.wallMs();
    const known = this.#dropped.get(target);
    const sinceMs = Math.min(lastMs - ageMs, known?.sinceMs ?? lastMs);
    const earliestMs = Math.min(lastMs - ageMsMax, known?.earliestMs ?? lastMs);
    this.#dropped.set(target, { sinceMs, lastMs, earliestMs });
  }

  /** Records that the target has all writes of this node from before this Unix time. */
  recordRepaired(target: number, inSyncMs: number): void {
    if (inSyncMs > (this.#dropped.get(target)?.lastMs ?? 0)) this.#dropped.delete(target);
    this.#repairedMs.set(target, inSyncMs);
  }

  /** Returns the time that recordRepaired() has got for the target, or 0. */
  findRepairedMs(target: number): number {
    return this.#repairedMs.get(target) ?? 0;
  }

  /** Records that hints for writes of this age are being stored, until the result is called. */
  beginStoring(target: number, ageMs: number): () => void {
    const writes = { target, sinceMs: this.#clock.monotonicMs() - ageMs };
    this.#unstored.add(writes);
    return () => this.#unstored.delete(writes);
  }

  /** Returns the monotonic time of the oldest write whose hint is being stored, or Infinity. */
  findOldestUnstoredMs(target: number): number {
    let oldestMs = Number.POSITIVE_INFINITY;
    for (const writes of this.#unstored) {
      if (writes.target === target) oldestMs = Math.min(oldestMs, writes.sinceMs);
    }
    return oldestMs;
  }

  /** Whether the store is known to contain no hints. */
  get isEmpty(): boolean {
    return this.#pending.size === 0 && this.#uncounted.size === 0;
  }

  /**
   * Counts the stored hints. Must be called before any other method. If hints are added or removed
   * concurrently, the counts are left unchanged.
   */
  async load(): Promise<void> {
    const changes = this.#changes;
    const pending = new Map<number, PendingHints>();
    const unreadable = new Set<Slot>();
    for await (const hint of this.all(unreadable)) count(pending, hint, this.#clock);
    if (this.#changes !== changes) return;
    this.#pending = pending;
    this.#uncounted = unreadable;
    // The process that stored so many hints may have dropped further ones.
    const { bytesMax, windowMs } = this.#limits;
    for (const [target, { bytes, count, sinceMs }] of pending) {
      const ageMs = this.#clock.wallMs() - sinceMs;
      const isFull = bytes + (2 * bytes) / count > bytesMax;
      if (isFull || ageMs >= windowMs) this.recordDropped(target, ageMs);
    }
  }

  /**
   * Whether another load() may find more hints, because a read failed although no file is corrupt.
   */
  get mayLoadMore(): boolean {
    if (this.#uncounted.size === 0) return false;
    return !this.#engine.damagedSlots(HINTS_KEYSPACE).isSupersetOf(this.#uncounted);
  }

  /** Yields all stored hints. Slots that cannot be read are skipped and added to `unreadable`. */
  async *all(unreadable?: Set<Slot>): AsyncGenerator<Hint> {
    for await (const entry of readableEntries(this.#engine, HINTS_KEYSPACE, unreadable)) {
      const hint = readHint(entry);
      if (this.#isKnown(hint)) yield hint;
    }
  }

  #isKnown({ at }: Hint): boolean {
    return this.#view.keyspaces.some(({ number }) => number === at.keyspace);
  }

  /** Resets the counts after all hints were dropped. */
  forget(): void {
    this.#changes += 1;
    this.#pending.clear();
    this.#uncounted = new Set();
  }

  /** Whether there may be a hint for a key of the slot. */
  async mayHaveHints(slot: Slot): Promise<boolean> {
    if (this.#uncounted.has(slot)) return true;
    if (this.#pending.size === 0) return false;
    let range: ScanRange | undefined = { keyspace: HINTS_KEYSPACE, fromSlot: slot, toSlot: slot };
    while (range !== undefined) {
      const portion = await this.#engine.scan(range, SCAN_LIMITS);
      if (portion.entries.some((entry) => this.#isKnown(readHint(entry)))) return true;
      // The scan would pass over all delivered hints of the slot that are not compacted yet. The
      // count is the last resort: it is too low if a hint was dropped during its delivery.
      if (portion.entries.length === 0 && portion.next !== undefined) {
        return this.#engine.countOf(HINTS_KEYSPACE, slot) !== 0;
      }
      range = portion.next;
    }
    return false;
  }

  /**
   * Returns the hint that records that `target` is missing the key. If the hint is not stored yet,
   * the caller must write it and then call recordStored(). Throws or rejects with HINTS_FULL. The
   * caller must hold the key lock. `ageMs` is the time since the write that the target has missed.
   */
  hintFor(target: number, at: KeyAt, ageMs = 0): MaybePromise<NeededHint> {
    return thenOrNow(this.sequenceOf(target, at), (sequence) => {
      const hint = { target, at, sinceMs: this.#clock.wallMs() - Math.round(ageMs) };
      if (hint.sinceMs < (this.#hintedInPassMs.get(target) ?? 0)) {
        this.#hintedInPassMs.set(target, hint.sinceMs);
      }
      if (sequence === 0) this.#checkLimits(hint);
      else if (this.#deliveries.size > 0 && this.#deliveries.has(nameOf(hint))) {
        this.#deliveries.set(nameOf(hint), true);
      }
      return { hint, sequence };
    });
  }

  /** Begins to track whether writes rely on the hint. The caller must hold the key lock. */
  beginDelivery(hint: Hint): void {
    this.#deliveries.set(nameOf(hint), false);
  }

  isBeingDelivered(hint: Hint): boolean {
    return this.#deliveries.has(nameOf(hint));
  }

  /** Whether the hint may stand for a write after beginDelivery(). */
  isRenewed(hint: Hint): boolean {
    return this.#deliveries.get(nameOf(hint)) !== false;
  }

  endDelivery(hint: Hint): void {
    this.#deliveries.delete(nameOf(hint));
  }

  /** Sequence number of the write that stored the hint; 0 if there is none. */
  sequenceOf(target: number, at: KeyAt): MaybePromise<number> {
    return thenOrNow(this.#engine.get(hintKeyOf(target, at)), (stored) => stored?.sequence ?? 0);
  }

  /** Returns the stored hint, if there is any. */
  async find(target: number, at: KeyAt): Promise<Hint | undefined> {
    const stored = await this.#engine.get(hintKeyOf(target, at));
    return stored && { target, at, sinceMs: new ByteReader(stored.value).varint() };
  }

  deliveredTo(target: number): number {
    return this.#deliveredTo.get(target) ?? 0;
  }

  /** Makes recordOldest() respect the old writes that are hinted behind the back of a pass. */
  beginPass(target: number): void {
    this.#hintedInPassMs.set(target, Number.POSITIVE_INFINITY);
  }

  /** Records that a pass has delivered all hints that it has found from before this Unix time. */
  recordOldest(target: number, deliveredMs: number): void {
    const sinceMs = Math.min(deliveredMs, this.#hintedInPassMs.get(target) ?? deliveredMs);
    this.#hintedInPassMs.delete(target);
    const pending = this.#pending.get(target);
    if (pending === undefined || sinceMs <= pending.sinceMs) return;
    const ageMs = Math.max(0, this.#clock.wallMs() - sinceMs);
    pending.sinceMs = sinceMs;
    pending.monotonicSinceMs = this.#clock.monotonicMs() - ageMs;
  }

  /** Counts a hint that was written. */
  recordStored(hint: Hint): void {
    this.counters.kept += 1;
    this.#changes += 1;
    count(this.#pending, hint, this.#clock);
  }

  /** Counts a hint that was removed, because its target has the copy. */
  recordDelivered({ target, at }: Hint): void {
    this.counters.delivered += 1;
    this.#deliveredTo.set(target, this.deliveredTo(target) + 1);
    this.#changes += 1;
    const pending = this.#pending.get(target);
    if (pending === undefined) return;
    pending.count -= 1;
    pending.bytes -= hintBytes(at);
    if (pending.count === 0) this.#pending.delete(target);
  }

  #checkLimits({ target, at }: Hint): void {
    const pending = this.#pending.get(target);
    if (pending === undefined) return;
    const { bytesMax, windowMs } = this.#limits;
    const isOverSizeLimit = pending.bytes + hintBytes(at) > bytesMax;
    if (!isOverSizeLimit && this.#clock.monotonicMs() - pending.monotonicSinceMs < windowMs) return;
    this.counters.refused += 1;
    const why = isOverSizeLimit
      ? `its hints already use ${pending.bytes} bytes`
      : 'it has been unreachable for too long';
    const fix = 'Bring the node back up; anti-entropy will repair the writes that have no hints.';
    throw new KvorumError(
      'HINTS_FULL',
      `cannot store more hints for node number ${target}: ${why}`,
      fix,
    );
  }
}

function count(all: Map<number, PendingHints>, { target, at, sinceMs }: Hint, clock: Clock): void {
  // Only the wall clock can tell the age of a hint from before a restart.
  const monotonicSinceMs = clock.monotonicMs() - Math.max(0, clock.wallMs() - sinceMs);
  const pending = all.getOrInsert(target, { count: 0, bytes: 0, sinceMs, monotonicSinceMs });
  pending.count += 1;
  pending.bytes += hintBytes(at);
  pending.sinceMs = Math.min(pending.sinceMs, sinceMs);
  pending.monotonicSinceMs = Math.min(pending.monotonicSinceMs, monotonicSinceMs);
}

/**
 * Records that the node `target` is missing this node's version of a key. A hint contains no value,
 * because the current copy is sent on delivery.
 *
 *   keyspace 254, slot of the key;  key:   u32 target | u8 keyspace | the key itself
 *                                   value: varint sinceMs
 */
export interface Hint {
  /** The node number of the target, as used in dots. */
  readonly target: number;
  readonly at: KeyAt;
  /** The time of the missed write, in Unix milliseconds on this node's clock. */
  readonly sinceMs: number;
}

export function hintKeyOf(target: number, { keyspace, slot, key }: KeyAt): RecordKey {
  const w = new ByteWriter(key.length + 8);
  w.u32(target);
  w.u8(keyspace);
  w.raw(key);
  return { keyspace: HINTS_KEYSPACE, slot, key: w.view() };
}

function nameOf({ target, at }: Hint): string {
  return hintKeyOf(target, at).key.toString('latin1');
}

export function hintPut(hint: Hint): RecordPut {
  const w = new ByteWriter(8);
  w.varint(hint.sinceMs);
  return { ...hintKeyOf(hint.target, hint.at), kind: 'put', value: w.view(), growth: 1 };
}

export function hintRemoval({ target, at }: Hint): RecordRemoval {
  return { ...hintKeyOf(target, at), kind: 'removal', growth: -1 };
}

/** Decodes a stored hint. The returned key is a view of the entry's key. Throws BAD_BYTES. */
export function readHint({ slot, key, value }: Entry): Hint {
  const r = new ByteReader(key);
  const target = r.u32();
  const keyspace = r.u8() as KeyspaceNumber;
  const at = { keyspace, slot, key: r.raw(r.left) };
  return { target, at, sinceMs: new ByteReader(value).varint() };
}

/** Returns the size that a hint counts towards its target's limit, excluding the copy. */
export function hintBytes({ key }: KeyAt): number {
  return key.length + 16;
}
