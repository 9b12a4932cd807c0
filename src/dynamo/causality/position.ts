// Positions in the replicated log (leader/). A position is term × 2^25 + the number of
// a write in that term. A logged write has the dot (LOG, position), and in a linearizable keyspace
// its position is also its hybrid time and its fencing token.
//
// All leaders write as the one actor LOG, because the committed log is one sequence. If a leader
// used its own actor, its next plain write would cover a logged write that it has not applied yet.
//
// A term starts at the wall clock if that is later than all previous terms. Positions therefore
// show roughly when something was written, but correctness does not depend on the clock.

import { actorOf } from './dot.ts';
import { fromMillis } from './hybrid-clock.ts';
import { NO_NODE } from './origin.ts';
import type { VersionVector } from './version-vector.ts';

export const LOG = actorOf(NO_NODE, 1);

/** The number of hybrid times in 16 seconds. */
export const POSITIONS_PER_TERM = 2 ** 25;

/** Returns the term that would begin at this time of the wall clock. */
export function termAt(wallMs: number): number {
  return termOf(fromMillis(wallMs));
}

export function termOf(position: number): number {
  return Math.floor(position / POSITIONS_PER_TERM);
}

export function firstPositionOf(term: number): number {
  return term * POSITIONS_PER_TERM;
}

export function lastPositionOf(term: number): number {
  return firstPositionOf(term + 1) - 1;
}

/**
 * Returns the position after which a large transaction numbers its writes until it is logged
 * (renumbering.ts). A leader begins batches only in the first half of its term, so the log never
 * gets here.
 */
export function provisionalStartOf(term: number): number {
  return firstPositionOf(term) + (POSITIONS_PER_TERM / 4) * 3;
}

/**
 * The position after which a transaction across groups numbers its writes until each group logs
 * them. It begins the last term that a hybrid time can hold, and so follows the terms of all
 * groups.
 */
export const COORDINATED_START = 2 ** 53 - POSITIONS_PER_TERM;

/** Returns the highest position that the context covers, or 0 if it covers no logged write. */
export function positionIn(context: VersionVector): number {
  for (const { actor, counter } of context) {
    if (actor >= LOG) return actor === LOG ? counter : 0;
  }
  return 0;
}

/** Returns the context that covers all logged writes up to `position`. */
export function contextUpTo(position: number): VersionVector {
  return position === 0 ? [] : [{ actor: LOG, counter: position }];
}

/** Returns the context without its claim to have seen logged writes after `position`. */
export function limitPosition(context: VersionVector, position: number): VersionVector {
  if (positionIn(context) <= position) return context;
  return context.flatMap((entry) => (entry.actor === LOG ? contextUpTo(position) : [entry]));
}
