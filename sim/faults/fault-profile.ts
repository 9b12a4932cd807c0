// The fault profile of a run: which kinds of faults it has. This is swarm testing: runs that lack
// most kinds of faults find more bugs than runs with all of them, because one kind can hide the
// effect of another (Groce et al.: "Swarm Testing", ISSTA 2012).

import type { ConsistencyLevel } from '../../src/dynamo/protocol/consistency-level.ts';
import type { Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { type ClusterOptions, KEYSPACES } from '../cluster/cluster.ts';
import { COUNTERS } from '../workloads/counter-clients.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import type { SimRandom } from '../world/sim-random.ts';

export interface FaultProfile {
  readonly hasLossyNetwork: boolean;
  readonly hasSlowNetwork: boolean;
  /** Whether single links, or all links of one node, become slow for a while. */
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
  /** Whether leaders transfer their leaderships to random members. */
  readonly hasLeaderTransfers: boolean;
  readonly hasStalledDisks: boolean;
  /** Whether the run replaces disks with empty disks. */
  readonly hasLostDisks: boolean;
  /** Whether the run replaces disks with earlier copies of themselves. */
  readonly hasOldDisks: boolean;
  /** Whether an earlier copy may also return when the other nodes cannot detect that. */
  readonly hasHiddenRollbacks: boolean;
  /** Whether the run silently flips single bits in files. */
  readonly hasRot: boolean;
  /** Whether the run makes individual file reads fail. */
  readonly hasReadErrors: boolean;
  /**
   * Whether the run repeatedly partitions the same one or two nodes from the rest of the cluster.
   */
  readonly hasIslands: boolean;
  /**
   * Whether members join, leave, fail permanently and change their capacity during the run
   * (moves.ts).
   */
  readonly hasMoves: boolean;
  /** Whether a run with moves also creates, alters and drops keyspaces (keyspace-churn.ts). */
  readonly hasAlteredKeyspaces: boolean;
  /** Whether computation takes time (slow-processors.ts). No random profile has this fault. */
  readonly hasSlowProcessors: boolean;
  /** Mean milliseconds between two power cuts. */
  readonly powerCutMs: number;
  /** Mean milliseconds between the crash of a node and its restart. */
  readonly downMs: number;
}

export type FaultKind = (typeof FAULT_KINDS)[number];

const USUAL = { hasSlowProcessors: false, powerCutMs: 4_000, downMs: 800 };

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
  'hasAlteredKeyspaces',
  'hasHiddenRollbacks',
  'hasLeaderTransfers',
] as const;

/**
 * Fault kinds that use their own RNG streams, so that choosing them does not change what a seed
 * generates for the other kinds.
 */
const KINDS_WITH_OWN_RNG: readonly string[] = [
  ...['hasRot', 'hasReadErrors', 'hasIslands', 'hasMoves', 'hasAlteredKeyspaces'],
  'hasHiddenRollbacks',
  'hasLeaderTransfers',
];

/** Returns a random profile that enables each kind of fault with probability 0.4. */
export function generateFaultProfile(random: SimRandom): FaultProfile {
  return faultProfileOf((kind) => {
    return (KINDS_WITH_OWN_RNG.includes(kind) ? random.fork(kind) : random).chance(0.4);
  });
}

function faultProfileOf(has: (kind: FaultKind) => boolean): FaultProfile {
  const kinds = FAULT_KINDS.map((kind) => [kind, has(kind)] as const);
  return { ...(Object.fromEntries(kinds) as Record<FaultKind, boolean>), ...USUAL };
}

/** Returns a profile that enables only the given kinds of faults. */
export function onlyFaults(...kinds: readonly FaultKind[]): FaultProfile {
  return faultProfileOf((kind) => kinds.includes(kind));
}

export function describeFaults(faultProfile: FaultProfile): string {
  const kinds = FAULT_KINDS.filter((kind) => faultProfile[kind]).map((kind) => kind.slice(3));
  if (faultProfile.hasSlowProcessors) kinds.push('SlowProcessors');
  return kinds.length === 0 ? 'calm' : kinds.join(' ');
}

/**
 * The data center layout of one run. 60% of runs have one data center and the rest have two. In
 * half of the two-data-center runs, keyspaces set copies per data center and clients choose
 * consistency levels. All guarantees hold in every layout.
 */

export interface DataCenterLayout extends Pick<ClusterOptions, 'dataCenters'> {
  readonly keyspaces: readonly Keyspace[];
  /** Consistency levels that clients may use. */
  readonly levels?: readonly ConsistencyLevel[];
}

/**
 * Copies per data center. `MINIMUM_LAYOUT` gives each data center enough nodes for these copies.
 */
const COPIES = { east: 2, west: 1 };
export const MINIMUM_LAYOUT = ['east', 'east', 'west'] as const;
/** A read at any of these consistency levels sees every write made at any of these levels. */
const LEVELS = ['quorum', 'each-quorum', 'all'] as const;

export function generateLayout(random: SimRandom, size: number): DataCenterLayout {
  const keyspaces = [...KEYSPACES, LINEAR, COUNTERS];
  if (random.chance(0.6)) return { keyspaces };
  const dataCenters = Array.from({ length: size }, (_, index) => {
    return MINIMUM_LAYOUT[index] ?? random.pick(MINIMUM_LAYOUT);
  });
  if (random.chance(0.5)) return { dataCenters, keyspaces };
  const counted = keyspaces.map((each) => ({ ...each, copies: COPIES }));
  return { dataCenters, keyspaces: counted, levels: LEVELS };
}
