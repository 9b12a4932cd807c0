// The leader of a group. It executes the queued jobs in turns (turn.ts) and logs one entry for each
// turn. The next turn begins at once, on top of the entries that are not applied yet, so while one
// turn is being checked, earlier turns are being committed and applied. A busy leader waits instead
// (turn-pacer.ts).
//
// Invariants:
//
// - Nothing is executed before this node has applied an entry of its own term, and thereby all
//   entries of earlier leaders.
// - No result leaves, not even that of a read or an error, before all entries that it may have seen
//   are visible (raft/state.ts).

import { assert } from '../../base/assert.ts';
import { KvorumError } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import { firstPositionOf, POSITIONS_PER_TERM, termOf } from '../../causality/position.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import { isEverywhere, mayExecute, membersWith } from '../../raft/leader.ts';
import { bytesOf, epochOf, lastOf } from '../../raft/log-state.ts';
import type { Backlog } from '../../raft/state.ts';
import { transferMs } from '../load/admission.ts';
import { Freezes } from '../pages/freezes.ts';
import { logAhead } from '../pages/log-ahead.ts';
import { type ExecutedJob, Turn, type TurnDependencies } from './batch.ts';
import { TurnPacer } from './batch-pacer.ts';
import type { Writes } from './batch-reads.ts';
import { Checker } from './check.ts';
import { encodeReplies, highestOf, recallOf } from './entry-replies.ts';
import type { Group, Leadership } from './group.ts';
import { LeaderLog } from './leader-log.ts';
import { Job, Lane, waitOf } from './proposal.ts';
import type { Attempt } from './remembered-replies.ts';
import { hasCopies, requiredCopiesOf } from './required-copies.ts';
import { Waiters } from './waiters.ts';
import type { Draft } from './write-set.ts';

/** Maximum number of jobs in a turn, which bounds the time for which it blocks the event loop. */
const TURN_JOBS_MAX = 1_024;
/** A turn begins only while fewer entries than this are uncommitted. Meanwhile the queue grows. */
const UNCOMMITTED_MAX = 2;
const UNTRUSTED = {
  kind: 'failed',
  error: new KvorumError(
    'NOT_ENOUGH_REPLICAS',
    'a replica of the key is down while another is being rebuilt',
    'Nothing was done. Start the node that is down, or declare it lost.',
  ),
} as const;

/** A turn whose results wait for the log. */
interface LoggedTurn {
  readonly turn: Turn;
  /** The last position that the turn may have seen. */
  readonly position: number;
  readonly hasEntry: boolean;
  /** The attempt by which a recall finds out whether the entry was committed. */
  readonly marker: Attempt | undefined;
  waiting: readonly ExecutedJob[];
}

export class Executor implements Leadership {
  readonly term: number;
  /** Resolves when the leadership has ended. */
  readonly ended: Promise<void>;
  /**
   * Whether the leadership ends because the local disk hangs, so that another member should lead.
   */
  isHung = false;
  readonly #dependencies: TurnDependencies;
  readonly #group: Group;
  readonly #leaderLog: LeaderLog;
  readonly #checker: Checker;
  readonly #pacer: TurnPacer;
  readonly #waiters: Waiters;
  readonly #end = Promise.withResolvers<void>();
  readonly #cleanSlots = new Set<Slot>();
  readonly #freezes: Freezes;
  #queue: Job[] = [];
  /** The writes of the entries that are not applied yet, the newest first. */
  #overlay: { readonly position: number; readonly writes: Writes }[] = [];
  #logged: LoggedTurn[] = [];
  #turn: Turn | undefined;
  /** Maximum number of jobs in the next turn. It is low after a turn has run in vain. */
  #turnJobs = TURN_JOBS_MAX;
  #isScheduled = false;
  /** Why the leadership ends as soon as its entries are settled. */
  #retirement: string | undefined;

  /** Begins the leadership, in the step in which the core has won the election. */
  constructor(dependencies: TurnDependencies, group: Group, term: number) {
    const { context } = dependencies;
    assert(group.leadership === undefined && group.log.term === term, 'a term has one leader');
    this.term = term;
    this.ended = this.#end.promise;
    this.#dependencies = dependencies;
    this.#group = group;
    this.#freezes = new Freezes(context.clock);
    this.#checker = new Checker(dependencies, group, term);
    this.#pacer = new TurnPacer(context, group);
    const { clock, requestMs } = context;
    this.#waiters = new Waiters({ clock, requestMs, wake: (job) => this.#wake(job) });
    this.#leaderLog = new LeaderLog(dependencies, group, () => this.onProgress());
    dependencies.counters.electionsWon += 1;
    group.leadership = this;
    group.leader = context.view.self;
    context.log.debug('leading a group', { keyspace: group.id.keyspace, term });
  }

  get isLeading(): boolean {
    return this.#group.leadership === this;
  }

  enqueue(jobs: readonly Job[]): void {
    this.#stepDownIfHung();
    if (this.isLeading && this.#retirement === undefined) {
      // While no turn can begin, the jobs whose time is up must not pile up.
      if (this.#queue[0]?.isDone) this.#queue = this.#queue.filter(({ isDone }) => !isDone);
      for (const job of jobs) {
        const wait = waitOf(job);
        if (wait === undefined) this.#queue.push(job);
        else this.#waiters.add(job, wait);
      }
      this.#schedule();
    } else for (const job of jobs) job.refuse();
  }

  /** Gossip reports a node as alive although its disk hangs, so no other member would take over. */
  #stepDownIfHung(): void {
    const { clock, requestMs } = this.#dependencies.context;
    const group = this.#group;
    const limitMs = clock.monotonicMs() - requestMs;
    const isTurnStuck = this.#turn !== undefined && this.#turn.waitingSinceMs < limitMs;
    const { applyingSinceMs, syncingSinceMs } = group;
    const isApplyStuck =
      applyingSinceMs < limitMs &&
      applyingSinceMs + transferMs(bytesOf(group.log.entries)) < limitMs;
    if (!isTurnStuck && !isApplyStuck && syncingSinceMs >= limitMs) return;
    if (group.liveOthers().length < group.majority) return;
    this.isHung = true;
    if (isTurnStuck) this.resign('its disk hangs');
    else void this.retire('its disk hangs');
  }

  /** Queues a copy of a waiting job. A turn does not execute the copy, but serves its keys. */
  #wake({ options }: Job): void {
    this.#queue.push(new Job({ ...options, onResult: () => undefined }, new Lane()));
    this.#schedule();
  }

  onProgress(): void {
    if (!this.isLeading) return;
    this.#leaderLog.settle();
    this.#proceed();
    const { leader, settled } = this.#group.raft;
    if (leader === undefined) return;
    let matched = Number.POSITIVE_INFINITY;
    const { view } = this.#group;
    for (const { matched: own, member } of leader.followers) {
      // A disk that has been full may have little room afterwards, so it is spared the backlog.
      if (view.isPresent(member) && !view.isDiskFull(member)) matched = Math.min(matched, own);
    }
    this.#leaderLog.retained.release({ matched, settled: Math.min(settled, this.#awaited - 1) });
  }

  /** The position of the oldest entry whose replies wait for more members. It is not skipped. */
  get #awaited(): number {
    return this.#logged.find(({ waiting }) => waiting.length > 0)?.position ?? Infinity;
  }

  retainedAfter(position: number, follower: MemberIndex): Backlog | undefined {
    const { raft, view } = this.#group;
    // A backlog could fill the reserve of a full disk, which then has no room to flush it.
    const skipsBacklog = view.isDiskFull(follower) && this.#awaited > raft.settled;
    return skipsBacklog ? undefined : this.#leaderLog.retained.after(position);
  }

  onApplied(): void {
    this.#overlay = this.#overlay.filter(({ position }) => position > this.#group.raft.applied);
    this.#schedule();
  }

  onTick(): void {
    if (this.#leaderLog.isStalled) this.resign('no majority applies its entries');
    else this.#leaderLog.copies.retry();
  }

  /** Ends the leadership in order, so that no outcome becomes unknown. */
  retire(why: string): Promise<void> {
    const { clock, requestMs } = this.#dependencies.context;
    if (this.isLeading && this.#retirement === undefined) {
      this.#retirement = why;
      const timer = clock.after(requestMs, () => this.resign(why));
      void this.ended.then(() => timer.cancel());
      this.#proceed();
    }
    return this.ended;
  }

  /** Ends the leadership at once. */
  resign(why: string): void {
    if (this.isLeading) this.#dependencies.driver.step(this.#group, { kind: 'resign', why });
  }

  onSteppedDown(why: string): void {
    const { log, view } = this.#dependencies.context;
    const group = this.#group;
    group.leadership = undefined;
    if (group.leader === view.self) group.leader = undefined;
    this.#leaderLog.retained.close();
    log.debug('leadership ended', { keyspace: group.id.keyspace, term: this.term, why });
    this.#waiters.close();
    this.#giveUp(this.#logged.splice(0));
    // The jobs of a running turn are refused when it returns, and those behind them must wait.
    if (this.#turn === undefined) this.#refuseQueue();
    this.#end.resolve();
  }

  /** Ends the jobs of unfinished turns. Those of this node's clients ask the next leader first. */
  #giveUp(turns: readonly LoggedTurn[]): void {
    const open = turns.flatMap(({ marker, waiting }) => {
      return waiting.map(({ job, result }) => ({ job, result, attempt: marker }));
    });
    const isOwn = (job: Job) => job.options.attempt === undefined && job.command.kind !== 'barrier';
    const own = open.filter(({ job }) => isOwn(job));
    const isRecalled = own.some(({ job }) => job.hasWritten);
    for (const { job } of open) if (!isRecalled || !isOwn(job)) job.abandon();
    for (const { turn } of turns) turn.settled.resolve();
    if (!isRecalled) return;
    void this.#dependencies.recaller.recall(this.#group, own).then((unknown) => {
      for (const job of unknown) job.abandon();
    });
  }

  #refuseQueue(): void {
    for (const job of this.#queue.splice(0)) job.refuse();
  }

  #schedule(): void {
    if (this.#isScheduled || !this.#mayBeginTurn()) return;
    this.#isScheduled = true;
    this.#dependencies.context.clock.atTickEnd(() => {
      this.#isScheduled = false;
      if (this.#mayBeginTurn()) void this.#runTurn();
    });
  }

  #mayBeginTurn(): boolean {
    if (this.#queue.length === 0 || this.#turn !== undefined) return false;
    const { raft } = this.#group;
    const { committed, log } = raft;
    if (!this.isLeading || this.#retirement !== undefined) return false;
    if (!mayExecute(raft) || this.#leaderLog.isFull) return false;
    if (!this.#pacer.mayOverlap) return this.#leaderLog.visible >= lastOf(log);
    return (log.entries.at(-UNCOMMITTED_MAX)?.position ?? 0) <= committed;
  }

  async #runTurn(): Promise<void> {
    const group = this.#group;
    if (lastOf(group.log) - firstPositionOf(this.term) > POSITIONS_PER_TERM / 2) {
      return void this.retire('the positions of its term are running out');
    }
    const diskFull = this.#diskFullError();
    if (diskFull === 'only-here') return void this.retire('its disk is full');
    const setting = {
      group,
      term: this.term,
      checker: this.#checker,
      cleanSlots: this.#cleanSlots,
      copies: this.#leaderLog.copies,
      freezes: this.#freezes,
      logAhead: this.#logAhead,
      overlay: this.#overlay.map(({ writes }) => writes),
      diskFull,
      waiters: this.#waiters,
    };
    const turn = new Turn(this.#dependencies, setting, this.#queue.splice(0, this.#turnJobs));
    this.#turn = turn;
    const end = await turn.run((draft, executed) => this.#log(turn, draft, executed));
    this.#turn = undefined;
    this.#pacer.noteTurn(turn);
    const isWasteful = turn.hasLoaded && turn.left.length > 0;
    this.#turnJobs = Math.min(
      TURN_JOBS_MAX,
      2 * (isWasteful ? turn.jobs.length || 1 : this.#turnJobs),
    );
    if (end === 'untrusted') {
      // The check does not tell which slots are being rebuilt, so only a job that is alone fails.
      this.#turnJobs = Math.max(1, turn.jobs.length >> 1);
      if (turn.jobs.length === 1) turn.jobs[0]?.finish(UNTRUSTED);
    }
    const unexecuted = end === 'logged' ? turn.left : [...turn.jobs, ...turn.left];
    if (unexecuted.length > 0) this.#queue = [...unexecuted, ...this.#queue];
    if (end === 'logged') for (const key of turn.unservedKeys) this.#waiters.wakeKey(key);
    if (end === 'unconfirmed') this.resign('no majority confirms its term');
    if (end === 'outranked') {
      this.#dependencies.driver.noteTerm(group, termOf(turn.requiredPosition));
      void this.retire('its data has later positions than its log');
    }
    if (this.isLeading) this.#proceed();
    else this.#refuseQueue();
  }

  readonly #logAhead = (draft: Draft): Promise<boolean> => {
    const leading = { group: this.#group, log: this.#leaderLog, term: this.term };
    return logAhead(this.#dependencies.context, leading, draft);
  };

  /** Returns the error for writes that need space, or `only-here` if another leader would do. */
  #diskFullError(): KvorumError | 'only-here' | undefined {
    const { engine, view } = this.#dependencies.context;
    const roomy = this.#group.liveOthers().filter((member) => !view.isDiskFull(member)).length;
    const isFull = engine.condition().state !== 'open';
    if (roomy >= this.#group.majority) return isFull ? 'only-here' : undefined;
    const hasFullMember = this.#group.liveOthers().length > roomy;
    if (!isFull && (roomy + 1 >= this.#group.majority || !hasFullMember)) return undefined;
    const fix = 'Nothing was written. Delete keys, or give the nodes more disk space.';
    return new KvorumError('DISK_FULL', 'too few replicas of the key have free disk space', fix);
  }

  #log(turn: Turn, draft: Draft, executed: readonly ExecutedJob[]): void {
    const { counters, replies } = this.#dependencies;
    const group = this.#group;
    let marker: Attempt | undefined;
    for (const { job } of executed) {
      this.#waiters.remove(job);
      const recall = recallOf(job);
      if (recall !== undefined) replies.fence(recall.sender, highestOf(recall.numbers));
    }
    // A barrier needs no entry of its own if an earlier entry has its epoch, unless it is a recall.
    const hasBarrier = executed.some(({ job: { command } }) => {
      if (command.kind !== 'barrier') return false;
      return command.epoch > epochOf(group.log) || command.recall !== undefined;
    });
    const hasEntry = draft.writes.size > 0 || hasBarrier;
    if (hasEntry) {
      const position = Math.max(draft.position, lastOf(group.log) + 1);
      const items = draft.encode();
      marker = replies.newAttempt();
      const encoded = encodeReplies(executed, { itemBytes: items.length, marker });
      try {
        // Whether there is room for the data was decided before the turn.
        this.#leaderLog.append({ position, items, replies: encoded }, 'upkeep');
      } catch (error) {
        if (!(error instanceof KvorumError)) throw error;
        // After a write stall, the jobs come back until a flush has made room or their time is up.
        const isStalled = error.code === 'OVERLOADED';
        for (const { job } of executed) {
          if (isStalled) job.refuse();
          else job.finish({ kind: 'failed', error });
        }
        if (!isStalled) void this.retire(error.message);
        return;
      }
      this.#overlay.unshift({ position, writes: draft.writes });
    }
    turn.noteLogged();
    counters.turns += 1;
    counters.commands += executed.length;
    for (const { hasWritten, job, result } of executed) {
      job.state = 'logged';
      job.hasWritten = hasWritten;
      if (result.kind === 'executed' && result.isDeclined) job.lane.decline(job);
    }
    this.#logged.push({ turn, position: lastOf(group.log), hasEntry, marker, waiting: executed });
  }

  /** Replies, begins the next turn, or completes the retirement, as far as the log allows. */
  #proceed(): void {
    if (!this.isLeading) return;
    if (this.#logged.length > 0) this.#logged = this.#logged.filter((each) => !this.#reply(each));
    if (this.#turn === undefined && this.#retirement === undefined) {
      this.#leaderLog.repeatFailedCopies();
    }
    this.#schedule();
    if (this.#retirement === undefined || this.#turn !== undefined) return;
    const isWaiting = this.#logged.some(({ waiting }) => waiting.length > 0);
    if (!isWaiting && this.#group.raft.settled === lastOf(this.#group.log))
      this.resign(this.#retirement);
  }

  /** Delivers the results that are due. Returns whether nothing is left to do for the turn. */
  #reply(logged: LoggedTurn): boolean {
    const { view } = this.#dependencies.context;
    const { raft } = this.#group;
    const { copies, visible } = this.#leaderLog;
    const { hasEntry, position, turn } = logged;
    if (raft.leader === undefined || visible < position) return false;
    const isCopied = !hasEntry || copies.isCopied(position);
    const members = membersWith(raft.leader, position);
    if (members.length !== turn.appliedBy.length) {
      turn.appliedBy.splice(0, Infinity, ...members.map((member) => view.nodeId(member)));
    }
    const hasAll = members.length === this.#group.id.members.length;
    let [lastNeed, isLastMet]: [QuorumRequirement | undefined, boolean] = [undefined, false];
    logged.waiting = logged.waiting.filter(({ hasWritten, job, result, slots }) => {
      if (!isCopied && hasWritten && this.#mayBeMoving(slots)) return !job.isDone;
      if (result.kind === 'passed') {
        const isSettled = this.#group.raft.settled >= position;
        if (isSettled && copies.isCopiedUpTo(position)) this.#pass(job, position, members);
        return !job.isDone;
      }
      const need = hasWritten && !hasAll ? requiredCopiesOf(view, this.#group, job) : undefined;
      if (need !== undefined && need !== lastNeed)
        [lastNeed, isLastMet] = [need, hasCopies(view, need, members)];
      if (need === undefined || isLastMet) job.finish(result);
      return !job.isDone;
    });
    if (logged.waiting.length > 0) return false;
    if (hasEntry && !isEverywhere(raft, position, this.#group.view)) return false;
    turn.settled.resolve();
    return true;
  }

  #mayBeMoving(slots: ExecutedJob['slots']): boolean {
    const { handOver } = this.#dependencies;
    return slots?.values().some((slot) => handOver.sidesOf(this.#group, slot).length > 0) ?? true;
  }

  /** Ends a barrier whose entry is settled. A recall needs the replies of all entries up to it. */
  #pass(job: Job, position: number, members: readonly MemberIndex[]): void {
    const { replies } = this.#dependencies;
    const recall = recallOf(job);
    if (recall === undefined) job.finish({ kind: 'passed', position });
    else if (this.#group.raft.applied >= position) {
      const recalled = { results: replies.find(recall), completeMs: replies.completeMs, members };
      job.finish({ kind: 'passed', position, recalled });
    }
  }
}
