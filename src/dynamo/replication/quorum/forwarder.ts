// Sends the requests for keys of which this node is not a primary to the nodes that are. Writes
// leave through sendWrites(), which dates them by the receiver's clock. Such a message holds a
// batch of fast-path requests (fast-path/), or one request with any options.
//
// get() and write() take one request from primary to primary, as far as retry-rules.ts allows. A
// request that has failed in a batch continues there.

import { formatErrorWithFix, hasCode, KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import { extraMs } from '../../admission/admission.ts';
import { tick } from '../../causality/hybrid-clock.ts';
import { needsRead } from '../../objects/change.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { LeaderClocks } from '../../protocol/leader-clocks.ts';
import type { Refused, RemoteWriteOutcome, Request } from '../../protocol/messages/messages.ts';
import type { PeerResponse } from '../../protocol/peers.ts';
import { TRANSIT_GRACE_MS } from '../../protocol/peers.ts';
import { noProgress, type QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import type {
  GetOutcome,
  GetRequest,
  IssuedWrite,
  NotApplied,
  WriteOutcome,
  WriteRequest,
} from '../../protocol/request.ts';
import { reportsUndecided, UNDECIDED_WRITE } from '../../protocol/undecided.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type HedgeCounters, Hedger } from './hedger.ts';
import { ResponseCollector } from './response-collector.ts';
import { isFinal, isRequestError, mayHaveRun, mayRepeat, mayTryNext } from './retry-rules.ts';

export interface ForwardedOptions {
  readonly keyspace: Keyspace;
  readonly need: QuorumRequirement;
}

/** `sentMs` is a lower bound, so an immediate retry could seem to precede the end of a pause. */
const RESEND_DELAY_MS = 5;

const NO_ANSWER = {
  code: 'NO_ANSWER',
  message: 'the node that coordinates the key did not respond',
} as const;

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

  /** Sends writes to a member, which starts them only while their clients wait. Never rejects. */
  sendWrites(member: MemberIndex, writes: ForwardedWrites): Promise<PeerResponse> {
    const { waitedMs } = writes;
    const { admission, clock, requestMs } = this.#context;
    const leftMs = requestMs - waitedMs;
    if (leftMs <= 0 || admission.pauses.hasPausedSince(clock.monotonicMs() - waitedMs)) {
      return Promise.resolve({ kind: 'lost', wasSent: false });
    }
    const build = (nowMs: number) => writes.createRequest(Math.floor(nowMs - waitedMs));
    return this.#clocks.forward(member, build, leftMs + writes.extraMs + TRANSIT_GRACE_MS);
  }

  /** Forwards a read. Rejects if the request itself is invalid. */
  get(
    need: QuorumRequirement,
    request: GetRequest,
    primaries: readonly MemberIndex[],
  ): Promise<GetOutcome> {
    return new ForwardedGet(this.#context, this.hedger, { request, primaries, need }).run();
  }

  /** Forwards a write. Rejects if the request itself is invalid. */
  async write(
    options: ForwardedOptions,
    request: IssuedWrite,
    primaries: readonly MemberIndex[],
  ): Promise<WriteOutcome> {
    const { clock, replica, requestMs, view } = this.#context;
    const deadlineMs = clock.monotonicMs() + requestMs + extraMs(request);
    const before = request.before ?? tick(replica.time, clock.wallMs());
    let unwritten: NotApplied = { kind: 'not-applied', ...noProgress(options.need) };
    const members = this.#candidates(request, primaries);
    for (const [index, member] of members.entries()) {
      const response = await this.#sendWrite(member, request, deadlineMs);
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
   * Sends a write to a member, and once more if the member rejects it as late, as it does after a
   * pause. Rejects with STALE_WRITE.
   */
  async #sendWrite(
    member: MemberIndex,
    request: IssuedWrite,
    deadlineMs: number,
  ): Promise<PeerResponse> {
    const { admission, clock, replica } = this.#context;
    const { issuer } = request;
    const send = async () => {
      while (replica.guard.whenResumed(issuer) !== undefined) await admission.resumption;
      const { cutoff } = issuer;
      return await this.sendWrites(member, {
        waitedMs: 0,
        extraMs: extraMs(request),
        createRequest: (sentMs) => ({ ...request, sentMs, cutoff, kind: 'coordinate-write' }),
      });
    };
    const isLate = (response: PeerResponse): response is Refused => {
      return response.kind === 'refused' && response.code === 'LATE_WRITE';
    };
    let response = await send();
    if (isLate(response) && clock.monotonicMs() + RESEND_DELAY_MS < deadlineMs) {
      await sleep(clock, RESEND_DELAY_MS);
      response = await send();
    }
    // For the client, a member that stays late is a busy member.
    return isLate(response) ? { ...response, code: 'OVERLOADED' } : response;
  }

  /**
   * Retries a write that may have succeeded. The outcome is indeterminate unless the retry
   * succeeds.
   */
  async #repeat(
    options: ForwardedOptions,
    request: IssuedWrite,
    members: readonly MemberIndex[],
  ): Promise<WriteOutcome> {
    try {
      const outcome = await this.write(options, request, members);
      if (outcome.kind === 'ok') return outcome;
    } catch (error) {
      // The newer value may be that of the first attempt.
      if (!hasCode(error, 'STALE_WRITE')) throw error;
    }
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
class ForwardedGet extends ResponseCollector {
  readonly request: Request;
  #best: GetOutcome;
  /** The pending result. It is undefined before the read starts and after it has finished. */
  #completion: PromiseWithResolvers<GetOutcome> | undefined;

  constructor(context: ReplicationContext, hedger: Hedger, task: ForwardedGetTask) {
    const alive = task.primaries.filter((member) => context.view.isAlive(member));
    super(context, hedger, alive);
    const { ranges } = task.request;
    this.request =
      ranges === undefined
        ? { kind: 'coordinate-get', ...task.request }
        : { kind: 'coordinate-ranges', ...task.request, ranges };
    this.#best = { kind: 'no-answer', ...noProgress(task.need) };
  }

  get isFinished(): boolean {
    return this.#completion === undefined;
  }

  /** Runs the read. Rejects if the request itself is invalid. */
  run(): Promise<GetOutcome> {
    const completion = Promise.withResolvers<GetOutcome>();
    this.#completion = completion;
    if (!this.askAnother()) this.#resolve();
    this.watch();
    this.probe();
    return completion.promise;
  }

  protected budgetAt(): number {
    return this.context.requestMs + TRANSIT_GRACE_MS;
  }

  protected addResponse(_: MemberIndex, response: PeerResponse): boolean {
    if (this.#completion === undefined) return false;
    if (response.kind === 'refused' && isRequestError(response.code)) {
      this.#completion.reject(errorOf(response));
      this.#completion = undefined;
      return false;
    }
    if (response.kind === 'got') this.#best = response.outcome;
    if (!isFinal(this.#best)) this.askAnother();
    if (isFinal(this.#best) || this.outstanding.length === 0) this.#resolve();
    return isFinal(this.#best);
  }

  protected override chooseAnother(): MemberIndex | undefined {
    return this.takeCandidate('quick') ?? this.takeCandidate('any');
  }

  #resolve(): void {
    this.#completion?.resolve(this.#best);
    this.#completion = undefined;
  }
}

function errorOf({ code, why, fix }: Refused): KvorumError {
  return new KvorumError(code, why, fix);
}
