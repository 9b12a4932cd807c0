// Records lost disks for the change feed. A cursor shows a lost disk only if it has a position for
// the member, and the member can still be asked. For the members that join or leave, each step of a
// migration therefore records where the history of each disk starts. That start changes when a disk
// is wiped, rolled back or damaged (RollbackDetector.historyStart).

import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { DiskState } from '../../dynamo/protocol/disk-state.ts';
import type { AgreedTopology } from './topology.ts';

/** Adds what the members have reported to a topology that is about to be proposed. */
export function withHistoryStarts(
  next: AgreedTopology,
  reported: ReadonlyMap<MemberIndex, DiskState>,
): AgreedTopology {
  const members = next.members.map((member, index) => {
    const historyStart = reported.get(index);
    if (historyStart === undefined) return member;
    const isLost = mayHaveLostHistory(next, index, historyStart);
    return { ...member, historyStart, ...(isLost && { historyLostIn: next.epoch }) };
  });
  return { ...next, members };
}

/** Without a record, only a member that owns no slot yet is known to have lost nothing. */
export function mayHaveLostHistory(
  { members, placement }: AgreedTopology,
  member: MemberIndex,
  reported: DiskState,
): boolean {
  const recorded = members[member]?.historyStart;
  if (recorded === undefined) return placement.owners.includes(member);
  return recorded.run !== reported.run || recorded.sequence !== reported.sequence;
}
