// Pure functions that adapt the keyspaces to members that are declared lost, in the same epoch.
//
// A keyspace with a count for each data center has no placement if a data center has fewer hosts
// than copies. So the count falls to the hosts that are left, and a data center without hosts is
// dropped. That is an ordinary change of quorums (keyspace-records.ts):
//
//                     copies               R, W   replica group
//   before            east 3, west 3       4      all six
//   current layout    east 3, west 3       3      the same; its log needs all three survivors
//   definition        west 3               2      the three survivors
//
// The current layout keeps its replica groups, so their next leaders commit every entry that any
// survivor has. Its R and W are capped at the survivors, so it serves at once. The migration to the
// definition then lets the survivors hand over to each other, after which they have the same data.

import type { Slot } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { type ConsistencyLevel, majority } from '../../../dynamo/protocol/consistency-level.ts';
import {
  type Copies,
  databaseOf,
  haveSameQuorums,
  isPlainDatabase,
  type Keyspace,
  type Quorums,
} from '../../../dynamo/protocol/keyspace.ts';
import { countHosts, totalOf } from '../../../dynamo/ring/replica-rule.ts';
import { ownersIn } from '../../../dynamo/ring/ring.ts';
import { findRecord, withPin } from '../keyspace-records.ts';
import { withRecord } from '../keyspace-steps.ts';
import type { Layout } from '../layout.ts';
import type { PlacedTopology } from '../placed-topology.ts';
import { reverseMigration, withLostMembers } from '../steps.ts';
import {
  type AgreedTopology,
  type ClusterMember,
  isPresent,
  isStaying,
  listDataCenters,
  type Placement,
} from '../topology.ts';

/** Maps the name of each data center to its number of hosts, which is at least 1. */
type HostCounts = ReadonlyMap<string, number>;

/** Returns the next topology, in which the members of these data centers are lost. */
export function withLostDataCenters(
  topology: AgreedTopology,
  names: readonly string[],
): AgreedTopology {
  const lost = topology.members.filter((each) => {
    return isPresent(each) && names.includes(each.dataCenter);
  });
  return withLostMembers(topology, new Set(lost.map(({ id }) => id)));
}

/** Returns the data centers that have members in `current`, but none in `next`. */
export function findLostDataCenters(current: AgreedTopology, next: AgreedTopology): string[] {
  const left = listDataCenters(next.members);
  return listDataCenters(current.members).filter((name) => !left.includes(name));
}

/**
 * Returns the keyspaces of which only the data centers that `next` loses have copies. Database 0
 * stands for the unnamed databases.
 */
export function findLostKeyspaces(current: PlacedTopology, next: AgreedTopology): Keyspace[] {
  if (findLostDataCenters(current, next).length === 0) return [];
  const survivesIn = ({ members }: AgreedTopology, keyspace: Keyspace) => {
    const kept = current.slotsWhere((slot) => {
      const isFilling = current.isFilling(keyspace, slot);
      const complete = isFilling
        ? current.primaries(keyspace, slot)
        : current.replicas(keyspace, slot);
      return complete.some((member) => isPresent(members[member] as ClusterMember));
    });
    return kept.size > 0;
  };
  const lost = current.served.filter((each) => {
    return survivesIn(current, each) && !survivesIn(next, each);
  });
  const hasFirst = lost.some((each) => databaseOf(each) === 0);
  return lost.filter((each) => !hasFirst || !isPlainDatabase(each));
}

/** Whether a keyspace has more copies in a data center than that has hosts, as in a new clone. */
export function hasCopiesWithoutHosts({ configured, members }: PlacedTopology): boolean {
  const hosts = countHostsByDataCenter(members.filter(isStaying));
  return configured.some(({ copies = {} }) => {
    return Object.entries(copies).some(([name, count]) => count > (hosts.get(name) ?? 0));
  });
}

/**
 * Completes `next`, which follows `current`, so that its keyspaces need only the members that it
 * has left. The epoch stays that of `next`.
 */
export function withSurvivingCopies(current: PlacedTopology, next: AgreedTopology): AgreedTopology {
  const hosts = countHostsByDataCenter(next.members.filter(isStaying));
  let topology = isMovingToLostMembers(current, next)
    ? { ...next, placement: reverseMigration(next.placement) }
    : next;
  for (const known of current.configured) {
    if (known.copies === undefined) continue;
    const copies = chooseCopies(known, current.keyspace(known.number), hosts);
    const keyspace = withCopies(known, copies);
    if (haveSameQuorums(keyspace, known)) continue;
    const record = { since: 0, ...findRecord(current.definitions, known.number), keyspace };
    topology = withRecord(topology, record, known);
  }
  const { members, placement } = topology;
  const moving = placement.moving && withCappedPins(placement.moving, members);
  return {
    ...topology,
    placement: { ...withCappedPins(placement, members), ...(moving && { moving }) },
  };
}

/** Returns the keyspace with other copies. A level that meant a majority, or all, still does. */
export function withCopies(keyspace: Keyspace, copies: Copies): Keyspace {
  const n = totalOf(copies);
  const adapt = (level: ConsistencyLevel) => {
    if (typeof level !== 'number') return level;
    if (level === majority(keyspace.n)) return majority(n);
    return level === keyspace.n ? n : Math.min(level, n);
  };
  return { ...keyspace, n, copies, r: adapt(keyspace.r), w: adapt(keyspace.w) };
}

/**
 * A keyspace whose definition names only lost data centers stays where the current layout still
 * has it, or else moves to the data center with the most hosts.
 */
function chooseCopies(defined: Keyspace, served: Keyspace, hosts: HostCounts): Copies {
  for (const { copies = {} } of [defined, served]) {
    const left = limitToHosts(copies, hosts);
    if (totalOf(left) > 0) return left;
  }
  const [name, count] = [...hosts].reduce((most, each) => (each[1] > most[1] ? each : most));
  return { [name]: Math.min(defined.n, count) };
}

/**
 * Whether a data center is lost during a migration that would take slots from their last surviving
 * replicas, and the opposite direction would do that to fewer slots.
 */
function isMovingToLostMembers(current: PlacedTopology, next: AgreedTopology): boolean {
  const [from, to] = current.layouts as readonly [Layout, Layout?];
  if (to === undefined || findLostDataCenters(current, next).length === 0) return false;
  const countOrphans = (layout: Layout) => {
    const isOrphan = (keyspace: Keyspace, slot: Slot) => {
      const primaries = layout.tableOf(keyspace).primaries(slot);
      return !primaries.some((member) => isPresent(next.members[member] as ClusterMember));
    };
    return sumOf(current.served, (keyspace) => {
      return current.slotsWhere((slot) => isOrphan(keyspace, slot)).size;
    });
  };
  return countOrphans(to) > countOrphans(from);
}

function withCappedPins<Side extends Omit<Placement, 'moving'>>(
  side: Side,
  members: readonly ClusterMember[],
): Side {
  const owners = [...ownersIn(side.owners)].map((index) => members[index] as ClusterMember);
  const hosts = countHostsByDataCenter(owners.filter(isPresent));
  let { quorums } = side;
  for (const [number, pin] of Object.entries(side.quorums ?? {})) {
    quorums = withPin(quorums, Number(number) as Keyspace['number'], capLevels(pin, hosts));
  }
  return quorums === undefined ? side : { ...side, quorums };
}

/**
 * Caps R and W at the replicas that are left. A capped quorum consists of all of them, so it meets
 * every other quorum that has a survivor.
 */
function capLevels(pin: Quorums, hosts: HostCounts): Quorums {
  const { copies = {}, n } = pin;
  const left = limitToHosts(copies, hosts);
  const survivors = totalOf(left);
  if (survivors === 0 || survivors === n) return pin;
  const dataCenters = Object.keys(left).length;
  const cap = (level: ConsistencyLevel): ConsistencyLevel => {
    if (typeof level === 'number') return Math.min(level, survivors);
    if (level === 'all' || (level === 'quorum' && majority(n) > survivors)) return survivors;
    if (level !== 'each-quorum' || dataCenters === Object.keys(copies).length) return level;
    return dataCenters === 1 ? 'local-quorum' : survivors;
  };
  return { ...pin, r: cap(pin.r), w: cap(pin.w) };
}

function limitToHosts(copies: Copies, hosts: HostCounts): Copies {
  const left = Object.entries(copies).map(([name, count]) => {
    return [name, Math.min(count, hosts.get(name) ?? 0)] as const;
  });
  return Object.fromEntries(left.filter(([, count]) => count > 0));
}

function countHostsByDataCenter(members: readonly ClusterMember[]): HostCounts {
  const groups = [...Map.groupBy(members, ({ dataCenter }) => dataCenter)];
  return new Map(groups.map(([name, all]) => [name, countHosts(all)]));
}
