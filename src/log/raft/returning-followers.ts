// Keeps the followers of another data center together when they return after a cut. They are
// noticed at different moments, and only equal requests cross the link once (leader.ts), so each
// would get the backlog separately. For a few ticks after its return, a follower therefore waits
// for the neighbours that are behind it, and these get requests that end at its position.

import type { Backlog, Follower, Leader, Raft, Step, View } from './state.ts';

/** Gossip reports the members of a returning data center within this many slow ticks. */
const RETURN_TICKS = 5;

/** Call it at each slow tick. */
export function countReturnTicks(raft: Raft, follower: Follower, view: View): void {
  if (listNeighbours(raft, follower, view).length === 0) return;
  const ticksLeft = Math.max(0, (follower.returnTicks ?? 0) - 1);
  follower.returnTicks = view.isAlive(follower.member) ? ticksLeft : RETURN_TICKS;
}

export function awaitsNeighbour(raft: Raft, follower: Follower, view: View): boolean {
  const { returnTicks, sent } = follower;
  // A follower that lacks no settled entry may be needed for the next commit.
  if (!returnTicks || sent >= raft.settled) return false;
  return listNeighbours(raft, follower, view).some((other) => {
    const isReady = view.isAlive(other.member) && !other.isFailing;
    return other.sent < sent || (other.sent === sent && !isReady);
  });
}

/** Ends the backlog at the position of a neighbour that waits for the follower. */
export function endAtNeighbour(
  { raft, view }: Step,
  follower: Follower,
  backlog: Backlog,
): Backlog {
  if (!follower.returnTicks) return backlog;
  const waiting = listNeighbours(raft, follower, view).filter(({ returnTicks }) => returnTicks);
  const last = backlog.entries.findIndex(({ position }) => {
    return position < raft.settled && waiting.some(({ sent }) => sent === position);
  });
  return last < 0 ? backlog : { ...backlog, entries: backlog.entries.slice(0, last + 1) };
}

function listNeighbours({ leader }: Raft, { member }: Follower, view: View): Follower[] {
  return (leader as Leader).followers.filter((other) => {
    if (other.member === member || !view.isPresent(other.member)) return false;
    return view.areFarNeighbours?.(member, other.member);
  });
}
