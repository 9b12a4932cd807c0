// Sends the requests for keys of which this node is not a primary to the nodes that are. Every such
// message leaves through sendReads(), which times and hedges it, or through sendWrites(), which
// dates it by the receiver's clock. A message holds a batch of fast-path requests
// (fast-path/), or one request with any options.
//
// get() and write() take one request from primary to primary, as far as retry-rules.ts allows. A
// request that has failed in a batch continues there.

import { formatErrorWithFix, KvorumError } from '../../../base/errors.ts';
import type { Clock } from '../../../base/host/host.ts';
import { tick } from '../../causality/hybrid-clock.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { areLocal, type PeerCall, type PeerResponse } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Refused, RemoteWriteOutcome, Request } from '../../protocol/messages/messages.ts';
import { noProgress, type QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import type {
  GetOutcome,
  GetRequest,
  NotApplied,
  WriteOutcome,
  WriteRequest,
} from '../../protocol/request.ts';
import { reportsUndecided, UNDECIDED_WRITE } from '../../protocol/undecided.ts';
import { extraMs } from '../load/admission.ts';
import { needsRead } from '../replica/change.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type HedgeCounters, Hedger, type PendingRead } from './hedger.ts';
import type { LeaderClocks } from './leader-clocks.ts';
import { isFinal, isRequestError, mayHaveRun, mayRepeat, mayTryNext } from './retry-rules.ts';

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

/** One or more reads that are sent in one message. */
export interface ForwardedReads {
  readonly request: Request;
  readonly budgetMs: number;
  /** Whether the reads need no further response. */
  readonly isFinished: boolean;
  /** Whether hedge() has sent them to another member. */
  readonly wasHedged: boolean;
  /** Sends the reads to another member, because a response is late. Returns false if it cannot. */
  hedge(): boolean;
  /** Called when a response is so late that the budget for hedges does not apply. */
  onSlow(): void;
  onResponse(member: MemberIndex, response: PeerResponse): void;
}

/** One or more writes that are sent in one message. */
export interface ForwardedWrites {
  /** How long their clients have waited already. */
  readonly waitedMs: number;
  /** The time that large values add to the timeout. */
  readonly extraMs: number;
  createRequest(sentMs: number): Request;
}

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

  /** Sends reads to a member, and has them hedged if its response is late. */
  sendReads(member: MemberIndex, reads: ForwardedReads): void {
    const call = new TimedCall(this.#context.clock, this.hedger, member, reads);
    this.hedger.times.recordRequest(member, call.sentMs);
    this.hedger.watch(member, call);
    this.#context.peers.sendRequest([member], call);
  }

  /** Sends writes to a member, which starts them only while their clients wait. Never rejects. */
  sendWrites(member: MemberIndex, writes: ForwardedWrites): Promise<PeerResponse> {
    const { waitedMs } = writes;
    const { admission, clock, requestMs } = this.#context;
    const leftMs = requestMs - waitedMs;
    if (leftMs <= 0 || admission.pauses.hasPausedSince(clock.monotonicMs() - waitedMs)) {
      return Promise.resolve({ kind: 'lost', wasSent: false });
    }
    const build = (nowMs: number) => writes.createRequest(Math.floor(nowMs - waitedMs));
    return this.#clocks.forward(member, build, leftMs + writes.extraMs + GRACE_MS);
  }

  /** Forwards a read. Rejects if the request itself is invalid. */
  get(
    need: QuorumRequirement,
    request: GetRequest,
    primaries: readonly MemberIndex[],
  ): Promise<GetOutcome> {
    return new ForwardedGet(this.#context, this, { request, primaries, need }).run();
  }

  /** Forwards a write. Rejects if the request itself is invalid. */
  async write(
    options: ForwardedOptions,
    request: WriteRequest,
    primaries: readonly MemberIndex[],
  ): Promise<WriteOutcome> {
    const { admission, clock, replica, requestMs, view } = this.#context;
    const deadlineMs = clock.monotonicMs() + requestMs + extraMs(request);
    const before = request.before ?? tick(replica.time, clock.wallMs());
    let unwritten: NotApplied = { kind: 'not-applied', ...noProgress(options.need) };
    const members = this.#candidates(request, primaries);
    const writes: ForwardedWrites = {
      waitedMs: 0,
      extraMs: extraMs(request),
      createRequest: (sentMs) => ({ kind: 'coordinate-write', sentMs, ...request }),
    };
    for (const [index, member] of members.entries()) {
      if (admission.resumption !== undefined) await admission.resumption;
      if (request.client?.hasGivenUp) break;
      const response = await this.sendWrites(member, writes);
      const isLate = clock.monotonicMs() >= deadlineMs;
      if (reportsUndecided(response)) return { ...unwritten, why: UNDECIDED_WRITE };
      if (response.kind === 'wrote') {
        if (isFinal(response.outcome)) return this.#localOutcome(response.outcome);
        unwritten = response.outcome as NotApplied;
      } else if (mayHaveRun(response, 'single')) {
        const isFinished = isLate || !mayRepeat(options.keyspace, request);
        const remaining = isFinished ? [] : members.slice(index + 1);
        return this.#repeat(options, { ...request, before }, remaining);
      } else if (response.kind === 'refused' && response.code !== 'NOT_ENOUGH_REPLICAS') {
        const error = errorOf(response);
        if (isRequestError(error.code)) throw error;
        unwritten = { ...unwritten, why: { code: error.code, message: formatErrorWithFix(error) } };
      }
      if (!mayTryNext(request, { response, isLate, isAlive: view.isAlive(member) })) {
        return response.kind === 'lost' ? { ...unwritten, why: NO_ANSWER } : unwritten;
      }
    }
    return unwritten;
  }

  /**
   * Retries a write that may have succeeded. The outcome is indeterminate unless the retry
   * succeeds.
   */
  async #repeat(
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
    const isUnfit = (member: MemberIndex) => view.rejectsWrites(member) || view.isSlow(member);
    return alive.toSorted((a, b) => Number(isUnfit(a)) - Number(isUnfit(b)));
  }

  #localOutcome(outcome: RemoteWriteOutcome): WriteOutcome {
    if (outcome.kind !== 'ok') return outcome;
    return { ...outcome, receipt: { ...outcome.receipt, settled: Promise.resolve() } };
  }
}

/** A message with reads on its way to one member, whose response time it records. */
class TimedCall implements PeerCall, PendingRead {
  readonly request: Request;
  readonly budgetMs: number;
  readonly sentMs: number;
  readonly slowAfterMs: number;
  readonly lateAtMs: number;
  readonly #clock: Clock;
  readonly #hedger: Hedger;
  readonly #reads: ForwardedReads;
  #hasResponse = false;

  constructor(clock: Clock, hedger: Hedger, member: MemberIndex, reads: ForwardedReads) {
    this.request = reads.request;
    this.budgetMs = reads.budgetMs;
    this.sentMs = clock.monotonicMs();
    this.slowAfterMs = hedger.slowAfterMs(member);
    this.lateAtMs = this.sentMs + hedger.times.hedgeAfterMs(member);
    this.#clock = clock;
    this.#hedger = hedger;
    this.#reads = reads;
  }

  get isFinished(): boolean {
    return this.#hasResponse || this.#reads.isFinished;
  }

  hedge(): boolean {
    return !this.#reads.wasHedged && this.#reads.hedge();
  }

  onSlow(): void {
    if (!this.isFinished) this.#reads.onSlow();
  }

  onResponse(member: MemberIndex, response: PeerResponse): void {
    const { times } = this.#hedger;
    const tookMs = this.#clock.monotonicMs() - this.sentMs;
    this.#hasResponse = true;
    if (response.kind === 'lost') times.recordLoss(member);
    else times.recordResponse(member, tookMs, this.#reads.wasHedged);
    this.#reads.onResponse(member, response);
  }
}

interface ForwardedGetTask {
  readonly request: GetRequest;
  readonly primaries: readonly MemberIndex[];
  /** Quorum requirement to report if no node responds. */
  readonly need: QuorumRequirement;
}

/**
 * A read that is forwarded to the first primary that seems alive and has not been late recently.
 * The next primary is tried if the first is unreachable or rejects the read, or in parallel if the
 * first takes longer than usual (hedger.ts).
 */
class ForwardedGet implements ForwardedReads {
  readonly request: Request;
  readonly budgetMs: number;
  readonly #context: ReplicationContext;
  readonly #forwarder: Forwarder;
  /** Primaries that have not been contacted yet, in order of preference. */
  readonly #untried: MemberIndex[];
  #hedge: MemberIndex | undefined;
  #sentMs = 0;
  /** Number of responses that may still arrive. */
  #outstanding = 0;
  #best: GetOutcome;
  /** The pending result. It is undefined before the read starts and after it has finished. */
  #completion: PromiseWithResolvers<GetOutcome> | undefined;

  constructor(context: ReplicationContext, forwarder: Forwarder, task: ForwardedGetTask) {
    this.#context = context;
    this.#forwarder = forwarder;
    const { ranges } = task.request;
    this.request =
      ranges === undefined
        ? { kind: 'coordinate-get', ...task.request }
        : { kind: 'coordinate-ranges', ...task.request, ranges };
    this.budgetMs = context.requestMs + GRACE_MS;
    this.#untried = task.primaries.filter((member) => context.view.isAlive(member));
    this.#best = { kind: 'no-answer', ...noProgress(task.need) };
  }

  get isFinished(): boolean {
    return this.#completion === undefined;
  }

  get wasHedged(): boolean {
    return this.#hedge !== undefined;
  }

  /** Runs the read. Rejects if the request itself is invalid. */
  run(): Promise<GetOutcome> {
    const completion = Promise.withResolvers<GetOutcome>();
    this.#completion = completion;
    this.#sentMs = this.#context.clock.monotonicMs();
    if (this.#sendToNext() === undefined) this.#resolve();
    else this.#probe();
    return completion.promise;
  }

  onResponse(member: MemberIndex, response: PeerResponse): void {
    this.#outstanding -= 1;
    if (this.#completion === undefined) return;
    if (response.kind === 'refused' && isRequestError(response.code)) {
      this.#completion.reject(errorOf(response));
      this.#completion = undefined;
      return;
    }
    if (response.kind === 'got') this.#best = response.outcome;
    if (!isFinal(this.#best)) this.#sendToNext();
    else if (member === this.#hedge) this.#forwarder.hedger.counters.hedgeWins += 1;
    if (isFinal(this.#best) || this.#outstanding === 0) this.#resolve();
  }

  onSlow(): void {
    this.#sendToNext();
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
    const { hedger } = this.#forwarder;
    const quick = this.#untried.findIndex((member) => !hedger.isLate(member, this.#sentMs));
    const [member] = this.#untried.splice(Math.max(0, quick), 1);
    if (member !== undefined) this.#send(member);
    return member;
  }

  #send(member: MemberIndex): void {
    this.#outstanding += 1;
    this.#forwarder.sendReads(member, this);
  }

  /**
   * Also sends the read to a member that reads currently avoid, to detect its recovery. The read
   * does not wait for that member.
   */
  #probe(): void {
    const { hedger } = this.#forwarder;
    const { view } = this.#context;
    const index = this.#untried.findIndex((member) => {
      return areLocal(view, [member]) && hedger.maybeProbe(member, this.#sentMs);
    });
    if (index >= 0) this.#send(this.#untried.splice(index, 1)[0] as MemberIndex);
  }
}

function errorOf({ code, why, fix }: Refused): KvorumError {
  return new KvorumError(code, why, fix);
}
