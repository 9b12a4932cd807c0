// Rejects membership changes that would discard replicas of keys, unless the request confirms them.
// Every change passes through here while it is proposed, whoever requests it, and is checked
// against the latest topology, so two requests that are harmless alone cannot add up unnoticed.

import { KvorumError } from '../../../../base/errors.ts';
import { ASK_OTHER_NODES } from '../../../../base/link-fault.ts';
import { isPlainDatabase, type Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import { countHosts } from '../../../../dynamo/ring/replica-rule.ts';
import { findRecord } from '../../../topology/keyspace-records.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { type AgreedTopology, type ClusterMember, isStaying } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { isInMinority } from '../../reachability.ts';

/** Throws CONFIRMATION_REQUIRED if the change to `after` discards replicas. */
export function refuseCopyLoss(map: ClusterMap, after: AgreedTopology): void {
  const losses = describeCopyLoss(map.topology, after);
  if (losses.length === 0) return;
  const condition = isInMinority(map)
    ? `${ASK_OTHER_NODES} Only if they are permanently dead,`
    : 'Add another node first, or';
  const fix =
    `Nothing was changed. ${condition} accept this with --force (?force=true over HTTP) on ` +
    'kvorum leave, plan or recover.';
  throw new KvorumError('CONFIRMATION_REQUIRED', losses.join('; '), fix);
}

/** Describes the replicas that a change discards, one clause per loss. Empty if there are none. */
export function describeCopyLoss(before: PlacedTopology, after: AgreedTopology): string[] {
  const keyspaces = before.configured.filter((keyspace) => !isPlainDatabase(keyspace));
  const losses = keyspaces.flatMap((keyspace) => {
    const found = [findFewerCopies(keyspace, before, after), findLastCopy(keyspace, before, after)];
    return found.flatMap((loss) => (loss === undefined ? [] : { loss, name: keyspace.name }));
  });
  return [...Map.groupBy(losses, ({ loss }) => loss)].map(([loss, group]) => {
    const names = group.map(({ name }) => name).join(', ');
    return `${group.length === keyspaces.length ? 'keys' : `keys of ${names}`} ${loss}`;
  });
}

function findFewerCopies(
  { copies, n, number }: Keyspace,
  before: PlacedTopology,
  after: AgreedTopology,
): string | undefined {
  if (copies !== undefined) {
    // Only a loss of hosts lowers these counts. Keyspace changes have a guard of their own.
    const kept = findRecord(after.definitions, number)?.keyspace.n ?? n;
    const isLowered = kept < n && countStayingHosts(after) < countStayingHosts(before);
    // Removing a data center asks for fewer copies, so only a single copy needs a confirmation.
    const isRemoval = after.members.filter(isLost).length === before.members.filter(isLost).length;
    return isLowered && (!isRemoval || kept === 1)
      ? `would keep ${kept} of ${n} copies${RISKS[kept] ?? ''}`
      : undefined;
  }
  const left = countStayingHosts(after);
  // Replicas that a joining node has not received yet, or that were discarded earlier, do not
  // count.
  if (left >= Math.min(before.keyspace(number).n, countStayingHosts(before))) return undefined;
  return `would keep ${left} of ${n} copies${RISKS[left] ?? ''}`;
}

/** Maps the number of remaining replicas to a description of the risk. */
const RISKS: Readonly<Record<number, string>> = {
  1: ', so one failed disk would lose them',
  2: ', so a majority would need both and no node could fail',
};

function findLastCopy(
  keyspace: Keyspace,
  before: PlacedTopology,
  after: AgreedTopology,
): string | undefined {
  const findOrphans = ({ members }: AgreedTopology) => {
    return before.slotsWhere((slot) => {
      return before.primaries(keyspace, slot).every((index) => isLost(members[index]));
    });
  };
  const { size } = findOrphans(after).without(findOrphans(before));
  return size === 0 ? undefined : `in ${size} slots would lose all their copies`;
}

/**
 * Counts the hosts of the staying members. Hosts matter because two replicas of a key never share
 * one.
 */
function countStayingHosts({ members }: AgreedTopology): number {
  return countHosts(members.filter(isStaying));
}

function isLost(member: ClusterMember | undefined): boolean {
  return member?.membership === 'lost';
}
