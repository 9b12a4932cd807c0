// The safety properties of the replicated log. They read the history and the disks, and use none of
// the core's rules except for which entries mark their keys. Each oracle is named after its
// violation, and returns a description of it.
//
// All of them hold with lost and rolled-back disks too, provided that the members that have not
// recovered and rebuilt are always a minority (group.ts).

import { firstPositionOf, termOf } from '../../../src/dynamo/causality/position.ts';
import { lastOf } from '../../../src/log/raft/log-state.ts';
import { createRaft } from '../../../src/log/raft/raft.ts';
import { formatPosition, type History, lastCommitOf, pathTo } from './history.ts';
import { type Disk, type Member, marksOf } from './member.ts';

interface Evidence {
  readonly members: readonly Member[];
  readonly history: History;
  /** The positions of the committed entries, the last position first. */
  readonly committed: readonly number[];
}

export const ORACLES = {
  /** A term has one leader, so a position names one entry. */
  'two leaders': ({ history: { entries } }) => {
    const twice = entries.find(({ position }, at) => position === entries[at + 1]?.position);
    return twice && `term ${termOf(twice.position)} began twice`;
  },

  /** A majority has durably promised the term of the latest leader, or is recovering. */
  'not promised': ({ history, members }) => {
    const term = termOf(history.entries.at(-1)?.position ?? 0);
    const isPromised = isMajority(members, ({ durable, formerDisks }) => {
      const disks = durable.isRecovering ? [durable, ...formerDisks] : [durable];
      return disks.some(({ log }) => log.term >= term);
    });
    return isPromised ? undefined : `only a minority has promised term ${term}`;
  },

  /** Log matching: two logs with the same entry have the same entries before it. */
  'logs differ': ({ history, members }) => {
    const wrong = members.find(({ raft: { log } }) => {
      const path = pathTo(history, lastOf(log));
      const isAfterBase = (path[log.entries.length] ?? 0) === log.base;
      const isPath = log.entries.every(({ position }, at, all) => {
        return position === path[all.length - 1 - at];
      });
      return !isAfterBase || !isPath;
    });
    return wrong && `no leader had the log of ${nameOf(wrong)}`;
  },

  /** Leader completeness: a leader has every entry that was committed in an earlier term. */
  'incomplete leader': ({ history }) => {
    for (const { position: first } of history.entries) {
      if (first !== firstPositionOf(termOf(first))) continue;
      const commit = history.commits.findLast(({ term }) => term < termOf(first));
      if (commit === undefined || pathTo(history, first).includes(commit.position)) continue;
      return `the leader of term ${termOf(first)} lacks ${formatPosition(commit.position)}`;
    }
    return undefined;
  },

  /** Whatever a leader has committed, or a member takes for committed, is part of one log. */
  'commit changed': ({ committed, history, members }) => {
    const claims = members.map(({ raft }) => raft.committed);
    for (const { position } of history.commits) claims.push(position);
    const stray = claims.find((position) => position > 0 && !committed.includes(position));
    return stray === undefined ? undefined : `${formatPosition(stray)} is not in the committed log`;
  },

  /**
   * A majority has each committed entry durably in its log, and has promised its term. A member
   * that has lost the entry counts while it is recovering, and if it knows how far its log may have
   * been.
   */
  'commit not durable': ({ committed: [last], history, members }) => {
    if (last === undefined) return undefined;
    const hasEntry = ({ log }: Disk) => {
      return log.term >= termOf(last) && pathTo(history, lastOf(log)).includes(last);
    };
    const isHeld = isMajority(members, ({ durable, formerDisks }) => {
      const isAware = durable.isRecovering || durable.log.lost >= last;
      return hasEntry(durable) || (isAware && formerDisks.some(hasEntry));
    });
    return isHeld ? undefined : `only a minority has ${formatPosition(last)}`;
  },

  /** A later leader may commit any entry of any log, so its check must meet every majority. */
  'logged unchecked': ({ history, members }) => {
    const wrong = members.find(({ raft: { log } }) => {
      return log.entries.some(({ position }) => {
        const checkers = history.checks[position];
        return checkers && isMajority(members, ({ raft }) => !checkers.includes(raft.self));
      });
    });
    return wrong && `${nameOf(wrong)} has an entry that a majority has not checked`;
  },

  /** Only committed entries become objects. */
  'applied uncommitted': ({ committed, members }) => {
    const wrong = members.find(({ written }) => {
      return written.objects.some((position) => !committed.includes(position));
    });
    return wrong && `${nameOf(wrong)} has the object of an uncommitted entry`;
  },

  /** A leader executes only after it has applied or skipped the entries of all earlier leaders. */
  'executed too early': ({ history, members }) => {
    const early = members.find(({ raft: { applied, leader, log } }) => {
      const first = firstPositionOf(log.term);
      if (leader === undefined || lastOf(log) === first) return false;
      return applied < (pathTo(history, first)[1] ?? 0);
    });
    return early && `${nameOf(early)} has executed without the entries of earlier terms`;
  },

  /** An acknowledged entry is in every read quorum, also after a power cut. */
  'stale read': ({ history, members }) => {
    const readable = members.filter(({ durable }) => !durable.isRebuilding);
    const missed = pathTo(history, history.acknowledged).find((position) => {
      const stale = readable.filter((member) => !isFoundByRead(member, position));
      return 2 * stale.length > members.length;
    });
    return missed === undefined ? undefined : `a read quorum lacks ${formatPosition(missed)}`;
  },

  /** The holder of a lease has applied each committed entry, or marks its keys. */
  'stale holder': ({ committed, members }) => {
    const holder = members.find(({ isHolding }) => isHolding);
    if (holder === undefined) return undefined;
    const known = [...holder.written.objects, ...marksOf(holder)];
    const missed = committed.find((position) => !known.includes(position));
    return missed === undefined ? undefined : `${nameOf(holder)} lacks ${formatPosition(missed)}`;
  },

  /** An entry is trimmed or skipped only after a majority has durably applied it. */
  'trimmed too early': ({ history, members }) => {
    const last = Math.max(history.settled, ...members.map(({ raft }) => raft.log.base));
    const rare = pathTo(history, last).find((position) => {
      return !isMajority(members, ({ durable, formerDisks }) => {
        return [durable, ...formerDisks].some(({ objects }) => objects.includes(position));
      });
    });
    return rare === undefined ? undefined : `only a minority has applied ${formatPosition(rare)}`;
  },
} satisfies Record<string, (evidence: Evidence) => string | undefined>;

export type OracleName = keyof typeof ORACLES;
export const ORACLE_NAMES = Object.keys(ORACLES) as OracleName[];

/** Throws if one of the named oracles finds a violation. */
export function checkOracles(
  { history, members }: Omit<Evidence, 'committed'>,
  names: readonly OracleName[],
): void {
  const evidence = { history, members, committed: pathTo(history, lastCommitOf(history)) };
  for (const name of names) {
    const finding = ORACLES[name](evidence);
    if (finding !== undefined) throw new Error(`${name}: ${finding}`);
  }
}

/**
 * Whether a plain read on this member cannot return a value from before the entry, now or after a
 * crash.
 */
function isFoundByRead(member: Member, position: number): boolean {
  const { durable, raft, written } = member;
  if (durable.objects.includes(position)) return true;
  const isFoundNow = written.objects.includes(position) || marksOf(member).includes(position);
  const restarted = createRaft({ ...raft, log: durable.log });
  return isFoundNow && marksOf(member, restarted).includes(position);
}

function isMajority(members: readonly Member[], isSuch: (member: Member) => boolean): boolean {
  return 2 * members.filter(isSuch).length > members.length;
}

function nameOf({ raft }: Member): string {
  return `member ${raft.self}`;
}
