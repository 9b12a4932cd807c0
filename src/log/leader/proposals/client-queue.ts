// Keeps the proposals of one client in order, without a round trip between them. A command gets its
// place when it arrives, and keeps it through all refusals and declines.
//
//   first                                 cursor
//   done ── logged ── queued ── queued ── waiting ── waiting ── preparing ── waiting
//           └───────── open ─────────┘    └─ may leave next ─┘              suspended
//
// - No proposal leaves before an earlier proposal that is still preparing.
// - Once a proposal is refused, so are the open proposals behind it. They leave again when no
//   proposal is open.
// - A large proposal is open alone.
// - After a decline, each proposal that had a place by then leaves only as the first of the queue.
//   So the declined command can be submitted again, and large replies do not accumulate.
// - The wait for earlier commands does not count against a deadline, unless they have timed out.
//   Otherwise the commands of a pipeline would time out one after the other.

import { assert } from '../../../base/assert.ts';
import type { Link } from '../../../base/lists/linked-list.ts';
import type { Proposal, ProposalQueue, ProposalResult, QueueKind } from './proposal.ts';

export interface QueueRouter {
  /** Called when proposals may be able to leave. A retry should leave after a pause. */
  schedule(queue: ClientQueue, isRetry: boolean): void;
  /** Begins and ends the checks of the deadlines of the open proposals. */
  watch(queue: ClientQueue): void;
  unwatch(queue: ClientQueue): void;
}

const LATE: ProposalResult = { kind: 'late' };

export class ClientQueue implements ProposalQueue {
  readonly kind: QueueKind;
  /** The router sets these five fields. */
  router: QueueRouter | undefined;
  scheduling: 'none' | 'ready' | 'pausing' = 'none';
  link: Link<ClientQueue> | undefined;
  /** The local executor that has all open proposals, if there is one. */
  executor: object | undefined;
  /** Whether the last window is committed across replica groups. */
  isCoordinated = false;
  #first: Proposal | undefined;
  #last: Proposal | undefined;
  /** No proposal before the cursor is preparing or waiting, except during a refusal. */
  #cursor: Proposal | undefined;
  #lastNumber = 0;
  #openCount = 0;
  #lastOpened = 0;
  /** The proposals behind this number must not be executed until no proposal is open. */
  #refusedAfter: number | undefined;
  #isRetry = false;
  /** The number of the last proposal at the time of the latest decline. */
  #aloneUntil = 0;
  /** The proposals behind this number never leave, because their client has gone. */
  #closedAfter: number | undefined;
  /** `advanced`: a command has ended since `#advancedMs`. `stalled`: the log has not served it. */
  #progress: 'none' | 'advanced' | 'stalled' = 'none';
  #advancedMs: number | undefined;
  /** All waiting proposals from this number up to `#lastSuspended` are suspended. */
  #suspendedFrom = 0;
  #lastSuspended: Proposal | undefined;
  #onFirst: Map<Proposal, () => void> | undefined;

  constructor(kind: QueueKind) {
    this.kind = kind;
  }

  /** Whether no proposal is open. */
  get isIdle(): boolean {
    return this.#openCount === 0;
  }

  /** Gives a proposal the last place, until it is done. */
  add(proposal: Proposal): void {
    assert(proposal.number === 0, 'a proposal has one place');
    if (this.#first === undefined) this.#progress = 'none';
    proposal.queue = this;
    proposal.number = ++this.#lastNumber;
    if (this.#last === undefined) this.#first = proposal;
    else this.#last.next = proposal;
    this.#last = proposal;
    this.#cursor ??= proposal;
  }

  /** Gives a proposal the last place, until release(). */
  reserve(proposal: Proposal): void {
    this.add(proposal);
    proposal.isReserved = true;
  }

  /** Gives up the place of a proposal that is done or was never submitted. */
  release(proposal: Proposal): void {
    assert(proposal.isReserved, 'a place is released once');
    if (!proposal.isDone) proposal.withdraw();
    proposal.isReserved = false;
    const hasDelayed = proposal.finalResult === undefined || proposal.number <= this.#aloneUntil;
    this.#removeDone();
    if (hasDelayed) this.#schedule();
  }

  /** Keeps the suspended proposals from leaving, because a command before them may never run. */
  close(): void {
    let delaying = this.#first;
    while (delaying && delaying.state !== 'preparing' && delaying.number > this.#aloneUntil) {
      delaying = delaying.next;
    }
    this.#closedAfter ??= delaying?.number;
  }

  /**
   * Returns the next proposal if the order allows it to leave. The caller then queues or finishes
   * it, or leaves it until the open proposals have ended. Ends the proposals that are too late.
   */
  peek(nowMs: number): Proposal | undefined {
    if (this.#progress === 'advanced') {
      this.#progress = 'none';
      this.#advancedMs = nowMs;
    }
    while (this.#refusedAfter === undefined) {
      while (this.#cursor?.isDone || this.#cursor?.isOpen) this.#cursor = this.#cursor.next;
      const proposal = this.#cursor;
      if (proposal === undefined || (proposal.isLarge && !this.isIdle)) break;
      if (proposal.state === 'preparing' || this.#isBehindDecline(proposal)) {
        this.#suspendWaiting();
        break;
      }
      if (proposal.isSuspended && this.#progress !== 'stalled') this.#advancedMs = nowMs;
      proposal.setSuspended(false);
      this.#noteUnsuspended(proposal);
      const advancedMs = this.#advancedMs;
      if (advancedMs !== undefined) {
        proposal.deadlineMs = Math.max(proposal.deadlineMs, advancedMs + proposal.budgetMs);
      }
      if (!this.isDropped(proposal) && proposal.deadlineMs > nowMs) return proposal;
      // A coordinated window may wait for locks. If it is served, this proposal gets more time.
      if (this.isCoordinated && !this.isIdle) break;
      proposal.finish(LATE);
    }
    return undefined;
  }

  /** Ends the open proposals whose deadline has passed. */
  expire(nowMs: number): void {
    const expired: Proposal[] = [];
    for (let each = this.#first; each !== undefined; each = each.next) {
      if (each.deadlineMs <= nowMs && each.isOpen && each.state !== 'sent') expired.push(each);
    }
    for (const proposal of expired) {
      const isUnknown = proposal.state === 'logged' && proposal.hasWritten;
      proposal.finish(isUnknown ? { kind: 'unknown' } : LATE);
    }
  }

  whenFirst(proposal: Proposal): Promise<void> | undefined {
    if (this.countBefore(proposal) === 0) return undefined;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#onFirst ??= new Map();
    this.#onFirst.set(proposal, resolve);
    return promise;
  }

  countBefore({ number }: Proposal): number {
    return Math.max(0, number - (this.#first?.number ?? number));
  }

  countOpenAfter({ number }: Proposal): number {
    return Math.max(0, this.#lastOpened - number);
  }

  /** Whether the proposal must not run, because close() may have dropped an earlier command. */
  isDropped({ number }: Proposal): boolean {
    return this.#closedAfter !== undefined && number > this.#closedAfter;
  }

  isBehindRefusal({ number }: Proposal): boolean {
    return this.#refusedAfter !== undefined && number > this.#refusedAfter;
  }

  /** Keeps the proposals behind this open proposal from being executed. */
  refuseAfter(proposal: Proposal): void {
    if (proposal.isOpen && !this.isBehindRefusal(proposal)) this.#refusedAfter = proposal.number;
  }

  /** Lets the proposals that have been refused so far leave again without a pause. */
  skipPause(): void {
    this.#isRetry = false;
  }

  /** Sets whether the router checks the deadlines of the open proposals. */
  setWatched(isWatched: boolean): void {
    if (isWatched) this.router?.watch(this);
    else this.router?.unwatch(this);
  }

  // A proposal reports its transitions through the following methods.

  noteSubmitted(proposal: Proposal): void {
    this.#noteUnsuspended(proposal);
    if (proposal.number <= this.#aloneUntil) this.#cursor = this.#first;
    this.#schedule();
  }

  noteOpened(proposal: Proposal): void {
    assert(this.isIdle || proposal.number > this.#lastOpened, 'proposals leave in their order');
    this.#lastOpened = proposal.number;
    if (proposal.isLarge) this.refuseAfter(proposal);
    if (++this.#openCount === 1) this.setWatched(true);
  }

  /** A proposal that leaves again in another way, such as a large proposal, needs no pause. */
  noteRefused(proposal: Proposal, pauses: boolean): void {
    this.#noteUnsuspended(proposal);
    this.#isRetry ||= !this.isBehindRefusal(proposal) && pauses;
    this.#noteClosed();
  }

  noteDeclined(proposal: Proposal): void {
    this.refuseAfter(proposal);
    this.#aloneUntil = this.#lastNumber;
  }

  noteFinished({ kind }: ProposalResult, wasOpen: boolean): void {
    const isServed = wasOpen && kind !== 'late' && kind !== 'unknown' && kind !== 'direct';
    this.#progress = isServed ? 'advanced' : 'stalled';
    this.#removeDone();
    if (wasOpen) this.#noteClosed();
  }

  #noteClosed(): void {
    assert(this.#openCount > 0, 'the open proposals are counted');
    if (--this.#openCount > 0) return;
    this.setWatched(false);
    this.executor = undefined;
    if (this.#refusedAfter !== undefined) this.#cursor = this.#first;
    this.#refusedAfter = undefined;
    this.#schedule(this.#isRetry);
    this.#isRetry = false;
  }

  #schedule(isRetry = false): void {
    if (this.#cursor !== undefined && this.kind !== 'forwarded')
      this.router?.schedule(this, isRetry);
  }

  #isBehindDecline(proposal: Proposal): boolean {
    const first = this.#first as Proposal;
    return proposal !== first && first.number <= this.#aloneUntil;
  }

  /** Skips the suspended proposals, so that a pipeline of declined commands takes linear time. */
  #suspendWaiting(): void {
    const from = this.#suspendedFrom;
    const last = this.#lastSuspended;
    this.#suspendedFrom = (this.#cursor as Proposal).number;
    this.#lastSuspended = this.#last;
    for (let each = this.#cursor; each !== undefined; each = each.next) {
      if (last && each.number >= from && each.number <= last.number) each = last;
      else if (each.state === 'waiting') each.setSuspended(true);
    }
  }

  #noteUnsuspended({ number }: Proposal): void {
    if (this.#lastSuspended === undefined || number > this.#lastSuspended.number) return;
    this.#suspendedFrom = Math.max(this.#suspendedFrom, number + 1);
  }

  #removeDone(): void {
    let first = this.#first;
    while (first?.isDone && !first.isReserved) {
      const { next } = first;
      if (this.#cursor === first) this.#cursor = next;
      if (this.#lastSuspended === first) this.#lastSuspended = undefined;
      // A dead proposal in the old generation would keep all later proposals from dying young.
      first.next = undefined;
      first = next;
    }
    this.#first = first;
    if (first === undefined) this.#last = undefined;
    else if (this.#onFirst !== undefined) {
      this.#onFirst.get(first)?.();
      this.#onFirst.delete(first);
    }
  }
}
