// Finds the leader of a group, and makes this node the leader if there is none.

import type { Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { sleep, type Timer } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { localFirst } from '../../protocol/cluster-view.ts';
import type { BatchDependencies } from '../execution/leader-state.ts';
import { Executor } from '../leadership/executor.ts';
import { type Group, ORPHAN_MS } from '../log/group.ts';
import type { Recovery } from '../log/recovery.ts';

/** Upper bound of the random pause after an election without a result. */
const BACKOFF_MS = 40;

/** Where the commands of a group go; undefined if that cannot be said at the moment. */
export type Destination = Executor | MemberIndex | undefined;

export class Leaders {
  /** Whether this node is shutting down, and leads nothing. */
  isStopping = false;
  readonly #dependencies: BatchDependencies;
  readonly #recovery: Recovery;
  readonly #requestLeader: (group: Group) => Promise<unknown>;
  readonly #elections = new Map<Group, Promise<Destination>>();
  /** When this node last failed as a candidate or leader, and could be the cause. */
  readonly #failedMs = new Map<Group, number>();
  readonly #watched = new Map<Group, Timer>();
  /** Maps a keyspace to the monotonic time until which it has no election, during a flush. */
  readonly #heldMs = new Map<number, number>();
  /** Maps a keyspace to the highest term in which this process has led any of its groups. */
  readonly #ledTerms = new Map<number, number>();
  /** How often the commands of each group have come back. The next attempt goes elsewhere. */
  readonly #failures = new Map<Group, number>();
  /** When this node first and last left a group without a leader to another data center. */
  readonly #deferrals = new Map<Group, { readonly firstMs: number; readonly lastMs: number }>();

  /** `requestLeader` sends a request to the group that makes another member lead it. */
  constructor(
    dependencies: BatchDependencies,
    recovery: Recovery,
    requestLeader: (group: Group) => Promise<unknown>,
  ) {
    this.#requestLeader = requestLeader;
    this.#dependencies = dependencies;
    this.#recovery = recovery;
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
    const better = this.#betterCandidates(group).filter((member) => member !== sender);
    if (better.length === 0) return this.#mayLead(group) ? this.#elect(group) : undefined;
    // The owner of the slot is asked first, and leads if nobody does yet. That spreads the leaders
    // like the slots, and puts them where cluster clients send their commands.
    const { view } = this.#dependencies.context;
    const owner =
      slot === undefined ? undefined : view.primaries(view.keyspace(group.id.keyspace), slot)[0];
    const first = group.isMember ? 0 : Math.max(0, better.indexOf(owner as MemberIndex));
    return better[(first + (this.#failures.get(group) ?? 0)) % better.length];
  }

  /**
   * Records that a member did not get commands executed, so that the next attempt goes elsewhere.
   */
  forget(group: Group, member: MemberIndex): void {
    if (group.leader === member) group.leader = undefined;
    this.#failures.set(group, (this.#failures.get(group) ?? 0) + 1);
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

  /** Returns the live members that should lead rather than this node. */
  #betterCandidates(group: Group): readonly MemberIndex[] {
    const { clock, engine, requestMs, rollback, view } = this.#dependencies.context;
    const live = group.liveOthers();
    const roomy = live.filter((member) => !view.isDiskFull(member));
    const others = roomy.length >= group.majority ? roomy : live;
    // A leader in a data center that has a majority commits without crossing a slow link.
    const isCentral = (member: MemberIndex) => {
      const where = view.dataCenterOf(member);
      const near = [view.self, ...live].filter((each) => view.dataCenterOf(each) === where);
      return near.filter((each) => group.id.members.includes(each)).length >= group.majority;
    };
    const central = others.filter(isCentral);
    const hasFailed = clock.monotonicMs() < (this.#failedMs.get(group) ?? -Infinity) + requestMs;
    const isFit =
      group.isMember &&
      !this.isStopping &&
      !hasFailed &&
      !group.hasLostLog &&
      (engine.condition().state === 'open' || roomy.length < group.majority);
    // A member of which gossip has only relayed news may be unreachable from here.
    if (isFit && !this.#hasHeardMembers(group)) {
      return others.filter((member) => rollback.isComparedWith(member));
    }
    if (isFit) return isCentral(view.self) || !this.#keepDeferring(group) ? [] : central;
    const candidates = central.length > 0 ? central : others;
    const near = candidates.filter(
      (each) => view.dataCenterOf(each) === view.dataCenterOf(view.self),
    );
    return near.length > 0 ? near : localFirst(view, candidates);
  }

  /**
   * Returns whether to leave the group to the central members once more. That ends if they have
   * elected nobody for a request timeout, because this node may have the only electable log.
   */
  #keepDeferring(group: Group): boolean {
    const { clock, requestMs } = this.#dependencies.context;
    const nowMs = clock.monotonicMs();
    const known = this.#deferrals.get(group);
    const isSameSearch =
      known !== undefined && group.heardMs < known.firstMs && nowMs - known.lastMs < 2 * requestMs;
    const firstMs = isSameSearch ? known.firstMs : nowMs;
    this.#deferrals.set(group, { firstMs, lastMs: nowMs });
    return nowMs - firstMs < requestMs;
  }

  #elect(group: Group): Promise<Destination> {
    const election = this.#campaign(group).finally(() => this.#elections.delete(group));
    this.#elections.set(group, election);
    return election;
  }

  async #campaign(group: Group): Promise<Destination> {
    const { context, driver } = this.#dependencies;
    const { clock, random, requestMs } = context;
    const fromMs = clock.monotonicMs();
    this.#recovery.hurry(group);
    const next = await new Promise<Destination>((resolve) => {
      driver.campaign(group, {
        mayLead: () => this.#mayLead(group),
        onElected: (term) => resolve(this.#lead(group, term)),
        onDefeated: resolve,
      });
    });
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

  #lead(group: Group, term: number): Executor {
    const { clock } = this.#dependencies.context;
    this.#ledTerms.set(group.id.keyspace, Math.max(term, this.lastTermLed(group.id.keyspace)));
    const executor = new Executor(this.#dependencies, group, term);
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
        void this.#elect(group);
      }
      this.watch(group);
    });
    this.#watched.set(group, timer);
  }

  /** Ends all leaderships in order. */
  async stop(groups: Iterable<Group>): Promise<void> {
    this.isStopping = true;
    for (const timer of this.#watched.values()) timer.cancel();
    await Promise.all([...groups].map((group) => this.runnerOf(group)?.retire('it is stopping')));
    this.#dependencies.driver.stop();
  }
}
