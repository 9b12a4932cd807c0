// Keeps contexts short. After a crash a node continues as a new actor. A key that is written across
// many crashes therefore gets one entry for each incarnation of each of its coordinators. Only the
// latest incarnation of a node still writes, so the entries of earlier ones can be pruned in two
// ways:
//
//   closing   When all primaries have confirmed the same object, it contains every write of an
//             earlier incarnation that any of them acknowledged. The last entry of each node can
//             then cover all earlier incarnations: it is closed, and their entries are removed.
//             No information is lost. Whatever still arrives from an earlier incarnation (a late
//             message, a hint, a restored disk) was covered before, or was never acknowledged.
//             An entry is not closed while a sibling exists that an earlier incarnation wrote,
//             because its dot needs its own entry. Nor is an entry of a node that is no primary:
//             it wrote as a fallback coordinator, and the primaries need not have those writes.
//   cutting   Closing is impossible while a primary is down. If a context grows beyond ACTORS_MAX,
//             its oldest entries are removed, and the context permanently records that (the cut).
//             A replica that was down for so long may then bring back a value that had been
//             replaced, as a sibling. But no value is ever lost, and all replicas converge.
//
// Both methods only extend what a context covers. Merging a pruned copy with an unpruned copy
// yields the pruned copy, so pruning neither triggers a repair nor is undone by a repair. The
// approach follows riak_core#613 ("prune stone"). DeCandia et al. ("Dynamo", SOSP 2007, 4.4) limit
// contexts by age alone.

import { compareDots, type Dot, incarnationOf, nodeNumberOf } from './dot.ts';
import {
  CUT_ACTOR,
  covers,
  cutOf,
  isSameNode,
  mergeVectors,
  type VectorEntry,
  type VersionVector,
} from './version-vector.ts';

/**
 * Number of context entries that triggers a warning. A typical context has three; reaching 30 takes
 * ten nodes that each crash twice while another node is down.
 */
export const ACTORS_WARNING_THRESHOLD = 30;
/**
 * Number of entries above which a context is cut. This many entries take 0.8 KB on disk and in
 * every message about the key.
 */
export const ACTORS_MAX = 100;

interface HasDot {
  readonly dot: Dot;
}

/** Whether the context has several entries of one node, so that closing could shorten it. */
export function hasEarlierIncarnations(context: VersionVector): boolean {
  for (let i = 1; i < context.length; i++) {
    if (isSameNode(context[i - 1]!, context[i]!)) return true;
  }
  return false;
}

/**
 * Closes the entries of `primaries` (node numbers), all of which must have confirmed this object.
 * Returns the context itself if there is nothing to close.
 */
export function closed(
  context: VersionVector,
  siblings: readonly HasDot[],
  primaries: readonly number[],
): VersionVector {
  const closings = context.filter((entry, i) => {
    if (!primaries.includes(nodeNumberOf(entry.actor))) return false;
    const before = context[i - 1];
    const isLast = i === context.length - 1 || !isSameNode(entry, context[i + 1]!);
    if (!isLast || before === undefined || !isSameNode(before, entry)) return false;
    return siblings.every(({ dot }) => dot.actor >= entry.actor || !isSameNode(dot, entry));
  });
  if (closings.length === 0) return context;
  const claims = closings.map((entry): VectorEntry => ({ ...entry, isClosed: true }));
  return mergeVectors(context, claims);
}

/**
 * Prepares a context for being stored with these siblings: removes entries below the cut, moves the
 * cut if the context is too long, and makes sure that each sibling is covered. The latest
 * incarnation of a node and incarnations with a sibling are always kept, even beyond ACTORS_MAX.
 */
export function trimmed(context: VersionVector, siblings: readonly HasDot[]): VersionVector {
  const isShort = cutOf(context) === 0 && context.length <= ACTORS_MAX;
  return isShort ? context : cutContext(context, siblings);
}

/** Returns the context without its cut, so that it claims only the writes of its entries. */
export function withoutCut(context: VersionVector): VersionVector {
  return cutOf(context) === 0 ? context : context.slice(1);
}

function cutContext(context: VersionVector, siblings: readonly HasDot[]): VersionVector {
  const cutBefore = cutOf(context);
  const whole = withSiblingDots(context, siblings);
  const entries = whole.filter(({ actor }) => actor !== CUT_ACTOR);
  const old = entries.filter((entry, i) => {
    const next = entries[i + 1];
    const isSuperseded = next !== undefined && isSameNode(entry, next);
    return isSuperseded && siblings.every(({ dot }) => dot.actor !== entry.actor);
  });
  const cut = Math.max(cutBefore, cutFor(old, entries.length - ACTORS_MAX));
  const removed = new Set(old.filter(({ actor }) => incarnationOf(actor) < cut));
  if (cut === cutBefore && removed.size === 0) return whole;
  return [{ actor: CUT_ACTOR, counter: cut }, ...entries.filter((entry) => !removed.has(entry))];
}

/**
 * Restores context entries that were cut but are needed again to cover a sibling that has
 * reappeared.
 */
function withSiblingDots(context: VersionVector, siblings: readonly HasDot[]): VersionVector {
  const missing = siblings.filter(({ dot }) => !covers(context, dot));
  if (missing.length === 0) return context;
  const entries = new Map(context.map((entry) => [entry.actor, entry]));
  for (const { dot } of missing) {
    const counter = Math.max(dot.counter, entries.get(dot.actor)?.counter ?? 0);
    entries.set(dot.actor, { actor: dot.actor, counter });
  }
  return [...entries.values()].sort(compareDots);
}

/**
 * Returns the incarnation at which to cut so that at least `excess` entries of `old` lie below the
 * cut.
 */
function cutFor(old: readonly VectorEntry[], excess: number): number {
  if (excess <= 0 || old.length === 0) return 0;
  const incarnations = old.map(({ actor }) => incarnationOf(actor)).sort((a, b) => a - b);
  return incarnations[Math.min(excess, incarnations.length) - 1]! + 1;
}
