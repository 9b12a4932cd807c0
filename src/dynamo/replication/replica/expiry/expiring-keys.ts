// Counts the keys of this node that have an expiry: how many will expire, how many have expired but
// are not yet erased by tombstone GC, and how many have expired since the start. DBSIZE and INFO
// use these counts.
//
// The counts are kept in memory. All slots with the same primaries share a map from expiry time to
// the number of keys that expire then. Times are rounded (expiry-buckets.ts). Every write and every
// added table updates the maps. Keys written before startup must be read from disk, so they are
// counted in the background, portion by portion, after the first query.
//
// A stub (causality/expired-values.ts) no longer has its expiry time, so a change to a stub
// decrements a different past bucket than the key was added to. Only the sum over all past buckets
// is meaningful.

import { assert } from '../../../../base/assert.ts';
import { ByteReader } from '../../../../base/bytes.ts';
import { KvorumError } from '../../../../base/errors.ts';
import type { Timer } from '../../../../base/host/host.ts';
import {
  fromSlotIndex,
  type KeyspaceNumber,
  SLOT_COUNT,
  type Slot,
  toSlotIndex,
} from '../../../../base/ids.ts';
import type { SlotSet } from '../../../../base/slot-set.ts';
import { KeySpan } from '../../../../parts/storage/engine.ts';
import { readVersion } from '../../../causality/object-format.ts';
import type { ObjectVersion } from '../../../causality/siblings.ts';
import { deadFrom } from '../../../causality/siblings.ts';
import { STUB_EXPIRY } from '../../../causality/stub.ts';
import { scanClientKeys } from '../../../local-data/client-keys.ts';
import { DYING_SCAN_LIMITS } from '../../../local-data/entry-marks.ts';
import type { KeyAt, MemberIndex, SlotAt } from '../../../protocol/addressing.ts';
import type { ClusterView } from '../../../protocol/cluster-view.ts';
import type { ExpiryStats } from '../../../protocol/expiry.ts';
import type { Keyspace } from '../../../protocol/keyspace.ts';
import type { BaseContext } from '../base-context.ts';
import type { DeadSlots } from './dead-slots.ts';
import { BUCKETS_PER_TTL, expiryBucketOf, NO_BUCKET } from './expiry-buckets.ts';
import { ExpiryNotifier } from './expiry-notifier.ts';

/** The expiry counts for all slots that have the same primaries. */
interface ExpiryGroup {
  /** A representative slot of the group. */
  readonly slot: Slot;
  /**
   * Maps an expiry time in Unix milliseconds to the number of keys. Entries with a count of 0 are
   * removed.
   */
  readonly byExpiry: Map<number, number>;
  /** When `byExpiry` reaches this size, its past buckets are combined. */
  bucketsMax: number;
}

type Routing = Pick<ClusterView, 'keyspaces' | 'primaries' | 'spans' | 'twinOf'>;

/** The progress of counting a slot. Its keys up to `after` and their changes are counted. */
interface SlotCount {
  readonly number: number;
  after: Buffer | undefined;
  /** The buckets of the keys written since the current portion was requested, by latin1 name. */
  concurrent: Map<string, number> | undefined;
}

const BUCKETS_MAX = 4 * BUCKETS_PER_TTL;

export class ExpiringKeys {
  /** Reports expired keys to listeners, if there are any. */
  readonly ended: ExpiryNotifier;
  readonly #context: BaseContext;
  /** Lists every slot that has keys with an expiry. */
  readonly #dead: DeadSlots;
  /** The groups, indexed by keyspace number and then by list of primaries. */
  readonly #groups: (Map<readonly MemberIndex[], ExpiryGroup> | undefined)[] = [];
  /**
   * The slots whose keys from before startup are not counted yet, as keyspace × SLOT_COUNT + slot.
   */
  readonly #uncounted: Set<number>;
  #counting: SlotCount | undefined;
  #expired = 0;
  /** `#expired` includes the keys that expired up to this time. */
  #expiredUntilMs: number;
  #timer: Timer | undefined;
  #isClosed = false;

  /** The dead-slot index `dead` must already be loaded from the data directory. */
  constructor(context: BaseContext, dead: DeadSlots) {
    this.ended = new ExpiryNotifier(context, dead);
    this.#context = context;
    this.#dead = dead;
    this.#uncounted = new Set([...dead.all()].map(toSlotIndex));
    this.#expiredUntilMs = context.view.wallMs();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.ended.close();
  }

  /** Counts a change from `before` to `after`, which is empty if the key was erased. */
  note(at: KeyAt | KeySpan, before: ObjectVersion, after: ObjectVersion): void {
    this.ended.note(at, before, after);
    const oldBucket = expiryBucketOf(before);
    const newBucket = expiryBucketOf(after);
    if (oldBucket === newBucket) return;
    if (this.#uncounted.has(toSlotIndex(at)) && this.#leaveToCount(at, newBucket)) return;
    const group = this.#groupOf(at);
    if (group === undefined) return;
    if (oldBucket !== NO_BUCKET) {
      add(group, oldBucket, -1);
      const hasExpired = deadFrom(before) <= this.#context.view.wallMs();
      const isUncounted = hasExpired && oldBucket > this.#expiredUntilMs;
      if (isUncounted && this.#leads(at.keyspace, group)) this.#expired += 1;
    }
    if (newBucket !== NO_BUCKET) add(group, newBucket, 1);
    if (group.byExpiry.size >= group.bucketsMax) this.#combinePast(group);
  }

  /** Counts the keys of a slot that have arrived in a table, which are given by their buckets. */
  noteTable(at: SlotAt, buckets: readonly number[]): void {
    // A portion that is being read may or may not include the table.
    if (this.#counting?.number === toSlotIndex(at)) this.recount(at.keyspace);
    if (this.#uncounted.has(toSlotIndex(at))) return;
    const group = this.#groupOf(at);
    if (group === undefined) return;
    for (const bucket of buckets) add(group, bucket, 1);
    if (group.byExpiry.size >= group.bucketsMax) this.#combinePast(group);
  }

  /** Leaves a change in an uncounted slot to the count. Returns false if the key is counted. */
  #leaveToCount(at: KeyAt | KeySpan, bucket: number): boolean {
    if (this.#counting?.number !== toSlotIndex(at)) return true;
    const { after, concurrent } = this.#counting;
    const key = at instanceof KeySpan ? at.view() : at.key;
    if (after !== undefined && key.compare(after) <= 0) return false;
    concurrent?.set(key.toString('latin1'), bucket);
    return true;
  }

  #combinePast(group: ExpiryGroup): void {
    this.#countExpired();
    const untilMs = Math.min(this.#expiredUntilMs, this.#context.view.erasableMs());
    let past = 0;
    for (const [moment, count] of group.byExpiry) {
      if (moment > untilMs) continue;
      past += count;
      group.byExpiry.delete(moment);
    }
    if (past !== 0) add(group, STUB_EXPIRY, past);
    group.bucketsMax = Math.max(BUCKETS_MAX, 2 * group.byExpiry.size);
  }

  /** Recounts the keyspace after some of its slots were dropped. */
  recount(keyspace: KeyspaceNumber): void {
    this.#groups[keyspace] = undefined;
    const counting = this.#counting;
    if (counting && Math.floor(counting.number / SLOT_COUNT) === keyspace)
      this.#counting = undefined;
    for (const slot of this.#dead.allIn(keyspace)) this.#uncounted.add(toSlotIndex(slot));
  }

  /** Looks for the expiring keys that a damaged file has kept from being counted and reported. */
  noteRepaired(keyspace: KeyspaceNumber, slots: readonly Slot[]): void {
    for (const slot of slots) {
      if (this.#dead.at({ keyspace, slot })) this.ended.noteUnindexed({ keyspace, slot }, 0);
    }
    this.recount(keyspace);
  }

  /**
   * Moves the counts to the current topology. Only a keyspace whose slots are grouped differently
   * than `before` is counted again.
   */
  followTopology(before: Routing): void {
    const { view } = this.#context;
    const isSameByTwins = new Map<string, boolean>();
    for (const keyspace of view.keyspaces) {
      const { number } = keyspace;
      const groups = this.#groups[number];
      if (groups === undefined) continue;
      // The counts may be those of a dropped keyspace whose number is used again.
      if (!before.keyspaces.some((each) => each.number === number)) {
        this.recount(number);
        continue;
      }
      const twins = `${before.twinOf(number)} ${view.twinOf(number)}`;
      if (!isSameByTwins.getOrInsertComputed(twins, () => haveSameGroups(keyspace, before, view))) {
        this.recount(number);
        continue;
      }
      const moved = new Map<readonly MemberIndex[], ExpiryGroup>();
      for (const group of groups.values()) moved.set(view.primaries(keyspace, group.slot), group);
      this.#groups[number] = moved;
    }
  }

  /** Returns the number of keys in `slots` that have expired but are not yet erased. */
  expiredIn(keyspace: KeyspaceNumber, slots: SlotSet): number {
    this.#countLater();
    const nowMs = this.#context.view.wallMs();
    let expired = 0;
    for (const { slot, byExpiry } of this.#groups[keyspace]?.values() ?? []) {
      if (!slots.has(slot)) continue;
      for (const [moment, count] of byExpiry) if (moment <= nowMs) expired += count;
    }
    return Math.max(0, expired);
  }

  /**
   * Number of keys that have expired since startup in slots for which this node was the first live
   * primary.
   */
  get expired(): number {
    this.#countExpired();
    return this.#expired;
  }

  #countExpired(): void {
    const nowMs = this.#context.view.wallMs();
    for (const [keyspace, groups] of this.#groups.entries()) {
      for (const group of groups?.values() ?? []) {
        if (!this.#leads(keyspace as KeyspaceNumber, group)) continue;
        for (const [moment, count] of group.byExpiry) {
          if (moment > this.#expiredUntilMs && moment <= nowMs) this.#expired += count;
        }
      }
    }
    this.#expiredUntilMs = Math.max(this.#expiredUntilMs, nowMs);
  }

  /**
   * Returns the count and mean TTL of expiring keys in the slots for which this node is the first
   * live primary. Keys written before startup are included once they have been counted.
   */
  expiringIn(keyspace: KeyspaceNumber): ExpiryStats {
    this.#countLater();
    const nowMs = this.#context.view.wallMs();
    let keys = 0;
    let leftMs = 0;
    for (const group of this.#groups[keyspace]?.values() ?? []) {
      if (!this.#leads(keyspace, group)) continue;
      for (const [moment, count] of group.byExpiry) {
        if (moment <= nowMs) continue;
        keys += count;
        leftMs += count * (moment - nowMs);
      }
    }
    return { keys, meanLeftMs: keys === 0 ? 0 : Math.round(leftMs / keys) };
  }

  #leads(number: KeyspaceNumber, { slot }: ExpiryGroup): boolean {
    const { view } = this.#context;
    return view.firstLivePrimary(view.keyspace(number), slot) === view.self;
  }

  /**
   * Returns the group of a slot, or undefined if its keyspace has been removed from the
   * configuration.
   */
  #groupOf({ keyspace: number, slot }: SlotAt): ExpiryGroup | undefined {
    const { view } = this.#context;
    const keyspace = view.keyspaces.find((each) => each.number === number);
    if (keyspace === undefined) return undefined;
    const groups = (this.#groups[number] ??= new Map<readonly MemberIndex[], ExpiryGroup>());
    const primaries = view.primaries(keyspace, slot);
    let group = groups.get(primaries);
    if (group === undefined) {
      group = { slot, byExpiry: new Map(), bucketsMax: BUCKETS_MAX };
      groups.set(primaries, group);
    }
    return group;
  }

  #countLater(): void {
    if (this.#uncounted.size === 0 || this.#timer !== undefined || this.#isClosed) return;
    this.#timer = this.#context.clock.after(0, () => this.#countAll());
  }

  async #countAll(): Promise<void> {
    while (this.#uncounted.size > 0) {
      await this.#context.budget.turn('scan');
      const [number] = this.#uncounted;
      if (number === undefined || this.#isClosed) break;
      try {
        await this.#countPortion(number);
      } catch (error) {
        // Unreadable keys are not counted now. They are counted after their repair.
        if (!(error instanceof KvorumError)) throw error;
        this.#endCount(number);
      }
    }
    this.#timer = undefined;
  }

  /** Counts the next portion of the first uncounted slot. */
  async #countPortion(number: number): Promise<void> {
    const { keyspace, slot } = fromSlotIndex(number);
    const counting = (this.#counting ??= { number, after: undefined, concurrent: undefined });
    assert(counting.number === number, 'slots are counted one at a time');
    const concurrent = (counting.concurrent = new Map<string, number>());
    const range = { keyspace, fromSlot: slot, toSlot: slot, after: counting.after };
    const { entries, next } = await scanClientKeys(this.#context.engine, range, DYING_SCAN_LIMITS);
    // A recount has begun meanwhile.
    if (this.#counting !== counting) return;
    const last = next?.after;
    const moments = entries
      .filter(({ key }) => concurrent.size === 0 || !concurrent.has(key.toString('latin1')))
      .map(({ value }) => expiryBucketOf(readVersion(new ByteReader(value))));
    for (const [name, moment] of concurrent) {
      if (last === undefined || last.compare(Buffer.from(name, 'latin1')) >= 0)
        moments.push(moment);
    }
    const expiring = moments.filter((moment) => moment !== NO_BUCKET);
    const group = expiring.length === 0 ? undefined : this.#groupOf({ keyspace, slot });
    if (group !== undefined) for (const moment of expiring) add(group, moment, 1);
    counting.after = last;
    counting.concurrent = undefined;
    if (next === undefined) this.#endCount(number);
  }

  #endCount(number: number): void {
    this.#uncounted.delete(number);
    this.#counting = undefined;
  }
}

/** Whether the slots that share a list of primaries in one topology also do so in the other. */
function haveSameGroups(keyspace: Keyspace, before: Routing, after: Routing): boolean {
  const successors = new Map<readonly MemberIndex[], readonly MemberIndex[]>();
  for (const { fromSlot } of [...before.spans, ...after.spans]) {
    const old = before.primaries(keyspace, fromSlot);
    const current = after.primaries(keyspace, fromSlot);
    if ((successors.get(old) ?? current) !== current) return false;
    successors.set(old, current);
  }
  return new Set(successors.values()).size === successors.size;
}

function add({ byExpiry }: ExpiryGroup, moment: number, difference: number): void {
  const count = (byExpiry.get(moment) ?? 0) + difference;
  if (count === 0) byExpiry.delete(moment);
  else byExpiry.set(moment, count);
}
