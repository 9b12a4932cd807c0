// Counts the members that have an acknowledged write of the log, for WAIT. A receipt lists only a
// majority, and never grows. But it tells the positions of the write, so the client's node asks the
// remaining members how far they have applied the log. That needs no leader, and
// costs nothing until a client asks.
//
// The node of a far client counts the copies in its own data center in the same way, before it
// replies (home-checks.ts).
//
// A member has the write if it has durably applied its last entry, and has skipped none of them.

import { KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { CopyCountRequest } from '../../../dynamo/protocol/execution.ts';
import type { AppliedReply, EntryRange } from '../../../dynamo/protocol/messages/log-messages.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import { isMetBy, type QuorumRequirement } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Driver } from '../log/driver.ts';
import type { Group } from '../log/group.ts';
import type { Groups } from '../log/groups.ts';

/** The pause before a member that is behind is asked again. It doubles each time. */
const PAUSE_MS = { first: 1, max: 64 };
/** If the near members take longer than this, far members are asked too, where they can help. */
const HEDGE_MS = 50;

interface CopyCountDependencies {
  readonly context: ReplicationContext;
  readonly driver: Driver;
  readonly groups: Groups;
}

/** Implements Transactions.countCopies(). */
export function countCopies(
  dependencies: CopyCountDependencies,
  { isCancelled, needed, receipt: { entries, nodes }, timeoutMs }: CopyCountRequest,
): Promise<number> {
  const { clock, requestMs, view } = dependencies.context;
  let count = nodes.length;
  if (entries === undefined || count >= needed) return Promise.resolve(count);
  const { promise, reject, resolve } = Promise.withResolvers<number>();
  let isOver = false;
  const end = () => {
    isOver = true;
    timer.cancel();
    resolve(count);
  };
  const timer = clock.after(timeoutMs ?? requestMs, end);
  const others = entries.group.members.filter((member) => !nodes.includes(view.nodeId(member)));
  const asking = others.map(async (member) => {
    if (await awaitCopy(dependencies, { member, entries }, () => isOver || isCancelled())) count++;
    if (count >= needed) end();
  });
  Promise.all(asking).then(end, reject);
  return promise;
}

interface HomeWait {
  readonly entries: EntryRange;
  readonly need: QuorumRequirement;
  /** A monotonic time. */
  readonly deadlineMs: number;
}

/** Resolves with whether the members that have the entries meet the requirement in time. */
export async function awaitHomeCopies(
  dependencies: CopyCountDependencies,
  { deadlineMs, entries, need }: HomeWait,
): Promise<boolean> {
  const { clock, view } = dependencies.context;
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const replicas: MemberIndex[] = [];
  let isOver = false;
  const follow = async (member: MemberIndex) => {
    // A member that has just restarted, or that was silent for a moment, is asked again.
    while (!isOver && !(await awaitCopy(dependencies, { member, entries }, () => isOver))) {
      await sleep(clock, PAUSE_MS.max);
    }
    if (isOver) return;
    replicas.push(member);
    if (isMetBy(need, replicas, view)) resolve(true);
  };
  const isNear = (member: MemberIndex) =>
    view.dataCenterOf(member) === view.dataCenterOf(view.self);
  const { members } = entries.group;
  const far = members.filter((member) => !isNear(member));
  const timers = [clock.after(deadlineMs - clock.monotonicMs(), () => resolve(false))];
  for (const member of members.filter(isNear)) void follow(member);
  if (need.some(({ orMajority }) => orMajority !== undefined)) {
    timers.push(clock.after(HEDGE_MS, () => void Promise.all(far.map(follow))));
  }
  const isMet = await promise;
  isOver = true;
  for (const timer of timers) timer.cancel();
  return isMet;
}

/** Resolves with false if the member is not going to apply the entries soon. */
async function awaitCopy(
  dependencies: CopyCountDependencies,
  { entries, member }: { readonly entries: EntryRange; readonly member: MemberIndex },
  isOver: () => boolean,
): Promise<boolean> {
  const { clock, view } = dependencies.context;
  for (let ms = PAUSE_MS.first; !isOver(); ms = Math.min(2 * ms, PAUSE_MS.max)) {
    const reply = await ask(dependencies, member, entries);
    if (reply === undefined || reply.skipped > entries.previous) return false;
    if (reply.applied >= entries.last) return true;
    if (view.rejectsWrites(member)) return false;
    await sleep(clock, ms);
  }
  return false;
}

async function ask(
  { context, driver, groups }: CopyCountDependencies,
  member: MemberIndex,
  { group }: EntryRange,
): Promise<AppliedReply | undefined> {
  const { peers, requestMs, view } = context;
  if (member === view.self) {
    return await reportApplied({ context, driver }, groups.named(group)).catch((error) => {
      if (!(error instanceof KvorumError)) throw error;
      return undefined;
    });
  }
  if (!view.isAlive(member)) return undefined;
  const request = { kind: 'log-progress', ...group } as const;
  const reply = await callPeer(peers, member, request, requestMs);
  return reply.kind === 'log-applied' ? reply : undefined;
}

/** Responds to `log-progress`. Rejects with the errors of Engine.whenDurable. */
export async function reportApplied(
  { context: { engine, replica }, driver }: Omit<CopyCountDependencies, 'groups'>,
  group: Group,
): Promise<AppliedReply> {
  const leader = group.liveLeader();
  // Behind a long link, the latest entries may be a round trip from their commits. The sender asks
  // again instead of waiting for them.
  if (leader === undefined || !group.view.isFar?.(leader)) {
    driver.requestCommit(group);
    await replica.marks.whenGroupApplied(group);
  }
  const {
    raft: { applied },
    skipped,
  } = group;
  await engine.whenDurable(engine.lastSequence());
  return { kind: 'log-applied', applied, skipped };
}
