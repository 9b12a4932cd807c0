// What a replica tells the server of its node about the expiry of the keys in its copies.

import type { Rank } from '../causality/rank.ts';
import type { KeyAt } from './addressing.ts';

export interface Expiry extends KeyAt {
  readonly expiredAtMs: number;
  /** Follows the write of the expired version, and precedes the key's next write. */
  readonly rank: Rank;
}

export interface ExpiryStats {
  /** Number of keys that will expire. */
  readonly keys: number;
  /** The average remaining TTL of the expiring keys in milliseconds; 0 if there are none. */
  readonly meanLeftMs: number;
}
