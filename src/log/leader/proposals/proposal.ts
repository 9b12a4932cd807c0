// A proposal is the record of one command on its way to the leader and back. The server extends it
// (routing/client-command.ts), so the connection, the router and a local executor
// all use the same object. ARCHITECTURE.md draws its states under "The leader path".
//
// A leader has two ways to say "not now":
//
// - It refuses a proposal that it has not executed. The proposal waits in its client queue again,
//   with all proposals behind it, and its submitter notices nothing.
// - It declines a transaction that must come in another form. That is a result, after which the
//   submitter may submit the proposal again, in the same place of its client queue.

import { assert } from '../../../base/assert.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ProposalRequest } from '../../../dynamo/protocol/execution.ts';
import { isDeciding } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { Command, Result, Wait } from '../../../dynamo/protocol/messages/log-commands.ts';
import { BACKGROUND, type Issuer } from '../../../dynamo/protocol/write-guard.ts';
import type { Group } from '../log/group.ts';
import type { Attempt } from '../log/remembered-replies.ts';
import type { HomeCheck } from './home-check.ts';
import type { Lease } from './wait-leases.ts';

/** The additional time of a large proposal. It exceeds the highest time limit of a script. */
export const LARGE_EXTRA_MS = 90_000;

/** `direct`: the log is not available, and the submitter has run the command without it. */
export type ProposalResult = Result | { readonly kind: 'direct' };

export interface RoutedRequest extends ProposalRequest {
  /** The data center of the node that the client is connected to; by default of this node. */
  readonly home?: string | undefined;
  /** The group of a barrier or commit request. Other commands go to the group of their slot. */
  readonly group?: Group | undefined;
}

/** One submitter may serve many proposals. It is called in the middle of a step of the log. */
export interface Submitter {
  onResult(result: ProposalResult, proposal: Proposal): void;
  /** Reports a change of Proposal.isSuspended. A proposal is resumed before its result. */
  onSuspension?(proposal: Proposal): void;
}

/** Describes a proposal that another node has forwarded. */
export interface Origin {
  readonly from: MemberIndex;
  /** The number of nodes that the proposal has passed. */
  readonly hops: number;
  readonly attempt: Attempt;
  /** The lease of the other node, if the proposal is a waiter without a deadline. */
  readonly lease: Lease | undefined;
  /** The highest term in which the proposal may be executed. */
  readonly termMax: number;
  readonly issuer: Issuer;
  /** The check of the client's node, which then also waits for the copies in its data center. */
  readonly homeCheck?: HomeCheck | undefined;
  /** The leader's own check of the client's data center, if the first check has not sufficed. */
  repeatedCheck?: HomeCheck | undefined;
}

/**
 * `connection`: the order also holds across replica groups, except between consecutive
 * proposals that are ordered by key.
 * `stream`: the order holds within a replica group. `forwarded`: the proposals are open in the
 * client queue of another node, which gets a refusal as their result.
 */
export type QueueKind = 'connection' | 'stream' | 'forwarded';

/** What a proposal and an executor see of a ClientQueue, which describes these members. */
export interface ProposalQueue {
  readonly kind: QueueKind;
  executor: object | undefined;
  whenFirst(proposal: Proposal): Promise<void> | undefined;
  countBefore(proposal: Proposal): number;
  countOpenAfter(proposal: Proposal): number;
  isDropped(proposal: Proposal): boolean;
  isBehindRefusal(proposal: Proposal): boolean;
  refuseAfter(proposal: Proposal): void;
  skipPause(): void;
  setWatched(isWatched: boolean): void;
  noteSubmitted(proposal: Proposal): void;
  noteOpened(proposal: Proposal): void;
  noteRefused(proposal: Proposal, pauses: boolean): void;
  noteDeclined(proposal: Proposal): void;
  noteFinished(result: ProposalResult, wasOpen: boolean): void;
}

type State =
  /** The proposal has no command yet. If it has a place, the proposals behind it wait. */
  | 'preparing'
  /** It waits in its client queue. */
  | 'waiting'
  /** It waits for an election or in the local executor, and has had no effect. */
  | 'queued'
  /** Another node or the submitter runs it, and reports in time. */
  | 'sent'
  /** Its result depends on whether an entry is committed, or a direct write is stored. */
  | 'logged'
  | 'done';

export const NO_SUBMITTER: Submitter = { onResult: () => undefined };

export class Proposal {
  /** The proposal's place, which ClientQueue.add() assigns. */
  queue!: ProposalQueue;
  number = 0;
  next: Proposal | undefined;
  /** Whether the proposal keeps its place when it is done, until ClientQueue.release(). */
  isReserved = false;
  /** These fields are defined from submit() on. */
  command!: Command;
  request!: RoutedRequest;
  home = '';
  origin: Origin | undefined;
  /** The time that the command may take, not counting its wait for earlier commands. */
  budgetMs = 0;
  /** The monotonic time after which the command must not be logged. */
  deadlineMs = 0;
  /** The monotonic time of the submission, or of the end of the last suspension. */
  activeSinceMs = 0;
  /** The monotonic time at which the proposal last left the queue on its client's node. */
  departedMs = Number.POSITIVE_INFINITY;
  /** See ProposalRequest. It is cleared when the command turns out to need the log. */
  directKey: Buffer | undefined;
  /** Whether the proposal has last left its client queue as a direct write. */
  isDirect = false;
  /** Whether the proposal travels alone and has more time; see refuseAsLarge(). */
  isLarge = false;
  /** Whether this is a waiter whose client has stopped waiting. It does not leave again. */
  isCancelled = false;
  /** The number of leaders that have failed while they may have been running the command. */
  lostLeaders = 0;
  /** Whether the proposal has come back to its client queue without having been executed. */
  wasRefused = false;
  /** How often a coordinator has sent the proposal back because a key was reserved. */
  yieldCount = 0;
  /** The result of the last run on the local leader, and whether that run has written. */
  result: Result | undefined;
  hasWritten = false;
  /** The keys at which a large transaction has given way to others. It then locks them first. */
  contestedKeys: Set<string> | undefined;
  /** The declared keys that a coordinator asks for in advance, once it has listed them. */
  prefetchedKeys: readonly Buffer[] | undefined;
  /** The result that the submitter gets. */
  finalResult: ProposalResult | undefined;
  #state: State = 'preparing';
  #submitter = NO_SUBMITTER;
  #isSuspended = false;

  get state(): State {
    return this.#state;
  }

  get isDone(): boolean {
    return this.#state === 'done';
  }

  /** Whether the router has taken the proposal, and it has neither finished nor been refused. */
  get isOpen(): boolean {
    return this.#state === 'queued' || this.#state === 'sent' || this.#state === 'logged';
  }

  /** Whether the submitted proposal has certainly had no effect yet. */
  get isUnsent(): boolean {
    return this.#state === 'waiting' || this.#state === 'queued';
  }

  get isDeclined(): boolean {
    return this.finalResult?.kind === 'executed' && this.finalResult.isDeclined;
  }

  /** Whether the proposal waits behind a command that the server, and not the log, is delaying. */
  get isSuspended(): boolean {
    return this.#isSuspended;
  }

  /** Whether the command must not run, because its client has gone. */
  get isDropped(): boolean {
    return this.queue.isDropped(this);
  }

  /** Whether repeating the proposal could repeat a write. */
  get mayHaveWritten(): boolean {
    if (this.#state === 'logged') return this.hasWritten;
    if (this.isDirect && this.request.isSingleRead) return false;
    if (this.command.kind === 'commit') return isDeciding(this.command.request);
    return this.command.kind === 'write' || this.command.kind === 'transaction';
  }

  get keyspace(): KeyspaceNumber {
    return this.request.keyspace;
  }

  get issuer(): Issuer {
    return this.origin?.issuer ?? this.request.issuer ?? BACKGROUND;
  }

  get from(): MemberIndex | undefined {
    return this.origin?.from;
  }

  get attempt(): Attempt | undefined {
    return this.origin?.attempt;
  }

  get lease(): Lease | undefined {
    return this.origin?.lease;
  }

  get termMax(): number | undefined {
    return this.origin?.termMax;
  }

  /** Returns a promise unless all earlier commands of the client queue have ended. */
  whenFirst(): Promise<void> | undefined {
    return this.queue.whenFirst(this);
  }

  /** Returns the distance to the oldest command of the client queue. */
  countEarlier(): number {
    return this.queue.countBefore(this);
  }

  /** Keeps the later commands of the client queue from leaving until this place is released. */
  holdLater(): void {
    if (this.isReserved) this.queue.noteDeclined(this);
  }

  /** Returns whether a later command has run out of order; undefined while any is open. */
  isOvertaken(): boolean | undefined {
    for (let later = this.next; later !== undefined; later = later.next) {
      if (later.isOpen) return undefined;
      const result = later.finalResult;
      if (result === undefined || later.isDeclined || areIndependent(this, later)) continue;
      if (hasRun(result) || result.kind === 'unknown') return true;
    }
    return false;
  }

  submit(command: Command, request: RoutedRequest, submitter: Submitter): void {
    const isRepeated = this.isDeclined && this.isReserved;
    assert(this.#state === 'preparing' || isRepeated, 'only a declined proposal is repeated');
    this.#state = 'waiting';
    this.#submitter = submitter;
    this.command = command;
    this.request = request;
    this.directKey = request.directKey;
    this.isDirect = this.directKey !== undefined;
    this.isLarge = false;
    this.hasWritten = false;
    this.result = undefined;
    this.finalResult = undefined;
    this.prefetchedKeys = undefined;
    this.queue.noteSubmitted(this);
  }

  /** Ends a proposal whose command has not needed the leader after all. */
  withdraw(): void {
    assert(this.#state === 'preparing', 'a submitted proposal gets a result');
    this.#state = 'done';
  }

  markQueued(): void {
    assert(this.#state === 'waiting', 'a proposal leaves its client queue once at a time');
    this.#state = 'queued';
    this.queue.noteOpened(this);
  }

  markSent(): void {
    assert(this.#state === 'queued', 'a proposal is sent to one node at a time');
    this.#state = 'sent';
  }

  markLogged(hasWritten: boolean): void {
    assert(this.isOpen, 'only an open proposal is logged');
    this.#state = 'logged';
    this.hasWritten = hasWritten;
  }

  /** Records that the proposal's entry will never be committed, so that it can run again. */
  markWithdrawn(): void {
    if (this.isDone) return;
    assert(this.#state === 'logged', 'only an offered proposal is withdrawn');
    this.#state = 'queued';
    this.hasWritten = false;
  }

  /** Delivers the result. A result after the first, such as after a timeout, is dropped. */
  finish(result: ProposalResult): void {
    assert(this.#state !== 'preparing', 'only a submitted proposal has a result');
    if (this.isDone) return;
    const wasOpen = this.isOpen;
    this.finalResult = result;
    if (this.isDeclined) this.queue.noteDeclined(this);
    else if (this.request.isLeaderOptional && !hasRun(result)) this.holdLater();
    this.#state = 'done';
    this.setSuspended(false);
    this.#submitter.onResult(result, this);
    this.queue.noteFinished(result, wasOpen);
  }

  /** Takes the result of a direct write, which may return the proposal to its client queue. */
  conclude(result: Result): void {
    if (!this.isOpen) return;
    if (result.kind === 'refused') this.refuse();
    else if (result.kind !== 'needs-log' || this.queue.kind === 'forwarded') this.finish(result);
    else {
      this.directKey = undefined;
      this.#return(false, { pauses: false });
    }
  }

  /** Returns a proposal that was not executed to its client queue. */
  refuse(): void {
    if (this.isCancelled) this.finish({ kind: 'waited' });
    else this.#return(false);
  }

  /**
   * Like refuse(), for a proposal that runs long or waits for a lock. It leaves again alone,
   * because the results of a message return together, and with more time.
   */
  refuseAsLarge(): void {
    this.#return(true);
  }

  #return(isLarge: boolean, { pauses = !isLarge } = {}): void {
    assert(this.#state !== 'preparing', 'only a submitted proposal is refused');
    if (!this.isOpen) return;
    if (this.queue.kind === 'forwarded') {
      this.queue.refuseAfter(this);
      this.finish({ kind: isLarge ? 'large' : 'refused' });
      return;
    }
    // An ordinary refusal takes the additional time away, which is not for finding another leader.
    const extraMs = (Number(isLarge) - Number(this.isLarge)) * LARGE_EXTRA_MS;
    this.budgetMs += extraMs;
    this.deadlineMs += extraMs;
    this.isLarge = isLarge;
    this.wasRefused ||= pauses;
    this.hasWritten = false;
    this.queue.refuseAfter(this);
    this.#state = 'waiting';
    this.queue.noteRefused(this, pauses);
  }

  /** Ends a proposal that may have been executed, but whose result is lost. */
  abandon(): void {
    if (this.isDone) return;
    if (this.mayHaveWritten) this.finish({ kind: 'unknown' });
    // A repeated read must not see a later write of its own client queue.
    else if (this.queue.countOpenAfter(this) === 0) this.refuse();
    else this.finish({ kind: 'late' });
  }

  setSuspended(isSuspended: boolean): void {
    if (isSuspended === this.#isSuspended) return;
    this.#isSuspended = isSuspended;
    this.#submitter.onSuspension?.(this);
  }

  /** Keeps timers from visiting a waiter, which has a client queue of its own. */
  suspendDeadline(): void {
    this.queue.setWatched(false);
  }

  resumeDeadline(deadlineMs: number): void {
    this.deadlineMs = Math.max(this.deadlineMs, deadlineMs);
    if (this.isOpen) this.queue.setWatched(true);
  }
}

/**
 * Whether the command of a client returns to its client queue after a long delay, in which the
 * client may have given up. A large proposal and a waiter are expected to take long.
 */
export function isRecallable(proposal: Proposal): boolean {
  const { kind } = proposal.command;
  if (kind !== 'write' && kind !== 'transaction') return false;
  return !proposal.isLarge && waitOf(proposal) === undefined;
}

/** Whether two proposals of a client queue may take effect in either order. */
function areIndependent(one: Proposal, other: Proposal): boolean {
  if (!one.request.isOrderedByKey || !other.request.isOrderedByKey) return false;
  return (
    'slot' in one.command && 'slot' in other.command && one.command.slot !== other.command.slot
  );
}

function hasRun({ kind }: ProposalResult): boolean {
  return kind === 'executed' || kind === 'direct';
}

export function waitOf({ command }: Proposal): Wait | undefined {
  return command.kind === 'transaction' ? command.wait : undefined;
}
