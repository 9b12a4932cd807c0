// The number of slots of which each member should hold a replica.

import { SLOT_COUNT } from '../../base/ids.ts';
import { sum, sumOf } from '../../base/lists/sums.ts';
import { type Replication, tiersOf } from './replica-rule.ts';
import { type Member, nameRack } from './ring.ts';

/**
 * Returns the ideal replica load of each member: `replication` copies of 16,384 slots, distributed
 * in proportion to capacity as far as the placement rules permit. The loads sum to the number of
 * copies · 16,384.
 *
 * A host holds a slot at most once, and each tier of ReplicaRule takes a rack once. So a large
 * host among small ones cannot have its full share, and a rack of two hosts beside racks of ten
 * gets more than its share. The difference is distributed over the others by water-filling, first
 * over the racks and then over the hosts of each rack.
 */
export function idealLoads(members: readonly Member[], replication: Replication): Float64Array {
  if (typeof replication === 'number') return idealsWithin(members, replication);
  const loads = new Float64Array(members.length);
  for (const [dataCenter, count] of Object.entries(replication)) {
    const isThere = (member: Member) => member.dataCenter === dataCenter;
    const ideals = idealsWithin(members.filter(isThere), count).values();
    for (const [i, member] of members.entries()) {
      if (isThere(member)) loads[i] = ideals.next().value as number;
    }
  }
  return loads;
}

function idealsWithin(members: readonly Member[], n: number): Float64Array {
  const loads = new Float64Array(members.length);
  const all = members.map((_, index) => index);
  const racks = grouped(all, (i) => nameRack(members[i] as Member));
  const hosts = racks.map((rack) => grouped(rack, (i) => members[i]?.host ?? ''));
  const { fullTiers } = tiersOf(members, n);
  const weigh = (group: readonly number[]) => sumOf(group, (i) => members[i]?.capacity ?? 0);
  const rackLoads = waterFill(
    n * SLOT_COUNT,
    racks.map((rack, r) => {
      const size = hosts[r]?.length ?? 0;
      const minimum = Math.min(size, fullTiers) * SLOT_COUNT;
      const maximum = Math.min(size, fullTiers + 1) * SLOT_COUNT;
      return { weight: weigh(rack), minimum, maximum };
    }),
  );
  for (const [r, inRack] of hosts.entries()) {
    const bounds = inRack.map((host) => {
      return { weight: weigh(host), minimum: 0, maximum: SLOT_COUNT };
    });
    const hostLoads = waterFill(rackLoads[r] ?? 0, bounds);
    for (const [h, host] of inRack.entries()) {
      const perCapacity = (hostLoads[h] ?? 0) / weigh(host);
      for (const i of host) loads[i] = perCapacity * (members[i]?.capacity ?? 0);
    }
  }
  return loads;
}

interface Bounds {
  readonly weight: number;
  readonly minimum: number;
  readonly maximum: number;
}

/** Divides `total` in proportion to weight, within the bounds, which must have room for it. */
function waterFill(total: number, bounds: readonly Bounds[]): number[] {
  const at = (level: number) =>
    bounds.map(({ weight, minimum, maximum }) => {
      return Math.min(maximum, Math.max(minimum, level * weight));
    });
  let low = 0;
  let high = Math.max(...bounds.map(({ weight, maximum }) => maximum / weight));
  // After 60 bisections the error is far below one slot.
  for (let step = 0; step < 60; step++) {
    const level = (low + high) / 2;
    if (sum(at(level)) < total) low = level;
    else high = level;
  }
  return at(high);
}

function grouped(indices: readonly number[], nameOf: (index: number) => string): number[][] {
  return [...Map.groupBy(indices, nameOf).values()];
}
