// Counts the keys that a query returns as used, so that eviction treats a query like a read.

import { toBytes } from '../../../base/byte-text.ts';
import { forEachRange, type Steps } from '../../../parts/datatypes/steps.ts';
import type { Call } from '../call.ts';

export type KeyUses = (keys: readonly string[]) => Steps<void>;

/** The result does not refer to the call, so a cursor may keep it. */
export function prepareKeyUses({ caller, environment, keyspace }: Call): KeyUses {
  const { limits } = environment.node;
  const { isNoTouch } = caller;
  return (keys) =>
    forEachRange(limits.isOn && !isNoTouch ? keys.length : 0, (start, end) => {
      for (const key of keys.slice(start, end)) {
        limits.touch(keyspace, { bytes: toBytes(key), from: 0, length: key.length });
      }
    });
}
