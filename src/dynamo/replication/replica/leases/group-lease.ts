// What this node knows about the lease of one replica group in one topology: the requests that it
// gets, and the lease that it holds or has granted. It never does both at once.

import type { GroupId } from '../../../protocol/group-id.ts';
import type { Grant } from './grant.ts';
import type { HeldLease } from './held-lease.ts';

/**
 * This many round trips for confirmations within this time make a node ask for the lease. From that
 * rate on, they cost more frames than the renewals.
 */
const DEMAND = { roundTrips: 12, withinMs: 400 };
/** The time in which the weight of past requests falls to 1/e. */
const RATE_MEMORY_MS = 250;

/** An exponentially weighted rate. Counting a request reads no clock. */
export class RequestRate {
  /** The requests since the last call of measure(). */
  count = 0;
  #perSecond = 0;
  #measuredMs: number;

  constructor(nowMs: number) {
    this.#measuredMs = nowMs;
  }

  /** Returns the requests in a second. */
  measure(nowMs: number): number {
    const elapsedMs = nowMs - this.#measuredMs;
    if (elapsedMs < 1) return this.#perSecond;
    const weight = 1 - Math.exp(-elapsedMs / RATE_MEMORY_MS);
    this.#perSecond += weight * ((1_000 * this.count) / elapsedMs - this.#perSecond);
    this.#measuredMs = nowMs;
    this.count = 0;
    return this.#perSecond;
  }
}

export class GroupLease {
  readonly id: GroupId;
  readonly epoch: number;
  readonly reads: RequestRate;
  readonly puts: RequestRate;
  held: HeldLease | undefined;
  grant: Grant | undefined;
  /** The monotonic times before which this node asks for no lease, and grants no lease. */
  asksFromMs = Number.NEGATIVE_INFINITY;
  grantsFromMs = Number.NEGATIVE_INFINITY;
  #roundTrips = 0;
  #countedSinceMs: number;

  constructor(id: GroupId, { epoch, nowMs }: { readonly epoch: number; readonly nowMs: number }) {
    this.id = id;
    this.epoch = epoch;
    this.reads = new RequestRate(nowMs);
    this.puts = new RequestRate(nowMs);
    this.#countedSinceMs = nowMs;
  }

  /** Counts a round trip that confirms reads. Returns whether it is time to ask for the lease. */
  countRoundTrip(nowMs: number): boolean {
    if (this.held !== undefined) return false;
    if (nowMs - this.#countedSinceMs > DEMAND.withinMs) {
      this.#countedSinceMs = nowMs;
      this.#roundTrips = 0;
      this.reads.measure(nowMs);
    }
    this.#roundTrips += 1;
    if (this.#roundTrips < DEMAND.roundTrips) return false;
    return this.grant === undefined && nowMs >= this.asksFromMs;
  }
}
