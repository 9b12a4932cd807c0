// Reviews the leaderships of this node, and transfers a leadership if the policy prefers another
// member. A review uses only what gossip and replication have reported, so it sends nothing.

import type { Timer } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { paceOf } from '../../raft/raft.ts';
import type { Executor } from '../leadership/executor.ts';
import type { Group } from '../log/group.ts';
import { chooseLeader } from './leader-policy.ts';
import type { Situations } from './situations.ts';
import { TransferDamper } from './transfer-damper.ts';

const REVIEW_MS = 1_000;
/** A member that has announced its stop still responds for about this long. */
const STOP_REVIEW_MS = 100;
/** A review scales the counts of commands down to this sum, so that recent commands prevail. */
const REMEMBERED_COMMANDS = 500;
/** A process that gets this share of a processor is delayed by its work, not by its machine. */
const BUSY_SHARE = 0.5;
/** A transfer makes large transactions begin again, so it waits for any that have run this long. */
const LOST_WORK_MS_MAX = 1_000;

/** What the previous review has found. */
interface Review {
  readonly committed: number;
  readonly commandCount: number;
  /** Whether commands had arrived since the review before it. */
  readonly wasUsed: boolean;
}

export class LeaderBalancer {
  readonly isEnabled: boolean;
  readonly #context: ReplicationContext;
  readonly #situations: Situations;
  readonly #reviews = new Map<Executor, Review>();
  /** A damper outlives the leaderships of its group. */
  readonly #dampers = new Map<Group, TransferDamper>();
  #timer: Timer | undefined;

  constructor(context: ReplicationContext, situations: Situations, isEnabled: boolean) {
    this.isEnabled = isEnabled;
    this.#context = context;
    this.#situations = situations;
  }

  /** Reviews a new leadership until it ends. */
  add(executor: Executor): void {
    const { group } = executor.leader;
    this.#reviews.set(executor, { committed: 0, commandCount: 0, wasUsed: true });
    void executor.ended.then(() => this.#reviews.delete(executor));
    this.#dampers.get(group)?.noteChoice(undefined, this.#context.clock.monotonicMs());
    this.#reviewSoon();
  }

  /** Ends all leaderships in order. An idle group gets its next leader with its next command. */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    const retirements = [...this.#reviews].map(([executor, review]) => {
      const { group } = executor.leader;
      const isUsed = review.wasUsed || countCommands(executor) > review.commandCount;
      const needsSuccessor =
        this.isEnabled && isUsed && group.liveOthers().length >= group.majority;
      return executor.retire(
        'it is stopping',
        needsSuccessor ? this.#rankSuccessors(executor) : [],
      );
    });
    this.#resignWithoutMajoritySoon();
    await Promise.all(retirements);
    this.#timer?.cancel();
  }

  /**
   * A retirement waits until a majority has applied the log, which cannot happen if the followers
   * are stopping too. The next leader settles those entries.
   */
  #resignWithoutMajoritySoon(): void {
    this.#timer = this.#context.clock.after(STOP_REVIEW_MS, () => {
      for (const executor of [...this.#reviews.keys()]) {
        const { group } = executor.leader;
        if (1 + group.liveOthers().length < group.majority) executor.resign('it is stopping');
      }
      this.#resignWithoutMajoritySoon();
    });
  }

  /** Begins to transfer each leadership for which the member is ready, whatever the policy says. */
  transferAllTo(member: MemberIndex): void {
    for (const executor of [...this.#reviews.keys()]) {
      if (this.#isReady(executor, member)) executor.transferTo(member, 'a request');
    }
  }

  #rankSuccessors(executor: Executor): MemberIndex[] {
    const situation = this.#situations.describe(executor.leader.group, executor.commandCounts);
    const ranked: MemberIndex[] = [];
    const isEligible = (each: MemberIndex) =>
      !ranked.includes(each) && this.#isReady(executor, each);
    for (;;) {
      const choice = chooseLeader(situation, isEligible);
      if (choice === undefined) return ranked;
      ranked.push(choice.member);
    }
  }

  /** Whether the member is a follower that keeps up, and could take over without a long pause. */
  #isReady(executor: Executor, member: MemberIndex): boolean {
    const { view } = this.#context;
    const { leader } = executor.leader.group.raft;
    const follower = leader?.followers.find((each) => each.member === member);
    if (follower === undefined || follower.isFailing) return false;
    if (!view.isPresent(member) || view.isSlow(member) || view.isRebuilding(member)) return false;
    return follower.applied >= (this.#reviews.get(executor)?.committed ?? 0);
  }

  #reviewSoon(): void {
    const { clock, view } = this.#context;
    if (!this.isEnabled || view.memberCount === 1) return;
    if (this.#timer !== undefined || this.#reviews.size === 0) return;
    const fromMs = clock.monotonicMs();
    const cpuBeforeMs = clock.cpuMs();
    this.#timer = clock.about(REVIEW_MS, () => {
      this.#timer = undefined;
      const isBusy = clock.cpuMs() - cpuBeforeMs >= BUSY_SHARE * (clock.monotonicMs() - fromMs);
      for (const [executor, previous] of [...this.#reviews]) {
        if (executor.isLeading) this.#review(executor, previous, isBusy);
      }
      this.#reviewSoon();
    });
  }

  #review(executor: Executor, previous: Review, isBusy: boolean): void {
    const { group } = executor.leader;
    const wasUsed = countCommands(executor) > previous.commandCount;
    if (this.#situations.hasSlots(group)) this.#transferIfDue(executor, isBusy);
    else if (!wasUsed && !this.#context.view.isMigrating) {
      const isIdle = paceOf(group.raft, group.view) === undefined;
      if (isIdle) void executor.retire('its group has no slots');
    }
    forgetOldCommands(executor);
    const { committed } = group.raft;
    this.#reviews.set(executor, { committed, commandCount: countCommands(executor), wasUsed });
  }

  #transferIfDue(executor: Executor, isBusy: boolean): void {
    const { clock, log, view } = this.#context;
    const { group } = executor.leader;
    const nowMs = clock.monotonicMs();
    const situation = { ...this.#situations.describe(group, executor.commandCounts), isBusy };
    const isEligible = (each: MemberIndex) => each === view.self || this.#isReady(executor, each);
    const choice = chooseLeader(situation, isEligible);
    const damper = this.#dampers.getOrInsertComputed(group, () => new TransferDamper());
    if (choice?.reason === undefined) {
      damper.noteChoice(undefined, nowMs);
      return;
    }
    const { member, reason } = choice;
    // A member that has restarted counts as another successor, so it never waits longer.
    damper.noteChoice(`${member} ${view.generationOf(member)}`, nowMs);
    if (!mayInterrupt(executor) || !damper.takeDueTransfer(nowMs)) return;
    const keyspace = view.keyspace(group.id.keyspace).name;
    log.info('transferring leadership', { keyspace, to: view.nameOf(member), reason });
    executor.transferTo(member, reason);
  }
}

/** A new term would spoil the cut of a snapshot, and failed copies keep the log from settling. */
function mayInterrupt(executor: Executor): boolean {
  const { log, snapshotPause } = executor.leader;
  if (snapshotPause.isActive || log.copies.failedBytes > 0) return false;
  return executor.listLargeTransactions().every(({ runningMs }) => runningMs < LOST_WORK_MS_MAX);
}

function countCommands({ commandCounts }: Executor): number {
  return commandCounts.values().reduce((sum, count) => sum + count, 0);
}

function forgetOldCommands(executor: Executor): void {
  const { commandCounts } = executor;
  const factor = REMEMBERED_COMMANDS / countCommands(executor);
  if (factor >= 1) return;
  for (const [member, count] of commandCounts) commandCounts.set(member, count * factor);
}
