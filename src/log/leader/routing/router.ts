// Takes proposals from their client queues to the leaders of their groups, at the end of each
// event-loop tick, and ends the proposals whose time is up. The mergeable commands of an
// active-active keyspace go to a primary in this data center instead (direct/).

import { assert } from '../../../base/assert.ts';
import type { Timer } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import { LinkedList } from '../../../base/lists/linked-list.ts';
import { appendTo } from '../../../base/lists/short-lists.ts';
import { carriedBytesOf, transferMs } from '../../../dynamo/admission/admission.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { sizeOfCommitPart } from '../../../dynamo/protocol/messages/commit-messages.ts';
import {
  type Command,
  decodeCommands,
  type Result,
  usesKeys,
} from '../../../dynamo/protocol/messages/log-commands.ts';
import type { ExecuteRequest } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { Reply } from '../../../dynamo/protocol/messages/messages.ts';
import { sizeOfTask } from '../../../dynamo/protocol/messages/page-commands.ts';
import type { CommandStream } from '../../../dynamo/protocol/request.ts';
import { createPeerIssuer } from '../../../dynamo/protocol/write-guard.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Coordination } from '../cross-group/coordination.ts';
import type { DirectExecutor } from '../direct/direct-executor.ts';
import type { DirectPrimaries } from '../direct/direct-primaries.ts';
import { MixedWindow } from '../direct/mixed-window.ts';
import { findRefusalOfEntries } from '../execution/disk-health.ts';
import { Executor } from '../leadership/executor.ts';
import type { Group } from '../log/group.ts';
import type { Groups } from '../log/groups.ts';
import { ClientQueue, type QueueRouter } from '../proposals/client-queue.ts';
import { HomeCheck } from '../proposals/home-check.ts';
import {
  isRecallable,
  Proposal,
  type RoutedRequest,
  type Submitter,
  waitOf,
} from '../proposals/proposal.ts';
import { CoordinatedWindows } from './coordinated-windows.ts';
import type { Forwarding, Message } from './forwarding.ts';
import type { HomeChecks } from './home-checks.ts';
import type { Destination, Leaders } from './leaders.ts';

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
/**
 * Any command may lose one leader by chance. A command that loses more may be blocking their event
 * loops, which no watchdog can notice.
 */
const LOST_LEADERS_MAX = 1;

export interface RouterDependencies {
  readonly context: ReplicationContext;
  readonly groups: Groups;
  readonly leaders: Leaders;
  readonly forwarding: Forwarding;
  readonly homeChecks: HomeChecks;
  readonly coordination: Coordination;
  readonly directExecutor: DirectExecutor;
  readonly directPrimaries: DirectPrimaries;
  /** Returns whether enough members seem alive for the log to execute the proposal. */
  readonly isAvailable: (proposal: Proposal, group: Group) => boolean;
}

interface Outgoing {
  readonly group: Group;
  /** The primary that gets direct writes. Undefined for a message to the leader. */
  readonly primary: MemberIndex | undefined;
  readonly proposals: Proposal[];
  bytes: number;
}

/** The messages of one tick, by their group, or by a name if they have direct writes. */
type Messages = Map<Group | string, Outgoing>;

export class Router implements QueueRouter {
  readonly #dependencies: RouterDependencies;
  readonly #coordinated: CoordinatedWindows;
  readonly #streams = new WeakMap<CommandStream, ClientQueue>();
  /** The client queues that have open proposals with a deadline. */
  readonly #watched = new LinkedList<ClientQueue>();
  #ready: ClientQueue[] = [];
  /** The client queues that pause after a refusal. */
  readonly #pausing: ClientQueue[] = [];
  #lastSlot: Slot | undefined;
  #sweeper: Timer | undefined;

  constructor(dependencies: RouterDependencies) {
    this.#dependencies = dependencies;
    this.#coordinated = new CoordinatedWindows(dependencies);
  }

  /** Whether any command of this node or of another node waits here, except as a waiter. */
  get isBusy(): boolean {
    return !this.#watched.isEmpty || this.#ready.length + this.#pausing.length > 0;
  }

  /** Submits a command of this node. The submitter is never called before this returns. */
  submit(command: Command, request: RoutedRequest, submitter: Submitter): Proposal {
    const { clock, requestMs, view } = this.#dependencies.context;
    const proposal = request.proposal ?? new Proposal();
    assert(proposal instanceof Proposal, 'the record of a command is a proposal');
    if (request.proposal === undefined) this.#queueOf(request.stream).add(proposal);
    const sendingMs = command.kind === 'transaction' ? transferMs(command.transaction.length) : 0;
    proposal.home = request.home ?? view.dataCenterOf(view.self);
    proposal.budgetMs = Math.floor(requestMs + sendingMs + (request.extraMs ?? 0));
    proposal.activeSinceMs = clock.monotonicMs();
    proposal.deadlineMs = proposal.activeSinceMs + proposal.budgetMs;
    assert(proposal.queue instanceof ClientQueue, 'a proposal has a place before it is submitted');
    proposal.queue.router = this;
    proposal.submit(command, request, submitter);
    if (command.kind === 'transaction') this.#countSlotChange(proposal, command.slot);
    return proposal;
  }

  /**
   * Counts an ordered command that uses another slot than the previous command. A pipeline's
   * commands are submitted consecutively, so one `#lastSlot` is enough for all client queues.
   */
  #countSlotChange(proposal: Proposal, slot: Slot): void {
    const { queue, request } = proposal;
    const isOrdered = queue.kind === 'connection' && !request.isOrderedByKey;
    if (isOrdered && slot !== this.#lastSlot && proposal.countEarlier() > 0) {
      this.#dependencies.context.traffic.keyspaces.noteSlotChange(request.keyspace);
    }
    this.#lastSlot = slot;
  }

  #queueOf(stream: CommandStream | undefined): ClientQueue {
    let queue = stream && this.#streams.get(stream);
    if (queue === undefined) {
      queue = new ClientQueue('stream');
      if (stream !== undefined) this.#streams.set(stream, queue);
    }
    return queue;
  }

  /** Executes or relays the commands that another node has forwarded. Throws BAD_BYTES. */
  receive(
    group: Group,
    request: ExecuteRequest,
    lateMs: number,
    from: MemberIndex,
  ): Promise<Reply> {
    const { context, forwarding } = this.#dependencies;
    const commands = decodeCommands(request.commands);
    if (commands.length === 0) {
      forwarding.probeMembers(group);
      return Promise.resolve(forwarding.reply(group, []));
    }
    const sentMs = context.clock.monotonicMs() - lateMs;
    const { promise, resolve } = Promise.withResolvers<Reply>();
    let openCount = commands.length;
    const submitter: Submitter = {
      onResult: () => {
        if (--openCount > 0) return;
        const results = proposals.map(({ finalResult }) => finalResult as Result);
        resolve(forwarding.reply(group, results));
      },
    };
    let queue: ClientQueue;
    let lastStream: number | undefined;
    const forwardedCheck = commands[0]?.homeCheck;
    const homeCheck = forwardedCheck && HomeCheck.decode(request.keyspace, forwardedCheck, sentMs);
    const proposals = commands.map(
      ({ attempt, command, cutoff, directKey, home, isLarge, leftMs, stream, termMax }) => {
        if (stream !== lastStream) queue = new ClientQueue('forwarded');
        lastStream = stream;
        queue.router = this;
        const proposal = new Proposal();
        queue.add(proposal);
        proposal.submit(command, request, submitter);
        proposal.directKey = directKey;
        proposal.isDirect = directKey !== undefined;
        proposal.home = home;
        proposal.deadlineMs = sentMs + leftMs;
        proposal.departedMs = sentMs - attempt.ageMs;
        proposal.isLarge = isLarge;
        proposal.origin = {
          from,
          hops: request.hops + 1,
          attempt: {
            sender: attempt.sender,
            number: attempt.number,
            sentMs: sentMs - attempt.ageMs,
          },
          lease: waitOf(proposal)?.isHeld ? forwarding.leaseOf(from) : undefined,
          termMax,
          issuer: createPeerIssuer(proposal.departedMs, cutoff),
          homeCheck,
        };
        proposal.markQueued();
        return proposal;
      },
    );
    // The sender may have been paused before the message left.
    const delayMs = lateMs - transferMs(request.commands.length);
    const { guard } = context.replica;
    const mustWait = (proposal: Proposal) => {
      return isRecallable(proposal) && guard.mustWait(proposal.issuer, delayMs);
    };
    // The whole message is judged first, which usually spares its commands a reading of the clock.
    if (guard.mustWait(createPeerIssuer(sentMs), delayMs) && proposals.some(mustWait)) {
      for (const proposal of proposals) proposal.refuse();
    }
    if (proposals[0]?.isDirect) this.#dependencies.directExecutor.enqueue(proposals);
    else this.#send(group, proposals, from);
    return promise;
  }

  schedule(queue: ClientQueue, isRetry: boolean): void {
    const { clock } = this.#dependencies.context;
    if (isRetry && queue.scheduling !== 'pausing') {
      queue.scheduling = 'pausing';
      if (this.#pausing.push(queue) === 1) clock.after(RETRY_MS, this.#endPause);
    } else if (queue.scheduling === 'none') {
      queue.scheduling = 'ready';
      this.#ready = appendTo(this.#ready, queue);
      if (this.#ready.length === 1) clock.atTickEnd(this.#dispatch);
    }
  }

  readonly #endPause = (): void => {
    for (const queue of this.#pausing.splice(0)) {
      queue.scheduling = 'none';
      this.schedule(queue, false);
    }
  };

  readonly #dispatch = (): void => {
    const { resumption } = this.#dependencies.context.admission;
    if (resumption !== undefined) {
      void resumption.then(this.#dispatch);
      return;
    }
    const queues = this.#ready;
    this.#ready = [];
    const messages: Messages = new Map();
    const nowMs = this.#dependencies.context.clock.monotonicMs();
    let takenBytes = 0;
    for (const queue of queues) {
      if (queue.scheduling !== 'ready') continue;
      queue.scheduling = 'none';
      takenBytes += this.#takeWindow(queue, messages, nowMs);
      if (takenBytes < MESSAGE_BYTES) continue;
      for (const [name, message] of messages) {
        if (message.bytes < MESSAGE_BYTES) continue;
        messages.delete(name);
        this.#sendMessage(message);
      }
    }
    for (const message of messages.values()) this.#sendMessage(message);
  };

  #sendMessage({ group, primary, proposals }: Outgoing): void {
    const { context, directExecutor, directPrimaries, forwarding } = this.#dependencies;
    if (primary === undefined) this.#send(group, proposals);
    else if (primary === context.view.self) directExecutor.enqueue(proposals);
    else {
      void forwarding.sendDirect(group, primary, proposals).then((isServed) => {
        if (!isServed) directPrimaries.avoid(primary);
      });
    }
  }

  /**
   * Takes a window, the proposals that leave a client queue together, and adds them to the messages
   * for their groups. Returns their size. A window waits until the previous window has ended,
   * unless both go to the same local executor.
   */
  #takeWindow(queue: ClientQueue, messages: Messages, nowMs: number): number {
    const { context, coordination, isAvailable, leaders } = this.#dependencies;
    const { directExecutor, directPrimaries } = this.#dependencies;
    const isFollowing = !queue.isIdle;
    let firstGroup: Group | undefined;
    let isOneGroup = true;
    let areOrderedByKey = true;
    let bytes = 0;
    let mixed: MixedWindow | undefined;
    for (let proposal = queue.peek(nowMs); proposal !== undefined; proposal = queue.peek(nowMs)) {
      if (this.#mayStopLeaders(proposal, nowMs)) {
        proposal.finish({ kind: 'late' });
        continue;
      }
      if (proposal.wasRefused && !proposal.isDirect && this.#failForDisk(proposal)) continue;
      const spansGroups = this.#coordinated.spansGroups(proposal);
      if (queue.isIdle && (spansGroups || this.#coordinated.changesGroupsOften(proposal))) {
        const window = this.#coordinated.take(queue, nowMs);
        for (const each of window) {
          each.departedMs = nowMs;
          this.#countOrdered(each);
        }
        if (window.length > 0) coordination.add(window);
        else this.#runWithoutLog(proposal);
        if (queue.isIdle) continue;
        break;
      }
      if (spansGroups) break;
      const group = this.#groupOf(proposal);
      firstGroup ??= group;
      isOneGroup &&= group === firstGroup;
      areOrderedByKey &&= proposal.request.isOrderedByKey === true;
      // No leader orders the commands of two groups.
      if (queue.kind === 'connection' && !isOneGroup && !areOrderedByKey) {
        this.#countOrdered(proposal);
        break;
      }
      if (this.#isActiveActive(proposal)) mixed ??= new MixedWindow();
      const path = mixed === undefined ? 'log' : mixed.choosePath(proposal);
      if (path === undefined) break;
      proposal.isDirect = path === 'direct';
      const primary = proposal.isDirect ? directPrimaries.choose(group, nowMs) : undefined;
      const ownExecutor = primary === context.view.self ? directExecutor : undefined;
      const executor = proposal.isDirect ? ownExecutor : leaders.runnerOf(group);
      const isSameExecutor = executor !== undefined && executor === queue.executor;
      if (isFollowing ? !isSameExecutor : bytes >= MESSAGE_BYTES) break;
      if (proposal.isDirect ? primary === undefined : !isAvailable(proposal, group)) {
        if (queue.isIdle) this.#runWithoutLog(proposal);
        if (!queue.isIdle) break;
        firstGroup = undefined;
        continue;
      }
      queue.executor = queue.isIdle || isSameExecutor ? executor : undefined;
      if (queue.isCoordinated) coordination.noteDeparture(proposal.keyspace);
      queue.isCoordinated = false;
      proposal.departedMs = nowMs;
      proposal.markQueued();
      mixed?.add(proposal, path);
      bytes += addToMessage(messages, { group, primary }, proposal);
    }
    return bytes;
  }

  /** Whether the proposal uses keys of an active-active keyspace. */
  #isActiveActive({ command, keyspace }: Proposal): boolean {
    const { view } = this.#dependencies.context;
    return usesKeys(command) && view.keyspace(keyspace).isActiveActive === true;
  }

  /** Counts a command that order across groups delays, unless its submitter has counted it. */
  #countOrdered({ keyspace, request }: Proposal): void {
    if (request.isLeaderOptional || request.otherSlots !== undefined) return;
    this.#dependencies.context.traffic.keyspaces.noteOrdered(keyspace);
  }

  /**
   * A command that blocks the event loop makes its leader silent, where no watchdog can run. It
   * must not go from leader to leader, so it loses the additional time that slow commands have.
   */
  #mayStopLeaders(proposal: Proposal, nowMs: number): boolean {
    if (proposal.lostLeaders <= LOST_LEADERS_MAX) return false;
    if (proposal.command.kind !== 'transaction' || waitOf(proposal) !== undefined) return false;
    return nowMs - proposal.activeSinceMs > this.#dependencies.context.requestMs;
  }

  /** Ends the proposal and returns true if the disks keep its group from having a leader. */
  #failForDisk(proposal: Proposal): boolean {
    if (!usesKeys(proposal.command)) return false;
    const error = findRefusalOfEntries(this.#dependencies.context, this.#groupOf(proposal));
    if (error !== undefined) proposal.finish({ kind: 'failed', error });
    return error !== undefined;
  }

  #groupOf({ command, request }: Proposal): Group {
    if (command.kind === 'barrier' || command.kind === 'commit') return request.group as Group;
    return this.#dependencies.groups.ofSlot(request.keyspace, command.slot);
  }

  /** Lets the submitter run the command, or ends the proposal if the command needs the log. */
  #runWithoutLog(proposal: Proposal): void {
    const { request } = proposal;
    if (request.runDirectly === undefined || this.#isActiveActive(proposal)) {
      proposal.finish({ kind: 'refused' });
      return;
    }
    proposal.markQueued();
    proposal.markSent();
    void request.runDirectly().then(() => proposal.finish({ kind: 'direct' }));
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
    const proposals = all.some(isDone) ? all.filter((proposal) => !proposal.isDone) : all;
    if (proposals.length === 0) return;
    if (destination instanceof Executor) {
      destination.enqueue(proposals);
      return;
    }
    const mayRelay = (proposals[0]?.origin?.hops ?? 0) < HOPS_MAX && destination !== sender;
    if (destination !== undefined && mayRelay) {
      const checking = this.#dependencies.homeChecks.run(group, destination, proposals);
      if (checking === undefined) this.#forward(group, destination, { proposals });
      else {
        void checking.then((homeCheck) => {
          this.#forward(group, destination, { proposals, homeCheck });
        });
      }
    } else for (const proposal of proposals) proposal.refuse();
  }

  #forward(group: Group, member: MemberIndex, { homeCheck, proposals }: Message): void {
    const { forwarding } = this.#dependencies;
    const { admission, replica } = this.#dependencies.context;
    const { guard } = replica;
    // The node may have been paused during the search for a leader.
    const isResuming = admission.resumption !== undefined;
    const together = proposals.filter((proposal) => {
      if (isResuming) {
        if (guard.mustWait(proposal.issuer, 0) || proposal.queue.isBehindRefusal(proposal))
          proposal.refuse();
      }
      if (!proposal.isOpen) return false;
      proposal.queue.executor = undefined;
      // The results of a message return together, so each proposal that waits has its own.
      const mayWait = proposal.isLarge || isWaiter(proposal) || mayWaitForLock(proposal);
      if (mayWait) void forwarding.send(group, member, { proposals: [proposal], homeCheck });
      return !mayWait;
    });
    if (together.length > 0)
      void forwarding.send(group, member, { proposals: together, homeCheck });
  }

  watch(queue: ClientQueue): void {
    queue.link ??= this.#watched.add(queue);
    this.#sweeper ??= this.#dependencies.context.clock.after(SWEEP_MS, this.#sweep);
  }

  unwatch(queue: ClientQueue): void {
    if (queue.link !== undefined) this.#watched.remove(queue.link);
    queue.link = undefined;
  }

  readonly #sweep = (): void => {
    const { clock } = this.#dependencies.context;
    const nowMs = clock.monotonicMs();
    for (const queue of this.#watched.toArray()) queue.expire(nowMs);
    this.#sweeper = this.#watched.isEmpty ? undefined : clock.after(SWEEP_MS, this.#sweep);
  };
}

/** Whether the proposal waits for keys. The cancellation of a wait has no keys, so it does not. */
function isWaiter(proposal: Proposal): boolean {
  return (waitOf(proposal)?.keys.length ?? 0) > 0;
}

function mayWaitForLock({ command }: Proposal): boolean {
  return (
    command.kind === 'commit' && command.request.kind === 'lock' && !command.request.neverWaits
  );
}

function isDone(proposal: Proposal): boolean {
  return proposal.isDone;
}

/** Returns the size of the proposal. */
function addToMessage(
  messages: Messages,
  { group, primary }: Pick<Outgoing, 'group' | 'primary'>,
  proposal: Proposal,
): number {
  const bytes = sizeOf(proposal.command);
  // A primary runs the direct writes of all its groups, so they can share one message.
  const name = primary === undefined ? group : `${proposal.keyspace}:${primary}`;
  const message = messages.get(name);
  if (message === undefined) messages.set(name, { group, primary, proposals: [proposal], bytes });
  else {
    message.proposals.push(proposal);
    message.bytes += bytes;
  }
  return bytes;
}

/** Returns the approximate size of the encoded command. */
function sizeOf(command: Command): number {
  if (command.kind === 'transaction') return 32 + command.transaction.length;
  if (command.kind === 'commit') return sizeOfCommitPart(command.request);
  if (command.kind === 'pages') return 32 + sizeOfTask(command.task);
  if (command.kind === 'write') {
    return 32 + command.request.key.length + carriedBytesOf(command.request);
  }
  return 32 + (command.kind === 'get' ? command.key.length : 0);
}
