// Takes proposals from their client queues to the leaders of their groups, at the end of each
// event-loop tick, and ends the proposals whose time is up.

import { LinkedList } from '../../../base/linked-list.ts';
import type { Timer } from '../../../host/host.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import { type Command, decodeCommands, type Result } from '../../../protocol/log-commands.ts';
import type { ExecuteRequest } from '../../../protocol/log-messages.ts';
import type { Reply } from '../../../protocol/messages.ts';
import { sizeOfTask } from '../../../protocol/page-commands.ts';
import type { CommandStream } from '../../../protocol/request.ts';
import { carriedBytesOf } from '../../load/admission.ts';
import type { ReplicationContext } from '../../replica/context.ts';
import { Executor } from '../execution/executor.ts';
import type { Group } from '../group.ts';
import type { Groups } from '../groups.ts';
import type { Forwarding } from './forwarding.ts';
import type { Destination, Leaders } from './leaders.ts';
import { ClientQueue, type Deadlines, Proposal, type ProposalOptions, waitOf } from './proposal.ts';

/** Pause before refused proposals leave again. */
const RETRY_MS = 10;
const SWEEP_MS = 25;
/**
 * A client queue sends no further proposal at once, and a message takes no further client queue,
 * beyond this size.
 */
const MESSAGE_BYTES = 512 * 1024;
/**
 * A proposal passes at most two nodes: one that cannot lead or reach the leader, and the leader.
 */
const HOPS_MAX = 2;

export interface RouterDependencies {
  readonly context: ReplicationContext;
  readonly groups: Groups;
  readonly leaders: Leaders;
  readonly forwarding: Forwarding;
  /** Returns whether enough members seem alive for the log to execute the proposal. */
  readonly isAvailable: (proposal: Proposal, group: Group) => boolean;
}

interface Outgoing {
  readonly proposals: Proposal[];
  bytes: number;
}

export class Router implements Deadlines {
  readonly #dependencies: RouterDependencies;
  readonly #queues = new WeakMap<CommandStream, ClientQueue>();
  readonly #unfinished = new LinkedList<Proposal>();
  #ready = new Set<ClientQueue>();
  /** The client queues that pause after a refusal. */
  readonly #pausing = new Set<ClientQueue>();
  #sweeper: Timer | undefined;

  constructor(dependencies: RouterDependencies) {
    this.#dependencies = dependencies;
  }

  /** Whether any command of this node or of another node waits here, except as a waiter. */
  get isBusy(): boolean {
    return !this.#unfinished.isEmpty;
  }

  submit(options: ProposalOptions, stream: CommandStream | undefined): Proposal {
    let queue = stream && this.#queues.get(stream);
    if (queue === undefined) {
      queue = new ClientQueue(this.#onReady);
      queue.isSequential = stream?.isSequential === true;
      if (stream !== undefined) this.#queues.set(stream, queue);
    }
    const proposal = new Proposal(options, queue);
    this.watch(proposal);
    if (!this.#pausing.has(queue)) this.#schedule(queue);
    return proposal;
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
    let queue = new ClientQueue();
    let lastStream = commands[0]?.stream;
    let open = commands.length;
    const proposals = commands.map(
      ({ attempt: sent, command, deferral, home, leftMs, stream, termMax }, index) => {
        if (stream !== lastStream) queue = new ClientQueue();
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
          lease:
            command.kind === 'transaction' && command.wait?.isHeld
              ? forwarding.leaseOf(sender)
              : undefined,
          onResult,
        };
        const proposal = new Proposal(options as ProposalOptions, queue);
        proposal.deferral = deferral;
        queue.open(proposal);
        this.watch(proposal);
        return proposal;
      },
    );
    if (proposals.length === 0) resolve(forwarding.reply(group, results));
    else this.#send(group, proposals, sender);
    return promise;
  }

  readonly #onReady = (queue: ClientQueue, isRetry: boolean): void => {
    if (!isRetry) {
      this.#schedule(queue);
      return;
    }
    if (this.#pausing.size === 0) {
      this.#dependencies.context.clock.after(RETRY_MS, () => {
        for (const each of this.#pausing) this.#schedule(each);
        this.#pausing.clear();
      });
    }
    this.#pausing.add(queue);
  };

  #schedule(queue: ClientQueue): void {
    if (this.#ready.size === 0) this.#dependencies.context.clock.atTickEnd(this.#dispatch);
    this.#ready.add(queue);
  }

  readonly #dispatch = (): void => {
    const queues = this.#ready;
    this.#ready = new Set();
    const messages = new Map<Group, Outgoing>();
    let takenBytes = 0;
    for (const queue of queues) {
      if (!this.#pausing.has(queue)) takenBytes += this.#takeFrom(queue, messages);
      if (takenBytes < MESSAGE_BYTES) continue;
      for (const [group, { bytes, proposals }] of messages) {
        if (bytes < MESSAGE_BYTES) continue;
        messages.delete(group);
        this.#send(group, proposals);
      }
    }
    for (const [group, { proposals }] of messages) this.#send(group, proposals);
  };

  /**
   * Adds the proposals that may leave the client queue to the messages for their groups. Returns
   * their size.
   */
  #takeFrom(queue: ClientQueue, messages: Map<Group, Outgoing>): number {
    const { context, isAvailable, leaders } = this.#dependencies;
    const { waiting } = queue;
    const isFollowing = !queue.isIdle;
    const isHeld = queue.heldSinceMs !== undefined || queue.deferredSinceMs !== undefined;
    if (!isFollowing && isHeld) queue.resume(context.clock.monotonicMs());
    let firstGroup: Group | undefined;
    let isOneGroup = true;
    let areReads = true;
    let count = 0;
    let bytes = 0;
    for (const proposal of waiting) {
      if (queue.isBehindDecline(proposal)) proposal.finish({ kind: 'skipped' });
      if (proposal.isDone) {
        count += 1;
        continue;
      }
      const isDeferred = proposal.deferral === 'done';
      if (queue.deferredSinceMs !== undefined || (isDeferred && !queue.isIdle)) break;
      const group = this.#groupOf(proposal);
      firstGroup ??= group;
      isOneGroup &&= group === firstGroup;
      areReads &&= proposal.options.isSingleRead === true;
      if (queue.isSequential && !isOneGroup && !areReads) {
        queue.heldSinceMs ??= context.clock.monotonicMs();
        break;
      }
      const executor = leaders.executorOf(group);
      const isLogged = !proposal.options.isDirect && isAvailable(proposal, group);
      const mayJoin =
        isLogged && executor !== undefined && executor === queue.executor && !queue.hasRefusal;
      if (isFollowing ? !mayJoin : !queue.isIdle && (!isLogged || bytes >= MESSAGE_BYTES)) break;
      count += 1;
      if (!isLogged && proposal.options.runDirectly === undefined) {
        proposal.finish({ kind: 'refused' });
        continue;
      }
      queue.executor =
        isLogged && (queue.isIdle || queue.executor === executor) ? executor : undefined;
      queue.open(proposal);
      if (!isLogged) {
        this.#runDirectly(proposal);
        break;
      }
      if (isDeferred) queue.deferredSinceMs = context.clock.monotonicMs();
      const message = messages.get(group) ?? { proposals: [], bytes: 0 };
      messages.set(group, message);
      message.proposals.push(proposal);
      message.bytes += sizeOf(proposal.command);
      bytes += sizeOf(proposal.command);
    }
    queue.waiting = waiting.slice(count);
    return bytes;
  }

  #groupOf({ command, options }: Proposal): Group {
    if (command.kind === 'barrier') return options.group as Group;
    return this.#dependencies.groups.ofSlot(options.keyspace, command.slot);
  }

  #runDirectly(proposal: Proposal): void {
    proposal.state = 'sent';
    void proposal.options.runDirectly?.().then(() => proposal.finish({ kind: 'direct' }));
  }

  #send(group: Group, proposals: readonly Proposal[], sender?: MemberIndex): void {
    const { command } = proposals[0] as Proposal;
    const slot = command.kind === 'barrier' ? undefined : command.slot;
    const found = this.#dependencies.leaders.find(group, slot, sender);
    if (found instanceof Promise)
      void found.then((each) => this.#sendTo(each, group, proposals, sender));
    else this.#sendTo(found, group, proposals, sender);
  }

  #sendTo(
    destination: Destination,
    group: Group,
    all: readonly Proposal[],
    sender?: MemberIndex,
  ): void {
    const proposals = all.filter((proposal) => !proposal.isDone);
    if (proposals.length === 0) return;
    if (destination instanceof Executor) {
      destination.enqueue(proposals);
      return;
    }
    const mayRelay = (proposals[0]?.options.hops ?? 0) < HOPS_MAX && destination !== sender;
    if (destination !== undefined && mayRelay) {
      for (const { queue } of proposals) queue.executor = undefined;
      // The results of a message return together, so each proposal that waits has its own.
      const { forwarding } = this.#dependencies;
      const mayWait = (proposal: Proposal) => waitOf(proposal) || proposal.deferral === 'done';
      for (const proposal of proposals)
        if (mayWait(proposal)) void forwarding.send(group, destination, [proposal]);
      const others = proposals.filter((proposal) => !mayWait(proposal));
      if (others.length > 0) void forwarding.send(group, destination, others);
    } else for (const proposal of proposals) proposal.refuse();
  }

  watch(proposal: Proposal): void {
    proposal.link ??= this.#unfinished.add(proposal);
    proposal.deadlines = this;
    this.#sweeper ??= this.#dependencies.context.clock.after(SWEEP_MS, () => this.#sweep());
  }

  unwatch(proposal: Proposal): void {
    if (proposal.link !== undefined) this.#unfinished.remove(proposal.link);
    proposal.link = undefined;
  }

  #sweep(): void {
    const { context } = this.#dependencies;
    const nowMs = context.clock.monotonicMs();
    for (const proposal of this.#unfinished.toArray()) {
      if (proposal.options.deadlineMs > nowMs || proposal.state === 'sent') continue;
      if (!proposal.isOpen && proposal.queue.deferredSinceMs !== undefined) continue;
      proposal.finish({
        kind: proposal.state === 'logged' && proposal.hasWritten ? 'unknown' : 'late',
      });
    }
    const isIdle = this.#unfinished.isEmpty;
    this.#sweeper = isIdle ? undefined : context.clock.after(SWEEP_MS, () => this.#sweep());
  }
}

/** Returns the approximate size of the encoded command. */
function sizeOf(command: Command): number {
  if (command.kind === 'transaction') return 32 + command.transaction.length;
  if (command.kind === 'pages') return 32 + sizeOfTask(command.task);
  if (command.kind === 'write') {
    return 32 + command.request.key.length + carriedBytesOf(command.request);
  }
  return 32 + (command.kind === 'get' ? command.key.length : 0);
}
