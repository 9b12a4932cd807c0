// Decides when a node that has opened its data begins to serve, and reports that it is ready.

/**
 * How long a node waits for the other members before it serves. Serving earlier would show clients
 * gaps in the ring although members are alive. Because a member may be down, a quorum for every
 * slot suffices after the first timeout. After the second timeout the node serves the slots that
 * have a quorum.
 */
const ALL_MEMBERS_WAIT_MS = 2_000;
const QUORUM_WAIT_MS = 5_000;
/** A new cluster needs about three seconds to move its empty slots to copysets. */
const FIRST_MIGRATION_WAIT_MS = 15_000;
/** Comparing empty copies takes about a second, and far longer on an overloaded machine. */
const EMPTY_COPIES_WAIT_MS = 30_000;

export interface StartState {
  readonly waitedMs: number;
  /** Whether another member has a later topology, in which the keyspaces may have changed. */
  readonly isBehind: boolean;
  /** Whether the node has learned the time by which keys expire. Its own clock may be wrong. */
  readonly knowsClusterTime: boolean;
  readonly isInFirstMigration: boolean;
  /** Whether the cluster has its identity and its first topology. */
  readonly isFounded: boolean;
  readonly membersMissing: number;
  readonly hasQuorum: boolean;
  /** Whether copies of this node, or of another member, do not count toward read quorums yet. */
  readonly isRebuilding: boolean;
  readonly isOtherRebuilding: boolean;
  /** Whether this node has no keys and no slots migrate, as in a new cluster. */
  readonly isEmpty: boolean;
}

export type StartDecision =
  | { readonly kind: 'wait'; readonly awaited: string }
  | { readonly kind: 'serve'; readonly warning?: string };

export function decideStart(state: StartState): StartDecision {
  const { waitedMs, isRebuilding } = state;
  if (state.isBehind && waitedMs < QUORUM_WAIT_MS) return waitFor('the latest topology');
  if (!state.knowsClusterTime && waitedMs < QUORUM_WAIT_MS) return waitFor('the cluster time');
  if (state.isInFirstMigration && waitedMs < FIRST_MIGRATION_WAIT_MS) {
    return waitFor('the first placement of the slots');
  }
  if (state.membersMissing > 0) {
    const limitMs = state.hasQuorum ? ALL_MEMBERS_WAIT_MS : QUORUM_WAIT_MS;
    if (waitedMs < limitMs) return waitFor('the other members');
    if (state.hasQuorum) return { kind: 'serve', warning: 'serving while members are missing' };
    return { kind: 'serve', warning: 'serving without a quorum for every slot' };
  }
  // A new cluster survives the loss of a node only when all nodes have compared their empty copies.
  // The last node waits for the others too, because they may have begun to serve without it.
  if (state.isEmpty && (isRebuilding || state.isOtherRebuilding)) {
    if (waitedMs < EMPTY_COPIES_WAIT_MS) return waitFor('the members to compare their copies');
    return { kind: 'serve', warning: 'serving before all copies are compared' };
  }
  // Rebuilding real data may take hours, during which the other nodes answer the reads.
  if (waitedMs >= ALL_MEMBERS_WAIT_MS) return { kind: 'serve' };
  if (!state.isFounded) return waitFor('the first decision of the cluster');
  return isRebuilding ? waitFor('its copies to be rebuilt') : { kind: 'serve' };
}

function waitFor(awaited: string): StartDecision {
  return { kind: 'wait', awaited };
}
