// Applies the merge function of a keyspace to the siblings that a read has found.

import { KvorumError } from '../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import type { Merger } from '../merge/merger.ts';
import type { KeyAt } from '../protocol/addressing.ts';
import type { Keyspace } from '../protocol/keyspace.ts';
import type { LiveValue, MergeReport } from '../protocol/request.ts';

/**
 * What a read returns after the merge function of the keyspace was applied to all live siblings.
 * The replicas keep the siblings until a client writes with the context of the read, which covers
 * them all.
 */
export interface MergedValues {
  readonly values: readonly LiveValue[];
  readonly merge?: MergeReport;
}

/** Merges `siblings`, which must be non-empty and ordered newest first. Never throws or rejects. */
export function mergedValues(
  merger: Merger,
  { name, merge: rule, limits }: Keyspace,
  { key }: KeyAt,
  siblings: readonly LiveValue[],
): MaybePromise<MergedValues> {
  if (rule === undefined) return { values: siblings };
  const isSingle = siblings.length === 1;
  if (isSingle && !merger.convertsSingleValue(rule)) return { values: siblings };
  const oldestFirst = siblings.toReversed();
  const inputs = oldestFirst.map(({ value, time }) => ({ value, time }));
  const dots = oldestFirst.map(({ dot }) => dot);
  const task = { rule, inputs, dots, bytesMax: limits.objectBytesMax, keyspace: name, key };
  if (isSingle) {
    return thenOrNow(merger.convertSingleValue(task), (shown) => {
      return { values: shown === undefined ? siblings : [mergedValueOf(siblings, shown)] };
    });
  }
  return thenOrNow(merger.merge(task), (merging) => {
    if (merging.kind === 'unmerged') return { values: siblings, merge: merging };
    const values = [mergedValueOf(siblings, merging.value)];
    return { values, merge: { kind: 'merged', siblingsCount: siblings.length } };
  });
}

/**
 * The merged value has the dot and time of the newest sibling, and expires when the last sibling
 * expires.
 */
function mergedValueOf(siblings: readonly LiveValue[], value: Buffer): LiveValue {
  const [{ dot, time }] = siblings as readonly [LiveValue];
  const neverExpires = siblings.some(({ expiresAt }) => expiresAt === 0);
  const expiresAt = neverExpires ? 0 : Math.max(...siblings.map((each) => each.expiresAt));
  return { value, expiresAt, dot, time };
}

/** Returns the MERGE_FAILED error for a caller that needs a single value. */
export function mergeFailed(why: string): KvorumError {
  const fix =
    'Read all siblings with KV.GET or over HTTP, then write one value with the context of ' +
    'that read.';
  return new KvorumError('MERGE_FAILED', `the siblings could not be merged: ${why}`, fix);
}
