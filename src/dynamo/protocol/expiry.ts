// What a replica tells the server of its node about a key that has expired in its copy.

import type { Rank } from '../causality/rank.ts';
import type { KeyAt } from './addressing.ts';

export interface Expiry extends KeyAt {
  readonly expiredAtMs: number;
  /** Follows the write of the expired version, and precedes the key's next write. */
  readonly rank: Rank;
}
