// One turn of the executor: runs some jobs in order until their results rest on checked reads.
//
//   run all jobs on a draft ──► a key was on disk: load it ────────────────► run again
//                           └─► a majority checks the keys ──► a newer value ──► run again
//                                                          └─► ready to be logged
//
// Each repetition knows more keys than the one before, and no key is checked twice, so a key that
// is written all the time cannot hold up a turn.

import { KvorumError } from '../../base/errors.ts';
import type { NodeId, Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { commandLimits } from '../../datatypes/command-memory.ts';
import type { Merger } from '../../merge/merger.ts';
import type { ProgramRunner } from '../../protocol/execution.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Barrier, Command, Result } from '../../protocol/log-commands.ts';
import {
  defaultRequirement,
  fromAny,
  intersects,
  type QuorumRequirement,
} from '../../protocol/quorum-requirement.ts';
import { epochOf, lastOf } from '../../raft/log-state.ts';
import type { Freezes } from '../pages/freezes.ts';
import { runPageTask } from '../pages/page-tasks.ts';
import { countAlive } from '../quorum/located-key.ts';
import { coverageOf } from '../quorum/read-coverage.ts';
import type { ReadCoverage } from '../replica/change.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { nameOfKey, TurnReads, type Writes, type Written } from './batch-reads.ts';
import type { Checker, CheckFailure } from './check.ts';
import type { Driver } from './driver.ts';
import type { Group } from './group.ts';
import type { Groups } from './groups.ts';
import type { HandOver } from './hand-over.ts';
import type { LogCounters } from './log-counters.ts';
import { findIntent, finishIntent } from './old-intents.ts';
import type { PendingCopies } from './pending-copies.ts';
import { ProgramExecution, type ProgramSetting } from './program-execution.ts';
import { type Job, type Lane, waitOf } from './proposal.ts';
import type { RememberedReplies } from './remembered-replies.ts';
import type { Recaller } from './reply-lookup.ts';
import { type Waiters, Wakeups } from './waiters.ts';
import { Draft } from './write-set.ts';

/** A turn takes no further job once it has written or read this much. */
const TURN_BYTES = 1024 * 1024;
const TURN_READ_BYTES = 16 * 1024 * 1024;
/**
 * A run discovers only the next page on each path, so a command that visits many pages would run
 * once for each of them. After this many runs, the turn waits for the disk instead.
 */
const RUNS_BEFORE_BLOCKING = 8;
/**
 * Programs pause for the node's other work every few milliseconds. A turn goes on for this long
 * nevertheless, because each turn costs a check and a commit. Its draft's time stands still.
 */
const TURN_MS = 20;
/** Maximum number of waiters that a turn serves. */
const TURN_WAITERS_MAX = 1_024;

export interface TurnDependencies {
  readonly context: ReplicationContext;
  readonly counters: LogCounters;
  readonly driver: Driver;
  readonly merger: Merger;
  readonly groups: Groups;
  readonly handOver: HandOver;
  readonly replies: RememberedReplies;
  readonly recaller: Recaller;
  /** Undefined until a server has registered its runner. */
  readonly runner: () => ProgramRunner | undefined;
}

/** The state of a leadership that its turns share. */
export interface TurnSetting {
  readonly group: Group;
  readonly term: number;
  readonly checker: Checker;
  /** The slots that are known to have no unfinished transaction (old-intents.ts). */
  readonly cleanSlots: Set<Slot>;
  readonly copies: PendingCopies;
  readonly freezes: Freezes;
  /** See pages/log-ahead.ts. */
  readonly logAhead: (draft: Draft) => Promise<boolean>;
  readonly overlay: readonly Writes[];
  readonly diskFull: KvorumError | undefined;
  readonly waiters: Waiters;
}

export interface ExecutedJob {
  readonly job: Job;
  readonly result: Result;
  readonly hasWritten: boolean;
  /** The slots that the job has written to. They are recorded only during a migration. */
  readonly slots: ReadonlySet<Slot> | undefined;
}

/** What the executor does with a draft that is complete and checked. */
export type LogDraft = (draft: Draft, executed: readonly ExecutedJob[]) => void;

/**
 * `outranked`: the data or a barrier requires positions above `Turn.requiredPosition`.
 */
export type TurnEnd = 'logged' | 'outranked' | CheckFailure;

export class Turn {
  /** The jobs of the turn, and the jobs that it has left for the next turn. */
  jobs: readonly Job[];
  left: readonly Job[] = [];
  /** The written keys whose waiters the turn has left for the next turn. */
  unservedKeys: Iterable<string> = [];
  /** Whether the turn has waited for keys on disk. */
  hasLoaded = false;
  /** How long the jobs have taken in their last run. */
  runMs = 0;
  /** The position that the log must have reached before these jobs can be executed. */
  requiredPosition = 0;
  /** The members that have applied the turn's entry. The executor keeps this up to date. */
  readonly appliedBy: NodeId[] = [];
  readonly settled = Promise.withResolvers<void>();
  readonly #dependencies: TurnDependencies;
  readonly #setting: TurnSetting;
  readonly #keyspace: Keyspace;
  readonly #reads: TurnReads;
  readonly #checkedBy: NodeId[];
  readonly #need: QuorumRequirement;
  readonly #programSetting: ProgramSetting;
  /** The slots that the current draft has used, and the slots that have an intent. */
  #slots = new Set<Slot>();
  readonly #intents = new Set<Slot>();
  #isConfirmed = false;

  constructor(dependencies: TurnDependencies, setting: TurnSetting, jobs: readonly Job[]) {
    const { context } = dependencies;
    const { view } = context;
    const { group, overlay, term } = setting;
    const first = jobs.find(({ command }) => command.kind !== 'barrier')?.command;
    this.jobs = jobs;
    this.#dependencies = dependencies;
    this.#setting = setting;
    this.#keyspace = view.keyspace(
      group.id.keyspace,
      first && 'slot' in first ? first.slot : undefined,
    );
    this.#reads = new TurnReads(context, { keyspace: this.#keyspace, term }, overlay);
    this.#checkedBy = [view.nodeId(view.self)];
    this.#need = this.#readNeed();
    this.#programSetting = {
      partitioning: context.partitioning,
      reads: this.#reads,
      cleanSlots: setting.cleanSlots,
      mayUse: (slot) => this.#slots.has(slot) || this.#mayExecuteIn(slot),
      enter: (draft, slot) => this.#enter(draft, slot),
    };
  }

  /** Runs the jobs, and calls `log` in the same tick in which it has last validated them. */
  async run(log: LogDraft): Promise<TurnEnd> {
    const { checker, group, term } = this.#setting;
    const { reruns } = this.#dependencies.counters;
    const reads = this.#reads;
    for (let runs = 1; ; runs++) {
      reads.isBlocking ||= runs > RUNS_BEFORE_BLOCKING;
      if (group.leadership?.term !== term) return 'unconfirmed';
      const draft = this.#newDraft();
      const running = this.#runJobs(draft, [], new Set());
      const executed = running instanceof Promise ? await running : running;
      if (this.#isOutranked()) return 'outranked';
      this.hasLoaded ||= reads.isFetching;
      if (reads.isFetching)
        await reads.load(this.jobs.length > 1 ? TURN_READ_BYTES : commandLimits().heldBytesMax);
      reruns.disk += Number(draft.isIncomplete);
      if (draft.isIncomplete) continue;
      // The commit of an entry confirms the term, too.
      const hasEntry = draft.writes.size > 0 || this.#slots.size === 0;
      if (reads.hasUnchecked || !(this.#isConfirmed || hasEntry)) {
        const parts = reads.takeUnchecked();
        const checked = await checker.run({ parts, isTrusted: reads.isTrusted, need: this.#need });
        if (typeof checked === 'string') return checked;
        this.#noteChecked(checked.members);
        const hasChanged = reads.learn(checked.newer);
        if (this.#isOutranked()) return 'outranked';
        reruns.newer += Number(hasChanged);
        if (hasChanged) continue;
      }
      const durable = this.#whenReadsAreDurable();
      if (durable !== undefined && !(await reads.waitForDisk(durable))) return 'unconfirmed';
      if (group.leadership?.term !== term) return 'unconfirmed';
      if (!this.#isStillValid(executed)) continue;
      if (draft.isOversized && !(await this.#logAhead(draft, executed))) return 'unconfirmed';
      log(draft, executed);
      return 'logged';
    }
  }

  async #logAhead(draft: Draft, executed: readonly ExecutedJob[]): Promise<boolean> {
    const { group, logAhead, term } = this.#setting;
    const isLogged = await logAhead(draft);
    return isLogged && group.leadership?.term === term && this.#isStillValid(executed);
  }

  /** See TurnReads.waitingSinceMs. */
  get waitingSinceMs(): number {
    return this.#reads.waitingSinceMs;
  }

  /** Records that the turn's entry is in the log. */
  noteLogged(): void {
    for (const slot of this.#slots) this.#setting.cleanSlots.add(slot);
  }

  #isOutranked(): boolean {
    this.requiredPosition = Math.max(this.requiredPosition, this.#reads.highestPosition);
    return this.requiredPosition > lastOf(this.#setting.group.log);
  }

  #noteChecked(members: readonly number[]): void {
    const { view } = this.#dependencies.context;
    this.#isConfirmed = true;
    this.#checkedBy.splice(0, Infinity, ...members.map((member) => view.nodeId(member)));
  }

  #whenReadsAreDurable(): Promise<boolean> | undefined {
    const { engine } = this.#dependencies.context;
    const { sequence } = this.#reads;
    if (this.#keyspace.durability !== 'fsync' || sequence <= engine.durableSequence()) return;
    return engine.whenDurable(sequence).then(
      () => true,
      () => false,
    );
  }

  /** Whether no client has given up, and no slot has moved, while the turn was waiting. */
  #isStillValid(executed: readonly ExecutedJob[]): boolean {
    const nowMs = this.#dependencies.context.clock.monotonicMs();
    if (executed.some(({ job }) => job.isDone || job.options.deadlineMs <= nowMs)) return false;
    for (const slot of this.#slots) if (!this.#mayExecuteIn(slot)) return false;
    return !this.#isOutranked();
  }

  #mayExecuteIn(slot: Slot): boolean {
    const { context, groups, handOver } = this.#dependencies;
    const { group } = this.#setting;
    if (context.view.epoch < epochOf(group.log)) return false;
    if (groups.ofSlot(group.id.keyspace, slot) !== group) return false;
    const position = handOver.positionBefore(group, slot);
    this.requiredPosition = Math.max(this.requiredPosition, position ?? 0);
    return position !== undefined;
  }

  #newDraft(): Draft {
    const { context, merger } = this.#dependencies;
    const { diskFull, freezes, group } = this.#setting;
    const keyspace = this.#keyspace;
    const { durability } = keyspace;
    const { epoch } = context.view;
    const settled = this.settled.promise;
    const draft = new Draft({
      context,
      merger,
      keyspace,
      reads: this.#reads,
      diskFull,
      freezes,
      position: lastOf(group.log),
      coverage: this.#coverage(),
      readReceipt: { fallbacks: [], durability, epoch, nodes: this.#checkedBy },
      writeReceipt: { fallbacks: [], durability, epoch, nodes: this.appliedBy, settled },
    });
    this.#slots = new Set();
    for (const slot of this.#intents) {
      if (!this.#mayExecuteIn(slot)) continue;
      this.#slots.add(slot);
      draft.beginCommand();
      try {
        finishIntent(
          draft,
          slot,
          context.watermarks.watermarkOf({ keyspace: keyspace.number, slot }),
        );
      } catch (error) {
        // The disks are full, for example. No command may see half of the transaction.
        if (!(error instanceof KvorumError)) throw error;
        for (const job of this.jobs) job.finish({ kind: 'failed', error });
        draft.undoTo(0);
        this.#slots.delete(slot);
      }
    }
    return draft;
  }

  /** Runs the jobs that follow those in `executed`. */
  #runJobs(
    draft: Draft,
    executed: ExecutedJob[],
    declined: Set<Lane>,
  ): MaybePromise<ExecutedJob[]> {
    const { jobs } = this;
    const { waiters } = this.#setting;
    const wakeups = new Wakeups(waiters);
    const taken: Job[] = [];
    let next = 0;
    const { clock } = this.#dependencies.context;
    const startMs = clock.monotonicMs();
    const end = () => {
      this.runMs = clock.monotonicMs() - startMs;
      this.jobs = taken;
      this.left = [...jobs.slice(next), ...this.left];
      this.unservedKeys = wakeups.keys;
      return executed;
    };
    const endMs = startMs + TURN_MS;
    const afterPause = () => {
      return draft.isIncomplete || clock.monotonicMs() >= endMs ? end() : advance();
    };
    const advance = (): MaybePromise<ExecutedJob[]> => {
      for (;;) {
        const isFull = draft.bytes >= TURN_BYTES || this.#reads.bytes >= TURN_READ_BYTES;
        if ((isFull && executed.length > 0) || wakeups.served.size >= TURN_WAITERS_MAX)
          return end();
        const waiter = wakeups.next();
        const job = waiter ?? jobs[next++];
        if (job === undefined) return end();
        const wait = waiter === undefined ? waitOf(job) : undefined;
        if (wait !== undefined) wakeups.signal(wait.keys.map(({ key }) => nameOfKey(key)));
        else if (!(waiter === undefined ? this.#admit(job) : this.#admitWaiter(job, wakeups)))
          continue;
        if (waiter === undefined) taken.push(job);
        if (wait !== undefined) continue;
        draft.beginCommand();
        const running = declined.has(job.lane) ? SKIPPED : this.#runJob(draft, job);
        const note = (outcome: Result) => {
          const slots = this.#writtenSlots(draft);
          const result = (slots && this.#refuseUncopiable(draft, slots)) ?? outcome;
          const isDeclined = result.kind === 'executed' && result.isDeclined;
          if (waiter !== undefined && (isDeclined || draft.isIncomplete)) return;
          if (waiter !== undefined) wakeups.served.add(waiter);
          if (isDeclined) declined.add(job.lane);
          executed.push({ job, result, hasWritten: draft.hasWritten, slots });
          if (waiters.size > 0) wakeups.signal(draft.writtenNames);
        };
        if (running instanceof Promise) return running.then(note).then(afterPause);
        note(running);
      }
    };
    return advance();
  }

  #writtenSlots(draft: Draft): ReadonlySet<Slot> | undefined {
    if (!this.#dependencies.context.view.isMigrating) return undefined;
    return new Set(draft.writtenNames.map((name) => (draft.writes.get(name) as Written).at.slot));
  }

  /** Undoes the current command if it has written to a slot whose other side is unreachable. */
  #refuseUncopiable(draft: Draft, slots: ReadonlySet<Slot>): Result | undefined {
    const { copies } = this.#setting;
    if (copies.isEmpty) return undefined;
    for (const slot of slots) {
      const error = copies.refusalOf(slot);
      if (error === undefined) continue;
      draft.undoTo(0);
      return { kind: 'failed', error };
    }
    return undefined;
  }

  /** Like #admit(). An element is not popped for a node that is down, where it would be lost. */
  #admitWaiter(job: Job, wakeups: Wakeups): boolean {
    const { from } = job.options;
    if (from !== undefined && !this.#dependencies.context.view.isAlive(from)) job.refuse();
    if (this.#admit(job)) return true;
    this.#setting.waiters.remove(job);
    wakeups.served.add(job);
    return false;
  }

  /** Returns whether the job may be executed now. Otherwise it has been ended or refused. */
  #admit(job: Job): boolean {
    const { context, replies, runner } = this.#dependencies;
    const { command, lane, options } = job;
    if (options.deadlineMs <= context.clock.monotonicMs()) job.finish({ kind: 'late' });
    if (lane.isBehindDecline(job)) job.finish(SKIPPED);
    if (job.isDone) return false;
    const isAdmitted =
      !lane.isBehindRefusal(job) &&
      !(options.attempt !== undefined && job.mayHaveWritten && replies.isFenced(options.attempt)) &&
      this.#setting.term <= (options.termMax ?? Number.POSITIVE_INFINITY) &&
      (command.kind !== 'program' || runner() !== undefined) &&
      (command.kind === 'barrier' ? this.#mayPass(command) : this.#mayExecuteIn(command.slot));
    if (!isAdmitted) job.refuse();
    return isAdmitted;
  }

  #mayPass({ above, epoch }: Barrier): boolean {
    this.requiredPosition = Math.max(this.requiredPosition, above);
    return this.#dependencies.context.view.epoch >= epoch;
  }

  #runJob(draft: Draft, job: Job): MaybePromise<Result> {
    const { command } = job;
    const fail = (error: unknown): Result => {
      if (!(error instanceof KvorumError)) throw error;
      draft.undoTo(0);
      return { kind: 'failed', error };
    };
    // The executor fills in the position of the entry.
    if (command.kind === 'barrier') return { kind: 'passed', position: 0 };
    try {
      this.#enter(draft, command.slot);
      if (command.kind === 'get') return draft.get(command.slot, command.key);
      if (command.kind === 'write') return draft.write(command.slot, command.request, false);
      if (command.kind === 'pages') {
        const result = runPageTask(this.#dependencies.context, draft, command);
        return { kind: 'executed', result, receipt: undefined, isDeclined: false };
      }
      const running = this.#runProgram(draft, job, command);
      return running instanceof Promise ? running.catch(fail) : running;
    } catch (error) {
      return fail(error);
    }
  }

  /** Records that the draft uses a slot. */
  #enter(draft: Draft, slot: Slot): void {
    if (this.#slots.has(slot)) return;
    this.#slots.add(slot);
    if (this.#setting.cleanSlots.has(slot) || findIntent(draft, slot) === undefined) return;
    this.#intents.add(slot);
    draft.isIncomplete = true;
  }

  #runProgram(draft: Draft, job: Job, { slot, program }: Extract<Command, { kind: 'program' }>) {
    const execution = new ProgramExecution(this.#programSetting, draft, {
      home: slot,
      laterCommandCount: job.lane.countOpenAfter(job),
    });
    const result = (this.#dependencies.runner() as ProgramRunner)(program, execution);
    if (result instanceof Promise) return result.then((each) => execution.finish(each));
    return execution.finish(result);
  }

  /**
   * Returns what a check needs beyond a majority to find every acknowledged plain write, as far as
   * the live members allow: with `local-quorum`, for example, a quorum near each client.
   */
  #readNeed(): QuorumRequirement {
    const { view } = this.#dependencies.context;
    const keyspace = this.#keyspace;
    const { members } = this.#setting.group.id;
    const homes: string[] = [];
    const shares: QuorumRequirement[number][] = [];
    for (const { options } of this.jobs) {
      const { home } = options;
      if (homes.includes(home)) continue;
      homes.push(home);
      const r = defaultRequirement(keyspace, 'R', home) ?? [];
      const w = defaultRequirement(keyspace, 'W', home) ?? [];
      for (const share of intersects(r, w, keyspace) ? r : w) {
        const alive = countAlive(view, members, share);
        shares.push(alive < share.needed ? { ...share, needed: alive } : share);
      }
    }
    return shares;
  }

  #coverage(): ReadCoverage {
    const { view } = this.#dependencies.context;
    const keyspace = this.#keyspace;
    const command = this.jobs.find((job) => job.command.kind !== 'barrier')?.command;
    if (keyspace.isLinearizable || command === undefined || !('slot' in command)) return 'all';
    const place = { keyspace, at: { keyspace: keyspace.number, slot: command.slot } };
    const coverage = coverageOf(view, place, fromAny(this.#setting.group.majority));
    const [only, ...others] = this.#need;
    if (coverage !== 'some' || only === undefined || others.length > 0) return coverage;
    return coverageOf(view, place, [only]);
  }
}

const SKIPPED: Result = { kind: 'skipped' };
