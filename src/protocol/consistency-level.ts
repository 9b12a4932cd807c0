// Consistency levels: how many replicas a request waits for, as a number or by name.

/**
 * `one`: any replica. `quorum`: more than half of all copies. `local-quorum`: more than half of the
 * copies in the data center of the node that the client asked. `each-quorum`: more than half of the
 * copies in every data center that has any. `all`: every copy.
 */
export const LEVEL_NAMES = ['one', 'quorum', 'local-quorum', 'each-quorum', 'all'] as const;

export type LevelName = (typeof LEVEL_NAMES)[number];

/** How many replicas a request waits for: the name of a level, or a number of replicas anywhere. */
export type ConsistencyLevel = LevelName | number;

/** The least number that is more than half of `n`. */
export function majority(n: number): number {
  return Math.floor(n / 2) + 1;
}
