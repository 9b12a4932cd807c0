// The report of a replica whose copy has writes that an item of a batch does not cover.

import type { VersionVector } from '../causality/version-vector.ts';

export interface OtherCopy {
  /** Zero-based index of the item in the request. */
  readonly index: number;
  readonly context: VersionVector;
}
