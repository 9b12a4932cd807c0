// Consistency levels: how many replicas a request waits for, as a number or by name.

/**
 * `one`: any replica. `quorum`: a majority of all replicas. `local-quorum`: a majority of the
 * replicas in the data center of the node that received the request. `each-quorum`: a majority of
 * the replicas in every data center that has any. `all`: every replica.
 */
export const LEVEL_NAMES = ['one', 'quorum', 'local-quorum', 'each-quorum', 'all'] as const;

export type LevelName = (typeof LEVEL_NAMES)[number];

/** How many replicas a request waits for: the name of a level, or a number of replicas anywhere. */
export type ConsistencyLevel = LevelName | number;

/** Returns the smallest integer greater than half of `n`. */
export function majority(n: number): number {
  return Math.floor(n / 2) + 1;
}
