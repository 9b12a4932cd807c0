// What the pipeline needs to know of the fast path of its connection (plain-commands.ts).

import type { Effect } from '../../../redis/routing/client-command.ts';

/** The replies to the fast-path requests of the connection, numbered in order of arrival. */
export interface FastPathReplies {
  /** Number of replies that are not written yet. */
  readonly count: number;
  /** The number that the next request will get. */
  readonly nextNumber: number;
  /** Returns the number of the first reply that is not final, or `nextNumber` if all are final. */
  firstOpenNumber(): number;
  /** Whether a command with this effect on `key` must wait for an in-flight fast-path request. */
  conflictsWith(key: Buffer, effect: Effect): boolean;
  /**
   * Writes the leading final replies numbered below `end`. Returns whether all of them are written.
   */
  releaseBefore(end: number): boolean;
}

export const NO_FAST_PATH: FastPathReplies = {
  count: 0,
  nextNumber: 0,
  firstOpenNumber: () => 0,
  conflictsWith: () => false,
  releaseBefore: () => true,
};
