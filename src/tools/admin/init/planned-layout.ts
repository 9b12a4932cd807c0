// Warns of what the nodes of `kvorum init` would not survive, if they are in several data centers.

import type { ClusterId } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { listLayoutWarnings } from '../../../cluster/node/data-centers/layout-warnings.ts';
import { PlacedTopology } from '../../../cluster/topology/placed-topology.ts';
import type { ClusterMember } from '../../../cluster/topology/topology.ts';
import {
  COPIES_MAX,
  DEFAULT_KEYSPACE,
  type Keyspace,
  PRESETS,
} from '../../../dynamo/protocol/keyspace.ts';
import { DEFAULT_CLUSTER_NAME, parseMembers } from '../../config/member-list.ts';
import { hasSeveralDataCenters, type PlannedNode } from './host-list.ts';
import { buildMemberTable } from './node-files.ts';

/**
 * The files of a new cluster have no keyspaces, so the default applies until the operator follows
 * the manual. Both layouts are judged, unless three nodes survive any loss with the default.
 */
export function warnOfNewLayout(nodes: readonly PlannedNode[]): string[] {
  if (!hasSeveralDataCenters(nodes)) return [];
  const members = toMembers(nodes);
  const warnings = listLayoutWarnings(place(members, DEFAULT_KEYSPACE));
  if (warnings.length === 0 && nodes.length <= DEFAULT_KEYSPACE.n) return [];
  const later = warnOfLocalQuorums(members, [DEFAULT_KEYSPACE.name]);
  const isRepeated = (warning: string) => later.some((each) => each.endsWith(warning));
  return [...warnings.filter((warning) => !isRepeated(warning)), ...later];
}

/** The keyspaces of a running cluster are unknown here, so the layout of the manual is judged. */
export function warnOfGrownLayout(nodes: readonly PlannedNode[]): string[] {
  return hasSeveralDataCenters(nodes) ? warnOfLocalQuorums(toMembers(nodes)) : [];
}

function warnOfLocalQuorums(members: readonly ClusterMember[], only?: readonly string[]): string[] {
  const groups = [...Map.groupBy(members, ({ dataCenter }) => dataCenter)];
  const counts = groups.map(([name, all]) => {
    const hosts = new Set(all.map(({ host }) => host)).size;
    return [name, Math.min(hosts, DEFAULT_KEYSPACE.n)] as const;
  });
  const n = sumOf(counts, ([, count]) => count);
  if (n > COPIES_MAX) return [];
  const copies = Object.fromEntries(counts);
  const keyspace = { ...DEFAULT_KEYSPACE, ...PRESETS['local-quorum'](n), copies };
  const setting = `n = { ${counts.map((pair) => pair.join(' = ')).join(', ')} }`;
  return listLayoutWarnings(place(members, keyspace), only).map((warning) => {
    return `with ${setting} and local-quorum, ${warning}`;
  });
}

function toMembers(nodes: readonly PlannedNode[]): ClusterMember[] {
  const tables = nodes.map((node) => buildMemberTable(node, nodes));
  return parseMembers({ tables, at: () => 'the hosts' }, DEFAULT_CLUSTER_NAME);
}

function place(members: readonly ClusterMember[], keyspace: Keyspace): PlacedTopology {
  const clusterId = DEFAULT_CLUSTER_NAME as ClusterId;
  return new PlacedTopology({ clusterId, epoch: 1, members, keyspaces: [keyspace] });
}
