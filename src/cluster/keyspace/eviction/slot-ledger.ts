// Counts the bytes of the live keys of one keyspace on this node, per slot. Every write adds its
// size difference. Changes that no write reports are found by measuring the slot again:
//
// - Keys expire. The ledger knows the next expiry of each slot.
// - Keys predate the node's start, or whole slots are dropped or copied. The number of keys that
//   the ledger expects then differs from the engine's count.
//
// A large slot is never read at once, but in subranges (large-slot.ts).
//
// Invariant: apart from expired keys, a slot that is waiting to be measured is never counted as
// larger than it is. A restart or a flush therefore never causes an eviction.

import { KvorumError } from '../../../base/errors.ts';
import { hasExpired } from '../../../base/expiry.ts';
import { sleep } from '../../../base/host/host.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { scanLiveKeys } from '../../../dynamo/replication/replica/live-index/live-scan.ts';
import type { ReplicaContext } from '../../../dynamo/replication/replica/replica-context.ts';
import { CHANGES_SLOTS, type DigestTable, type ScanRange } from '../../../parts/storage/engine.ts';
import { findLedSlots } from '../listing/key-counts.ts';
import { hashKey } from './access-table.ts';
import { KeyLists, KeyMetadata, type ListBudget } from './key-lists.ts';
import { describeStored, type KeyVisitor, SCAN_WORK, workOf } from './key-sizes.ts';
import { LargeSlot } from './large-slot.ts';

const NEVER = Number.POSITIVE_INFINITY;
const SCAN_LIMITS = { entriesMax: 500, bytesMax: 1024 * 1024, skipsCorrupt: true };
/** A slot that exceeds this many keys, or this many scan portions, is counted in subranges. */
const SMALL_SLOT_KEYS_MAX = 2_000;
const SMALL_SLOT_PORTIONS_MAX = 4;
/** Work of one call to measure() for a large slot, which takes a few milliseconds. */
const LARGE_SLOT_WORK = 16_384;
/**
 * A slot with more keys than this is not rescanned just because it was written to during its scan.
 */
const RESCANNED_KEYS_MAX = 1_000;
/** Delay before retrying a slot that could not be read. */
const RETRY_MS = 10_000;

/** Memory used by a ledger, excluding its lists. */
export const LEDGER_BYTES = SLOT_COUNT * (4 * 8 + 4 + 1);

/** The result of measuring a slot. */
class Tally {
  bytes = 0;
  volatileBytes = 0;
  nextExpiry = NEVER;
  keys = 0;

  add({ bytes, expiresAt }: KeyMetadata): void {
    this.keys += 1;
    this.bytes += bytes;
    if (expiresAt === 0) return;
    this.volatileBytes += bytes;
    this.nextExpiry = Math.min(this.nextExpiry, expiresAt);
  }
}

export class SlotLedger {
  readonly keyspace: KeyspaceNumber;
  /** Byte totals over the slots that this node leads. */
  readonly led = { bytes: 0, volatileBytes: 0 };
  /** Total size of the counted keys that measurements have found expired. */
  expiredBytes = 0;
  readonly #context: ReplicaContext;
  readonly #lists: KeyLists;
  readonly #bytes = new Float64Array(SLOT_COUNT);
  readonly #volatileBytes = new Float64Array(SLOT_COUNT);
  /**
   * For each slot, the time from which it needs to be measured again, or 0 if its content is
   * unknown.
   */
  readonly #dueAt = new Float64Array(SLOT_COUNT).fill(NEVER);
  /**
   * For each slot, the time of its last measurement. Keys that had expired by then are not counted.
   */
  readonly #measuredAt: Float64Array;
  /**
   * For each slot, the value that Engine.countOf() returns unless the slot has had an unreported
   * change.
   */
  readonly #expectedKeys = new Int32Array(SLOT_COUNT);
  readonly #isLed = new Uint8Array(SLOT_COUNT);
  /** The slots of `#isLed`, as a set that is cheap to compare. */
  #ledSlots = SlotSet.NONE;
  /** No slot is due before this time. */
  #earliestDueAt = NEVER;
  /** The engine's counters of changes, and their values at the last reconcile(), or 0. */
  #changes: DigestTable['changes'] | undefined;
  readonly #reconciledChanges = new Float64Array(SLOT_COUNT / CHANGES_SLOTS);
  /** No counted key expires before this time. */
  #nextExpiry = NEVER;
  readonly #facts = new KeyMetadata();
  readonly #largeSlots = new Map<Slot, LargeSlot>();
  /** The slot that is being scanned, and whether it has changed since the scan began. */
  readonly #scanning = { slot: -1, hasChanged: false };

  constructor(context: ReplicaContext, keyspace: KeyspaceNumber, budget: ListBudget) {
    this.keyspace = keyspace;
    this.#context = context;
    this.#lists = new KeyLists(budget);
    this.#measuredAt = new Float64Array(SLOT_COUNT).fill(context.view.wallMs());
  }

  close(): void {
    this.#lists.dropAll();
    this.#isLed.fill(0);
    this.#ledSlots = SlotSet.NONE;
  }

  isLed(slot: Slot): boolean {
    return this.#isLed[slot] === 1;
  }

  bytesOf(slot: Slot): number {
    return Math.max(0, this.#bytes[slot] as number);
  }

  volatileBytesOf(slot: Slot): number {
    return Math.max(0, this.#volatileBytes[slot] as number);
  }

  get largeSlots(): ReadonlyMap<Slot, LargeSlot> {
    return this.#largeSlots;
  }

  /** Whether the slot holds expired keys, or has had an unreported change. */
  isDue(slot: Slot, nowMs: number): boolean {
    const dueAt = this.#dueAt[slot] as number;
    // Only the first live primary needs to know which keys have expired.
    return dueAt === 0 || (dueAt <= nowMs && this.isLed(slot));
  }

  /** Whether isDue() holds for any slot. It reads the slots only if one may be due. */
  isAnyDue(nowMs: number): boolean {
    if (nowMs < this.#earliestDueAt) return false;
    let earliest = NEVER;
    for (let slot = 0 as Slot; slot < SLOT_COUNT && earliest > nowMs; slot++) {
      const dueAt = this.#dueAt[slot] as number;
      if (dueAt < earliest && (dueAt === 0 || this.isLed(slot))) earliest = dueAt;
    }
    if (earliest <= nowMs) return true;
    this.#earliestDueAt = earliest;
    return false;
  }

  isUnknown(slot: Slot): boolean {
    return this.#dueAt[slot] === 0;
  }

  /** Records a write. Returns by how many bytes the slot has grown. */
  recordWrite(slot: Slot, before: KeyMetadata, after: KeyMetadata): number {
    if (slot === this.#scanning.slot) this.#scanning.hasChanged = true;
    this.#reconciledChanges[Math.floor(slot / CHANGES_SLOTS)] = 0;
    const isEmpty = this.#expectedKeys[slot] === 0 && !this.isUnknown(slot);
    if (isEmpty) this.#endSubranges(slot);
    if (isEmpty && this.isLed(slot) && slot !== this.#scanning.slot) this.#lists.begin(slot);
    (this.#expectedKeys[slot] as number) += Math.sign(after.bytes) - Math.sign(before.bytes);
    const large = this.#largeSlots.get(slot);
    if (large !== undefined) {
      const bytesBefore = large.bytes;
      large.recordWrite(before, after);
      this.#copyCounts(slot, large);
      return large.bytes - bytesBefore;
    }
    const measuredAt = this.#measuredAt[slot] as number;
    const removed = hasExpired(before.expiresAt, measuredAt) ? 0 : before.bytes;
    const added = hasExpired(after.expiresAt, measuredAt) ? 0 : after.bytes;
    const volatileGrowth = (after.expiresAt && added) - (before.expiresAt && removed);
    const bytes = (this.#bytes[slot] as number) + added - removed;
    this.#set(slot, bytes, (this.#volatileBytes[slot] as number) + volatileGrowth);
    if (added > 0 && after.expiresAt !== 0) {
      this.#setDue(slot, Math.min(this.#dueAt[slot] as number, after.expiresAt));
      this.#nextExpiry = Math.min(this.#nextExpiry, after.expiresAt);
    }
    if (this.#lists.has(slot)) {
      after.hash = hashKey(this.keyspace, after.key);
      if (added === 0) after.bytes = 0;
      this.#lists.update(slot, after);
    }
    this.#divideIfLarge(slot);
    return added - removed;
  }

  /** Updates which slots this node currently leads. */
  followLeaders(): void {
    const { view } = this.#context;
    const before = this.#ledSlots;
    const led = findLedSlots(view, view.keyspace(this.keyspace), view.self);
    this.#ledSlots = led;
    for (const { fromSlot, toSlot } of led.without(before).union(before.without(led)).spans()) {
      for (let slot = fromSlot; slot <= toSlot; slot++) this.#toggleLed(slot);
    }
  }

  #toggleLed(slot: Slot): void {
    this.#addToSums(slot, -1);
    this.#isLed[slot] = this.isLed(slot) ? 0 : 1;
    this.#addToSums(slot, 1);
    this.#earliestDueAt = Math.min(this.#earliestDueAt, this.#dueAt[slot] as number);
    this.#lists.drop(slot);
    this.#divideIfLarge(slot);
  }

  /** Finds the slots that have had unreported changes. Returns whether there are any. */
  reconcile({ changes }: DigestTable): boolean {
    if (changes !== this.#changes) this.#reconciledChanges.fill(0);
    this.#changes = changes;
    let hasFound = false;
    for (let block = 0; block < changes.length; block++) {
      if (changes[block] === this.#reconciledChanges[block]) continue;
      this.#reconciledChanges[block] = changes[block] as number;
      if (this.#reconcileBlock((block * CHANGES_SLOTS) as Slot)) hasFound = true;
    }
    return hasFound;
  }

  #reconcileBlock(fromSlot: Slot): boolean {
    const { engine } = this.#context;
    let hasFound = false;
    for (let slot = fromSlot; slot < fromSlot + CHANGES_SLOTS; slot++) {
      const keys = engine.countOf(this.keyspace, slot);
      const expected = this.#expectedKeys[slot] as number;
      if (keys === expected) continue;
      if (slot === this.#scanning.slot) this.#scanning.hasChanged = true;
      if (keys < expected || keys === 0) this.#set(slot, 0, 0);
      this.#expectedKeys[slot] = keys;
      this.#setDue(slot, keys === 0 ? NEVER : 0);
      this.#lists.drop(slot);
      this.#endSubranges(slot);
      hasFound = true;
    }
    return hasFound;
  }

  /**
   * Stops counting the expired keys of slots that have lists, using at most `workMax` units of
   * work.
   */
  dropExpired(workMax: number): void {
    const nowMs = this.#context.view.wallMs();
    if (nowMs < this.#nextExpiry) return;
    let work = 0;
    let nextExpiry = NEVER;
    for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
      const isDue = (this.#dueAt[slot] as number) <= nowMs && slot !== this.#scanning.slot;
      if (isDue && work < workMax && this.#lists.has(slot)) work += this.#readList(slot);
      nextExpiry = Math.min(nextExpiry, this.#dueAt[slot] as number);
    }
    this.#nextExpiry = nextExpiry;
  }

  /**
   * Recounts the slot, or some due subranges of a large slot, and passes the live keys to `visit`.
   * Returns the units of work used. Only one call of this method or of sampleSubrange() may be in
   * progress. Never rejects because of a disk failure.
   */
  measure(slot: Slot, visit?: KeyVisitor): number | Promise<number> {
    if (this.#largeSlots.has(slot)) return this.#measureDueSubranges(slot, visit);
    return this.#lists.has(slot) ? this.#readList(slot, visit) : this.#scan(slot, visit);
  }

  /** Like measure(), for a random subrange of a large slot. Returns 0 if it has read nothing. */
  sampleSubrange(slot: Slot, isVolatileOnly: boolean, visit: KeyVisitor): Promise<number> {
    const index = this.#largeSlots.get(slot)?.chooseSubrange(isVolatileOnly);
    return this.#measureSubrange(slot, index, visit);
  }

  async #measureDueSubranges(slot: Slot, visit: KeyVisitor | undefined): Promise<number> {
    const nowMs = this.isLed(slot) ? this.#context.view.wallMs() : 0;
    let total = 0;
    while (total < LARGE_SLOT_WORK) {
      const index = this.#largeSlots.get(slot)?.nextDue(nowMs);
      const work = await this.#measureSubrange(slot, index, visit);
      if (work === 0) break;
      total += work;
    }
    return total;
  }

  async #measureSubrange(slot: Slot, index: number | undefined, visit: KeyVisitor | undefined) {
    const large = this.#largeSlots.get(slot);
    if (large === undefined) return 0;
    if (index === undefined) {
      this.#copyCounts(slot, large);
      return 0;
    }
    try {
      const { work, expiredBytes } = await large.measure(index, visit);
      this.expiredBytes += expiredBytes;
      if (this.#largeSlots.get(slot) === large) this.#copyCounts(slot, large);
      return work;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.#setDue(slot, this.#context.view.wallMs() + RETRY_MS);
      return 0;
    }
  }

  /** The leader divides a slot as it grows, so that the subranges exist when eviction begins. */
  #divideIfLarge(slot: Slot): void {
    if ((this.#expectedKeys[slot] as number) <= SMALL_SLOT_KEYS_MAX || !this.isLed(slot)) return;
    if (slot !== this.#scanning.slot && !this.#largeSlots.has(slot)) this.#divide(slot);
  }

  #divide(slot: Slot): void {
    const at = { keyspace: this.keyspace, slot };
    const large = new LargeSlot(this.#context, at, {
      bytes: this.bytesOf(slot),
      volatileBytes: this.volatileBytesOf(slot),
      measuredAt: this.#measuredAt[slot] as number,
    });
    this.#largeSlots.set(slot, large);
    this.#lists.drop(slot);
    this.#copyCounts(slot, large);
  }

  #endSubranges(slot: Slot): void {
    if (this.#largeSlots.delete(slot)) this.#measuredAt[slot] = this.#context.view.wallMs();
  }

  #copyCounts(slot: Slot, { bytes, volatileBytes, dueAt }: LargeSlot): void {
    this.#set(slot, bytes, volatileBytes);
    this.#setDue(slot, dueAt);
  }

  #readList(slot: Slot, visit?: KeyVisitor): number {
    const nowMs = this.#context.view.wallMs();
    const tally = new Tally();
    this.#lists.filter(slot, (facts) => {
      if (hasExpired(facts.expiresAt, nowMs)) return false;
      tally.add(facts);
      visit?.(facts);
      return true;
    });
    this.#recordMeasurement(slot, tally, nowMs);
    return 1 + tally.keys;
  }

  async #scan(slot: Slot, visit: KeyVisitor | undefined): Promise<number> {
    const { engine, view } = this.#context;
    const { keyspace } = this;
    const nowMs = view.wallMs();
    const tally = new Tally();
    const facts = this.#facts;
    const scanning = this.#scanning;
    let work = SCAN_WORK;
    Object.assign(scanning, { slot, hasChanged: false });
    if (this.isLed(slot)) this.#lists.begin(slot);
    try {
      let range: ScanRange | undefined = { keyspace, fromSlot: slot, toSlot: slot };
      for (let portions = 0; range !== undefined; portions++) {
        if (portions === SMALL_SLOT_PORTIONS_MAX) {
          scanning.slot = -1;
          this.#divide(slot);
          return work;
        }
        const found = scanLiveKeys(this.#context, range, SCAN_LIMITS);
        const portion = found instanceof Promise ? await found : found;
        for (const entry of portion.entries) {
          work += workOf(entry);
          describeStored(facts, entry);
          if (facts.bytes === 0 || hasExpired(facts.expiresAt, nowMs)) continue;
          facts.hash = hashKey(keyspace, facts.key);
          tally.add(facts);
          this.#lists.update(slot, facts);
          visit?.(facts);
        }
        range = portion.next;
        if (range !== undefined) await this.#yield();
      }
      this.#recordMeasurement(slot, tally, nowMs);
      this.#expectedKeys[slot] = engine.countOf(keyspace, slot);
      if (scanning.hasChanged && tally.keys <= RESCANNED_KEYS_MAX) this.#setDue(slot, 0);
    } catch (error) {
      // Either the node is closing, or the disk is corrupt, which other components report and
      // repair.
      if (!(error instanceof KvorumError)) throw error;
      scanning.hasChanged = true;
      this.#setDue(slot, nowMs + RETRY_MS);
    }
    if (scanning.hasChanged) this.#lists.drop(slot);
    scanning.slot = -1;
    return work;
  }

  #yield(): Promise<void> {
    return sleep(this.#context.clock, 0);
  }

  #recordMeasurement(slot: Slot, { bytes, volatileBytes, nextExpiry }: Tally, nowMs: number): void {
    this.expiredBytes += Math.max(0, this.bytesOf(slot) - bytes);
    this.#set(slot, bytes, volatileBytes);
    this.#setDue(slot, nextExpiry);
    this.#nextExpiry = Math.min(this.#nextExpiry, nextExpiry);
    this.#measuredAt[slot] = nowMs;
  }

  #setDue(slot: Slot, dueAt: number): void {
    this.#dueAt[slot] = dueAt;
    if (dueAt < this.#earliestDueAt) this.#earliestDueAt = dueAt;
  }

  #set(slot: Slot, bytes: number, volatileBytes: number): void {
    this.#addToSums(slot, -1);
    this.#bytes[slot] = bytes;
    this.#volatileBytes[slot] = volatileBytes;
    this.#addToSums(slot, 1);
  }

  /**
   * Adds or subtracts a slot's counts. They are clamped, because deleting keys that predate the
   * node's start can make them negative.
   */
  #addToSums(slot: Slot, sign: 1 | -1): void {
    if (!this.isLed(slot)) return;
    const bytes = this.bytesOf(slot);
    const volatileBytes = this.volatileBytesOf(slot);
    this.led.bytes += sign * bytes;
    this.led.volatileBytes += sign * Math.min(bytes, volatileBytes);
  }
}
