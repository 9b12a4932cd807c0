// Decides what a layout survives: which commands stop while only some members are up. The status,
// the metrics, the conditions and the warnings about a layout all ask this function, and it asks
// the quorum rules of served-requests.ts.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { databaseOf, isPlainDatabase, type Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { Layout } from '../../topology/layout.ts';
import type { PlacedTopology } from '../../topology/placed-topology.ts';
import { type ClusterMember, hasVoterMajority, listDataCenters } from '../../topology/topology.ts';
import { areAllServed, listDistinctKeyspaces, servedInKeyspace } from '../served-requests.ts';

/** The members of a topology, and the layouts that count: both sides of a migration, or one. */
export type PlacedCluster = Pick<PlacedTopology, 'layouts' | 'members' | 'voters'>;

/** Each list names the keyspaces in which at least some keys are affected. */
export interface StoppedCommands {
  /** Reads or writes of plain strings fail in a data center that still has a node. */
  readonly strings: readonly string[];
  /** Among those, the keyspaces in which reads fail. */
  readonly stringReads: readonly string[];
  /** The commands that need a majority fail there. */
  readonly majority: readonly string[];
  /** No member that is up has a copy. */
  readonly withoutCopy: readonly string[];
  /** Whether too few voters are left to change members, keyspaces, indexes or users. */
  readonly stopsChanges: boolean;
}

export function findStoppedCommands(
  cluster: PlacedCluster,
  isAlive: (member: MemberIndex) => boolean,
): StoppedCommands {
  const { layouts, members } = cluster;
  const dataCenterOf = (member: MemberIndex) => (members[member] as ClusterMember).dataCenter;
  const homes = listDataCenters(members.filter((_, member) => isAlive(member)));
  const keyspaces = listShownKeyspaces(cluster).map((keyspace) => {
    const served = homes.flatMap((home) => {
      const view = { home, dataCenterOf, isAlive, acceptsWrites: isAlive };
      return servedInKeyspace(layouts, keyspace.number, view) ?? [];
    });
    const lists = layouts.flatMap((layout) => layout.listsOf(keyspace));
    const isServedAnywhere = served.length > 0;
    return {
      name: keyspace.name,
      servesStrings: isServedAnywhere && served.every((each) => areAllServed(each.strings)),
      servesReads: isServedAnywhere && served.every((each) => each.strings.reads === 'all'),
      servesMajority: isServedAnywhere && served.every((each) => areAllServed(each.majority)),
      hasCopies: lists.every(({ primaries }) => primaries.some((member) => isAlive(member))),
    };
  });
  const listWithout = (property: Exclude<keyof (typeof keyspaces)[number], 'name'>) => {
    return keyspaces.filter((each) => !each[property]).map(({ name }) => name);
  };
  return {
    strings: listWithout('servesStrings'),
    stringReads: listWithout('servesReads'),
    majority: listWithout('servesMajority'),
    withoutCopy: listWithout('hasCopies'),
    stopsChanges: !hasVoterMajority(cluster, isAlive),
  };
}

/**
 * Returns the keyspaces by which operators know the layout. Unconfigured databases have the quorums
 * of database 0, so they are left out unless they are gathered elsewhere.
 */
export function listShownKeyspaces({ layouts }: Pick<PlacedCluster, 'layouts'>): Keyspace[] {
  const layout = layouts[0] as Layout;
  const first = layout.keyspaces.find((keyspace) => databaseOf(keyspace) === 0);
  const firstHome = first && layout.homes[first.number];
  return listDistinctKeyspaces(layout).filter((keyspace) => {
    if (keyspace.isDropped) return false;
    if (keyspace === first || !isPlainDatabase(keyspace)) return true;
    return layout.homes[keyspace.number] !== firstHome;
  });
}

/** The commands that need a majority, in few words. docs/operating/monitor.md lists them all. */
export const MAJORITY_COMMANDS = 'collections, JSON, scripts, transactions and queries';
/** The same in an active-active keyspace. */
const UNMERGEABLE_COMMANDS = 'conditions, pops, lists, streams, JSON, scripts and queries';

/** Returns the names of the shown keyspaces that are active-active. */
export function listActiveActiveKeyspaces(cluster: Pick<PlacedCluster, 'layouts'>): string[] {
  return listShownKeyspaces(cluster).flatMap((each) => (each.isActiveActive ? each.name : []));
}

/** Lists the commands that need a majority in the keyspaces of a cluster. */
export function describeMajorityCommands(cluster: PlacedCluster): string {
  const merging = listActiveActiveKeyspaces(cluster);
  if (merging.length === 0) return MAJORITY_COMMANDS;
  const scope = formatScope(cluster, merging);
  if (scope === '') return UNMERGEABLE_COMMANDS;
  return `${MAJORITY_COMMANDS}, except for mergeable commands${scope}`;
}

/** Describes what stops, as the object of a sentence. Undefined if nothing stops. */
export function describeStoppedCommands(
  cluster: PlacedCluster,
  { majority, stopsChanges, stringReads, strings }: StoppedCommands,
): string | undefined {
  const describe = (commands: string, keyspaces: readonly string[]) => {
    return keyspaces.length === 0 ? [] : `${commands}${formatScope(cluster, keyspaces)}`;
  };
  const stringWrites = strings.filter((name) => !stringReads.includes(name));
  const merging = listActiveActiveKeyspaces(cluster);
  const { merged = [], logged = [] } = Object.groupBy(majority, (name) => {
    return merging.includes(name) ? 'merged' : 'logged';
  });
  const parts = [
    describe('plain strings', stringReads),
    describe('writes of plain strings', stringWrites),
    describe(MAJORITY_COMMANDS, logged),
    describe(UNMERGEABLE_COMMANDS, merged),
    stopsChanges ? 'changes of members and keyspaces' : [],
  ].flat();
  return parts.length === 0 ? undefined : parts.join(', and ');
}

const NAMES_MAX = 5;

/** Returns ` in keyspace a, b`, or nothing if these are all keyspaces. */
export function formatScope(cluster: PlacedCluster, names: readonly string[]): string {
  if (names.length === listShownKeyspaces(cluster).length) return '';
  if (names.length > NAMES_MAX) return ` in ${names.length} keyspaces`;
  return ` in ${names.length === 1 ? 'keyspace' : 'keyspaces'} ${names.join(', ')}`;
}
