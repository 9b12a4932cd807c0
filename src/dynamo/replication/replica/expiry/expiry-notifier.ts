// Reports the expiries of this node's copies (expiry-reporters.ts), but only while there is a
// listener. Nothing is written when a key expires, so expiry has to be polled. For each slot, this
// file tracks when the next key expires, and then reads the keys that the slot's index lists for
// that time (dead-slots.ts). If the index is incomplete, as after startup, it reads the
// subranges of the slot that are due (expiry-schedule.ts).
//
// Client-side caching needs the expiry of every local copy. While client caches are listening, a
// node also reads the slots for which it does not report.
//
// An expired key that is overwritten or erased before its slot is read is reported at the time of
// that write, unless the write was made while the key was live.

import { assert } from '../../../../base/assert.ts';
import { ByteReader } from '../../../../base/bytes.ts';
import { KvorumError } from '../../../../base/errors.ts';
import { hasExpired } from '../../../../base/expiry.ts';
import type { Timer } from '../../../../base/host/host.ts';
import { fromSlotIndex, type KeyspaceNumber, toSlotIndex } from '../../../../base/ids.ts';
import { KeySpan } from '../../../../parts/storage/engine.ts';
import { millisOf } from '../../../causality/hybrid-clock.ts';
import { decodeObject, isCountedFormat, readVersion } from '../../../causality/object-format.ts';
import type { PlainObject } from '../../../causality/plain-object.ts';
import { LOG } from '../../../causality/position.ts';
import { rankOf } from '../../../causality/rank.ts';
import { deadFrom, latestOf, type ObjectVersion } from '../../../causality/siblings.ts';
import { STUB_EXPIRY } from '../../../causality/stub.ts';
import { DYING_MARK } from '../../../local-data/entry-marks.ts';
import type { KeyAt, SlotAt } from '../../../protocol/addressing.ts';
import type { Expiry } from '../../../protocol/expiry.ts';
import type { BaseContext } from '../base-context.ts';
import type { RebuildState } from '../recovery/rebuild-state.ts';
import type { DeadSlots, SlotIndex } from './dead-slots.ts';
import { ExpiryReporters } from './expiry-reporters.ts';
import { ExpirySchedule } from './expiry-schedule.ts';
import { type ReplicaMarks, UndecidedExpiries } from './undecided-expiries.ts';

/** The key's buffer is valid only during the call. */
export type ExpiryListener = (expiry: Expiry) => void;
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
  /** The expiries that the current read of the slot must skip; undefined between reads. */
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
/**
 * A copy that arrives after its expiry is reported within this time, in which the nodes of
 * subscribers still know the reports of the other replicas.
 */
const LATE_MS_MAX = 20_000;
/** A copy that the fast path finds live may expire before it is overwritten. */
const WRITE_MS_MAX = 50;

export class ExpiryNotifier {
  readonly #context: BaseContext;
  readonly #dead: DeadSlots;
  readonly #slots = new Map<number, WatchedSlot>();
  #listener: ExpiryListener | undefined;
  #copyListener: CopyExpiryListener | undefined;
  #timer: Timer | undefined;
  #started:
    | { readonly reporters: ExpiryReporters; readonly undecided: UndecidedExpiries }
    | undefined;

  constructor(context: BaseContext, dead: DeadSlots) {
    this.#context = context;
    this.#dead = dead;
  }

  /** Must be called before a listener is set. */
  start(replica: ReplicaMarks, rebuild: Pick<RebuildState, 'isRebuilding'>): void {
    this.#started = {
      reporters: new ExpiryReporters(this.#context.view, rebuild),
      undecided: new UndecidedExpiries(this.#context, replica, (expiry) => this.#report(expiry)),
    };
  }

  /** Sets the listener for the expiries that this node reports; undefined removes it. */
  setListener(listener: ExpiryListener | undefined): void {
    this.#listen(listener, this.#copyListener);
  }

  /** Sets the listener for every local copy that expires, whether this node reports it or not. */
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
    if (this.#listener === undefined) return undefined;
    const slot = this.#slots.get(slotId);
    if (slot?.reading !== undefined) return slot.reading.then(() => this.reportDue(slotId));
    const whenDecided = () => this.#undecided.whenDecided(fromSlotIndex(slotId));
    const isDue = slot !== undefined && slot.nextMs <= this.#context.view.wallMs();
    if (!isDue || !this.#reporters.includesSelf(slot)) return whenDecided();
    return this.#readOnce(slot).then(whenDecided);
  }

  /** Whether this node is about to report a key that expires within this time. */
  expectsExpiry(withinMs: number): boolean {
    return this.#listDueSlots(withinMs).some((at) => this.#reporters.includesSelf(at));
  }

  /** Whether an expiry within this time would have too few reports without this node. */
  isNeededWithin(withinMs: number): boolean {
    return this.#listDueSlots(withinMs).some((at) => this.#reporters.needsSelf(at));
  }

  countsReportOf(slotId: number, reporter: number): boolean {
    return this.#reporters.countsReportOf(fromSlotIndex(slotId), reporter);
  }

  /** Returns how many replicas must report an expiry in the slot. */
  countNeededReports(slotId: number): number {
    return this.#reporters.countNeededReports(fromSlotIndex(slotId));
  }

  /** Whether note() needs the decoded object of a copy, which it does for the rank of an expiry. */
  needsDecoded({ expiresAt, hasOrigins }: PlainObject): boolean {
    if (this.#listener === undefined || !hasOrigins) return false;
    return hasExpired(expiresAt, this.#context.view.wallMs() + WRITE_MS_MAX);
  }

  *#listDueSlots(withinMs: number): Generator<SlotAt, void> {
    if (this.#listener === undefined) return;
    yield* this.#undecided.list();
    const untilMs = this.#context.view.wallMs() + withinMs;
    for (const slot of this.#slots.values()) if (slot.nextMs <= untilMs) yield slot;
  }

  get #reporters(): ExpiryReporters {
    assert(this.#started !== undefined, 'the notifier has been started');
    return this.#started.reporters;
  }

  get #undecided(): UndecidedExpiries {
    assert(this.#started !== undefined, 'the notifier has been started');
    return this.#started.undecided;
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
      this.#scheduleCheck();
    }
  }

  close(): void {
    this.#listener = undefined;
    this.#copyListener = undefined;
    this.#timer?.cancel();
    this.#slots.clear();
    this.#started?.undecided.clear();
  }

  /** Records a change to a local copy. */
  note(at: KeyAt | KeySpan, before: ObjectVersion, after: ObjectVersion): void {
    if (!this.#isOn) return;
    const oldExpiryMs = deadFrom(before);
    const newExpiryMs = deadFrom(after);
    const nowMs = this.#context.view.wallMs();
    if (hasExpired(oldExpiryMs, nowMs)) this.#noteOverwrite(toKeyAt(at), before, after);
    if (newExpiryMs <= STUB_EXPIRY || newExpiryMs === Number.POSITIVE_INFINITY) return;
    if (newExpiryMs > nowMs) {
      this.#watch(at, newExpiryMs, nowMs);
      this.#slots.get(toSlotIndex(at))?.schedule?.note(keyOf(at), newExpiryMs);
    } else if (newExpiryMs !== oldExpiryMs) {
      const writtenMs = millisOf(latestOf(after)?.time ?? 0);
      const isRecent = Math.max(newExpiryMs, writtenMs) > nowMs - LATE_MS_MAX;
      if (isRecent) this.#announce(toExpiry(toKeyAt(at), after));
    }
  }

  /** Handles a change of a copy that has expired. */
  #noteOverwrite(at: KeyAt, before: ObjectVersion, after: ObjectVersion): void {
    const expiredAtMs = deadFrom(before);
    const slot = this.#slots.get(toSlotIndex(at));
    const wasUndecided = this.#undecided.remove(at);
    if (deadFrom(after) === expiredAtMs) {
      // A write that keeps the expiry, such as INCR, belongs before it.
      if (wasUndecided) this.#undecided.add(toExpiry(at, after));
      return;
    }
    const isUnread = slot !== undefined && claimExpiry(slot, at.key, expiredAtMs);
    if (!(isUnread || wasUndecided)) return;
    if (!recordsExpiry(before, after) && this.#wasLoggedBefore(at, after, expiredAtMs)) return;
    if (isUnread) this.#copyListener?.(at.keyspace, at.key, expiredAtMs);
    this.#report(toExpiry(at, before));
  }

  /**
   * Whether a leader has made the version before this time, so that it is only applied late. A
   * write over an expired value follows the expiry on every clock (write-set/batch-keys.ts).
   */
  #wasLoggedBefore(at: SlotAt, version: ObjectVersion, timeMs: number): boolean {
    const latest = latestOf(version);
    const keyspace = this.#context.view.keyspaces.find(({ number }) => number === at.keyspace);
    // The times of a linearizable keyspace are positions in the log.
    if (latest?.dot.actor !== LOG || keyspace?.isLinearizable) return false;
    return millisOf(latest.time) < timeMs;
  }

  /** Records that a slot has keys that note() has not seen, of which the first dies at `fromMs`. */
  noteUnindexed(at: SlotAt, fromMs: number): void {
    if (!this.#isOn) return;
    this.#watch(at, fromMs, this.#context.view.wallMs());
    (this.#slots.get(toSlotIndex(at)) as WatchedSlot).schedule = undefined;
  }

  #watch({ keyspace, slot }: SlotAt, nextMs: number, reportedUntilMs: number): void {
    const number = toSlotIndex({ keyspace, slot });
    const known = this.#slots.get(number);
    if (known !== undefined) known.nextMs = Math.min(known.nextMs, nextMs);
    else this.#slots.set(number, { keyspace, slot, nextMs, reportedUntilMs, reported: undefined });
  }

  #announce(expiry: Expiry): void {
    this.#copyListener?.(expiry.keyspace, expiry.key, expiry.expiredAtMs);
    if (this.#listener !== undefined) this.#undecided.add(expiry);
  }

  #report(expiry: Expiry): void {
    if (this.#reporters.includesSelf(expiry)) this.#listener?.(expiry);
  }

  #scheduleCheck(): void {
    this.#timer?.cancel();
    this.#timer = this.#context.clock.after(CHECK_INTERVAL_MS, () => this.#check());
  }

  async #check(): Promise<void> {
    const { view } = this.#context;
    for (const slot of this.#slots.values()) {
      if (slot.nextMs > view.wallMs()) continue;
      if (this.#copyListener !== undefined || this.#reporters.includesSelf(slot)) {
        await this.#readOnce(slot);
        await this.#context.budget.turn('expiry');
      }
      // The other replicas report the expiries, so this node skips them.
      else slot.reportedUntilMs = view.wallMs();
      if (!this.#isOn) return;
    }
    this.#scheduleCheck();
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
    if (slot.nextMs === Number.POSITIVE_INFINITY) this.#slots.delete(toSlotIndex(slot));
  }

  async #scan(slot: WatchedSlot, untilMs: number): Promise<void> {
    const wanted = { marks: DYING_MARK, isPrefixEnough: true };
    const schedule = (slot.schedule ??= new ExpirySchedule(this.#context, slot, wanted));
    await schedule.readDue(untilMs, async (entries) => {
      for (const { key, value } of entries) {
        const version = readVersion(new ByteReader(value));
        const endMs = deadFrom(version);
        if (endMs > untilMs) schedule.note(key, endMs);
        // The table of a counter follows its value, of which the scan may have only a prefix.
        else if (isCountedFormat(value[0] as number)) await this.#readKey(slot, key, untilMs);
        else this.#announceOnce(slot, key, version);
        // The position stands for the key, so that the set does not grow with the slot.
        slot.scanned = { key, untilMs };
        if (slot.reported?.size) slot.reported.delete(nameOf(key, endMs));
      }
    });
    slot.nextMs = Math.min(slot.nextMs, schedule.nextMs);
  }

  async #readIndexed(slot: WatchedSlot, index: SlotIndex, untilMs: number): Promise<void> {
    const { budget } = this.#context;
    const { keys, nextMs } = index.keys.between(slot.reportedUntilMs, untilMs);
    slot.nextMs = Math.min(slot.nextMs, nextMs, index.unindexedFromMs);
    let count = 0;
    for (const key of keys) {
      count += 1;
      if (count % STEP_KEYS === 0) await budget.turn('expiry');
      await this.#readKey(slot, key, untilMs);
    }
  }

  async #readKey(slot: WatchedSlot, key: Buffer, untilMs: number): Promise<void> {
    const { engine } = this.#context;
    const stored = await engine.get({ keyspace: slot.keyspace, slot: slot.slot, key });
    if (stored === undefined) return;
    const object = decodeObject(stored.value);
    const endMs = deadFrom(object);
    if (endMs > untilMs) slot.nextMs = Math.min(slot.nextMs, endMs);
    else this.#announceOnce(slot, key, object);
  }

  #announceOnce(slot: WatchedSlot, key: Buffer, version: ObjectVersion): void {
    if (!claimExpiry(slot, key, deadFrom(version))) return;
    this.#announce(toExpiry({ keyspace: slot.keyspace, slot: slot.slot, key }, version));
  }
}

/**
 * Whether the sweeper has replaced an expired head. Its tombstone has the smallest time after that
 * head (BatchKeys.expire()), so it seems to precede the expiry.
 */
function recordsExpiry(before: ObjectVersion, after: ObjectVersion): boolean {
  const head = latestOf(before);
  const latest = latestOf(after);
  return (
    head?.isCollection === true && latest?.isTombstone === true && latest.time === head.time + 1
  );
}

/** Returns whether no read has handled the expiry yet, and makes the current read skip it. */
function claimExpiry(slot: WatchedSlot, key: Buffer, expiredAtMs: number): boolean {
  if (expiredAtMs <= slot.reportedUntilMs) return false;
  const { reported, scanned } = slot;
  if (scanned && expiredAtMs <= scanned.untilMs && key.compare(scanned.key) <= 0) return false;
  const name = nameOf(key, expiredAtMs);
  if (reported?.has(name)) return false;
  reported?.add(name);
  return true;
}

/** The version of a counter must have its table, which holds the origins of the increments. */
function toExpiry({ key, keyspace, slot }: KeyAt, version: ObjectVersion): Expiry {
  return { keyspace, slot, key, rank: rankOf(version, 'read'), expiredAtMs: deadFrom(version) };
}

function nameOf(key: Buffer, expiredAtMs: number): string {
  return `${expiredAtMs} ${key.toString('latin1')}`;
}

function toKeyAt(at: KeyAt | KeySpan): KeyAt {
  return { keyspace: at.keyspace, slot: at.slot, key: keyOf(at) };
}

function keyOf(at: KeyAt | KeySpan): Buffer {
  return at instanceof KeySpan ? at.view() : at.key;
}
