// Finds the leader of a group, and has the best member campaign if there is none (balancing/).

import { sleep, type Timer } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { LeaderBalancer } from '../balancing/leader-balancer.ts';
import { chooseLeader, type Reason } from '../balancing/leader-policy.ts';
import { Situations } from '../balancing/situations.ts';
import type { BatchDependencies } from '../execution/leader-state.ts';
import { Executor } from '../leadership/executor.ts';
import { type Candidacy, type Group, ORPHAN_MS } from '../log/group.ts';
import type { Recovery } from '../log/recovery.ts';

/** Upper bound of the random pause after an election without a result. */
const BACKOFF_MS = 40;
/** The share of the request timeout for which a candidate waits for a disk. */
const SYNC_SHARE = 1 / 3;
/**
 * For this many request timeouts after it has given up early, a candidate waits for the disks in
 * full. Otherwise a group whose disks are all slow would never get a leader.
 */
const PATIENT_TIMEOUTS = 10;

/** Where the commands of a group go; undefined if that cannot be said at the moment. */
export type Destination = Executor | MemberIndex | undefined;

export interface LeaderOptions {
  /**
   * With false, a member that has the first command leads whether or not it is an owner, and
   * transfers its leadership only on request. The default is true.
   */
  readonly balancesLeaders?: boolean | undefined;
}

interface ElectionDependencies {
  readonly recovery: Recovery;
  /** Sends a request to the group that makes another member lead it. */
  readonly requestLeader: (group: Group) => Promise<unknown>;
}

/** The attempts of this node to get a leader for a group. The times are monotonic. */
interface Search {
  readonly firstMs: number;
  lastMs: number;
  /** The members from which commands have come back. The next attempt goes elsewhere. */
  readonly failed: Set<MemberIndex>;
  /** Whether a better member has had its chance to settle the entries of a former leader. */
  hasAsked?: boolean;
}

export class Leaders {
  /** Whether this node is shutting down, and leads nothing. */
  isStopping = false;
  readonly balancer: LeaderBalancer;
  readonly #situations: Situations;
  readonly #dependencies: BatchDependencies;
  readonly #recovery: Recovery;
  readonly #requestLeader: (group: Group) => Promise<unknown>;
  readonly #elections = new Map<Group, Promise<Destination>>();
  /** When this node last failed as a candidate or leader, and could be the cause. */
  readonly #failedMs = new Map<Group, number>();
  /** When this node last gave up an election because a disk did not respond. */
  readonly #gaveUpMs = new Map<Group, number>();
  readonly #watched = new Map<Group, Timer>();
  /** Maps a keyspace to the monotonic time until which it has no election, during a flush. */
  readonly #heldMs = new Map<number, number>();
  /** Maps a keyspace to the highest term in which this process has led any of its groups. */
  readonly #ledTerms = new Map<number, number>();
  readonly #searches = new Map<Group, Search>();

  constructor(
    dependencies: BatchDependencies,
    { recovery, requestLeader }: ElectionDependencies,
    { balancesLeaders = true }: LeaderOptions,
  ) {
    this.#requestLeader = requestLeader;
    this.#dependencies = dependencies;
    this.#recovery = recovery;
    this.#situations = new Situations(dependencies.context);
    this.balancer = new LeaderBalancer(dependencies.context, this.#situations, balancesLeaders);
  }

  runnerOf({ leadership }: Group): Executor | undefined {
    return leadership instanceof Executor ? leadership : undefined;
  }

  /**
   * `slot` is that of the first command. `sender` has forwarded the commands, so it cannot be the
   * way to the leader.
   */
  find(group: Group, slot: Slot | undefined, sender?: MemberIndex): MaybePromise<Destination> {
    const known = this.runnerOf(group) ?? group.liveLeader();
    if (known !== undefined && known !== sender) return known;
    const running = this.#elections.get(group);
    if (running !== undefined) return running;
    const better = this.#findBetterCandidate(group, slot, sender);
    return better ?? (this.#mayLead(group) ? this.#elect(group) : undefined);
  }

  /** Campaigns as the successor of the leader of `term`, which has stepped down. */
  acceptNomination(group: Group, term: number, waiterCount: number): void {
    if (group.leadership !== undefined) return;
    group.expectedWaiterCount = waiterCount;
    if (this.#elections.has(group)) return;
    if (this.#isFit(group) && this.#mayLead(group)) void this.#elect(group, term);
  }

  /**
   * Records that a member did not get commands executed, so that the next attempt goes elsewhere.
   */
  forget(group: Group, member: MemberIndex): void {
    if (group.leader === member) group.leader = undefined;
    this.#continueSearch(group).failed.add(member);
  }

  /** Keeps this node from leading the keyspace for `ms`; 0 ends that. */
  hold(keyspace: number, ms: number): void {
    this.#heldMs.set(keyspace, this.#dependencies.context.clock.monotonicMs() + ms);
  }

  lastTermLed(keyspace: number): number {
    return this.#ledTerms.get(keyspace) ?? 0;
  }

  #mayLead(group: Group): boolean {
    const { clock, view } = this.#dependencies.context;
    const { id, isMember } = group;
    if (!isMember || this.isStopping || !view.isPresent(view.self)) return false;
    if (!this.#hasHeardMembers(group)) return false;
    return clock.monotonicMs() >= (this.#heldMs.get(id.keyspace) ?? 0);
  }

  /** Whether this node may use its own vote (first-contacts.ts). */
  #hasHeardMembers({ id }: Group): boolean {
    return this.#dependencies.context.contacts.whenHeard(id.members) === undefined;
  }

  #isFit(group: Group): boolean {
    const { clock, requestMs } = this.#dependencies.context;
    const hasFailed = clock.monotonicMs() < (this.#failedMs.get(group) ?? -Infinity) + requestMs;
    return group.isMember && !this.isStopping && !hasFailed && !group.hasLostLog;
  }

  /** Returns a live member that should campaign rather than this node. */
  #findBetterCandidate(
    group: Group,
    slot: Slot | undefined,
    sender: MemberIndex | undefined,
  ): MemberIndex | undefined {
    const { rollback, view } = this.#dependencies.context;
    const situation = this.#situations.describeElection(group, slot);
    const search = this.#continueSearch(group);
    const isFit = this.#isFit(group);
    const mayCampaign = isFit && this.#hasHeardMembers(group);
    const isEligible = (member: MemberIndex) => {
      if (member === view.self) return mayCampaign;
      // A member of which gossip has only relayed news may be unreachable from here.
      return member !== sender && (mayCampaign || !isFit || rollback.isComparedWith(member));
    };
    const best = chooseLeader(situation, isEligible);
    if (best === undefined || best.member === view.self) return undefined;
    if (mayCampaign && !this.#mustDefer(search, best.reason)) {
      // A transfer can correct the choice later, so commands make at most one detour.
      const mayDetour = this.balancer.isEnabled && sender === undefined;
      return mayDetour && !search.failed.has(best.member) ? best.member : undefined;
    }
    const next = chooseLeader(situation, (each) => isEligible(each) && !search.failed.has(each));
    if (next !== undefined && next.member !== view.self) return next.member;
    search.failed.clear();
    return best.member;
  }

  /**
   * Whether this node leaves the election to better members even after they have failed. A central
   * data center gets one request timeout, because this node may have the only electable log.
   */
  #mustDefer({ firstMs, lastMs }: Search, reason: Reason | undefined): boolean {
    if (reason === 'data-center') return lastMs - firstMs < this.#dependencies.context.requestMs;
    return reason === 'disk-space';
  }

  /** Returns the current search. Another begins after a pause, or after news from a leader. */
  #continueSearch(group: Group): Search {
    const { clock, requestMs } = this.#dependencies.context;
    const nowMs = clock.monotonicMs();
    const known = this.#searches.get(group);
    const isCurrent =
      known !== undefined && group.heardMs <= known.firstMs && nowMs - known.lastMs < 2 * requestMs;
    const search: Search = isCurrent ? known : { firstMs: nowMs, lastMs: nowMs, failed: new Set() };
    search.lastMs = nowMs;
    this.#searches.set(group, search);
    return search;
  }

  #elect(group: Group, nominatedIn?: number): Promise<Destination> {
    const election = this.#campaign(group, nominatedIn).finally(() =>
      this.#elections.delete(group),
    );
    this.#elections.set(group, election);
    return election;
  }

  async #campaign(group: Group, nominatedIn: number | undefined): Promise<Destination> {
    const { context, driver } = this.#dependencies;
    const { clock, random, requestMs } = context;
    const fromMs = clock.monotonicMs();
    this.#recovery.hurry(group);
    const diskTimer = this.#giveUpIfDiskHangs(group);
    const next = await new Promise<Destination>((resolve) => {
      const candidacy: Candidacy = {
        mayLead: () => this.#mayLead(group),
        onElected: (term) => resolve(this.#lead(group, term)),
        onDefeated: resolve,
      };
      driver.campaign(group, candidacy, nominatedIn);
    });
    diskTimer.cancel();
    if (next instanceof Executor) return next;
    // An election that times out suggests that the local disk hangs.
    if (clock.monotonicMs() - fromMs >= requestMs) this.#failedMs.set(group, clock.monotonicMs());
    if (next !== undefined) {
      group.leader = next;
      return next;
    }
    await sleep(clock, random.u32() % BACKOFF_MS);
    return group.liveLeader();
  }

  /**
   * Ends an election that waits for a hanging disk, while the commands still have time. That is the
   * local disk, or that of the member whose vote would decide between two candidates.
   */
  #giveUpIfDiskHangs(group: Group): Timer {
    const { context, driver } = this.#dependencies;
    const { clock, engine, requestMs } = context;
    const durableSequence = engine.durableSequence();
    const waitMs = requestMs * SYNC_SHARE;
    return clock.after(waitMs, () => {
      const nowMs = clock.monotonicMs();
      const { ballot } = group.raft;
      const sinceMs = nowMs - (this.#gaveUpMs.get(group) ?? -Infinity);
      if (ballot?.isPreVote !== false || sinceMs < PATIENT_TIMEOUTS * requestMs) return;
      const isOwnDiskHung =
        nowMs - group.syncingSinceMs > waitMs / 2 && engine.durableSequence() === durableSequence;
      if (isOwnDiskHung && group.liveOthers().length >= group.majority) {
        this.#gaveUpMs.set(group, nowMs);
        this.#failedMs.set(group, nowMs);
        driver.concede(group, 'its disk hangs');
      } else if (ballot.refuser !== undefined) {
        this.#gaveUpMs.set(group, nowMs);
        driver.step(group, { kind: 'timeout' });
      }
    });
  }

  #lead(group: Group, term: number): Executor {
    const { clock } = this.#dependencies.context;
    this.#ledTerms.set(group.id.keyspace, Math.max(term, this.lastTermLed(group.id.keyspace)));
    const executor = new Executor(this.#dependencies, group, term);
    this.balancer.add(executor);
    void executor.ended.then(() => {
      if (executor.isHung) this.#failedMs.set(group, clock.monotonicMs());
      this.watch(group);
    });
    return executor;
  }

  /**
   * Makes sure that the unsettled entries of a group get a leader even if no command follows. Their
   * writes would otherwise stay on some replicas only, and their slots could not move.
   *
   * A member that has lost its log needs a leader too. It cannot vote for the log of every other
   * member until it has caught up, so an idle group would not survive the next failure.
   */
  watch(group: Group): void {
    if (this.isStopping || this.#watched.has(group)) return;
    const isBehind = () => group.isMember && group.hasLostLog;
    if (group.log.entries.length === 0 && !isBehind()) return;
    const { clock } = this.#dependencies.context;
    // Plain requests may be waiting for these entries, so the timer follows the last message.
    const leftMs = group.heardMs + ORPHAN_MS - clock.monotonicMs();
    const timer = clock.about(leftMs > 0 ? Math.max(leftMs, BACKOFF_MS) : ORPHAN_MS, () => {
      this.#watched.delete(group);
      if (group.leadership !== undefined) return;
      this.#dependencies.driver.step(group, { kind: 'tick', pace: 'slow' });
      const isOrphaned = clock.monotonicMs() - group.heardMs >= ORPHAN_MS;
      const hasMajority = 1 + group.liveOthers().length >= group.majority;
      const isUseful = group.log.entries.length > 0 && hasMajority;
      if (isBehind()) {
        if (isOrphaned && group.liveOthers().length >= group.majority)
          void this.#requestLeader(group);
      } else if (isOrphaned && isUseful && this.#mayLead(group) && !this.#elections.has(group)) {
        void this.#electForOrphans(group);
      }
      this.watch(group);
    });
    this.#watched.set(group, timer);
  }

  /** Gives a better member one period of watch() to take the lead, and campaigns after that. */
  async #electForOrphans(group: Group): Promise<void> {
    const search = this.#continueSearch(group);
    const isRepeated = search.hasAsked === true;
    const mayAsk = this.balancer.isEnabled && !isRepeated;
    search.hasAsked = true;
    const better = mayAsk ? this.#findBetterCandidate(group, undefined, undefined) : undefined;
    const next = better ?? (await this.#elect(group));
    // A member with a later log refuses its vote, but has no reason of its own to campaign.
    const isRefused = isRepeated && typeof next === 'number' && group.heardMs <= search.firstMs;
    if (better !== undefined || isRefused) await this.#requestLeader(group);
  }

  /** Ends all leaderships in order. */
  async stop(): Promise<void> {
    this.isStopping = true;
    for (const timer of this.#watched.values()) timer.cancel();
    await this.balancer.stop();
    this.#dependencies.driver.stop();
  }
}
