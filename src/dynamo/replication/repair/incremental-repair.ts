// Repairs slots between this node and another member at a cost that follows what has changed, and
// not what the slots hold.
//
//   1. Both sides list the keys that they have written since the slot was last in sync
//      (replica/sync-points.ts), and exchange those that differ (slot-repair.ts).
//   2. They compare the digests of the slot, without the writes in flight (baseline-comparison.ts).
//   3. If the digests differ, both steps are repeated once, because a further write may have been
//      missed meanwhile, or the other side may know an earlier sync point. A transferred slot first
//      exchanges the keys in which the member differs from the sender (disputed-keys.ts).
//   4. If they still differ, the slot is read whole.
//
// Invariant: only equal digests or a comparison of all keys make a slot count as in sync. So a
// wrong sync point costs time, and no data.

import { fanOut } from '../../../base/fan-out.ts';
import type { Slot } from '../../../base/ids.ts';
import type { MemberIndex, SlotKey } from '../../protocol/addressing.ts';
import { isEmptySlot } from '../../protocol/key-digest.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { SyncPoint } from '../../protocol/messages/range-messages.ts';
import { callPeer } from '../../protocol/peers.ts';
import { BaselineComparison, type BaselineDependencies } from './baseline-comparison.ts';
import { findDisputedKeys } from './disputed-keys.ts';
import { groupsOf } from './key-ranges.ts';
import type { SlotRepairOutcome } from './object-exchange.ts';
import { countSlotsPerMessage, emptyOutcome } from './slot-repair.ts';

/** Maximum number of slots for one call. Their digests are compared together. */
export const SLOTS_PER_REPAIR = 256;
/** The same across a link, where each call costs several long round trips. */
export const SLOTS_PER_LINK_REPAIR = 1_024;

/**
 * Number of messages in flight, because each group of slots waits for several responses. A
 * `PacedWindow` bounds the number of keys in flight.
 */
const GROUP_CONCURRENCY = 4;

/** Limits the keys that are left out of the digests to one message of about 8,000 short keys. */
const UNEQUAL_BYTES_MAX = 1024 * 1024;
const KEY_OVERHEAD_BYTES = 112;

export interface RepairedSlots {
  readonly member: MemberIndex;
  readonly keyspace: Keyspace;
  readonly slots: readonly Slot[];
  /** Whether this node must get all that the member has, even if the member stores nothing. */
  readonly needsAll?: boolean;
}

/** Each side may know a sync point of a slot. */
interface KnownPoints {
  readonly latest: Map<Slot, SyncPoint>;
  readonly earliest: Map<Slot, SyncPoint>;
}

export class IncrementalRepair {
  readonly #dependencies: BaselineDependencies;
  /** The latest comparison of all keys that was begun for each rebuilding slot, while it runs. */
  readonly #filling = new Map<string, Promise<unknown>>();

  constructor(dependencies: BaselineDependencies) {
    this.#dependencies = dependencies;
  }

  /** Resolves and rejects like SlotRepair.run(). */
  async run(repaired: RepairedSlots): Promise<ReadonlyMap<Slot, SlotRepairOutcome>> {
    const { slots, needsAll } = repaired;
    const points = await this.#findPoints(repaired);
    const outcomes = new Map<Slot, SlotRepairOutcome>();
    if (points === undefined) return outcomes;
    const suspected = await this.#repairChanges(repaired, points.latest, outcomes);
    await this.#exchangeDisputed(repaired, suspected);
    const since = new Map([...points.earliest].filter(([slot]) => suspected.has(slot)));
    const differing = await this.#repairChanges(repaired, since, outcomes);
    const whole = slots.filter((slot) => !points.latest.has(slot));
    for (const slot of differing) {
      const outcome = outcomes.get(slot);
      if (outcome === undefined) continue;
      // A failed exchange explains the difference, and would fail again after reading the slot.
      if (outcome.isInSync || (needsAll && outcome.hasAll)) whole.push(slot);
      else outcome.hasAll = false;
    }
    await fanOut(this.#groupsOf(whole, repaired.member), GROUP_CONCURRENCY, async (group) => {
      update(outcomes, group, await this.#repairWhole(repaired, group));
    });
    return outcomes;
  }

  #groupsOf(slots: readonly Slot[], member: MemberIndex): Slot[][] {
    return groupsOf(slots, countSlotsPerMessage(this.#dependencies.context.view, member));
  }

  /** Omits the slots without a sync point. Returns undefined if the member does not respond. */
  async #findPoints({ member, keyspace, slots }: RepairedSlots): Promise<KnownPoints | undefined> {
    const { engine, peers, rebuild, requestMs, syncPoints, view } = this.#dependencies.context;
    const { number } = keyspace;
    const points: KnownPoints = { latest: new Map(), earliest: new Map() };
    // All keys of a slot that is empty here differ, whenever they were written.
    const used = slots
      .filter((slot) => !isEmptySlot(engine, { keyspace: number, slot }))
      .sort((a, b) => a - b);
    if (used.length === 0) return points;
    const from = view.nodeNumber(view.self);
    const request = { kind: 'read-sync-points', keyspace: number, from, slots: used } as const;
    const response = await callPeer(peers, member, request, requestMs);
    if (response.kind !== 'sync-points') return undefined;
    const ownPoints = syncPoints.find(member, number, used);
    for (const [index, slot] of used.entries()) {
      const known = [ownPoints[index]];
      const theirs = response.points[index];
      // The member's point may be from before this node lost the slot or its disk.
      const isTrusted = !rebuild.isRebuilding({ keyspace: number, slot });
      if (theirs !== undefined && isTrusted && theirs.peer <= engine.lastSequence()) {
        known.push({ own: theirs.peer, peer: theirs.own });
      }
      const sorted = known.filter((point) => point !== undefined).sort((a, b) => b.own - a.own);
      const [latest, earlier] = sorted;
      if (latest === undefined) continue;
      points.latest.set(slot, latest);
      points.earliest.set(slot, earlier ?? latest);
    }
    return points;
  }

  /** Runs steps 1 and 2. Returns the slots that may still differ. */
  async #repairChanges(
    { member, keyspace }: RepairedSlots,
    since: ReadonlyMap<Slot, SyncPoint>,
    outcomes: Map<Slot, SlotRepairOutcome>,
  ): Promise<ReadonlySet<Slot>> {
    const slots = [...since.keys()].sort((a, b) => a - b);
    const unequal: SlotKey[] = [];
    let unequalBytes = 0;
    const onUnequal = ({ slot, key }: SlotKey) => {
      unequalBytes += KEY_OVERHEAD_BYTES + key.length;
      if (unequalBytes <= UNEQUAL_BYTES_MAX) unequal.push({ slot, key: Buffer.from(key) });
    };
    await fanOut(this.#groupsOf(slots, member), GROUP_CONCURRENCY, async (group) => {
      const changes = { since, onUnequal };
      update(
        outcomes,
        group,
        await this.#dependencies.repair.run(member, keyspace, group, changes),
      );
    });
    const exchanged = slots.filter((slot) => outcomes.get(slot)?.isInSync);
    const comparison = new BaselineComparison(this.#dependencies, keyspace, [member]);
    const agreed = await comparison.run(exchanged, unequal);
    return new Set(slots).difference(agreed);
  }

  async #exchangeDisputed({ member, keyspace }: RepairedSlots, slots: ReadonlySet<Slot>) {
    const { context, repair } = this.#dependencies;
    const rebuilding = [...slots].filter((slot) =>
      context.rebuild.slotsIn(keyspace.number).has(slot),
    );
    await fanOut(rebuilding, GROUP_CONCURRENCY, async (slot) => {
      await repair.exchange(
        member,
        keyspace,
        await findDisputedKeys(context, member, keyspace, slot),
      );
    });
  }

  /**
   * Runs step 4. A rebuilding slot waits for its comparisons with other members, which would
   * otherwise all send the same objects.
   */
  async #repairWhole({ member, keyspace }: RepairedSlots, slots: readonly Slot[]) {
    const { context, repair } = this.#dependencies;
    const names = slots
      .filter((slot) => context.rebuild.isRebuilding({ keyspace: keyspace.number, slot }))
      .map((slot) => `${keyspace.number} ${slot}`);
    const earlier = Promise.allSettled(names.map((name) => this.#filling.get(name)));
    const repairing = earlier.then(() => repair.run(member, keyspace, slots));
    for (const name of names) this.#filling.set(name, repairing);
    try {
      return await repairing;
    } finally {
      for (const name of names)
        if (this.#filling.get(name) === repairing) this.#filling.delete(name);
    }
  }
}

/** Replaces the outcomes of the slots by those of a further attempt, and adds up their counts. */
function update(
  outcomes: Map<Slot, SlotRepairOutcome>,
  slots: readonly Slot[],
  attempt: ReadonlyMap<Slot, SlotRepairOutcome>,
): void {
  for (const slot of slots) {
    const { keys, bytes } = outcomes.get(slot) ?? emptyOutcome();
    const latest = attempt.get(slot);
    if (latest === undefined) outcomes.delete(slot);
    else outcomes.set(slot, { ...latest, keys: keys + latest.keys, bytes: bytes + latest.bytes });
  }
}
