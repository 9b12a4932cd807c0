// The wire form of key copies in multi-key write requests.

import type { VersionVector } from '../causality/version-vector.ts';

export interface MultiKeyCopy {
  readonly key: Buffer;
  readonly object: Buffer;
}

export interface OtherCopy {
  /** Zero-based index of the item in the request. */
  readonly index: number;
  readonly context: VersionVector;
}
