// Copies of keys as they travel in requests that write several keys.

import type { VersionVector } from '../causality/version-vector.ts';

export interface JointCopy {
  readonly key: Buffer;
  readonly object: Buffer;
}

export interface OtherCopy {
  /** Number of the item, from 0 on. */
  readonly index: number;
  readonly context: VersionVector;
}
