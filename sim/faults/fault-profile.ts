// The fault profile of a run: which kinds of faults it has. This is swarm testing: runs that lack
// most kinds of faults find more bugs than runs with all of them, because one kind can hide the
// effect of another (Groce et al.: "Swarm Testing", ISSTA 2012).

import type { ConsistencyLevel } from '../../src/node/store.ts';
import type { Keyspace } from '../../src/protocol/keyspace.ts';
import { type ClusterOptions, KEYSPACES } from '../cluster/cluster.ts';
import { COUNTERS } from '../workloads/counter-clients.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import type { SimRandom } from '../world/sim-random.ts';

export interface FaultProfile {
  readonly hasLossyNetwork: boolean;
  readonly hasSlowNetwork: boolean;
  /** Single links, or all links of one node, are slow for a while. */
  readonly hasClogs: boolean;
  readonly hasCrashes: boolean;
  readonly hasPowerCuts: boolean;
  readonly hasPartitions: boolean;
  readonly hasPauses: boolean;
  readonly hasSyncFailures: boolean;
  readonly hasFullDisks: boolean;
  readonly hasSkewedClocks: boolean;
  readonly hasClockJumps: boolean;
  readonly hasCleanRestarts: boolean;
  readonly hasStalledDisks: boolean;
  /** A disk is replaced by an empty one. */
  readonly hasLostDisks: boolean;
  /** A disk is replaced by an earlier copy of itself. */
  readonly hasOldDisks: boolean;
  /** Single bits of files flip silently. */
  readonly hasRot: boolean;
  /** Single reads of single files fail. */
  readonly hasReadErrors: boolean;
  /** The same one or two nodes are cut off from the others repeatedly. */
  readonly hasIslands: boolean;
  /** Members join, leave, are lost for good and change their capacity (moves.ts). */
  readonly hasMoves: boolean;
  /** Mean milliseconds between two power cuts. */
  readonly powerCutMs: number;
  /** Mean milliseconds between the crash of a node and its restart. */
  readonly downMs: number;
}

export type FaultKind = (typeof FAULT_KINDS)[number];

const USUAL = { powerCutMs: 4_000, downMs: 800 };

const FAULT_KINDS = [
  'hasLossyNetwork',
  'hasSlowNetwork',
  'hasClogs',
  'hasCrashes',
  'hasPowerCuts',
  'hasPartitions',
  'hasPauses',
  'hasSyncFailures',
  'hasFullDisks',
  'hasSkewedClocks',
  'hasClockJumps',
  'hasCleanRestarts',
  'hasStalledDisks',
  'hasLostDisks',
  'hasOldDisks',
  'hasRot',
  'hasReadErrors',
  'hasIslands',
  'hasMoves',
] as const;

/**
 * Kinds with random streams of their own, so that drawing them does not change what a seed draws
 * for the other kinds.
 */
const KINDS_WITH_OWN_DICE: readonly string[] = [
  ...['hasRot', 'hasReadErrors', 'hasIslands', 'hasMoves'],
];

/** Has each kind of fault with probability 0.4. */
export function drawFaultProfile(random: SimRandom): FaultProfile {
  return faultProfileOf((kind) => {
    return (KINDS_WITH_OWN_DICE.includes(kind) ? random.fork(kind) : random).chance(0.4);
  });
}

function faultProfileOf(has: (kind: FaultKind) => boolean): FaultProfile {
  const kinds = FAULT_KINDS.map((kind) => [kind, has(kind)] as const);
  return { ...(Object.fromEntries(kinds) as Record<FaultKind, boolean>), ...USUAL };
}

/** Has these kinds of faults and no others. */
export function onlyFaults(...kinds: readonly FaultKind[]): FaultProfile {
  return faultProfileOf((kind) => kinds.includes(kind));
}

export function describeFaults(faultProfile: FaultProfile): string {
  const kinds = FAULT_KINDS.filter((kind) => faultProfile[kind]).map((kind) => kind.slice(3));
  return kinds.length === 0 ? 'calm' : kinds.join(' ');
}

/**
 * The data centers of the nodes of one run. Six of ten runs have one data center, the others two.
 * In half of those, keyspaces count copies per data center and clients choose consistency levels.
 * All promises hold in each case.
 */

export interface Places extends Pick<ClusterOptions, 'dataCenters'> {
  readonly keyspaces: readonly Keyspace[];
  /** Consistency levels that clients may use. */
  readonly levels?: readonly ConsistencyLevel[];
}

/** Copies per data center. `AT_LEAST` gives each data center enough nodes for them. */
const COPIES = { east: 2, west: 1 };
export const AT_LEAST = ['east', 'east', 'west'] as const;
/** A read at any of these levels sees every write at any of them. */
const LEVELS = ['quorum', 'each-quorum', 'all'] as const;

export function drawPlaces(random: SimRandom, size: number): Places {
  const keyspaces = [...KEYSPACES, LINEAR, COUNTERS];
  if (random.chance(0.6)) return { keyspaces };
  const dataCenters = Array.from({ length: size }, (_, index) => {
    return AT_LEAST[index] ?? random.pick(AT_LEAST);
  });
  if (random.chance(0.5)) return { dataCenters, keyspaces };
  const counted = keyspaces.map((each) => ({ ...each, copies: COPIES }));
  return { dataCenters, keyspaces: counted, levels: LEVELS };
}
