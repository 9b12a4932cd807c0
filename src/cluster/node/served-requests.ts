// Which client requests the cluster can serve, as this node sees it. Reads need enough live
// primaries of a key; writes need enough live nodes whose disks accept writes. Readiness, `kvorum
// status`, the metrics and the Redis server all use this function, so they always agree.

import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { isPlainDatabase, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import {
  type Clause,
  countsTowardClause,
  defaultRequirement,
  type QuorumRequirement,
} from '../../dynamo/protocol/quorum-requirement.ts';
import type { PreferenceList } from '../../dynamo/ring/preference-list.ts';
import type { PlacedTopology } from '../topology/placed-topology.ts';

/**
 * Whether requests with the default R and W succeed for all, some or no keys, over all keyspaces.
 */
export const EXTENTS = ['all', 'some', 'none'] as const;

export type Extent = (typeof EXTENTS)[number];

export interface ServedRequests {
  readonly reads: Extent;
  readonly writes: Extent;
  /** Whether every slot has enough live primaries for its read and write quorums. */
  readonly hasQuorum: boolean;
}

/** The state of the members, as seen by this node. */
export interface MemberView {
  /** The data center in which requests arrive; `local-quorum` refers to it. */
  readonly home: string;
  dataCenterOf(member: MemberIndex): string;
  isAlive(member: MemberIndex): boolean;
  /** Whether the disk of a live member accepts writes. */
  acceptsWrites(member: MemberIndex): boolean;
}

export function servedRequests(topology: PlacedTopology, view: MemberView): ServedRequests {
  const reads: boolean[] = [];
  const writes: boolean[] = [];
  let hasQuorum = true;
  for (const layout of topology.layouts) {
    // Unconfigured databases all have the same settings, so one is checked for each home.
    const homes = new Set<number | undefined>();
    for (const keyspace of layout.keyspaces) {
      if (isPlainDatabase(keyspace)) {
        if (homes.has(layout.homes[keyspace.number])) continue;
        homes.add(layout.homes[keyspace.number]);
      }
      const readRequirement = defaultRequirement(keyspace, 'R', view.home);
      const writeRequirement = defaultRequirement(keyspace, 'W', view.home);
      for (const list of layout.listsOf(keyspace)) {
        if (readRequirement !== undefined) reads.push(areAlive(list, readRequirement, view));
        if (writeRequirement === undefined) continue;
        writes.push(isWritable(keyspace, list, writeRequirement, view));
        hasQuorum &&= areAlive(list, writeRequirement, view);
      }
    }
  }
  const extents = { reads: extentOf(reads), writes: extentOf(writes) };
  return { ...extents, hasQuorum: hasQuorum && extents.reads === 'all' };
}

function extentOf(served: readonly boolean[]): Extent {
  if (!served.includes(false)) return 'all';
  return served.includes(true) ? 'some' : 'none';
}

/**
 * Whether enough primaries are alive. Only primaries count for reads: a fallback has only what was
 * written since it took over, and cannot tell whether older data exists.
 */
function areAlive(
  { primaries }: PreferenceList,
  need: QuorumRequirement,
  view: MemberView,
): boolean {
  const alive = primaries.filter((member) => view.isAlive(member));
  return need.every((clause) => countOf(alive, clause, view) >= clause.needed);
}

/**
 * Whether a write can succeed, counted as the coordinator does: at least one copy must be on a
 * primary.
 */
function isWritable(
  keyspace: Keyspace,
  { primaries, fallbacks }: PreferenceList,
  need: QuorumRequirement,
  view: MemberView,
): boolean {
  const writableAmong = (members: readonly MemberIndex[]) => {
    return members.filter((member) => view.isAlive(member) && view.acceptsWrites(member));
  };
  const owners = writableAmong(primaries);
  const isOrphaned = !primaries.some((member) => view.isAlive(member));
  if (owners.length === 0 && !(isOrphaned && keyspace.isSloppy)) return false;
  const candidates = keyspace.isSloppy ? [...owners, ...writableAmong(fallbacks)] : owners;
  const availableFor = (clause: Clause) =>
    Math.min(countOf(primaries, clause, view), countOf(candidates, clause, view));
  return need.every((clause) => {
    if (clause.dataCenter !== undefined || keyspace.copies === undefined) {
      return availableFor(clause) >= clause.needed;
    }
    // A fallback substitutes only for primaries of its own data center.
    const each = Object.keys(keyspace.copies).map((dataCenter) =>
      availableFor({ ...clause, dataCenter }),
    );
    return each.reduce((sum, count) => sum + count, 0) >= clause.needed;
  });
}

function countOf(members: readonly MemberIndex[], clause: Clause, view: MemberView): number {
  return members.filter((member) => countsTowardClause(clause, view, member)).length;
}
