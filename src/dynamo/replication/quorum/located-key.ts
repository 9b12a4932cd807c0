// Describes which nodes replicate a key, and counts how many of them are currently available for a
// request.

import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { availableFallbacks } from '../../protocol/fallbacks.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import {
  type Clause,
  countAlive,
  countInClause,
  countsTowardClause,
  defaultRequirement,
  type Progress,
  type QuorumRequirement,
  substituteIfShort,
} from '../../protocol/quorum-requirement.ts';
import { readsMajority } from '../register/split-rules.ts';

/** A key with its keyspace, its primaries and all its replicas. */
export interface LocatedKey {
  readonly keyspace: Keyspace;
  readonly at: KeyAt;
  /** The nodes that coordinate requests for the key and serve its reads. */
  readonly primaries: readonly MemberIndex[];
  /**
   * The nodes that must receive writes of the key. During a slot migration, these include pending
   * replicas as well as the primaries.
   */
  readonly replicas: readonly MemberIndex[];
}

/**
 * Returns how many of the nodes that `clause` counts could currently accept a write of the key: the
 * primaries that seem alive, plus one fallback for each other primary. If the keyspace places its
 * copies by data center, a fallback replaces only primaries of its own data center.
 */
export function availableFor(view: ClusterView, located: LocatedKey, clause: Clause): Progress {
  return { ...clause, got: countAvailable(view, located, clause) };
}

/** Returns the requirement with substitutes for the clauses that have too few available nodes. */
export function listAttainable(
  view: ClusterView,
  located: LocatedKey,
  need: QuorumRequirement,
): QuorumRequirement {
  if (need.every(({ orMajority }) => orMajority === undefined)) return need;
  const count = (clause: Clause) => countAvailable(view, located, clause);
  return need.flatMap((clause) => substituteIfShort(clause, count));
}

/** Whether too many of the nodes that `clause` counts have announced that they reject writes. */
export function lacksRoom(view: ClusterView, located: LocatedKey, clause: Clause): boolean {
  const hasRoom = (member: MemberIndex) => member === view.self || !view.rejectsWrites(member);
  const replicas = located.replicas.filter((member) => countsTowardClause(clause, view, member));
  const able = replicas.filter((member) => view.isAlive(member) && hasRoom(member));
  if (able.length >= clause.needed) return false;
  const { at, keyspace } = located;
  const fallbacks = availableFallbacks(view, keyspace, at.slot, clause.dataCenter).filter(hasRoom);
  const own = !located.replicas.includes(view.self) && isInDataCenter(clause, view) ? 1 : 0;
  return able.length + own + [...fallbacks].length < clause.needed;
}

/** Returns the first of the fallbacks that is not among `tried`, and adds it there. */
export function takeFallback(fallbacks: IteratorObject<MemberIndex>, tried: MemberIndex[]) {
  const fallback = fallbacks.find((member) => !tried.includes(member));
  if (fallback !== undefined) tried.push(fallback);
  return fallback;
}

/** Whether this node is a fallback of the key that reaches R primaries, with R a majority. */
export function isFallbackWithPrimaries(view: ClusterView, at: KeyAt): boolean {
  const keyspace = view.keyspace(at.keyspace, at.slot);
  if (view.replicas(keyspace, at.slot).includes(view.self) || !readsMajority(keyspace))
    return false;
  const primaries = view.primaries(keyspace, at.slot);
  const need = defaultRequirement(keyspace, 'R', view.dataCenterOf(view.self)) ?? [];
  return need.every((clause) => countAlive(view, primaries, clause) >= clause.needed);
}

function countAvailable(view: ClusterView, located: LocatedKey, clause: Clause): number {
  const { keyspace, at, replicas } = located;
  const { dataCenter } = clause;
  const { copies } = keyspace;
  const alive = countAlive(view, replicas, clause);
  const maximum = countInClause(view, replicas, clause);
  if (alive === maximum) return alive;
  if (dataCenter === undefined && copies !== undefined) {
    const each = Object.keys(copies).map((name) => ({ ...clause, dataCenter: name }));
    return each.reduce((sum, there) => sum + countAvailable(view, located, there), 0);
  }
  const own = !replicas.includes(view.self) && isInDataCenter(clause, view) ? 1 : 0;
  const others = [...availableFallbacks(view, keyspace, at.slot, dataCenter)];
  return Math.min(maximum, alive + own + others.length);
}

/**
 * Whether this node is in the data center that the clause counts, so that it could act as a
 * fallback there.
 */
function isInDataCenter({ dataCenter }: Clause, view: ClusterView): boolean {
  return dataCenter === undefined || view.dataCenterOf(view.self) === dataCenter;
}
