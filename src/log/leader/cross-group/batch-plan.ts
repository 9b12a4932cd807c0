// Divides the windows of one wave into batches. A batch is one transaction, so its windows wait,
// abort and stay undecided together. Two windows share a batch only if that harms neither:
//
// - They have a key in common, so one would otherwise wait for the other.
// - They use the same groups and wait for no lock, so each failure would stop both anyway.

import { slotOf } from '../../../dynamo/ring/slot.ts';
import type { Group } from '../log/group.ts';
import type { Groups } from '../log/groups.ts';
import type { Proposal } from '../proposals/proposal.ts';
import { nameOfKey } from '../write-set/batch-record.ts';

/** A transaction with more keys loads them itself, in time slices. */
const PREFETCHED_KEYS_MAX = 1_000;

/** Consecutive proposals of one client queue and one keyspace. */
export interface Window {
  readonly proposals: readonly Proposal[];
  /** The names of the keys that the proposals are known to use, and the groups of these keys. */
  readonly names: string[];
  readonly groups: ReadonlySet<Group>;
}

export interface PlannedBatch {
  readonly windows: Window[];
  readonly groups: ReadonlySet<Group>;
  /** Whether some of the windows are unrelated, so that no window may use a further group. */
  readonly isMerged: boolean;
}

/** Lists the keys only once, because that decodes all commands of a long transaction. */
export function prefetchedKeysOf(proposal: Proposal): readonly Buffer[] {
  if (proposal.prefetchedKeys !== undefined) return proposal.prefetchedKeys;
  const keys: Buffer[] = [];
  for (const key of proposal.request.listKeys?.() ?? []) {
    if (keys.push(key) === PREFETCHED_KEYS_MAX) break;
  }
  return (proposal.prefetchedKeys = keys);
}

export function describeWindow(proposals: readonly Proposal[], allGroups: Groups): Window {
  const names: string[] = [];
  const groups = new Set<Group>();
  for (const proposal of proposals) {
    for (const key of prefetchedKeysOf(proposal)) {
      names.push(nameOfKey(key));
      groups.add(allGroups.ofSlot(proposal.keyspace, slotOf(key)));
    }
  }
  return { proposals, names, groups };
}

/** Returns the connected components of the windows that have keys in common (union-find). */
export function splitByKeys(windows: readonly Window[]): PlannedBatch[] {
  const parents = [...windows.keys()];
  const findRoot = (index: number): number => {
    let at = index;
    for (; parents[at] !== at; at = parents[at]!) parents[at] = parents[parents[at]!]!;
    return at;
  };
  const firstUsers = new Map<string, number>();
  for (const [index, { names }] of windows.entries()) {
    for (const name of names) {
      const first = firstUsers.get(name);
      if (first === undefined) firstUsers.set(name, index);
      else parents[findRoot(index)] = findRoot(first);
    }
  }
  return Array.from(Map.groupBy(windows, (_, index) => findRoot(index)).values(), (related) => {
    const groups = new Set(related.flatMap((window) => [...window.groups]));
    return { windows: related, groups, isMerged: false };
  });
}

/** Merges the batches that use exactly the same groups. */
export function mergeByGroups(batches: readonly PlannedBatch[]): PlannedBatch[] {
  const alike = Map.groupBy(batches, ({ groups }) => {
    return Array.from(groups, ({ id }) => id.members.join())
      .sort()
      .join(' ');
  });
  return Array.from(alike.values(), (merged) => ({
    windows: merged.flatMap(({ windows }) => windows),
    groups: merged[0]!.groups,
    isMerged: merged.length > 1,
  }));
}
