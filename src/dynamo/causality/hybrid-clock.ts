// Hybrid time: close to the wall clock, but always greater than every time that the node has seen.
// It orders concurrent writes (conflict rule `latest`). It never overrides causality, which is
// decided by dots alone.
//
// A hybrid time is one safe integer: milliseconds since 1970 · 2048 + a counter within the
// millisecond. The 42 bits for milliseconds last until May 2109. After more than 2048 events in one
// millisecond, the counter carries over, and the time is ahead of the wall clock by a fraction of a
// millisecond until that has caught up.
//
// The paper defines two rules: `tick` for an event of this node, `observe` for a time received from
// another node. We add a limit: a node with a broken clock can move our time no further than
// MAX_AHEAD_MS ahead of our own wall clock. If our wall clock is set back, only the counter
// advances.
//
// Source: Kulkarni, Demirbas, Madappa, Avva, Leone: "Logical Physical Clocks" (OPODIS 2014).

import { assert } from '../../base/assert.ts';

export type HybridTime = number;

/**
 * Maximum distance by which a peer can pull hybrid time ahead of the local wall clock. An
 * NTP-synchronized clock is off by milliseconds, and a resumed virtual machine by seconds until it
 * is corrected; a minute indicates a fault. If this node followed a faulty clock further, its
 * writes would carry the wrong time and win over correctly timed writes for that long.
 */
export const MAX_AHEAD_MS = 60_000;

/**
 * The most by which the clock of hybrid time lags behind cluster time. A write with a much earlier
 * time would lose a race that it should win (RACE_WINDOW_MS in origin.ts).
 */
const LAG_MS_MAX = 3_000;

const EVENTS_PER_MS = 2048;
export const MILLIS_MAX = 2 ** 42 - 1;

/** Returns the wall clock for tick() and observe(), which corrects a clock that is far behind. */
export function limitLag(ownMs: number, clusterMs: number): number {
  return Math.max(ownMs, clusterMs - LAG_MS_MAX);
}

/** Returns the time of a new event: greater than `previous`, and not before the wall clock. */
export function tick(previous: HybridTime, wallMs: number): HybridTime {
  return Math.max(previous + 1, fromMillis(wallMs));
}

/**
 * Returns the local time after receiving a message with the time `remote`. The result is never less
 * than `previous`.
 */
export function observe(previous: HybridTime, remote: HybridTime, wallMs: number): HybridTime {
  return Math.max(previous, Math.min(remote, fromMillis(wallMs + MAX_AHEAD_MS)));
}

/** Converts a hybrid time to milliseconds since 1970. */
export function millisOf(time: HybridTime): number {
  return Math.floor(time / EVENTS_PER_MS);
}

/** Returns the first hybrid time within the given millisecond. */
export function fromMillis(wallMs: number): HybridTime {
  const millis = Math.floor(wallMs);
  assert(millis >= 0 && millis <= MILLIS_MAX, 'the wall clock is between 1970 and 2109');
  return millis * EVENTS_PER_MS;
}
