// Decides which members must list their changes, so that a backup finds every key of a slot whose
// saved state differs from its state in a new snapshot. A key that no member lists has the same
// copy as before on each of them. That proves it unchanged if both states follow from these copies:
// a state that equals each copy follows from any of them, but a merged state needs all of them.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { SlotSource } from './backup-messages.ts';

export interface SourcePair {
  readonly saved: SlotSource | undefined;
  readonly current: SlotSource;
}

/**
 * `candidates` are the members that can list their changes, in the order of preference. Returns no
 * member if the slot must be read whole.
 */
export function chooseChangeSources(
  { saved, current }: SourcePair,
  candidates: readonly MemberIndex[],
): readonly MemberIndex[] {
  if (saved === undefined) return [];
  const common = candidates.filter((member) => {
    return saved.members.includes(member) && current.members.includes(member);
  });
  const merged = [saved, current].filter(({ isMerged }) => isMerged);
  if (merged.length === 0) return common.slice(0, 1);
  return merged.every(({ members }) => members.length === common.length) ? common : [];
}
