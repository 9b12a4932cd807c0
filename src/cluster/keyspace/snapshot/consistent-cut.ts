// Decides whether the local snapshots of the members show the log of a replica group at one
// position, the cut. All functions are pure. The members report their logs twice:
//
//   before the first local snapshot   A majority has applied all entries up to the cut. So the
//                                     snapshots of any majority together have these entries whole.
//   after the last local snapshot     No log ends beyond the cut. So no later entry was committed,
//                                     and only committed entries become objects.
//
// If that holds for all groups, the snapshots have exactly the entries that were committed at the
// moment of the last local snapshot. The pause of the leaders only makes this likely. The proof
// relies on no clock, and holds even if a leader has ignored the pause.
//
// No member reports a position at or beyond an open intent. So the snapshots have all writes of a
// transaction across groups, or none.
//
// The snapshots of the leaders alone would not do, because a leader may have skipped entries and
// may miss plain writes.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { GroupId } from '../../../dynamo/protocol/messages/log-messages.ts';
import type {
  LogPositions,
  LogsReport,
} from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import { isMajority, type Membership, majorityOf } from '../../../log/raft/majority.ts';

export interface SnapshotGroup extends GroupId {
  /** Whether another group has taken over slots, which are thus read from that group. */
  readonly hasHandedOver: boolean;
}

export interface CutEvidence {
  readonly before: ReadonlyMap<MemberIndex, LogsReport>;
  readonly after: ReadonlyMap<MemberIndex, LogsReport>;
}

/**
 * `unproven`: another attempt may succeed. `no-majority`: so many members are down that the last
 * entries of the group cannot be decided.
 */
export type CutVerdict = 'consistent' | 'unproven' | 'no-majority';

export function judgeCut(
  group: SnapshotGroup,
  { before, after }: CutEvidence,
  view: Membership,
): CutVerdict {
  const { members } = group;
  const witnesses = new Map<MemberIndex, boolean>();
  let cut = 0;
  let last = 0;
  for (const member of members) {
    const report = after.get(member);
    if (report === undefined) continue;
    const isTrusted = !report.unheard.some((other) => members.includes(other));
    witnesses.set(member, isTrusted);
    const earlier = findLog(before.get(member), group);
    cut = Math.max(cut, (group.hasHandedOver ? earlier?.settled : earlier?.applied) ?? 0);
    last = Math.max(last, findLog(report, group)?.last ?? 0);
  }
  const trustedCount = [...witnesses.values()].filter((isTrusted) => isTrusted).length;
  const isWitnessed =
    trustedCount >= countToMeetEveryMajority(members, view) || isMajority(members, witnesses, view);
  if (isWitnessed && last <= cut) return 'consistent';
  const live = members.filter((member) => witnesses.has(member) || view.isAlive(member));
  return live.length < majorityOf(members, view) ? 'no-majority' : 'unproven';
}

/** Returns how many members of a group it takes to include a member of every majority. */
function countToMeetEveryMajority(members: readonly MemberIndex[], view: Membership): number {
  const present = members.filter((member) => view.isPresent(member));
  return present.length - majorityOf(members, view) + 1;
}

function findLog(report: LogsReport | undefined, group: GroupId): LogPositions | undefined {
  return report?.logs.find(({ keyspace, members }) => {
    return keyspace === group.keyspace && members.join() === group.members.join();
  });
}
