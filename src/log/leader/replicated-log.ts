// The replicated log: the one path for everything that depends on the previous value of a key, such
// as counters, conditions, deletes, transactions and scripts, and for all requests in linearizable
// keyspaces. docs/internals/replicated-log.md explains it.
//
//   router ──► leader: execute ──────► check ──► commit ──► reply ───────────► apply
//   router.ts  batch.ts, write-set.ts  check.ts  driver.ts  logged-batches.ts  apply.ts
//
// This file assembles the parts, and translates between client requests and proposals.

import { formatErrorWithFix, KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { extraMs, transferMs } from '../../dynamo/admission/admission.ts';
import type { Merger } from '../../dynamo/merge/merger.ts';
import type { MemberIndex, SlotAt } from '../../dynamo/protocol/addressing.ts';
import { majority } from '../../dynamo/protocol/consistency-level.ts';
import type {
  CopyCountRequest,
  RunningWait,
  TransactionRunner,
  WaitRequest,
} from '../../dynamo/protocol/execution.ts';
import { refuseDropped } from '../../dynamo/protocol/keyspace.ts';
import type { LeaderClocks } from '../../dynamo/protocol/leader-clocks.ts';
import type { Barrier, Command } from '../../dynamo/protocol/messages/log-commands.ts';
import { usesKeys } from '../../dynamo/protocol/messages/log-commands.ts';
import type {
  AppendRequest,
  GroupId,
  LogRequest,
} from '../../dynamo/protocol/messages/log-messages.ts';
import type { Reply } from '../../dynamo/protocol/messages/messages.ts';
import { type PageCommand, sizeOfTask } from '../../dynamo/protocol/messages/page-commands.ts';
import type { LogsReport } from '../../dynamo/protocol/messages/snapshot-messages.ts';
import { encodePayload } from '../../dynamo/protocol/payload.ts';
import {
  countAlive,
  defaultRequirement,
  isMet,
  type Progress,
  requirementOf,
} from '../../dynamo/protocol/quorum-requirement.ts';
import type {
  Failure,
  GetOutcome,
  GetRequest,
  IssuedWrite,
  NotApplied,
  WriteOutcome,
  WriteRequest,
} from '../../dynamo/protocol/request.ts';
import type {
  LeaderPath,
  Routing,
  UpdateDirectly,
} from '../../dynamo/replication/coordinator/leader-path.ts';
import { bytesOf, lastOf } from '../raft/log-state.ts';
import { reportOf } from '../raft/trust.ts';
import { markedEntriesOf } from '../raft/visibility.ts';
import { BlockedCommands } from './blocking/blocked-commands.ts';
import type { StartedProposal } from './blocking/wait-across-groups.ts';
import { passesCheck, respondToCheck } from './check/check-responder.ts';
import { Coordination } from './cross-group/coordination.ts';
import { DirectExecutor } from './direct/direct-executor.ts';
import { DirectPrimaries } from './direct/direct-primaries.ts';
import { Driver } from './log/driver.ts';
import { FollowerLags } from './log/follower-lags.ts';
import { Group } from './log/group.ts';
import { Groups } from './log/groups.ts';
import { HandOver } from './log/hand-over.ts';
import type { LogContext } from './log/log-context.ts';
import type { RunningTransaction } from './log/log-counters.ts';
import { createLogCounters } from './log/log-counters.ts';
import { LogHistory } from './log/log-history.ts';
import {
  findIntentOfKey,
  type OpenTransactionFigures,
  summarizeOpenTransactions,
} from './log/open-transactions.ts';
import { Recovery } from './log/recovery.ts';
import { RememberedReplies } from './log/remembered-replies.ts';
import type { SnapshotPause } from './log/snapshot-pause.ts';
import { Pacer } from './pacing/pacer.ts';
import { HotPages } from './pages/hot-pages.ts';
import { CommitCalls } from './proposals/commit-calls.ts';
import type { Proposal, ProposalResult, RoutedRequest, Submitter } from './proposals/proposal.ts';
import { ReplyFinder } from './proposals/reply-lookup.ts';
import { countCopies, reportApplied } from './routing/copy-count.ts';
import { Forwarding } from './routing/forwarding.ts';
import { HomeChecks } from './routing/home-checks.ts';
import { type LeaderOptions, Leaders } from './routing/leaders.ts';
import { Router } from './routing/router.ts';

/** Maximum time for which a flush suspends elections. A flush that takes longer is repeated. */
const FLUSH_HOLD_MS = 1_000;

/** A barrier that passes when the entries that the leader has are settled. */
const SETTLE: Barrier = { kind: 'barrier', epoch: 0, above: 0 };

const NO_LEADER: NonNullable<NotApplied['why']> = {
  code: 'NOT_ENOUGH_REPLICAS',
  message: 'no leader executed the request in time; it is safe to retry',
};

const SAFE_TO_RETRY = 'nothing was written; safe to retry';
const NO_LOCAL_QUORUM: NonNullable<NotApplied['why']> = {
  code: 'NOT_ENOUGH_REPLICAS',
  message: `too few replicas in this data center responded in time; ${SAFE_TO_RETRY}`,
};

export interface LogDependencies {
  readonly merger: Merger;
  readonly clocks: LeaderClocks;
  readonly updateDirectly: UpdateDirectly;
}

/** What the outcome of a failed command depends on. */
type FailedCommand = Pick<Proposal, 'command' | 'keyspace'> &
  Pick<RoutedRequest, 'home'> &
  Partial<Pick<Proposal, 'isDirect' | 'request'>>;
type FailedOutcome = Extract<WriteOutcome, { kind: 'not-applied' | 'indeterminate' }>;

export class ReplicatedLog implements LeaderPath {
  readonly followerLags: FollowerLags;
  readonly history: LogHistory;
  readonly counters = createLogCounters();
  readonly #context: LogContext;
  readonly #driver: Driver;
  readonly #recovery: Recovery;
  readonly #groups: Groups;
  readonly #handOver: HandOver;
  readonly #leaders: Leaders;
  readonly #forwarding: Forwarding;
  readonly #router: Router;
  readonly #calls: CommitCalls;
  readonly #snapshotPause: SnapshotPause = { isActive: false };
  readonly #blocked: BlockedCommands;
  #runner: TransactionRunner | undefined;

  constructor(context: LogContext, dependencies: LogDependencies, options: LeaderOptions) {
    const { clocks, merger, updateDirectly } = dependencies;
    // The origin of this clock is random, and differs after each start.
    const replies = new RememberedReplies(context.clock, Math.floor(context.peers.clockMs()));
    const replyFinder = new ReplyFinder(context, (group, command) => {
      return this.#run(command, { keyspace: group.id.keyspace, group });
    });
    const groups = new Groups(context.view, (id) => {
      const group = new Group(context, id, recovery.unheardAmong(id.members));
      if (group.log.base > 0) replies.noteMissed('before-start');
      return group;
    });
    this.history = new LogHistory(context, groups);
    const driver = new Driver(context, replies, this.history);
    const onAdopted = () => this.followTopology();
    const recovery: Recovery = new Recovery({ context, driver, groups, onAdopted });
    const pass = (group: Group, barrier: Barrier) => this.#pass(group, barrier);
    const handOver = new HandOver(context, groups, pass);
    const runner = () => this.#runner;
    const { counters } = this;
    const settle = (group: Group) => pass(group, SETTLE);
    context.replica.marks.passBarrier = (id, above) => pass(groups.named(id), { ...SETTLE, above });
    context.replica.marks.requestCommit = (group) => driver.requestCommit(group as Group);
    const allHotPages = new HotPages(context);
    const calls = new CommitCalls(context, groups, (command, request) =>
      this.#run(command, request),
    );
    this.#calls = calls;
    const shared = {
      calls,
      context,
      counters,
      driver,
      merger,
      groups,
      handOver,
      allHotPages,
      runner,
      replies,
      replyFinder,
      pacer: new Pacer(context.clock),
      snapshotPause: this.#snapshotPause,
    };
    const leaders = new Leaders(shared, { recovery, requestLeader: settle }, options);
    const forwarding = new Forwarding({
      context,
      clocks,
      driver,
      groups,
      leaders,
      pass,
      replies,
      replyFinder,
    });
    const primaries = new DirectPrimaries(context);
    this.#router = new Router({
      directPrimaries: primaries,
      directExecutor: new DirectExecutor({ ...shared, primaries, updateDirectly }),
      context,
      groups,
      leaders,
      forwarding,
      homeChecks: new HomeChecks({
        context,
        respond: (request) => this.respond(request, context.view.self, 0),
      }),
      coordination: new Coordination(shared, `${context.view.self}-${replies.sender.toString(36)}`),
      isAvailable: ({ command, home }, group) => this.#shortage(group, command, home) === undefined,
    });
    this.#blocked = this.#createBlockedCommands(context, groups, replies.sender);
    this.#context = context;
    this.#driver = driver;
    this.#recovery = recovery;
    this.#groups = groups;
    this.followerLags = new FollowerLags(context, groups);
    this.#handOver = handOver;
    this.#leaders = leaders;
    this.#forwarding = forwarding;
    context.rebuild.onDistrust = () => recovery.distrust();
    context.rebuild.findSlotsWithLostLog = (keyspace) => groups.findSlotsWithLostLog(keyspace);
    // The stored entries must mark their keys before the first request arrives.
    for (const { id, state } of [...context.logs.logs]) {
      if (state.entries.length > 0 && groups.isKnown(id)) groups.named(id);
    }
  }

  start(): void {
    this.#recovery.start();
    this.followTopology();
    // This node may have the last copy of an acknowledged entry, if another disk was rolled back.
    for (const group of [...this.#groups.all]) {
      if (markedEntriesOf(group.raft).length > 0) void this.#pass(group, SETTLE);
    }
  }

  /** Looks after the stored logs, whose groups this node may know only from a later topology. */
  followTopology(): void {
    for (const { id, state } of [...this.#context.logs.logs]) {
      const isOpen = state.entries.length > 0 || state.lost > lastOf(state);
      if (isOpen && this.#groups.isKnown(id)) this.#leaders.watch(this.#groups.named(id));
    }
  }

  /** Ends this node's leaderships in order. It goes on following and forwarding. */
  async stop(): Promise<void> {
    this.#recovery.close();
    await this.#leaders.stop();
  }

  /** See LeaderBalancer.transferAllTo(). */
  transferLeaderships(successor: MemberIndex): void {
    this.#leaders.balancer.transferAllTo(successor);
  }

  /** See HandOver.passBarriers(). */
  passBarriers(): Promise<boolean> {
    return this.#handOver.passBarriers();
  }

  /** See HandOver.passFormerBarriers(). */
  passFormerBarriers(): Promise<unknown> {
    return this.#handOver.passFormerBarriers();
  }

  /** Resolves with the position up to which the group has settled its log; undefined on failure. */
  settle({ keyspace, members }: GroupId): Promise<number | undefined> {
    return this.#pass(this.#groups.named({ keyspace, members }), SETTLE);
  }

  /** Whether all leaders of these keyspaces on this node are quiescent; see Executor. */
  isQuiescent(keyspaces: readonly KeyspaceNumber[]): boolean {
    const groups = [...this.#groups.all].filter(({ id }) => keyspaces.includes(id.keyspace));
    return groups.every((group) => this.#leaders.runnerOf(group)?.isQuiescent ?? true);
  }

  /** Keeps the leaders on this node from executing commands, until resumeLeaders(). */
  pauseLeaders(): void {
    this.#snapshotPause.isActive = true;
    for (const group of [...this.#groups.all]) group.leadership?.onCommitRequested();
  }

  resumeLeaders(): void {
    this.#snapshotPause.isActive = false;
    for (const group of [...this.#groups.all]) group.leadership?.onProgress();
  }

  /** Reports the logs of this node for a snapshot (snapshot/consistent-cut.ts). */
  reportLogs(): LogsReport {
    const { logs, view } = this.#context;
    const used = [...logs.logs].filter(({ id, state }) => {
      return reportOf(state).last > 0 && this.#groups.isKnown(id);
    });
    const members = Array.from({ length: view.memberCount }, (_, member) => member);
    return {
      logs: used.map(({ id }) => {
        const group = this.#groups.named(id);
        const { log, settled } = group.raft;
        const cut = this.#leaders.runnerOf(group)?.leader.log.findCut();
        return { ...id, last: reportOf(log).last, ...(cut ?? { applied: settled, settled }) };
      }),
      unheard: this.#recovery.unheardAmong(members.filter((member) => view.isPresent(member))),
    };
  }

  /** Returns the position up to which this node has applied or skipped the log of the slot. */
  appliedIn({ keyspace, slot }: SlotAt): number {
    return this.#groups.ofSlot(keyspace, slot).raft.applied;
  }

  /** Like Executor.findOldestRunMs(), for all leaders of the keyspace on this node. */
  findOldestRunMs(keyspace: KeyspaceNumber): number {
    const groups = [...this.#groups.all].filter(({ id }) => id.keyspace === keyspace);
    const executors = groups.flatMap((group) => this.#leaders.runnerOf(group) ?? []);
    return Math.min(...executors.map((executor) => executor.findOldestRunMs()));
  }

  /** Whether a node that stops should wait, because commands are under way or about to leave. */
  get isBusy(): boolean {
    return this.#router.isBusy || this.#calls.hasDelayedRequests;
  }

  get groupsLed(): number {
    return [...this.#groups.all].filter(({ leadership }) => leadership !== undefined).length;
  }

  summarizeOpenTransactions(): OpenTransactionFigures {
    return summarizeOpenTransactions(this.#groups.all, this.#context.view.wallMs());
  }

  listLargeTransactions(): RunningTransaction[] {
    return [...this.#groups.all].flatMap(
      (group) => group.leadership?.listLargeTransactions() ?? [],
    );
  }

  /** Whether enough members seem alive to log the write. */
  isAvailableFor(request: WriteRequest, slot: Slot): boolean {
    const { view } = this.#context;
    const group = this.#groups.ofSlot(request.keyspace, slot);
    const home = request.home ?? view.dataCenterOf(view.self);
    return !this.#shortage(group, { kind: 'write', slot, request }, home);
  }

  setRunner(runner: TransactionRunner): void {
    this.#runner = runner;
  }

  /** Every command of this node enters the log here. See Router.submit(). */
  submit(command: Command, request: RoutedRequest, submitter: Submitter): Proposal {
    return this.#router.submit(command, request, submitter);
  }

  /**
   * Returns the command's result. Rejects with a KvorumError; the command is then safe to repeat.
   */
  async runOnPages(keyspace: KeyspaceNumber, command: PageCommand): Promise<Buffer> {
    const request = { keyspace, extraMs: transferMs(sizeOfTask(command.task)) };
    const result = await this.#run(command, request);
    if (result.kind === 'executed') return encodePayload(result.result);
    if (result.kind === 'failed') throw result.error;
    const fix = 'Try again; "kvorum status" shows which nodes are down or slow.';
    throw new KvorumError('NO_ANSWER', 'the leader of a collection did not respond in time', fix);
  }

  wait(request: WaitRequest): RunningWait {
    return this.#blocked.wait(request);
  }

  /** See Transactions.countCopies(). */
  countCopies(request: CopyCountRequest): Promise<number> {
    return countCopies(
      { context: this.#context, driver: this.#driver, groups: this.#groups },
      request,
    );
  }

  #createBlockedCommands(
    { clock, partitioning, view }: LogContext,
    groups: Groups,
    sender: number,
  ): BlockedCommands {
    return new BlockedCommands({
      clock,
      sender,
      groups,
      partitioning,
      attempt: ({ acrossSlots, keyspace, slot, transaction }) => {
        refuseDropped(view.keyspace(keyspace));
        const listKeys = () => acrossSlots?.allKeys ?? [];
        const request = { keyspace, otherSlots: 'declared', listKeys } as const;
        return this.#start({ kind: 'transaction', slot, transaction }, request);
      },
      start: ({ keyspace, transaction, slot }, { ms, ...wait }) => {
        // A cancellation has no transaction, and must not fail.
        if (transaction.length > 0) refuseDropped(view.keyspace(keyspace));
        const command = { kind: 'transaction', slot, transaction, wait } as const;
        return this.#start(command, { keyspace, extraMs: ms });
      },
      outcomeOf: ({ keyspace, transaction, slot }, result) => {
        if (result.kind === 'executed') return result;
        const command = { kind: 'transaction', slot, transaction } as const;
        return throwIfFailed(this.failureOf({ command, keyspace }, result));
      },
    });
  }

  /** Reads a key on its leader. Rejects with errors in the request. */
  async get(request: GetRequest, { slot }: Pick<SlotAt, 'slot'>): Promise<GetOutcome> {
    const { keyspace, key, home, ranges } = request;
    const command = { kind: 'get', slot, key, ranges } as const;
    const result = await this.#run(command, request);
    if (result.kind === 'found' || result.kind === 'missing') return result;
    const failure = this.failureOf({ command, keyspace, home }, result);
    const { kind: _, ...progress } = throwIfFailed(failure);
    return { kind: 'no-answer', ...progress };
  }

  /** Writes a key on its leader. Rejects with errors in the request, and like `routing.direct`. */
  write(request: IssuedWrite, routing: Routing<WriteOutcome>): Promise<WriteOutcome> {
    return new Promise((resolve, reject) => {
      this.proposeWrite(request, routing, (outcome) => {
        if (outcome.kind === 'failed') reject(outcome.error);
        else resolve(outcome);
      });
    });
  }

  /** Like write(), but reports to a callback, in the middle of a step. */
  proposeWrite(
    request: IssuedWrite,
    { direct, directKey, lateMs = 0, slot }: Routing<WriteOutcome>,
    onOutcome: (outcome: WriteOutcome | Failure) => void,
  ): void {
    const { issuer, keyspace, home, stream } = request;
    const command = { kind: 'write', slot, request } as const;
    const runDirectly =
      direct &&
      (() => {
        this.counters.direct += 1;
        const fail = (error: unknown) => onOutcome({ kind: 'failed', error });
        return Promise.resolve().then(direct).then(onOutcome, fail);
      });
    const moreMs = extraMs(request) - lateMs;
    const onResult = (result: ProposalResult, proposal: Proposal) => {
      if (result.kind === 'ok' || result.kind === 'condition-failed') onOutcome(result);
      else if (result.kind !== 'direct') onOutcome(this.failureOf(proposal, result));
    };
    this.submit(
      command,
      { issuer, keyspace, home, stream, directKey, runDirectly, extraMs: moreMs },
      { onResult },
    );
  }

  #start(command: Command, request: RoutedRequest): StartedProposal {
    const { promise, resolve } = Promise.withResolvers<ProposalResult>();
    return { proposal: this.submit(command, request, { onResult: resolve }), result: promise };
  }

  #run(command: Command, request: RoutedRequest): Promise<ProposalResult> {
    return new Promise((onResult) => this.submit(command, request, { onResult }));
  }

  async #pass(group: Group, command: Barrier): Promise<number | undefined> {
    const result = await this.#run(command, { keyspace: group.id.keyspace, group });
    return result.kind === 'passed' ? result.position : undefined;
  }

  /** Returns the outcome of a command that did not succeed. */
  failureOf(failed: FailedCommand, result: ProposalResult): FailedOutcome | Failure {
    const { view } = this.#context;
    const { command, home = view.dataCenterOf(view.self), isDirect, keyspace } = failed;
    const group = this.#groups.ofSlot(keyspace, 'slot' in command ? command.slot : (0 as Slot));
    const shortage = isDirect
      ? this.#shortageOfCopies(group, command, home)
      : this.#shortage(group, command, home);
    const live = group.liveOthers().length + Number(group.isMember);
    const needed = isDirect
      ? majority(view.keyspace(keyspace).copies?.[home] ?? 1)
      : group.majority;
    const progress = shortage ?? { needed, got: live };
    if (result.kind === 'unknown')
      return { kind: 'indeterminate', needed: progress.needed, got: 0 };
    if (result.kind !== 'failed') {
      const why = this.#explainFailure(failed, shortage);
      return { kind: 'not-applied', ...progress, ...(why && { why }) };
    }
    const { error } = result;
    if (!NODE_FAILURES.includes(error.code)) return result;
    const why = { code: error.code, message: formatErrorWithFix(error) };
    return { kind: 'not-applied', ...progress, why };
  }

  /** Returns why a command was not executed, unless the counts of its shortage say enough. */
  #explainFailure(failed: FailedCommand, shortage: Progress | undefined): NotApplied['why'] {
    const { isActiveActive } = this.#context.view.keyspace(failed.keyspace);
    if (!isActiveActive || failed.isDirect) {
      return shortage ? undefined : failed.isDirect ? NO_LOCAL_QUORUM : NO_LEADER;
    }
    const cause =
      failed.request?.directKey === undefined
        ? 'the command cannot merge with the writes of other data centers'
        : 'the key has a value that cannot merge, such as a lock or a list';
    const state = shortage
      ? `${shortage.needed} are needed and ${shortage.got} reachable`
      : 'no leader executed it in time';
    const message = `${cause}, so it needs a majority of all replicas; ${state}; ${SAFE_TO_RETRY}`;
    return { code: 'NOT_ENOUGH_REPLICAS', message };
  }

  /**
   * Returns the first requirement of the command that the live members cannot meet: a majority of
   * its group, W, or a majority on the other side of a migration.
   */
  #shortage(group: Group, command: Command, home: string): Progress | undefined {
    const { view } = this.#context;
    const lacking = this.#shortageOfMajority(group);
    if (lacking !== undefined || command.kind === 'get' || !usesKeys(command)) return lacking;
    const lackingCopies = this.#shortageOfCopies(group, command, home);
    if (lackingCopies !== undefined) return lackingCopies;
    const other = this.#groups.otherSideOf(group.id.keyspace, command.slot);
    const isGone = other === undefined || !other.id.members.some(view.isPresent, view);
    return isGone ? undefined : this.#shortageOfMajority(other);
  }

  /** Returns the first clause of W that the live members cannot meet. */
  #shortageOfCopies(group: Group, command: Command, home: string): Progress | undefined {
    const { view } = this.#context;
    const { keyspace: number, members } = group.id;
    if (!usesKeys(command)) return undefined;
    const keyspace = view.keyspace(number, command.slot);
    const level = command.kind === 'write' ? command.request.w : undefined;
    const w = typeof level === 'number' ? Math.min(level, keyspace.n) : level;
    const need =
      w === undefined
        ? defaultRequirement(keyspace, 'W', home)
        : requirementOf(keyspace, { letter: 'W', level: w, home });
    for (const clause of need ?? []) {
      const isShort = !isMet(clause, (each) => countAlive(view, members, each));
      if (isShort && !members.some(view.isUnknown, view)) {
        return { ...clause, got: countAlive(view, members, clause) };
      }
    }
    return undefined;
  }

  /** Members that this node has had no time to hear from count as alive. */
  #shortageOfMajority({ id, majority: needed }: Group): Progress | undefined {
    const { view } = this.#context;
    let got = 0;
    for (const member of id.members) if (view.isAlive(member) || view.isUnknown(member)) got += 1;
    return got < needed ? { needed, got } : undefined;
  }

  /** Handles a request from the member `sender`. Throws or rejects with a KvorumError. */
  respond(request: LogRequest, sender: MemberIndex, lateMs: number): MaybePromise<Reply> {
    const driver = this.#driver;
    if (request.kind === 'log-state') return this.#recovery.report(sender);
    if (request.kind === 'log-results') return this.#forwarding.nextPart(request.token);
    if (request.kind === 'log-renew')
      return this.#forwarding.leaseOf(sender).renew(request, lateMs);
    if (request.kind === 'log-fence') return this.#fence(request.keyspace, request.term);
    const group = this.#groups.isKnown(request) ? this.#groups.named(request) : undefined;
    if (!group?.isMember || this.#context.view.isOverruled(request.keyspace)) {
      const why = 'this node does not take part in the replica group yet';
      return { kind: 'refused', code: 'NOT_ENOUGH_REPLICAS', why, fix: 'Retry the request.' };
    }
    if (request.kind === 'log-execute') return this.#router.receive(group, request, lateMs, sender);
    const hearing = this.#context.contacts.whenHeard(group.id.members);
    if (hearing !== undefined) return hearing.then(() => this.respond(request, sender, lateMs));
    switch (request.kind) {
      case 'log-check':
        return respondToCheck({ context: this.#context, driver }, group, request, sender);
      case 'log-inspect':
        return { kind: 'log-inspected', intent: findIntentOfKey(group.log, request.key) };
      case 'log-progress':
        return reportApplied({ context: this.#context, driver }, group);
      case 'log-nominate':
        this.#leaders.acceptNomination(group, request.term, request.waiterCount);
        return { kind: 'log-nominated' };
      case 'log-vote':
        this.#recovery.hurry(group);
        return driver.respond(group, request, sender);
      case 'log-append':
        return thenOrNow(driver.appends.complete(group, request), (complete) =>
          complete ? this.#append(group, complete, sender) : driver.refuse(group, request, sender),
        );
    }
  }

  #append(group: Group, request: AppendRequest, sender: MemberIndex): MaybePromise<Reply> {
    return this.#context.stalls.run(bytesOf(request.entries), () => {
      const isChecked = request.check && passesCheck(this.#context, group, request.check);
      const reply = this.#driver.respond(group, request, sender, isChecked);
      this.#leaders.watch(group);
      return reply;
    });
  }

  /**
   * Prepares a flush (flush-keyspace.ts). The keyspace then has no leader here until endFlush().
   */
  async #fence(keyspace: KeyspaceNumber, term: number): Promise<Reply> {
    const { logs } = this.#context;
    logs.raiseFence(keyspace, term);
    this.#leaders.hold(keyspace, FLUSH_HOLD_MS);
    const groups = [...this.#groups.all].filter(({ id }) => id.keyspace === keyspace);
    const retiring = groups.map((group) => this.#leaders.runnerOf(group)?.retire('a flush'));
    await Promise.all([term > 0 && logs.saveNode(), ...retiring]);
    const terms = [...logs.logs].map(({ id, state }) =>
      id.keyspace === keyspace ? state.term : 0,
    );
    return { kind: 'log-fenced', term: terms.reduce((a, b) => Math.max(a, b), 0) };
  }

  /** Returns the highest term in which this process has led a group of the keyspace, or 0. */
  lastTermLed(keyspace: KeyspaceNumber): number {
    return this.#leaders.lastTermLed(keyspace);
  }

  endFlush(keyspace: KeyspaceNumber): void {
    this.#leaders.hold(keyspace, 0);
  }
}

function throwIfFailed(outcome: FailedOutcome | Failure): FailedOutcome {
  if (outcome.kind === 'failed') throw outcome.error;
  return outcome;
}

/** Errors of the group's disks. A request that meets them is not wrong, and may be retried. */
const NODE_FAILURES: readonly KvorumError['code'][] = [
  'CLOSED',
  'CORRUPTION',
  'DISK_FULL',
  'IO_ERROR',
  'LOG_POISONED',
  'OVERLOADED',
  'NOT_ENOUGH_REPLICAS',
];
