// Selects replicas during the clockwise walk. Both the preference lists and the planner, which
// balances replica loads, use this rule:
//
//   1. Two replicas never share a host: only the first node of each host counts.
//   2. Hosts are taken from the racks in tiers: no rack gets its second replica before every rack
//      has its first. If there are as many racks as replicas, all replicas are in distinct racks.
//   3. With counts for each data center, rules 1 and 2 apply to each data center separately. Data
//      centers without a count hold neither replicas nor fallbacks.
//
// One pass is enough for all tiers. The sizes of the racks determine in how many tiers every rack
// takes part (`fullTiers`). Hosts of these tiers are always accepted; those of the following,
// incomplete tier only until its `extras` are used up.

import { sum, sumOf } from '../../base/lists/sums.ts';
import { type Member, nameRack } from './ring.ts';
import { impossible } from './ring-checks.ts';

/** The replication factor: in total, or per named data center. */
export type Replication = number | { readonly [dataCenter: string]: number };

/** Returns the total replication factor over all data centers. */
export function totalOf(replication: Replication): number {
  if (typeof replication === 'number') return replication;
  return sum(Object.values(replication));
}

/** How the replicas of a slot are distributed within one data center, or within the whole ring. */
export interface Zone {
  readonly fullTiers: number;
  readonly extras: number;
}

export class ReplicaRule {
  /** Number of replicas of each slot. A plain number is capped at the number of hosts. */
  readonly n: number;
  /** Number of distinct hosts that can hold replicas or be fallbacks. */
  readonly hostCount: number;
  readonly #hostOf: Int32Array;
  readonly #rackOf: Int32Array;
  readonly #zoneOf: Int32Array;
  readonly #zones: Zone[];
  readonly #seenHost: Uint32Array;
  readonly #metInRack: Uint32Array;
  readonly #extrasLeft: Int32Array;
  readonly #racksMet: number[] = [];
  #walk = 0;
  #accepted = 0;

  /**
   * Members for which `counts` is false own no slots, or will not in the end, so their hosts and
   * racks are ignored. Throws PLACEMENT_IMPOSSIBLE if a data center has fewer hosts than replicas.
   */
  constructor(
    members: readonly Member[],
    replication: Replication,
    counts: (index: number) => boolean,
  ) {
    const counted = members.filter((_, index) => counts(index));
    const zones = zonesOf(counted, replication);
    this.#hostOf = numbered(members, (member) => member.host);
    this.#rackOf = numbered(members, nameRack);
    this.#zoneOf = Int32Array.from(members, (member) =>
      zones.findIndex((zone) => zone.holds(member)),
    );
    this.#seenHost = new Uint32Array(members.length);
    this.#metInRack = new Uint32Array(members.length);
    this.#zones = zones.map((zone) => tiersOf(zone.members, zone.count));
    this.#extrasLeft = new Int32Array(zones.length);
    this.n = sumOf(zones, (zone) => zone.count);
    this.hostCount = sumOf(zones, (zone) => countHosts(zone.members));
  }

  /** Starts a new walk. */
  begin(): void {
    this.#walk++;
    this.#accepted = 0;
    for (const rack of this.#racksMet) this.#metInRack[rack] = 0;
    this.#racksMet.length = 0;
    for (let zone = 0; zone < this.#zones.length; zone++) {
      this.#extrasLeft[zone] = (this.#zones[zone] as Zone).extras;
    }
  }

  /** Whether the walk has found all replicas. */
  get isComplete(): boolean {
    return this.#accepted === this.n;
  }

  /**
   * Visits the next member of the walk and returns its role: `skipped` if its host was already
   * visited or holds no replicas at all.
   */
  meet(member: number): 'primary' | 'fallback' | 'skipped' {
    const host = this.#hostOf[member] as number;
    const zone = this.#zoneOf[member] as number;
    if (zone < 0 || this.#seenHost[host] === this.#walk) return 'skipped';
    this.#seenHost[host] = this.#walk;
    const rack = this.#rackOf[member] as number;
    const tier = this.#metInRack[rack] as number;
    if (tier === 0) this.#racksMet.push(rack);
    this.#metInRack[rack] = tier + 1;
    if (!this.#mayTake(zone, tier)) return 'fallback';
    this.#accepted++;
    return 'primary';
  }

  #mayTake(zone: number, tier: number): boolean {
    const { fullTiers } = this.#zones[zone] as Zone;
    if (tier < fullTiers) return true;
    const left = this.#extrasLeft[zone] as number;
    if (tier > fullTiers || left === 0) return false;
    this.#extrasLeft[zone] = left - 1;
    return true;
  }
}

interface ZoneMembers {
  readonly count: number;
  readonly members: readonly Member[];
  holds(member: Member): boolean;
}

function zonesOf(members: readonly Member[], replication: Replication): ZoneMembers[] {
  if (typeof replication === 'number') {
    checkCount(replication, 'the ring');
    const count = Math.min(replication, countHosts(members));
    return [{ count, members, holds: () => true }];
  }
  const zones = Object.entries(replication).map(([dataCenter, count]) => {
    const holds = (member: Member) => member.dataCenter === dataCenter;
    const inside = members.filter(holds);
    checkCount(count, `data center "${dataCenter}"`);
    const hosts = countHosts(inside);
    if (hosts < count) {
      const why = `data center "${dataCenter}" has ${hosts} hosts for ${count} replicas`;
      throw impossible(why, `Configure at most ${hosts} replicas, or add hosts there.`);
    }
    return { count, members: inside, holds };
  });
  if (zones.length === 0)
    throw impossible('no data center is specified', 'Specify at least one data center.');
  return zones;
}

function checkCount(count: number, where: string): void {
  if (Number.isInteger(count) && count >= 1) return;
  throw impossible(
    `the replica count ${count} for ${where} is invalid`,
    'Use an integer of 1 or more.',
  );
}

/** Computes how `count` replicas are distributed if each tier takes one host from each rack. */
export function tiersOf(members: readonly Member[], count: number): Zone {
  const sizes = [...Map.groupBy(members, nameRack).values()].map(countHosts);
  let fullTiers = 0;
  let taken = 0;
  for (;;) {
    const more = sizes.filter((size) => size > fullTiers).length;
    if (more === 0 || taken + more > count) return { fullTiers, extras: count - taken };
    taken += more;
    fullTiers++;
  }
}

export function countHosts(members: readonly Member[]): number {
  return new Set(members.map((member) => member.host)).size;
}

/** Replaces names by small numbers; equal names get equal numbers. */
function numbered(members: readonly Member[], nameOf: (member: Member) => string): Int32Array {
  const numbers = new Map<string, number>();
  return Int32Array.from(members, (member) => numbers.getOrInsert(nameOf(member), numbers.size));
}
