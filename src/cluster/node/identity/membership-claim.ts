// Decides what a node does when a node of another cluster contacts it as one of that cluster's
// members.
//
// A founder that restarts on an empty disk cannot know that its cluster exists, so it founds
// another one. The messages of its former members then look exactly like those of an unrelated
// cluster that once had a member with the same name and address. Continuing to serve would grant
// locks that are held in the real cluster; yielding would hand a working cluster to a leftover
// process. So the node yields only when it has nothing to lose or the evidence is strong, keeps
// serving only when it cannot be a replacement, and otherwise leaves the decision to an operator.

export interface MembershipClaim {
  /** Whether this node's own cluster has a member with the caller's name. */
  readonly isCallerNameTaken: boolean;
  /**
   * The ages of both clusters, each by its own clock. Infinity means that the caller has no UUID.
   */
  readonly ownAgeMs: number;
  readonly callerAgeMs: number;
  /**
   * Whether the caller's topology has a current member with this node's id and address, and fits
   * the rest of this node's member list.
   */
  readonly isListed: boolean;
  /** Whether this node has keys, users or functions. */
  readonly hasData: boolean;
  /** Whether this node's cluster was founded since this process started. */
  readonly isFirstRun: boolean;
  /**
   * Whether the caller has seen the member with this node's id and address alive since the caller's
   * own start.
   */
  readonly hasSeenPredecessor: boolean;
}

/**
 * `ignore`: reject the caller and keep serving. `suspend`: reject clients and change nothing.
 * `rejoin`: set the data aside and rebuild as a member of the caller's cluster.
 */
export type ClaimVerdict = 'ignore' | 'suspend' | 'rejoin';

export function judgeClaim(claim: MembershipClaim): ClaimVerdict {
  if (!claim.isListed || !mayBeReplacement(claim)) return 'ignore';
  if (!claim.hasData) return 'rejoin';
  return claim.isFirstRun && claim.hasSeenPredecessor ? 'rejoin' : 'suspend';
}

/**
 * Whether this node may be a replacement for a member of the caller's cluster. A replacement is
 * younger than its cluster. And if this cluster has its own member with the caller's name, it is
 * the caller that runs on the wrong directory.
 */
export function mayBeReplacement(
  claim: Pick<MembershipClaim, 'isCallerNameTaken' | 'ownAgeMs' | 'callerAgeMs'>,
): boolean {
  return !claim.isCallerNameTaken && claim.ownAgeMs <= claim.callerAgeMs;
}
