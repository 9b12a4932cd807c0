// Forwards a whole request to a primary of its key when this node is not a primary. A read may be
// retried on another node. A write is retried only if it certainly never arrived, because a second
// coordinator would give it a second dot. A delete or an expiry change is also retried after an
// uncertain attempt, on the condition that nothing has been written since
// (docs/concepts/guarantees.md).
//
// Without a majority, the first live primary decides a write that depends on the old value. It goes
// to the next primary only if the first is down or cannot write at all, never because the first
// is busy or late: both nodes would then decide such writes, and grant one lock twice.

import { type ErrorCode, formatErrorWithFix, KvorumError } from '../../base/errors.ts';
import { tick } from '../../causality/hybrid-clock.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { areLocal, type PeerCall, type PeerResponse } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Refused, RemoteWriteOutcome, Request } from '../../protocol/messages.ts';
import { noProgress, type QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import type {
  GetOutcome,
  GetRequest,
  NotApplied,
  WriteOutcome,
  WriteRequest,
} from '../../protocol/request.ts';
import { extraMs } from '../load/admission.ts';
import { needsRead } from '../replica/change.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type HedgeCounters, Hedger, type PendingRead } from './hedger.ts';
import type { LeaderClocks } from './leader-clocks.ts';

export interface ForwardedOptions {
  readonly keyspace: Keyspace;
  readonly need: QuorumRequirement;
}

/** Milliseconds added to the coordinator's timeout to allow for the transit of its response. */
export const GRACE_MS = 200;

const NO_ANSWER = {
  code: 'NO_ANSWER',
  message: 'the node that coordinates the key did not respond',
} as const;

export class Forwarder {
  readonly #context: ReplicationContext;
  readonly #clocks: LeaderClocks;
  /** Measures the response times of forwarded reads. */
  readonly hedger: Hedger;

  constructor(context: ReplicationContext, hedges: HedgeCounters, clocks: LeaderClocks) {
    this.#context = context;
    this.#clocks = clocks;
    this.hedger = new Hedger(context, hedges);
  }

  /** Extends the hedger's per-member state. Call this when members have been added. */
  extend(): void {
    this.hedger.extend();
  }

  /** Forwards a read. Rejects if the request itself is invalid. */
  get(
    need: QuorumRequirement,
    request: GetRequest,
    primaries: readonly MemberIndex[],
  ): Promise<GetOutcome> {
    const budgetMs = this.#context.requestMs + GRACE_MS;
    const task = { request, primaries, need, budgetMs };
    return new ForwardedGet(this.#context, this.hedger, task).run();
  }

  /**
   * Forwards a write. Tries the next primary if a primary reports that it wrote nothing, because a
   * node that has just started may not see its peers yet. Rejects if the request itself is invalid.
   */
  async write(
    options: ForwardedOptions,
    request: WriteRequest,
    primaries: readonly MemberIndex[],
  ): Promise<WriteOutcome> {
    const { clock, replica, requestMs, view } = this.#context;
    const deadlineMs = clock.monotonicMs() + requestMs + extraMs(request);
    const before = request.before ?? tick(replica.time, clock.wallMs());
    let unwritten: NotApplied = { kind: 'not-applied', ...noProgress(options.need) };
    const members = this.#candidates(request, primaries);
    for (const [index, member] of members.entries()) {
      const response = await this.#send(member, request);
      const isLate = clock.monotonicMs() >= deadlineMs;
      if (response.kind === 'lost' && response.wasSent) {
        const isFinished = isLate || !mayRepeat(options.keyspace, request);
        const remaining = isFinished ? [] : members.slice(index + 1);
        return this.retry(options, { ...request, before }, remaining);
      }
      if (response.kind === 'lost' && (isLate || (needsRead(request) && view.isAlive(member)))) {
        return { ...unwritten, why: NO_ANSWER };
      }
      if (response.kind === 'refused' && response.code !== 'NOT_ENOUGH_REPLICAS') {
        const error = errorOf(response);
        if (isRequestError(error.code)) throw error;
        unwritten = { ...unwritten, why: { code: error.code, message: formatErrorWithFix(error) } };
        // The leader still executes the writes that it has accepted, so no other node may decide
        // this write.
        if (error.code === 'OVERLOADED' && needsRead(request)) return unwritten;
      }
      if (response.kind !== 'wrote') continue;
      if (response.outcome.kind !== 'not-applied') return this.#localOutcome(response.outcome);
      unwritten = response.outcome;
      // The leader has used up the timeout, so it is busy rather than down.
      if (isLate && needsRead(request)) return unwritten;
    }
    return unwritten;
  }

  /**
   * Retries a write that may have succeeded. The outcome is indeterminate unless the retry
   * succeeds.
   */
  async retry(
    options: ForwardedOptions,
    request: WriteRequest,
    members: readonly MemberIndex[],
  ): Promise<WriteOutcome> {
    const outcome = await this.write(options, request, members);
    if (outcome.kind === 'ok') return outcome;
    return { kind: 'indeterminate', ...noProgress(options.need) };
  }

  /**
   * Returns the primaries that seem alive. Primaries that are slow or have a full disk come last,
   * except for writes that depend on the old value, which all nodes must send to the same primary.
   */
  #candidates(request: WriteRequest, primaries: readonly MemberIndex[]): MemberIndex[] {
    const { view } = this.#context;
    const alive = primaries.filter((member) => view.isAlive(member));
    if (needsRead(request)) return alive;
    const isUnfit = (member: MemberIndex) => view.isDiskFull(member) || view.isSlow(member);
    return alive.toSorted((a, b) => Number(isUnfit(a)) - Number(isUnfit(b)));
  }

  #send(member: MemberIndex, request: WriteRequest): Promise<PeerResponse> {
    const budgetMs = this.#context.requestMs + extraMs(request) + GRACE_MS;
    const build = (sentMs: number) => ({ kind: 'coordinate-write', sentMs, ...request }) as const;
    return this.#clocks.forward(member, build, budgetMs);
  }

  #localOutcome(outcome: RemoteWriteOutcome): WriteOutcome {
    if (outcome.kind !== 'ok') return outcome;
    return { ...outcome, receipt: { ...outcome.receipt, settled: Promise.resolve() } };
  }
}

/**
 * Whether two attempts leave the same state as one. A repeated put would leave two siblings, and so
 * would a repeated expiry in a keyspace that keeps siblings. Two tombstones are equivalent to one.
 */
export function mayRepeat(
  { conflictRule }: Keyspace,
  { change, returnPrevious }: WriteRequest,
): boolean {
  if (returnPrevious) return false;
  return change.kind === 'delete' || (change.kind === 'expire' && conflictRule === 'latest');
}

export interface ForwardedGetTask {
  readonly request: GetRequest;
  readonly primaries: readonly MemberIndex[];
  /** Quorum requirement to report if no node responds. */
  readonly need: QuorumRequirement;
  readonly budgetMs: number;
}

/**
 * A read that is forwarded to the first primary that seems alive and has not been late recently.
 * The next primary is tried if the first is unreachable or rejects the read, or in parallel if the
 * first takes longer than usual (hedger.ts).
 */
export class ForwardedGet implements PeerCall, PendingRead {
  readonly request: Request;
  readonly budgetMs: number;
  slowAfterMs = 0;
  lateAtMs = 0;
  readonly #context: ReplicationContext;
  readonly #hedger: Hedger;
  /** Primaries that have not been contacted yet, in order of preference. */
  readonly #untried: MemberIndex[];
  #first: MemberIndex | undefined;
  #hedge: MemberIndex | undefined;
  #probed: MemberIndex | undefined;
  #sentMs = 0;
  /** Number of responses that may still arrive. */
  #outstanding = 0;
  #best: GetOutcome;
  /** The pending result. It is undefined before the read starts and after it has finished. */
  #completion: PromiseWithResolvers<GetOutcome> | undefined;

  constructor(context: ReplicationContext, hedger: Hedger, task: ForwardedGetTask) {
    this.#context = context;
    this.#hedger = hedger;
    this.request = { kind: 'coordinate-get', ...task.request };
    this.budgetMs = task.budgetMs;
    this.#untried = task.primaries.filter((member) => context.view.isAlive(member));
    this.#best = { kind: 'no-answer', ...noProgress(task.need) };
  }

  get isFinished(): boolean {
    return this.#completion === undefined;
  }

  /** Runs the read. Rejects if the request itself is invalid. */
  run(): Promise<GetOutcome> {
    const hedger = this.#hedger;
    const completion = Promise.withResolvers<GetOutcome>();
    this.#completion = completion;
    this.#sentMs = this.#context.clock.monotonicMs();
    this.#first = this.#sendToNext();
    if (this.#first === undefined) {
      this.#resolve();
    } else {
      this.lateAtMs = this.#sentMs + hedger.times.hedgeAfterMs(this.#first);
      hedger.times.recordRequest(this.#first, this.#sentMs);
      hedger.watch(this.#first, this);
      this.#probe();
    }
    return completion.promise;
  }

  onResponse(member: MemberIndex, response: PeerResponse): void {
    this.#outstanding -= 1;
    this.#recordResponseTime(member, response);
    if (this.#completion === undefined) return;
    if (response.kind === 'refused' && isRequestError(response.code)) {
      this.#completion.reject(errorOf(response));
      this.#completion = undefined;
      return;
    }
    if (response.kind === 'got') this.#best = response.outcome;
    if (this.#best.kind === 'no-answer') this.#sendToNext();
    else if (member === this.#hedge) this.#hedger.counters.hedgeWins += 1;
    if (this.#best.kind !== 'no-answer' || this.#outstanding === 0) this.#resolve();
  }

  onSlow(): void {
    if (!this.isFinished) this.#sendToNext();
  }

  hedge(): boolean {
    this.#hedge = this.#sendToNext();
    return this.#hedge !== undefined;
  }

  #resolve(): void {
    this.#completion?.resolve(this.#best);
    this.#completion = undefined;
  }

  /** Sends the read to the next primary, preferring members that have not been late recently. */
  #sendToNext(): MemberIndex | undefined {
    const hedger = this.#hedger;
    const quick = this.#untried.findIndex((member) => !hedger.isLate(member, this.#sentMs));
    const [member] = this.#untried.splice(Math.max(0, quick), 1);
    if (member !== undefined) this.#send(member);
    return member;
  }

  #send(member: MemberIndex): void {
    this.#outstanding += 1;
    this.slowAfterMs = this.#hedger.slowAfterMs(member);
    this.#context.peers.sendRequest([member], this);
  }

  /**
   * Also sends the read to a member that reads currently avoid, to detect its recovery. The read
   * does not wait for that member.
   */
  #probe(): void {
    const hedger = this.#hedger;
    const { view } = this.#context;
    const index = this.#untried.findIndex((member) => {
      return areLocal(view, [member]) && hedger.maybeProbe(member, this.#sentMs);
    });
    if (index < 0) return;
    this.#probed = this.#untried.splice(index, 1)[0] as MemberIndex;
    hedger.times.recordRequest(this.#probed, this.#sentMs);
    this.#send(this.#probed);
  }

  #recordResponseTime(member: MemberIndex, response: PeerResponse): void {
    if (member !== this.#first && member !== this.#probed) return;
    const hedger = this.#hedger;
    if (response.kind === 'lost') {
      hedger.times.recordLoss(member);
    } else {
      const tookMs = this.#context.clock.monotonicMs() - this.#sentMs;
      hedger.times.recordResponse(member, tookMs, this.#hedge !== undefined);
    }
  }
}

/** Errors that mean that the request itself is invalid, so every other node would reject it too. */
const REQUEST_ERRORS: readonly ErrorCode[] = [
  'BAD_CONTEXT',
  'BAD_OPTION',
  'LEVEL_IMPOSSIBLE',
  'MERGE_FAILED',
  'NO_SUCH_KEYSPACE',
  'TOO_MANY_SIBLINGS',
  'VALUE_TOO_LARGE',
];

export function isRequestError(code: ErrorCode): boolean {
  return REQUEST_ERRORS.includes(code);
}

export function errorOf({ code, why, fix }: Refused): KvorumError {
  return new KvorumError(code, why, fix);
}
