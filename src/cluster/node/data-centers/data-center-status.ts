// Describes each data center as one node sees it: its nodes, its copies, what it serves, and what
// its loss would stop.

import { isFirstProcess } from '../../../base/process-names.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import { type ClusterMember, listDataCenters } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { isDataCenterAway } from '../reachability.ts';
import {
  areAllServed,
  type Extents,
  type MemberView,
  NO_COMMANDS,
  servedInKeyspace,
} from '../served-requests.ts';
import type { DataCenterStatus, KeyspaceInDataCenter } from '../status.ts';
import { findLagSeconds } from './reported-lags.ts';
import {
  describeStoppedCommands,
  findStoppedCommands,
  formatScope,
  listShownKeyspaces,
  type PlacedCluster,
} from './stopped-commands.ts';

/** Returns the data centers by name, or none if the cluster has only one. */
export function describeDataCenters(map: ClusterMap, view: MemberView): DataCenterStatus[] {
  const { topology } = map;
  const names = listDataCenters(map.members);
  if (names.length < 2) return [];
  return names.map((name) => {
    const isThere = (member: MemberIndex) => map.dataCenterOf(member) === name;
    const nodes = map.present.filter((member) => {
      return isThere(member) && isFirstProcess(map.members[member] as ClusterMember);
    });
    const isAway = isDataCenterAway(map, name);
    const keyspaces = listShownKeyspaces(topology).map((keyspace) => {
      const served = servedInKeyspace(topology.layouts, keyspace.number, { ...view, home: name });
      // A data center that is away may be cut off, and serve its own clients.
      const known = isAway ? {} : (served ?? NO_COMMANDS);
      return { name: keyspace.name, ...countCopies(map, keyspace, isThere), ...known };
    });
    const loss = findStoppedCommands(topology, (member) => map.isAlive(member) && !isThere(member));
    return {
      name,
      nodes: nodes.length,
      nodesUp: nodes.filter((member) => map.isAlive(member)).length,
      voters: topology.voters.filter(({ member }) => isThere(member)).length,
      isAway,
      lagSeconds: findLagSeconds(map, name),
      keyspaces,
      serves: isAway ? undefined : summarizeServed(topology, keyspaces),
      loss: { ...loss, summary: describeStoppedCommands(topology, loss) },
    };
  });
}

function summarizeServed(
  cluster: PlacedCluster,
  keyspaces: readonly KeyspaceInDataCenter[],
): string {
  const parts = [...Map.groupBy(keyspaces, describeServed)].map(([words, group]) => {
    const names = group.map(({ name }) => name);
    return `${words}${formatScope(cluster, names)}`;
  });
  return parts.join('; ');
}

function describeServed(keyspace: KeyspaceInDataCenter): string {
  const { majority, mergeable, strings } = { ...NO_COMMANDS, ...keyspace };
  const isRefused = ({ reads, writes }: Extents) => reads === 'none' && writes === 'none';
  if (areAllServed(strings)) {
    if (areAllServed(majority)) return 'all commands';
    if (mergeable !== undefined && areAllServed(mergeable)) {
      return isRefused(majority) ? 'mergeable commands' : 'mergeable and some other commands';
    }
    return isRefused(majority) ? 'only plain strings' : 'plain strings and some other commands';
  }
  if (isRefused(strings) && isRefused(majority)) return 'nothing';
  if (strings.writes !== 'none') return 'some commands';
  return strings.reads === 'all' && majority.reads === 'all' ? 'only reads' : 'only some reads';
}

/** The count differs between keys during a migration, or if N is not given per data center. */
function countCopies(
  { topology }: ClusterMap,
  keyspace: Keyspace,
  isThere: (member: MemberIndex) => boolean,
) {
  const lists = topology.layouts.flatMap((layout) => layout.listsOf(keyspace));
  const counts = new Set(lists.map(({ primaries }) => primaries.filter(isThere).length));
  return { copies: Math.min(...counts), copiesMax: Math.max(...counts) };
}
