// Warns of a layout over several data centers that survives less than it seems to. Each warning is
// found by taking members away and asking the quorum rules what stops, and says what to do.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { Layout } from '../../topology/layout.ts';
import type { PlacedTopology } from '../../topology/placed-topology.ts';
import { type ClusterMember, isStaying, listDataCenters } from '../../topology/topology.ts';
import { chooseVoters } from '../../topology/voters.ts';
import { areAllServed, servedInKeyspace } from '../served-requests.ts';
import {
  findStoppedCommands,
  formatScope,
  listActiveActiveKeyspaces,
  listShownKeyspaces,
  MAJORITY_COMMANDS,
  type PlacedCluster,
  type StoppedCommands,
} from './stopped-commands.ts';

/** With this many copies, a data center has a quorum of its own while one of them is stopped. */
const SUFFICIENT_COPIES = 3;

const THIRD_DATA_CENTER = 'spread the copies over three data centers, as in 2 + 2 + 1';
const TWO_DATA_CENTERS_ADVICE = `be prepared to give it up by hand, or ${THIRD_DATA_CENTER}`;

/** A warning that several data centers may share. */
interface Weakness {
  readonly dataCenter: string;
  readonly describe: (dataCenters: readonly string[]) => string;
}

/**
 * Returns the warnings for the layout that the topology has once its migration is over. With
 * `only`, they concern these keyspaces, and not the voters.
 */
export function listLayoutWarnings(topology: PlacedTopology, only?: readonly string[]): string[] {
  const { members } = topology;
  const names = listDataCenters(members.filter(isStaying));
  if (names.length < 2) return [];
  const voters = chooseVoters(members).map((member) => ({ member, birth: 0 }));
  const cluster = { layouts: topology.layouts.slice(-1), members, voters };
  const isWanted = (name: string) => only?.includes(name) ?? true;
  const losses = new Map(
    names.map((name) => {
      const isAlive = (member: MemberIndex) => {
        const known = members[member] as ClusterMember;
        return isStaying(known) && known.dataCenter !== name;
      };
      return [name, findStoppedCommands(cluster, isAlive)];
    }),
  );
  const keyspaces = listShownKeyspaces(cluster).filter(({ name }) => isWanted(name));
  const weaknesses = [
    ...names.flatMap((name) => findLossWeaknesses(cluster, name, { losses, isWanted })),
    ...names.flatMap((name) => findNodeWeaknesses(cluster, name, keyspaces)),
  ];
  const groups = Map.groupBy(weaknesses, ({ describe }) => describe([]));
  const warnings = [...groups.values()].map((group) => {
    return (group[0] as Weakness).describe(group.map((each) => each.dataCenter));
  });
  return only === undefined ? [...warnings, ...warnOfVoters(cluster, losses)] : warnings;
}

type Losses = ReadonlyMap<string, StoppedCommands>;

function findLossWeaknesses(
  cluster: PlacedCluster,
  dataCenter: string,
  { isWanted, losses }: { readonly losses: Losses; readonly isWanted: (name: string) => boolean },
): Weakness[] {
  const { majority, strings, withoutCopy } = losses.get(dataCenter) as StoppedCommands;
  const warn = (keyspaces: readonly string[], effect: string, advice: string): Weakness[] => {
    const wanted = keyspaces.filter(isWanted);
    if (wanted.length === 0) return [];
    const rest = `${effect}${formatScope(cluster, wanted)}: ${advice}`;
    return [{ dataCenter, describe: (names) => `the loss of ${names.join(' or ')} would ${rest}` }];
  };
  const keepsCopies = (name: string) => !withoutCopy.includes(name);
  const survivesNone = (name: string) => {
    return [...losses.values()].every((loss) => loss.majority.includes(name));
  };
  // Where even plain strings stop, the levels are the first thing to change.
  // An active-active keyspace is meant to do without a majority.
  const merging = listActiveActiveKeyspaces(cluster);
  const stopped = majority.filter((name) => {
    return keepsCopies(name) && !strings.includes(name) && !merging.includes(name);
  });
  const tied = losses.size === 2 ? stopped.filter(survivesNone) : [];
  return [
    ...warn(withoutCopy, 'lose keys', 'set a number of copies for a further data center'),
    ...warn(
      strings.filter(keepsCopies),
      'stop collections, and even GET or SET',
      'set a number of copies for each data center, and the preset local-quorum',
    ),
    ...warn(
      tied,
      `stop ${MAJORITY_COMMANDS}`,
      `keep most copies where the application runs, or ${THIRD_DATA_CENTER}`,
    ),
    ...warn(
      stopped.filter((name) => !tied.includes(name)),
      `stop ${MAJORITY_COMMANDS}`,
      losses.size === 2
        ? TWO_DATA_CENTERS_ADVICE
        : 'give each data center fewer than half of the copies',
    ),
  ];
}

const NODE_EFFECTS = {
  single: {
    copies: 'a single copy',
    effect: 'acknowledges writes on one disk, and refuses keys while their node is stopped',
    advice: 'give it three copies, or keep clients away from it',
  },
  refuses: {
    copies: 'fewer than three copies',
    effect: 'refuses GET or SET while one of its nodes is stopped',
    advice: 'give it three copies',
  },
  'needs-link': {
    copies: 'two copies',
    effect: 'needs the link for GET and SET while one of its nodes is stopped',
    advice: 'give it three copies if its clients cannot wait for another data center',
  },
} as const;

function findNodeWeaknesses(
  cluster: PlacedCluster,
  dataCenter: string,
  keyspaces: readonly Keyspace[],
): Weakness[] {
  const groups = Map.groupBy(keyspaces, (each) => judgeStoppedNode(cluster, dataCenter, each));
  return [...groups].flatMap(([verdict, group]) => {
    if (verdict === undefined) return [];
    const { advice, copies, effect } = NODE_EFFECTS[verdict];
    const scope = formatScope(
      cluster,
      group.map(({ name }) => name),
    );
    const describe = (names: readonly string[]) => {
      const subject = `${names.length === 1 ? 'data center' : 'each of'} ${names.join(' and ')}`;
      return `${subject} has ${copies}${scope}, so it ${effect}: ${advice}`;
    };
    return { dataCenter, describe };
  });
}

/** Returns what the clients of a data center notice while one of its replicas is stopped. */
function judgeStoppedNode(
  { layouts, members }: PlacedCluster,
  home: string,
  keyspace: Keyspace,
): keyof typeof NODE_EFFECTS | undefined {
  const copies = keyspace.copies?.[home];
  if (copies === undefined || copies >= SUFFICIENT_COPIES) return undefined;
  const dataCenterOf = (member: MemberIndex) => (members[member] as ClusterMember).dataCenter;
  const isLocal = (member: MemberIndex) => dataCenterOf(member) === home;
  const isServedBy = (isAlive: (member: MemberIndex) => boolean) => {
    const view = { home, dataCenterOf, isAlive, acceptsWrites: isAlive };
    const served = servedInKeyspace(layouts, keyspace.number, view);
    return served !== undefined && areAllServed(served.strings);
  };
  const stopped = (layouts[0] as Layout).listsOf(keyspace)[0]?.primaries.find(isLocal);
  const isServedLocally = isServedBy(isLocal);
  if (!isServedBy((member) => member !== stopped)) {
    return copies === 1 && isServedLocally ? 'single' : 'refuses';
  }
  if (!isServedLocally) return undefined;
  return isServedBy((member) => isLocal(member) && member !== stopped) ? undefined : 'needs-link';
}

function warnOfVoters({ members, voters }: PlacedCluster, losses: Losses): string[] {
  const needed = [...losses].filter(([, { stopsChanges }]) => stopsChanges);
  return needed.map(([name]) => {
    const there = voters.filter(({ member }) => members[member]?.dataCenter === name);
    const share = there.length === voters.length ? 'all' : `${there.length} of ${voters.length}`;
    const advice =
      losses.size === 2 ? TWO_DATA_CENTERS_ADVICE : 'add a node to another data center';
    const effect = 'its loss would stop changes of members and keyspaces';
    return `data center ${name} has ${share} voters, so ${effect}: ${advice}`;
  });
}
