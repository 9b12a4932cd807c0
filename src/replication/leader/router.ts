// Takes jobs from their lanes to the leaders of their groups, at the end of each event-loop tick,
// and ends the jobs whose time is up.

import { type Link, LinkedList } from '../../base/linked-list.ts';
import type { Timer } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { type Command, decodeCommands, type Result } from '../../protocol/log-commands.ts';
import type { ExecuteRequest } from '../../protocol/log-messages.ts';
import type { Reply } from '../../protocol/messages.ts';
import { sizeOfTask } from '../../protocol/page-commands.ts';
import type { CommandStream } from '../../protocol/request.ts';
import { carriedBytesOf } from '../load/admission.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { Executor } from './executor.ts';
import type { Forwarding } from './forwarding.ts';
import type { Group } from './group.ts';
import type { Groups } from './groups.ts';
import type { Destination, Leaders } from './leaders.ts';
import { Job, type JobOptions, Lane, waitOf } from './proposal.ts';

/** Pause before refused jobs leave again. */
const RETRY_MS = 10;
const SWEEP_MS = 25;
/** A lane sends no further job at once, and a message takes no further lane, beyond this size. */
const BATCH_BYTES = 512 * 1024;
/** A job passes at most two nodes: one that cannot lead or reach the leader, and the leader. */
const HOPS_MAX = 2;

export interface RouterDependencies {
  readonly context: ReplicationContext;
  readonly groups: Groups;
  readonly leaders: Leaders;
  readonly forwarding: Forwarding;
  /** Returns whether enough members seem alive for the log to execute the job. */
  readonly isAvailable: (job: Job, group: Group) => boolean;
}

interface Batch {
  readonly jobs: Job[];
  bytes: number;
}

export class Router {
  readonly #dependencies: RouterDependencies;
  readonly #lanes = new WeakMap<CommandStream, Lane>();
  readonly #unfinished = new LinkedList<Job>();
  #ready = new Set<Lane>();
  /** The lanes that pause after a refusal. */
  readonly #pausing = new Set<Lane>();
  #sweeper: Timer | undefined;

  constructor(dependencies: RouterDependencies) {
    this.#dependencies = dependencies;
  }

  /** Whether any command of this node or of another node waits for its result here. */
  get isBusy(): boolean {
    return !this.#unfinished.isEmpty;
  }

  submit(options: JobOptions, stream: CommandStream | undefined): Job {
    let lane = stream && this.#lanes.get(stream);
    if (lane === undefined) {
      lane = new Lane(this.#onReady);
      lane.isSequential = stream?.isSequential === true;
      if (stream !== undefined) this.#lanes.set(stream, lane);
    }
    const job = new Job(options, lane);
    this.#track(job);
    if (!this.#pausing.has(lane)) this.#schedule(lane);
    return job;
  }

  /** Executes or relays the commands that another node has forwarded. Throws BAD_BYTES. */
  receive(
    group: Group,
    request: ExecuteRequest,
    lateMs: number,
    sender: MemberIndex,
  ): Promise<Reply> {
    const { context, forwarding } = this.#dependencies;
    const commands = decodeCommands(request.commands);
    const sentMs = context.clock.monotonicMs() - lateMs;
    const { promise, resolve } = Promise.withResolvers<Reply>();
    const results: Result[] = new Array(commands.length);
    let [lane, lastStream, open] = [new Lane(), commands[0]?.stream, commands.length];
    const jobs = commands.map(
      ({ attempt: sent, command, home, leftMs, stream, termMax }, index) => {
        if (stream !== lastStream) lane = new Lane();
        lastStream = stream;
        const onResult = (result: Result) => {
          results[index] = result;
          open -= 1;
          if (open === 0) resolve(forwarding.reply(group, results));
        };
        const options = {
          command,
          keyspace: request.keyspace,
          home,
          deadlineMs: sentMs + leftMs,
          hops: request.hops + 1,
          termMax,
          attempt: { sender: sent.sender, number: sent.number, sentMs: sentMs - sent.ageMs },
          from: sender,
          onResult,
        };
        const job = new Job(options as JobOptions, lane);
        lane.open(job);
        this.#track(job);
        return job;
      },
    );
    if (jobs.length === 0) resolve(forwarding.reply(group, results));
    else this.#send(group, jobs, sender);
    return promise;
  }

  readonly #onReady = (lane: Lane, isRetry: boolean): void => {
    if (!isRetry) {
      this.#schedule(lane);
      return;
    }
    if (this.#pausing.size === 0) {
      this.#dependencies.context.clock.after(RETRY_MS, () => {
        for (const each of this.#pausing) this.#schedule(each);
        this.#pausing.clear();
      });
    }
    this.#pausing.add(lane);
  };

  #schedule(lane: Lane): void {
    if (this.#ready.size === 0) this.#dependencies.context.clock.atTickEnd(this.#dispatch);
    this.#ready.add(lane);
  }

  readonly #dispatch = (): void => {
    const lanes = this.#ready;
    this.#ready = new Set();
    const batches = new Map<Group, Batch>();
    let takenBytes = 0;
    for (const lane of lanes) {
      if (!this.#pausing.has(lane)) takenBytes += this.#takeFrom(lane, batches);
      if (takenBytes < BATCH_BYTES) continue;
      for (const [group, { bytes, jobs }] of batches) {
        if (bytes < BATCH_BYTES) continue;
        batches.delete(group);
        this.#send(group, jobs);
      }
    }
    for (const [group, { jobs }] of batches) this.#send(group, jobs);
  };

  /** Adds the jobs that may leave the lane to the batches of their groups. Returns their size. */
  #takeFrom(lane: Lane, batches: Map<Group, Batch>): number {
    const { context, isAvailable, leaders } = this.#dependencies;
    const { waiting } = lane;
    const isFollowing = !lane.isIdle;
    if (!isFollowing && lane.heldSinceMs !== undefined) lane.resume(context.clock.monotonicMs());
    let firstGroup: Group | undefined;
    let isOneGroup = true;
    let areReads = true;
    let count = 0;
    let bytes = 0;
    for (const job of waiting) {
      if (lane.isBehindDecline(job)) job.finish({ kind: 'skipped' });
      if (job.isDone) {
        count += 1;
        continue;
      }
      const group = this.#groupOf(job);
      firstGroup ??= group;
      isOneGroup &&= group === firstGroup;
      areReads &&= job.options.isSingleRead === true;
      if (lane.isSequential && !isOneGroup && !areReads) {
        lane.heldSinceMs ??= context.clock.monotonicMs();
        break;
      }
      const executor = leaders.executorOf(group);
      const isLogged = !job.options.isDirect && isAvailable(job, group);
      const mayJoin =
        isLogged && executor !== undefined && executor === lane.executor && !lane.hasRefusal;
      if (isFollowing ? !mayJoin : !lane.isIdle && (!isLogged || bytes >= BATCH_BYTES)) break;
      count += 1;
      if (!isLogged && job.options.runDirectly === undefined) {
        job.finish({ kind: 'refused' });
        continue;
      }
      lane.executor =
        isLogged && (lane.isIdle || lane.executor === executor) ? executor : undefined;
      lane.open(job);
      if (!isLogged) {
        this.#runDirectly(job);
        break;
      }
      const batch = batches.get(group) ?? { jobs: [], bytes: 0 };
      batches.set(group, batch);
      batch.jobs.push(job);
      batch.bytes += sizeOf(job.command);
      bytes += sizeOf(job.command);
    }
    lane.waiting = waiting.slice(count);
    return bytes;
  }

  #groupOf({ command, options }: Job): Group {
    if (command.kind === 'barrier') return options.group as Group;
    return this.#dependencies.groups.ofSlot(options.keyspace, command.slot);
  }

  #runDirectly(job: Job): void {
    job.state = 'sent';
    void job.options.runDirectly?.().then(() => job.finish({ kind: 'direct' }));
  }

  #send(group: Group, jobs: readonly Job[], sender?: MemberIndex): void {
    const found = this.#dependencies.leaders.find(group, sender);
    if (found instanceof Promise)
      void found.then((each) => this.#sendTo(each, group, jobs, sender));
    else this.#sendTo(found, group, jobs, sender);
  }

  #sendTo(destination: Destination, group: Group, all: readonly Job[], sender?: MemberIndex): void {
    const jobs = all.filter((job) => !job.isDone);
    if (jobs.length === 0) return;
    if (destination instanceof Executor) {
      destination.enqueue(jobs);
      return;
    }
    const mayRelay = (jobs[0]?.options.hops ?? 0) < HOPS_MAX && destination !== sender;
    if (destination !== undefined && mayRelay) {
      for (const { lane } of jobs) lane.executor = undefined;
      // The results of a message return together, so each job that waits has its own.
      const { forwarding } = this.#dependencies;
      for (const job of jobs) if (waitOf(job)) void forwarding.send(group, destination, [job]);
      const others = jobs.filter((job) => !waitOf(job));
      if (others.length > 0) void forwarding.send(group, destination, others);
    } else for (const job of jobs) job.refuse();
  }

  #track(job: Job): void {
    job.link = this.#unfinished.add(job);
    job.onDone = this.#forget;
    this.#sweeper ??= this.#dependencies.context.clock.after(SWEEP_MS, () => this.#sweep());
  }

  readonly #forget = (job: Job): void => this.#unfinished.remove(job.link as Link<Job>);

  #sweep(): void {
    const { context, forwarding } = this.#dependencies;
    const nowMs = context.clock.monotonicMs();
    forwarding.sweep(nowMs);
    for (const job of this.#unfinished.toArray()) {
      if (job.options.deadlineMs > nowMs || job.state === 'sent') continue;
      job.finish({ kind: job.state === 'logged' && job.hasWritten ? 'unknown' : 'late' });
    }
    const isIdle = this.#unfinished.isEmpty;
    this.#sweeper = isIdle ? undefined : context.clock.after(SWEEP_MS, () => this.#sweep());
  }
}

/** Returns the approximate size of the encoded command. */
function sizeOf(command: Command): number {
  if (command.kind === 'program') return 32 + command.program.length;
  if (command.kind === 'pages') return 32 + sizeOfTask(command.task);
  if (command.kind === 'write') {
    return 32 + command.request.key.length + carriedBytesOf(command.request);
  }
  return 32 + (command.kind === 'get' ? command.key.length : 0);
}
