// Decides what a node does that has started with a member's data at a new address. It may be that
// member, or a copy of its disk. Until the verdict it serves no client and sends no message, so it
// has written nothing that its cluster could ever receive.
//
// A node joins running members only if nothing speaks against it. If none runs, a majority of moved
// nodes goes on under a new UUID: they may be copies that cannot reach their originals, and the two
// groups then refuse each other. The other members follow later (lineage.ts, left-behind.ts).

import type { HostComparison } from './host-names.ts';

/** Members that neither answer nor refuse the connection are awaited for this long. */
const ANSWERS_MS = 1_500;
/** How long the original of a node that may be a copy has to restart. */
export const ORIGINAL_MS = 20_000;
/** How long members may still reach another process as this node before this node is refused. */
const TAKEN_MS = 20_000;
/** How long the set of moved machines must be unchanged before they continue as a cluster. */
const STEADY_MS = 2_000;
/**
 * The same time if a member may still start at its old address and admit them, or if the first of
 * them may found the branch itself.
 */
const LONG_STEADY_MS = 6_000;

const UNKNOWN_SEEDS = 'its cluster runs, but --join names none of the running members';
const OTHER_HOSTS = 'its cluster runs, but its member list names none of the running members';

/** The latest answer of a running member. */
export interface Answer {
  /** The address at which the member reaches another process with this node's identity, if any. */
  readonly takenAt: string | undefined;
  /** Whether the member has seen writes of this node that the directory lacks. */
  readonly isAhead: boolean;
  /** Whether the directory has seen a run of the member that the member has never had. */
  readonly hasDiverged: boolean;
  /** Whether the member has moved together with this node. */
  readonly isFellow: boolean;
}

export interface MoveFacts {
  /** Time since the members' answer last changed on whether another process acts as this node. */
  readonly answeredMs: number;
  /** The address of a running member with this node's name. */
  readonly originalAt: string | undefined;
  /** Describes a running member to which the member list gives a new address. */
  readonly misplaced: string | undefined;
  /** Whether the directory was created after the latest start that the members have seen. */
  readonly isCopied: boolean;
  /** Compares the hosts in the configuration with the hosts of the members that have not moved. */
  readonly configuredHosts: HostComparison;
  readonly answers: readonly Answer[];
  /** Whether a member, or the previous address of this node, may still answer. */
  readonly isAnswerDue: boolean;
  /** Whether the only seeds are new, and none is known to be a running member. */
  readonly hasUnknownSeeds: boolean;
  /** Whether this is a further process of a machine whose first process is not admitted. */
  readonly awaitsFirstProcess: boolean;
  /** Whether most machines of the cluster are moving, including this machine. */
  readonly isMajorityMoving: boolean;
  /** The names of the silent machines that may still have their addresses. */
  readonly missing: readonly string[];
  /** Whether this is the first of the moving machines, and the first that may found a branch. */
  readonly isFirst: boolean;
  readonly isFounder: boolean;
  /** How long the set of moving machines has been unchanged. */
  readonly steadyMs: number;
}

/**
 * `join`: work with the members that have answered. `branch`: go on with the moved nodes. `wait`:
 * the verdict may come without an operator. `hold`: as it is, the node looks like a copy. `refuse`:
 * it is a copy.
 */
export type MoveVerdict =
  | { readonly kind: 'join' | 'branch' }
  | { readonly kind: 'wait' | 'hold' | 'refuse'; readonly why: string };

export function judgeMove(facts: MoveFacts): MoveVerdict {
  const { answers, misplaced, originalAt } = facts;
  if (originalAt !== undefined)
    return { kind: 'refuse', why: `its original runs at ${originalAt}` };
  if (answers.some(({ hasDiverged, isAhead }) => hasDiverged && isAhead)) {
    return { kind: 'refuse', why: 'it has worked with copies of the other members' };
  }
  const isOutdated = answers.some(({ isAhead }) => isAhead);
  // A configuration for other addresses is also the first step of a rolling change. So it counts
  // only against a directory that is not the one with which the member has last run.
  const isOtherDirectory = isOutdated || facts.isCopied;
  if (misplaced !== undefined && isOtherDirectory) {
    return { kind: isOutdated ? 'refuse' : 'hold', why: misplaced };
  }
  if (facts.awaitsFirstProcess) return { kind: 'wait', why: 'its first process is not admitted' };
  if (answers.length === 0) return judgeWithoutMembers(facts);
  const takenAt = answers.find((answer) => answer.takenAt !== undefined)?.takenAt;
  if (takenAt !== undefined) {
    const why = `the other members still reach its original at ${takenAt}`;
    return { kind: facts.answeredMs < TAKEN_MS ? 'wait' : 'refuse', why };
  }
  // A volume snapshot looks like the directory itself, so only its configuration can give it away.
  if (facts.configuredHosts === 'unknown') {
    return { kind: 'wait', why: 'it is looking up the hosts in its configuration' };
  }
  if (facts.configuredHosts === 'disjoint') {
    // A member or a seed on one of these hosts may still answer.
    const kind = facts.answeredMs < ANSWERS_MS ? 'wait' : 'hold';
    return { kind, why: misplaced ?? (facts.hasUnknownSeeds ? UNKNOWN_SEEDS : OTHER_HOSTS) };
  }
  if (answers.some(({ isFellow }) => isFellow)) return { kind: 'join' };
  if (facts.hasUnknownSeeds && isOtherDirectory) return { kind: 'hold', why: UNKNOWN_SEEDS };
  if (facts.isAnswerDue && facts.answeredMs < ANSWERS_MS) {
    return { kind: 'wait', why: 'not all members have answered' };
  }
  if (isOutdated && facts.answeredMs < ORIGINAL_MS) {
    const why = `its data is outdated, so its original has ${ORIGINAL_MS / 1_000} s to return`;
    return { kind: 'wait', why };
  }
  return { kind: 'join' };
}

function judgeWithoutMembers(facts: MoveFacts): MoveVerdict {
  const { isFirst, isFounder, isMajorityMoving, missing, steadyMs } = facts;
  if (!isMajorityMoving) return { kind: 'wait', why: 'most members have not started' };
  const dueMs = isFirst && missing.length === 0 ? STEADY_MS : LONG_STEADY_MS;
  if (isFounder && steadyMs >= dueMs) return { kind: 'branch' };
  if (missing.length > 0) return { kind: 'wait', why: `it has not found ${missing.join(', ')}` };
  return { kind: 'wait', why: 'the moved members are still gathering' };
}
