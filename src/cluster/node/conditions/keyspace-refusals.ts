// Finds the keyspaces whose requests this node refuses even while all their replicas are up. Such a
// refusal leaves the quorums intact, and may be intended, so it does not count for the health of
// the cluster. But it counts for what a node promises its clients (served-requests.ts).

import { isPlainDatabase, type Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import { defaultRequirement } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { Limits } from '../../keyspace/eviction/size-limits.ts';
import type { Layout } from '../../topology/layout.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { listDistinctKeyspaces, type Restrictions } from '../served-requests.ts';
import type { HealthCondition } from './condition.ts';

export function findRestrictions(map: ClusterMap, limits: Pick<Limits, 'isFull'>): Restrictions {
  return {
    isOverruled: ({ number }) => map.isOverruled(number),
    isFull: ({ number }) => limits.isFull(number),
    // During a migration, a member also rebuilds the slots that it gains, which no read needs yet.
    isRebuilding: (member) => !map.isMigrating && map.isRebuilding(member),
  };
}

/** Returns a sentence for each keyspace in which this node refuses reads or writes. */
export function describeRefusals(map: ClusterMap, restrictions: Restrictions): string[] {
  const keyspaces = map.topology.layouts.flatMap(listKeyspacesInUse);
  const sentences = keyspaces.flatMap((keyspace) => {
    const isUnnamed = isPlainDatabase(keyspace);
    const subject = isUnnamed ? 'a database without a name' : `keyspace ${keyspace.name}`;
    if (restrictions.isOverruled(keyspace)) return `${subject} is linearizable on other nodes`;
    if (lacksLocalCopies(map, keyspace)) {
      return `${subject} has no copies in ${map.dataCenterOf(map.self)} for local-quorum`;
    }
    return restrictions.isFull(keyspace) ? `${subject} has reached maxmemory` : [];
  });
  return [...new Set(sentences)];
}

/**
 * Finds out whether this node refuses a keyspace because its data center is not yet added, or is
 * being removed. Its clients then belong elsewhere. A data center with copies of other keyspaces
 * has its own clients.
 */
export function findDataCenterWithoutCopies(map: ClusterMap): HealthCondition | undefined {
  const hasCopies = (layout: Layout, keyspace: Keyspace) => {
    return layout.listsOf(keyspace).some(({ primaries }) => !primaries.every(map.isFar, map));
  };
  const isWithoutCopies = map.topology.layouts.some((layout) => {
    const keyspaces = listKeyspacesInUse(layout);
    if (!keyspaces.some((keyspace) => lacksLocalCopies(map, keyspace))) return false;
    return !keyspaces.some((keyspace) => hasCopies(layout, keyspace));
  });
  if (!isWithoutCopies) return undefined;
  const name = map.dataCenterOf(map.self);
  const problem = `data center ${name} has no copies, which local-quorum needs`;
  return { kind: 'placement', name, problem, advice: 'send the clients to another data center' };
}

function listKeyspacesInUse(layout: Layout): Keyspace[] {
  return listDistinctKeyspaces(layout).filter(({ isDropped }) => !isDropped);
}

function lacksLocalCopies(map: ClusterMap, keyspace: Keyspace): boolean {
  const home = map.dataCenterOf(map.self);
  return (['R', 'W'] as const).some((letter) => !defaultRequirement(keyspace, letter, home));
}
