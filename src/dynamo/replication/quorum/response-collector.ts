// Asks members for one read, or for one batch of reads, and collects their responses. A subclass
// says how many members it needs and what their responses mean. The collector takes the members
// from a list of candidates, measures their response times, and asks a further member:
//
//   if a member fails                               at once, when the subclass calls askAnother()
//   if a response takes longer than usual           within the budget for hedges (hedger.ts)
//   if it takes longer than a healthy node needs    always, so that no read depends on a hung node
//
// The readers extend this class, so that a read allocates no separate collector and no closures.
// The fast path ranks and probes the members itself, once per tick (replica-sets.ts and
// forward-routes.ts), because it must know the members before it puts a key into a batch.

import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Request } from '../../protocol/messages/messages.ts';
import type { OutgoingRequest, PeerResponse } from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Hedger, PendingRead } from './hedger.ts';

/** A `quick` member seems alive and has not been late recently. */
export type MemberFilter = 'quick' | 'alive' | 'due-for-probe' | 'any';

export abstract class ResponseCollector implements OutgoingRequest, PendingRead {
  abstract readonly request: Request;
  abstract readonly isFinished: boolean;
  budgetMs = 0;
  slowAfterMs = 0;
  lateAtMs = 0;
  protected readonly context: ReplicationContext;
  /** The members that may be asked, in order of preference. This node is skipped. */
  protected readonly candidates: readonly MemberIndex[];
  /** The members whose responses may still arrive. */
  protected readonly outstanding: MemberIndex[] = [];
  /** Determines at which candidate the order begins. */
  protected rotation = 0;
  /** Whether hedge() has sent the read to a further member. */
  protected wasHedged = false;
  readonly #hedger: Hedger;
  /** Bit mask of the candidates that have been taken. */
  #taken = 0;
  #hedge: MemberIndex | undefined;
  #lastAskedMs = 0;
  /** The time from which the first members' responses are measured. It is set by watch(). */
  #firstAskedMs: number | undefined;
  /** The times at which further members were asked. Few reads have any. */
  #laterAskedMs: Map<MemberIndex, number> | undefined;

  constructor(context: ReplicationContext, hedger: Hedger, candidates: readonly MemberIndex[]) {
    this.context = context;
    this.candidates = candidates;
    this.#hedger = hedger;
  }

  /** Returns the timeout of a request that is sent at `nowMs`. */
  protected abstract budgetAt(nowMs: number): number;

  /** Takes a response or a loss, even after the end. Returns whether it has decided the read. */
  protected abstract addResponse(member: MemberIndex, response: PeerResponse): boolean;

  onResponse(member: MemberIndex, response: PeerResponse): void {
    const { counters, times } = this.#hedger;
    const askedMs = this.#laterAskedMs?.get(member) ?? (this.#firstAskedMs as number);
    if (response.kind === 'lost') times.recordLoss(member);
    else times.recordResponse(member, this.context.clock.monotonicMs() - askedMs, this.wasHedged);
    this.endWaitFor(member);
    if (this.addResponse(member, response) && member === this.#hedge) counters.hedgeWins += 1;
  }

  onSlow(): void {
    if (!this.isFinished) this.askAnother();
  }

  hedge(): boolean {
    const member = this.chooseAnother({ isHedge: true });
    if (member === undefined) return false;
    this.wasHedged = true;
    this.#hedge = member;
    this.ask(member);
    return true;
  }

  /** Takes the member that replaces a failed member, or stands in for a late member. */
  protected chooseAnother(_purpose?: { readonly isHedge: boolean }): MemberIndex | undefined {
    return this.takeCandidate('any');
  }

  /** Returns false if no member is left. */
  protected askAnother(via?: Sender<this>): boolean {
    const member = this.chooseAnother();
    if (member !== undefined) this.ask(member, via);
    return member !== undefined;
  }

  protected ask(member: MemberIndex, via: Sender<this> = this.context.peers): void {
    const nowMs = this.context.clock.monotonicMs();
    this.#lastAskedMs = nowMs;
    if (this.#firstAskedMs !== undefined) (this.#laterAskedMs ??= new Map()).set(member, nowMs);
    this.outstanding.push(member);
    this.budgetMs = this.budgetAt(nowMs);
    this.slowAfterMs = this.#hedger.slowAfterMs(member);
    this.#hedger.times.recordRequest(member, nowMs);
    via.sendRequest([member], this);
  }

  /** Call this after asking the first members. The read is hedged when the slowest is late. */
  protected watch(measuredFromMs = this.#lastAskedMs): void {
    this.#firstAskedMs ??= measuredFromMs;
    let slowest: MemberIndex | undefined;
    for (const member of this.outstanding) {
      const lateAtMs = this.#lastAskedMs + this.#hedger.times.hedgeAfterMs(member);
      if (member === this.context.view.self || lateAtMs <= this.lateAtMs) continue;
      this.lateAtMs = lateAtMs;
      slowest = member;
    }
    if (slowest !== undefined) this.#hedger.watch(slowest, this);
  }

  /** Also asks a member that reads avoid, to detect its recovery. */
  protected probe(dataCenter = this.home): void {
    const member = this.takeCandidate('due-for-probe', dataCenter);
    if (member !== undefined) this.ask(member);
  }

  protected endWaitFor(member: MemberIndex): void {
    const { outstanding } = this;
    outstanding[outstanding.indexOf(member)] = outstanding.at(-1) as MemberIndex;
    outstanding.pop();
  }

  protected get home(): string {
    const { view } = this.context;
    return view.dataCenterOf(view.self);
  }

  /** Takes the next candidate that passes the filter, and is in `dataCenter` if that is given. */
  protected takeCandidate(filter: MemberFilter, dataCenter?: string): MemberIndex | undefined {
    const { view } = this.context;
    const count = this.candidates.length;
    const self = this.candidates.indexOf(view.self);
    const others = self < 0 ? count : count - 1;
    for (let i = 0; i < others; i++) {
      const index = (self + 1 + ((this.rotation + i) % others)) % count;
      const member = this.candidates[index] as MemberIndex;
      if ((this.#taken & (1 << index)) !== 0) continue;
      if (dataCenter !== undefined && view.dataCenterOf(member) !== dataCenter) continue;
      if (!this.#passes(member, filter)) continue;
      this.#taken |= 1 << index;
      return member;
    }
    return undefined;
  }

  #passes(member: MemberIndex, filter: MemberFilter): boolean {
    const { clock, view } = this.context;
    if (filter === 'any') return true;
    if (filter === 'due-for-probe') return this.#hedger.maybeProbe(member, clock.monotonicMs());
    if (!view.isAlive(member)) return false;
    return filter === 'alive' || !this.#hedger.isLate(member, clock.monotonicMs());
  }
}

interface Sender<Call> {
  sendRequest(members: readonly MemberIndex[], call: Call): void;
}
