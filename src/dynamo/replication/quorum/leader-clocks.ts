// Estimates the monotonic clocks of the leaders. A forwarded write carries the time, on the
// leader's clock, at which its client began to wait. The leader therefore knows how much time is
// left, regardless of wall clocks and network delay. It must not begin a write whose client has
// already been told that the outcome is unknown.
//
//   this node    sends ────────────────────── receives ───────── a client begins
//   the leader              its clock reads T         at least T + the time since
//
// A write therefore never seems younger than it is, and seems older by at most the transit time of
// the clock response.

import type { MemberIndex } from '../../protocol/addressing.ts';
import { type CallOptions, callPeer, type PeerResponse } from '../../protocol/cluster-view.ts';
import { LATE_WRITE_REFUSAL } from '../../protocol/late-write.ts';
import type { Request } from '../../protocol/messages/messages.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Upper bound on the relative drift rate of two clocks. */
const DRIFT_RATE_MAX = 500e-6;
/**
 * A clock that is in use is read again after this many milliseconds, minus LATENCY_FACTOR times the
 * round-trip time of the last reading.
 */
const READ_AGAIN_MS = 10_000;
const LATENCY_FACTOR = 100;

interface Reading {
  readonly theirMs: number;
  /** The local clock at the time of the reading, or at most `tookMs` later. */
  readonly ownMs: number;
  readonly tookMs: number;
}

export class LeaderClocks {
  readonly #context: Pick<ReplicationContext, 'clock' | 'peers' | 'requestMs'>;
  readonly #readings = new Map<MemberIndex, Reading>();
  readonly #pendingReads = new Map<MemberIndex, Promise<void>>();

  constructor(context: Pick<ReplicationContext, 'clock' | 'peers' | 'requestMs'>) {
    this.#context = context;
  }

  /**
   * Converts the local time `ownMs` to the member's clock, erring on the early side. If that clock
   * is not known yet, requests a reading and returns undefined.
   */
  at(member: MemberIndex, ownMs: number): number | undefined {
    const known = this.#readings.get(member);
    const nowMs = this.#context.clock.monotonicMs();
    if (known === undefined || isOld(known, nowMs)) this.#read(member);
    return known && Math.floor(extrapolate(known, ownMs));
  }

  /**
   * Forwards a write. `build` receives the value for `sentMs`, and `options` are for callPeer().
   * A write that arrives too late is rejected with OVERLOADED. The promise never rejects.
   */
  async forward(
    member: MemberIndex,
    build: (sentMs: number) => Request,
    budgetMs: number,
    options?: CallOptions,
  ): Promise<PeerResponse> {
    const { clock, peers } = this.#context;
    const begunMs = clock.monotonicMs();
    // The first attempt may use a reading from before a restart of the member.
    for (let attempt = 0; attempt < 2; attempt++) {
      if (!this.#readings.has(member)) await this.#read(member, options?.onUnanswered);
      if (!this.#readings.has(member)) return { kind: 'lost', wasSent: false };
      const sentMs = this.at(member, begunMs) as number;
      const requestedMs = clock.monotonicMs();
      const leftMs = begunMs + budgetMs - requestedMs;
      if (leftMs <= 0) break;
      const response = await callPeer(peers, member, build(sentMs), leftMs, options);
      if (response.kind !== 'clock') return response;
      const ownMs = clock.monotonicMs();
      this.#readings.set(member, { theirMs: response.ms, ownMs, tookMs: ownMs - requestedMs });
    }
    return LATE_WRITE_REFUSAL;
  }

  /**
   * Discards the member's reading. Call this when the member rejects a write, because a restart may
   * have changed its clock.
   */
  forget(member: MemberIndex): void {
    this.#readings.delete(member);
  }

  /**
   * Reads the member's clock again. Call this when the member may have found a write too old: if
   * our monotonic clock has stood still or run slow, all our writes seem older than they are.
   */
  refresh(member: MemberIndex): void {
    void this.#read(member);
  }

  #read(member: MemberIndex, onUnanswered?: () => void): Promise<void> {
    const pending = this.#pendingReads.get(member);
    if (pending !== undefined) return pending;
    const reading = this.#requestReading(member, onUnanswered).finally(() =>
      this.#pendingReads.delete(member),
    );
    this.#pendingReads.set(member, reading);
    return reading;
  }

  async #requestReading(member: MemberIndex, onUnanswered?: () => void): Promise<void> {
    const { clock, peers, requestMs } = this.#context;
    const requestedMs = clock.monotonicMs();
    const request = { kind: 'read-clock' } as const;
    const options = { endsOnSilence: true, onUnanswered };
    const response = await callPeer(peers, member, request, requestMs, options);
    if (response.kind !== 'clock') return;
    const ownMs = clock.monotonicMs();
    const known = this.#readings.get(member);
    // Both estimates are lower bounds, so the later estimate is more accurate.
    if (known !== undefined && extrapolate(known, ownMs) > response.ms) return;
    this.#readings.set(member, { theirMs: response.ms, ownMs, tookMs: ownMs - requestedMs });
  }
}

function extrapolate({ ownMs, theirMs }: Reading, nowMs: number): number {
  return theirMs + (nowMs - ownMs) - DRIFT_RATE_MAX * Math.abs(nowMs - ownMs);
}

function isOld({ ownMs, tookMs }: Reading, nowMs: number): boolean {
  return nowMs - ownMs + LATENCY_FACTOR * tookMs > READ_AGAIN_MS;
}
