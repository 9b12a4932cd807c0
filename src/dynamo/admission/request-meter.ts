// Admission control and metrics for the client requests that this node coordinates.

import type { Clock } from '../../base/host/host.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { GetOutcome, WriteOutcome } from '../protocol/request.ts';
import type { Admission, RequestClass } from './admission.ts';
import { Histogram } from './latency-histogram.ts';

export type OutcomeCounts<Kind extends string> = Record<Kind, number>;

/** The general path, the fast path and the leader path count their requests in the same meters. */
export interface Meters {
  readonly gets: RequestMeter<GetOutcome['kind']>;
  readonly puts: RequestMeter<WriteOutcome['kind']>;
}

interface MeterContext {
  readonly clock: Clock;
  readonly admission: Admission;
}

const NO_GETS = { found: 0, missing: 0, 'no-answer': 0, error: 0 };
const NO_WRITES = { ok: 0, 'condition-failed': 0, 'not-applied': 0, indeterminate: 0, error: 0 };

export function createMeters(context: MeterContext): Meters {
  return {
    gets: new RequestMeter(context, 'read', { ...NO_GETS }),
    puts: new RequestMeter(context, 'write', { ...NO_WRITES }),
  };
}

/** A transaction that was executed counts like a write that is `ok`. */
interface Measured<Kind> {
  readonly kind: Kind | ('ok' extends Kind ? 'executed' : never);
}

function kindOf<Kind>({ kind }: Measured<Kind>): Kind {
  return (kind === 'executed' ? 'ok' : kind) as Kind;
}

/**
 * Counts the requests of one class by outcome and measures their latency. Each request passes
 * admission control first; rejected requests are not measured.
 */
export class RequestMeter<Kind extends string> {
  readonly counts: OutcomeCounts<Kind | 'error'>;
  readonly latency = new Histogram();
  readonly #clock: Clock;
  readonly #admission: Admission;
  readonly #class: RequestClass;

  /** `counts` are the counters by outcome, all initially zero. */
  constructor(
    { clock, admission }: MeterContext,
    requestClass: RequestClass,
    counts: OutcomeCounts<Kind | 'error'>,
  ) {
    this.#clock = clock;
    this.#admission = admission;
    this.#class = requestClass;
    this.counts = counts;
  }

  /**
   * Runs `request` and returns, throws or rejects as it does. `bytes` is the size of the value that
   * the request carries. Throws OVERLOADED.
   */
  measure<Outcome extends Measured<Kind>>(
    bytes: number,
    request: () => MaybePromise<Outcome>,
  ): MaybePromise<Outcome> {
    this.#admission.enter(this.#class, bytes);
    const startMs = this.#clock.monotonicMs();
    try {
      const outcome = request();
      if (outcome instanceof Promise) return this.#measureAsync(outcome, bytes, startMs);
      this.#admission.leave(this.#class, bytes);
      this.#add(kindOf(outcome), this.#clock.monotonicMs() - startMs);
      return outcome;
    } catch (error) {
      this.#admission.leave(this.#class, bytes);
      this.#add('error', this.#clock.monotonicMs() - startMs);
      throw error;
    }
  }

  /** Records the start of an admitted request that is part of a batch. */
  begin(bytes: number): void {
    this.#admission.enterBatch(this.#class, bytes);
  }

  /**
   * Records the end of `count` requests of a batch, which together carried `bytes`. See
   * Admission.leaveBatch() for `farMs`.
   */
  end(
    kind: Kind | 'error' | 'forwarded',
    count: number,
    bytes: number,
    startMs: number,
    farMs = 0,
  ): void {
    if (count === 0) return;
    const nowMs = this.#clock.monotonicMs();
    const tookMs = nowMs - startMs;
    this.#admission.leaveBatch(this.#class, count, bytes, tookMs, nowMs, farMs);
    if (kind === 'forwarded') return;
    this.counts[kind] += count;
    this.latency.add(tookMs, count);
  }

  #measureAsync<Outcome extends Measured<Kind>>(
    outcome: Promise<Outcome>,
    bytes: number,
    startMs: number,
  ): Promise<Outcome> {
    return outcome.then(
      (each) => {
        this.#recordCompletion(kindOf(each), bytes, startMs);
        return each;
      },
      (error) => {
        this.#recordCompletion('error', bytes, startMs);
        throw error;
      },
    );
  }

  #recordCompletion(kind: Kind | 'error', bytes: number, startMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    this.#admission.recordCompletion(this.#class, bytes, nowMs - startMs, nowMs);
    this.#add(kind, nowMs - startMs);
  }

  #add(kind: Kind | 'error', tookMs: number): void {
    this.counts[kind] += 1;
    this.latency.add(tookMs);
  }
}
