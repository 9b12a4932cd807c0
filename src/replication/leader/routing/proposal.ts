// A proposal is one command on its way to the leader and back. A client queue holds the proposals
// of one client connection, and keeps them in order across retries:
//
// - The proposals that are waiting leave together. Later proposals wait until all of them have
//   finished, unless they can join them in the queue of the same local executor.
// - In a sequential client queue, a proposal also waits for the earlier proposals of other replica
//   groups, because no leader orders two groups. That wait does not count against its deadline.
// - Once a proposal is refused, so are the proposals behind it. They all leave again, in their
//   order.
// - A proposal that the leader has deferred (large-transactions.ts) leaves again alone, with more
//   time. The wait for its result does not count against the deadlines of later proposals.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Link } from '../../../base/linked-list.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import type { Command, Deferral, Result, Wait } from '../../../protocol/log-commands.ts';
import type { Lease } from '../blocking/wait-leases.ts';
import type { Group } from '../group.ts';
import type { Attempt } from '../log/remembered-replies.ts';

/** The additional time of a deferred proposal. It exceeds the highest time limit of a script. */
export const DEFERRED_MS = 90_000;

/** `direct`: the log is not available, and the caller has run the command without it. */
export type ProposalResult = Result | { readonly kind: 'direct' };

export interface ProposalOptions {
  readonly command: Command;
  readonly keyspace: KeyspaceNumber;
  /** The data center of the node that the client is connected to. */
  readonly home: string;
  /** The monotonic time after which the command must not be logged; see ClientQueue.resume(). */
  deadlineMs: number;
  /** The group of a barrier. Other commands go to the current group of their slot. */
  readonly group?: Group | undefined;
  /** For a proposal from another node: how many nodes it has passed. */
  readonly hops?: number | undefined;
  /** For a proposal from another node: that node, and the attempt that it has passed on. */
  readonly from?: MemberIndex | undefined;
  readonly attempt?: Attempt | undefined;
  /** For a proposal from another node that is to be held as a waiter: the lease of that node. */
  readonly lease?: Lease | undefined;
  /** The highest term in which the proposal may be executed. */
  readonly termMax?: number | undefined;
  /** Runs the command without the log. Never rejects. */
  readonly runDirectly?: (() => Promise<unknown>) | undefined;
  /** Whether the command must run without the log, though in the order of its client queue. */
  readonly isDirect?: boolean | undefined;
  /** Whether the command is one read, which need not wait for the reads of other groups. */
  readonly isSingleRead?: boolean | undefined;
  readonly onResult: (result: ProposalResult) => void;
}

/**
 * `pending`: the proposal has certainly had no effect yet. `sent`: another node or the caller runs
 * it, and reports in time. `logged`: it is part of a finished batch of the local executor.
 */
type ProposalState = 'pending' | 'sent' | 'logged' | 'done';

/** Ends the proposals whose deadline has passed. */
export interface Deadlines {
  watch(proposal: Proposal): void;
  unwatch(proposal: Proposal): void;
}

export class Proposal {
  readonly options: ProposalOptions;
  readonly command: Command;
  readonly queue: ClientQueue;
  /** The proposal's place in its client queue. */
  readonly number: number;
  state: ProposalState = 'pending';
  deferral: Deferral = 'allowed';
  /** Whether the proposal has left its client queue, and has neither finished nor been refused. */
  isOpen = false;
  /** Whether the logged proposal has written anything. */
  hasWritten = false;
  /** The result of the last run on the local leader. */
  result: Result | undefined;
  /** Whether this is a waiter whose client has stopped waiting. It does not leave again. */
  isCancelled = false;
  /** The keys at which a large transaction has given way to waiters. It then locks them first. */
  contestedKeys: Set<string> | undefined;
  deadlines: Deadlines | undefined;
  /** The proposal's link in the router's list of unfinished proposals. */
  link: Link<Proposal> | undefined;

  constructor(options: ProposalOptions, queue: ClientQueue) {
    this.options = options;
    this.command = options.command;
    this.queue = queue;
    this.number = queue.add(this);
  }

  get keyspace() {
    return this.options.keyspace;
  }

  get home() {
    return this.options.home;
  }

  get attempt() {
    return this.options.attempt;
  }

  get lease() {
    return this.options.lease;
  }

  get from() {
    return this.options.from;
  }

  get termMax() {
    return this.options.termMax;
  }

  get deadlineMs() {
    return this.options.deadlineMs;
  }

  set deadlineMs(deadlineMs: number) {
    this.options.deadlineMs = deadlineMs;
  }

  get isLarge(): boolean {
    return this.deferral === 'done';
  }

  get isUnsent(): boolean {
    return this.state === 'pending';
  }

  markLogged(hasWritten: boolean): void {
    this.state = 'logged';
    this.hasWritten = hasWritten;
  }

  refuseAsLarge(): void {
    this.defer();
  }

  copy(): Proposal {
    return new Proposal({ ...this.options, onResult: () => undefined }, new ClientQueue());
  }

  get isDone(): boolean {
    return this.state === 'done';
  }

  /** Whether repeating the proposal could repeat a write. */
  get mayHaveWritten(): boolean {
    if (this.state === 'logged') return this.hasWritten;
    return this.command.kind === 'write' || this.command.kind === 'transaction';
  }

  finish(result: ProposalResult): void {
    if (this.isDone) return;
    this.state = 'done';
    if (result.kind === 'executed' && result.isDeclined) this.queue.decline(this);
    if (result.kind === 'late' || result.kind === 'unknown') this.queue.heldSinceMs = undefined;
    this.deadlines?.unwatch(this);
    this.options.onResult(result);
    this.queue.close(this);
  }

  /** Suspends the deadline of a held waiter, so that no timer visits it. */
  suspendDeadline(): void {
    this.deadlines?.unwatch(this);
  }

  resumeDeadline(deadlineMs: number): void {
    this.options.deadlineMs = Math.max(this.options.deadlineMs, deadlineMs);
    if (!this.isDone) this.deadlines?.watch(this);
  }

  /** Returns a proposal that was not executed to its client queue. */
  refuse(): void {
    if (this.isCancelled) this.finish({ kind: 'waited' });
    if (this.isDone) return;
    // The additional time is not for waiting for another leader.
    if (this.deferral === 'done') {
      this.deferral = 'allowed';
      this.options.deadlineMs -= DEFERRED_MS;
    }
    this.queue.refuse(this);
  }

  /** Like refuse(), but the proposal leaves again alone, and with more time. */
  defer(): void {
    if (this.isDone) return;
    this.deferral = 'done';
    this.options.deadlineMs += DEFERRED_MS;
    this.queue.refuse(this, 'deferred');
  }

  /** Ends a proposal that may have been executed, but whose result is lost. */
  abandon(): void {
    if (this.isDone) return;
    if (this.mayHaveWritten) this.finish({ kind: 'unknown' });
    // A repeated read must not see a later write of its own client queue.
    else if (this.queue.isLastOpen(this)) this.refuse();
    else this.finish({ kind: 'late' });
  }
}

export function waitOf({ command }: Proposal): Wait | undefined {
  return command.kind === 'transaction' ? command.wait : undefined;
}

export class ClientQueue {
  /** The proposals that have not left, in order. */
  waiting: Proposal[] = [];
  /** The local executor that has all open proposals in its queue or behind it, if there is one. */
  executor: object | undefined;
  /** See CommandStream.isSequential. */
  isSequential = false;
  /**
   * The monotonic time since which the waiting proposals wait for another group. A timeout clears
   * it, so that the proposals of a pipeline do not time out one after the other.
   */
  heldSinceMs: number | undefined;
  /** The monotonic time since which the waiting proposals wait for a deferred proposal. */
  deferredSinceMs: number | undefined;
  /**
   * Called when the waiting proposals may leave. Undefined for proposals that another node retries.
   */
  readonly #onReady: ((queue: ClientQueue, isRetry: boolean) => void) | undefined;
  #refused: Proposal[] = [];
  #count = 0;
  #open = 0;
  #lastOpened = 0;
  #refusedFrom = Number.POSITIVE_INFINITY;
  #declinedFrom = Number.POSITIVE_INFINITY;

  constructor(onReady?: (queue: ClientQueue, isRetry: boolean) => void) {
    this.#onReady = onReady;
  }

  get isIdle(): boolean {
    return this.#open === 0;
  }

  get hasRefusal(): boolean {
    return this.#refusedFrom !== Number.POSITIVE_INFINITY;
  }

  /** Adds a new proposal, and returns its number. */
  add(proposal: Proposal): number {
    this.waiting.push(proposal);
    this.#count += 1;
    return this.#count;
  }

  /** Extends the deadlines of the waiting proposals by the time for which they were held. */
  resume(nowMs: number): void {
    const heldMs = nowMs - Math.min(this.heldSinceMs ?? nowMs, this.deferredSinceMs ?? nowMs);
    this.heldSinceMs = undefined;
    this.deferredSinceMs = undefined;
    for (const { options } of this.waiting) options.deadlineMs += heldMs;
  }

  open(proposal: Proposal): void {
    proposal.isOpen = true;
    this.#open += 1;
    this.#lastOpened = proposal.number;
  }

  isLastOpen({ number }: Proposal): boolean {
    return number === this.#lastOpened;
  }

  countOpenAfter({ number }: Proposal): number {
    return Math.max(0, this.#lastOpened - number);
  }

  isBehindRefusal({ number }: Proposal): boolean {
    return number > this.#refusedFrom;
  }

  isBehindDecline({ number }: Proposal): boolean {
    return number > this.#declinedFrom;
  }

  decline({ number }: Proposal): void {
    this.#declinedFrom = Math.min(this.#declinedFrom, number);
  }

  /** Keeps the open proposals behind this proposal from being executed. */
  refuseAfter({ number }: Proposal): void {
    this.#refusedFrom = Math.min(this.#refusedFrom, number);
  }

  refuse(proposal: Proposal, kind: 'refused' | 'deferred' = 'refused'): void {
    this.refuseAfter(proposal);
    if (this.#onReady === undefined) {
      proposal.finish({ kind });
      return;
    }
    proposal.state = 'pending';
    proposal.hasWritten = false;
    this.#refused.push(proposal);
    this.close(proposal);
  }

  close(proposal: Proposal): void {
    if (!proposal.isOpen) return;
    proposal.isOpen = false;
    this.#open -= 1;
    if (this.#open > 0 || this.#onReady === undefined) return;
    const isRetry = this.#refused.length > 0;
    if (isRetry) {
      this.heldSinceMs = undefined;
      this.waiting = this.#refused.sort((a, b) => a.number - b.number).concat(this.waiting);
      this.#refused = [];
    }
    this.#refusedFrom = Number.POSITIVE_INFINITY;
    this.executor = undefined;
    if (this.waiting.length > 0) this.#onReady(this, isRetry);
    else this.deferredSinceMs = undefined;
  }
}
