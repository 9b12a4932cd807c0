// Reports expired keys. The first live primary reports each key once, and only while there is a
// listener. Nothing is written when a key expires, so expiry has to be polled. For each slot, this
// file tracks when the next key expires, and then reads the keys that the slot's index lists for
// that time (dead-slots.ts). If the index is incomplete, as after startup, it reads the
// subranges of the slot that are due (expiry-schedule.ts).
//
// Client-side caching needs the expiry of every local copy, so that no expiry is missed when the
// leader changes. While client caches are listening, a node also reads the slots that it does not
// lead.
//
// An expired key that is overwritten or erased before its slot is read is reported at the time of
// that write.

import { ByteReader } from '../../../../base/bytes.ts';
import { KvorumError } from '../../../../base/errors.ts';
import { hasExpired } from '../../../../base/expiry.ts';
import type { Timer } from '../../../../base/host/host.ts';
import { type KeyspaceNumber, SLOT_COUNT } from '../../../../base/ids.ts';
import { KeySpan } from '../../../../parts/storage/engine.ts';
import { readVersion } from '../../../causality/object-format.ts';
import { type Rank, rankOf } from '../../../causality/rank.ts';
import type { ObjectVersion } from '../../../causality/siblings.ts';
import { STUB_EXPIRY } from '../../../causality/stub.ts';
import type { KeyAt, SlotAt } from '../../../protocol/addressing.ts';
import type { BaseContext } from '../base-context.ts';
import { DYING_MARK } from '../entry-marks.ts';
import { deadFrom } from '../purge-watermarks.ts';
import type { DeadSlots, SlotIndex } from './dead-slots.ts';
import { ExpirySchedule } from './expiry-schedule.ts';

export type ExpiryListener = (keyspace: KeyspaceNumber, key: Buffer, rank: Rank) => void;
export type CopyExpiryListener = (
  keyspace: KeyspaceNumber,
  key: Buffer,
  expiredAtMs: number,
) => void;

interface WatchedSlot extends SlotAt {
  /** A lower bound for the next expiry in the slot, in Unix milliseconds. */
  nextMs: number;
  /** All keys that expired up to this time have been reported. */
  reportedUntilMs: number;
  /** The value of `nextMs` before the current read of the slot began; undefined between reads. */
  dueMs?: number;
  /**
   * The keys that have already been reported during the current read of the slot; undefined between
   * reads.
   */
  reported: Set<string> | undefined;
  /** The current scan has reported all keys up to `key` that expired up to `untilMs`. */
  scanned?: { readonly key: Buffer; readonly untilMs: number };
  /** Exists once the slot has been scanned. */
  schedule?: ExpirySchedule;
  /** The current read of the slot. */
  reading?: Promise<void> | undefined;
}

/** Interval between expiry checks, the same as in Redis. */
const CHECK_INTERVAL_MS = 100;
/** Number of keys that are read before other work has its turn. */
const STEP_KEYS = 500;
/** Delay before a slot is read again after a read error. */
const RETRY_MS = 10_000;

export class ExpiryNotifier {
  readonly #context: BaseContext;
  readonly #dead: DeadSlots;
  readonly #slots = new Map<number, WatchedSlot>();
  #listener: ExpiryListener | undefined;
  #copyListener: CopyExpiryListener | undefined;
  #timer: Timer | undefined;

  constructor(context: BaseContext, dead: DeadSlots) {
    this.#context = context;
    this.#dead = dead;
  }

  /** Sets the listener for keys that expire in slots that this node leads; undefined removes it. */
  setListener(listener: ExpiryListener | undefined): void {
    this.#listen(listener, this.#copyListener);
  }

  /**
   * Sets the listener for every local copy that expires, regardless of which node leads its slot.
   */
  setCopyListener(copyListener: CopyExpiryListener | undefined): void {
    this.#listen(this.#listener, copyListener);
  }

  /** The time up to which all expired keys have been published. */
  get publishedUntilMs(): number {
    let untilMs = Number.POSITIVE_INFINITY;
    for (const {
      dueMs = Number.POSITIVE_INFINITY,
      nextMs,
      reportedUntilMs,
    } of this.#slots.values()) {
      untilMs = Math.min(untilMs, Math.max(reportedUntilMs, Math.min(dueMs, nextMs) - 1));
    }
    return untilMs;
  }

  /**
   * Reports the keys that have expired in a slot, without waiting for the next check. `slotId` is
   * its number among the slots of all keyspaces. Returns undefined if nothing is due.
   */
  reportDue(slotId: number): Promise<void> | undefined {
    const slot = this.#listener && this.#slots.get(slotId);
    if (slot?.reading !== undefined) return slot.reading.then(() => this.reportDue(slotId));
    if (slot === undefined || slot.nextMs > this.#context.view.wallMs()) return undefined;
    return this.#leads(slot) ? this.#readOnce(slot) : undefined;
  }

  /** Whether this node is about to report a key that expires within this time. */
  expectsExpiry(withinMs: number): boolean {
    if (this.#listener === undefined) return false;
    const untilMs = this.#context.view.wallMs() + withinMs;
    return this.#slots.values().some((slot) => slot.nextMs <= untilMs && this.#leads(slot));
  }

  get #isOn(): boolean {
    return this.#listener !== undefined || this.#copyListener !== undefined;
  }

  #listen(
    listener: ExpiryListener | undefined,
    copyListener: CopyExpiryListener | undefined,
  ): void {
    const wasOn = this.#isOn;
    this.#listener = listener;
    this.#copyListener = copyListener;
    if (!this.#isOn) this.close();
    else if (!wasOn) {
      const nowMs = this.#context.view.wallMs();
      for (const slot of this.#dead.all()) this.#watch(slot, 0, nowMs);
      this.#scheduleCheck(CHECK_INTERVAL_MS);
    }
  }

  close(): void {
    this.#listener = undefined;
    this.#copyListener = undefined;
    this.#timer?.cancel();
    this.#slots.clear();
  }

  /** Records a change to a local copy. */
  note(at: KeyAt | KeySpan, before: ObjectVersion, after: ObjectVersion): void {
    if (!this.#isOn) return;
    const oldExpiryMs = deadFrom(before);
    const newExpiryMs = deadFrom(after);
    const nowMs = this.#context.view.wallMs();
    if (hasExpired(oldExpiryMs, nowMs)) {
      const slot = this.#slots.get(numberOf(at));
      if (slot !== undefined) this.#reportOnce(slot, keyOf(at), before);
    }
    if (newExpiryMs > STUB_EXPIRY && newExpiryMs !== Number.POSITIVE_INFINITY) {
      // The key may already have expired by the time it is stored.
      this.#watch(at, newExpiryMs, Math.min(nowMs, newExpiryMs - 1));
      this.#slots.get(numberOf(at))?.schedule?.note(keyOf(at), newExpiryMs);
    }
  }

  /** Records that a slot has received keys in a table, of which the first dies at `fromMs`. */
  noteUnindexed(at: SlotAt, fromMs: number): void {
    if (!this.#isOn) return;
    this.#watch(at, fromMs, this.#context.view.wallMs());
    (this.#slots.get(numberOf(at)) as WatchedSlot).schedule = undefined;
  }

  #watch({ keyspace, slot }: SlotAt, nextMs: number, reportedUntilMs: number): void {
    const number = numberOf({ keyspace, slot });
    const known = this.#slots.get(number);
    if (known !== undefined) known.nextMs = Math.min(known.nextMs, nextMs);
    else this.#slots.set(number, { keyspace, slot, nextMs, reportedUntilMs, reported: undefined });
  }

  #reportOnce(slot: WatchedSlot, key: Buffer, version: ObjectVersion): void {
    const expiredAtMs = deadFrom(version);
    if (expiredAtMs <= slot.reportedUntilMs) return;
    const { scanned } = slot;
    if (scanned && expiredAtMs <= scanned.untilMs && key.compare(scanned.key) <= 0) return;
    const name = key.toString('latin1');
    if (slot.reported?.has(name)) return;
    slot.reported?.add(name);
    if (this.#leads(slot)) this.#listener?.(slot.keyspace, key, rankOf(version, 'read'));
    this.#copyListener?.(slot.keyspace, key, expiredAtMs);
  }

  #leads({ keyspace: number, slot }: SlotAt): boolean {
    const { view } = this.#context;
    const isConfigured = view.keyspaces.some((keyspace) => keyspace.number === number);
    return isConfigured && view.firstLivePrimary(view.keyspace(number), slot) === view.self;
  }

  #scheduleCheck(ms: number): void {
    this.#timer?.cancel();
    this.#timer = this.#context.clock.after(ms, () => this.#check());
  }

  async #check(): Promise<void> {
    const { view } = this.#context;
    for (const slot of this.#slots.values()) {
      if (slot.nextMs > view.wallMs()) continue;
      if (this.#copyListener !== undefined || this.#leads(slot)) {
        await this.#readOnce(slot);
        await this.#context.budget.turn('expiry');
      }
      // The first live primary reports the expiries, so this node skips them.
      else slot.reportedUntilMs = view.wallMs();
      if (!this.#isOn) return;
    }
    this.#scheduleCheck(CHECK_INTERVAL_MS);
  }

  #readOnce(slot: WatchedSlot): Promise<void> {
    slot.reading ??= this.#read(slot).finally(() => {
      slot.reading = undefined;
    });
    return slot.reading;
  }

  async #read(slot: WatchedSlot): Promise<void> {
    // Keys that are being erased are missing from the index. They are reported when they are
    // erased.
    if (this.#dead.at(slot)?.isErasing) return;
    const untilMs = this.#context.view.wallMs();
    slot.dueMs = slot.nextMs;
    slot.nextMs = Number.POSITIVE_INFINITY;
    slot.reported = new Set();
    try {
      const index = this.#dead.at(slot)?.index;
      if (index === undefined || index.unindexedFromMs <= untilMs) await this.#scan(slot, untilMs);
      else await this.#readIndexed(slot, index, untilMs);
      slot.reportedUntilMs = untilMs;
    } catch (error) {
      // Either the disk is corrupt, which is reported elsewhere, or the node is shutting down.
      if (!(error instanceof KvorumError)) throw error;
      slot.nextMs = Math.min(slot.nextMs, untilMs + RETRY_MS);
    }
    slot.reported = undefined;
    slot.scanned = undefined;
    slot.dueMs = undefined;
    if (slot.nextMs === Number.POSITIVE_INFINITY) this.#slots.delete(numberOf(slot));
  }

  async #scan(slot: WatchedSlot, untilMs: number): Promise<void> {
    const wanted = { marks: DYING_MARK, isPrefixEnough: true };
    const schedule = (slot.schedule ??= new ExpirySchedule(this.#context, slot, wanted));
    await schedule.readDue(untilMs, (entries) => {
      for (const { key, value } of entries) {
        const version = readVersion(new ByteReader(value));
        const endMs = deadFrom(version);
        if (endMs > untilMs) schedule.note(key, endMs);
        else this.#reportOnce(slot, key, version);
        // The position stands for the key, so that the set does not grow with the slot.
        slot.scanned = { key, untilMs };
        if (slot.reported?.size) slot.reported.delete(key.toString('latin1'));
      }
    });
    slot.nextMs = Math.min(slot.nextMs, schedule.nextMs);
  }

  async #readIndexed(slot: WatchedSlot, index: SlotIndex, untilMs: number): Promise<void> {
    const { budget, engine } = this.#context;
    const { keys, nextMs } = index.keys.between(slot.reportedUntilMs, untilMs);
    slot.nextMs = Math.min(slot.nextMs, nextMs, index.unindexedFromMs);
    let count = 0;
    for (const key of keys) {
      count += 1;
      if (count % STEP_KEYS === 0) await budget.turn('expiry');
      const stored = await engine.get({ keyspace: slot.keyspace, slot: slot.slot, key });
      if (stored === undefined) continue;
      const version = readVersion(new ByteReader(stored.value));
      const endMs = deadFrom(version);
      if (endMs > untilMs) slot.nextMs = Math.min(slot.nextMs, endMs);
      else this.#reportOnce(slot, key, version);
    }
  }
}

function keyOf(at: KeyAt | KeySpan): Buffer {
  return at instanceof KeySpan ? at.view() : at.key;
}

function numberOf({ keyspace, slot }: SlotAt): number {
  return keyspace * SLOT_COUNT + slot;
}
