// The order of concurrent writes of one key. A blind write (SET) does not depend on the old value,
// and any primary coordinates it. A derived write (EXPIRE, APPEND, SET NX, a transaction) is
// computed by the leader from the version that it read. If both were ordered by their own times, a
// derived write could overwrite an acknowledged SET that it never saw.
//
// Every write therefore has an origin, and writes are ordered by origin first, then by time and
// dot. A blind write is its own origin. A derived write inherits the origin of the version that it
// read, which places it directly after that version and before every later blind write:
//
//   SET k old     time 10, origin 10
//   SET k new     time 20, origin 20      wins, as in the serial order "EXPIRE, then SET"
//   EXPIRE k 60   time 21, origin 10      had read "old"
//
// An origin that is inherited without limit would let one SET from the other side of a partition
// undo days of later changes. A derived write therefore yields only to blind writes of the last
// RACE_WINDOW_MS, and is ordered by time against older ones.
//
// Invariant: under the rule `latest`, a write is ordered after every write that its context covers
// (see keepLatest).
//
// Source: the carstamps of Burke, Cheng, Lloyd: "Gryff: Unifying Consensus and Shared Registers"
// (NSDI 2020), section 3.

import { type Dot, nodeNumberOf } from './dot.ts';
import { fromMillis, type HybridTime } from './hybrid-clock.ts';

export interface Origin {
  /**
   * The time of the origin, which is never later than the time of the write that has this origin.
   */
  readonly time: HybridTime;
  /**
   * The number of the node that coordinated the blind write, which breaks ties as its dot does.
   * NO_NODE if the origin is only a point in time.
   */
  readonly node: number;
}

export interface Ordered {
  readonly dot: Dot;
  readonly time: HybridTime;
  /** The inherited origin of a derived write; undefined for a blind write. */
  readonly origin?: Origin | undefined;
}

/** A node number that is never assigned to a member. */
export const NO_NODE = 0;

/** The origin that precedes every write. */
export const NO_ORIGIN: Origin = { time: 0, node: NO_NODE };

/**
 * The period in which a derived write yields to a concurrent blind write. A write of the largest
 * value has 11 seconds to be acknowledged; the remainder allows for a hybrid clock that lags behind
 * other nodes.
 */
export const RACE_WINDOW_MS = 15_000;

export function originOf({ dot, time, origin }: Ordered): Origin {
  return origin ?? { time, node: nodeNumberOf(dot.actor) };
}

export function compareOrigins(a: Origin, b: Origin): number {
  return a.time - b.time || a.node - b.node;
}

export function laterOrigin(a: Origin, b: Origin): Origin {
  return compareOrigins(a, b) >= 0 ? a : b;
}

/** Returns the origin that follows all writes up to `time` and precedes all later blind writes. */
export function originAfter(time: HybridTime): Origin {
  return { time: time + 1, node: NO_NODE };
}

/**
 * Returns the origin of a write at `time` that was derived from a version with the origin
 * `inherited`. `nowMs` is the cluster time, which is needed because `time` may come from a clock
 * that is ahead.
 */
export function derivedOrigin(inherited: Origin, time: HybridTime, nowMs: number): Origin {
  const windowStart = Math.min(time, fromMillis(nowMs)) - fromMillis(RACE_WINDOW_MS);
  return inherited.time >= windowStart ? inherited : { time: windowStart, node: NO_NODE };
}
