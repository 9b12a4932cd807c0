// Estimates the monotonic clocks of the leaders. A forwarded write carries the time, on the
// leader's clock, at which its client began to wait. The leader therefore knows how much time is
// left, regardless of wall clocks and network delay. It must not begin a write whose client has
// already been told that the outcome is unknown.
//
//   this node    sends ────────────────────── receives ───────── a client begins
//   the leader              its clock reads T         at least T + the time since
//
// A write therefore never seems younger than it is. It seems older by the transit time of the clock
// response, and by the drift that the clocks may have had since. That allowance grows quickly, so a
// write after an idle period first waits for a new reading. For a distant member that would be a
// long wait, so its clock is read in the background for some minutes after a write.

import { lengthenByDrift, shortenByDrift } from '../../base/host/clock-drift.ts';
import type { Clock } from '../../base/host/host.ts';
import type { MemberIndex } from './addressing.ts';
import { LATE_WRITE_REFUSAL } from './late-write.ts';
import type { Request } from './messages/messages.ts';
import type { RequestSender } from './peers.ts';
import { type CallOptions, callPeer, type PeerResponse } from './peers.ts';

/** An older reading would make a write seem more than 0.4 s older than it is. */
const USABLE_MS = 2_400;
/**
 * A clock that is in use is read again after this many milliseconds, minus LATENCY_FACTOR times the
 * round-trip time of the last reading.
 */
const READ_AGAIN_MS = 1_500;
const LATENCY_FACTOR = 15;
/** With this round-trip time, a member's clock is kept current for this long after a write. */
const DISTANT = { roundTripMs: 10, keptMs: 600_000 };

interface ClocksContext {
  readonly clock: Clock;
  readonly peers: RequestSender;
  readonly requestMs: number;
}

interface Reading {
  readonly theirMs: number;
  /** The local clock at the time of the reading, or at most `tookMs` later. */
  readonly ownMs: number;
  readonly tookMs: number;
}

export class LeaderClocks {
  readonly #context: ClocksContext;
  readonly #readings = new Map<MemberIndex, Reading>();
  readonly #pendingReads = new Map<MemberIndex, Promise<void>>();
  /** The monotonic time of the last write to each member whose clock is kept current. */
  readonly #keptSinceMs = new Map<MemberIndex, number>();

  constructor(context: ClocksContext) {
    this.#context = context;
  }

  /** Returns whether the member's clock has been read, and requests a reading if one is due. */
  prepare(member: MemberIndex): boolean {
    const known = this.#readings.get(member);
    const nowMs = this.#context.clock.monotonicMs();
    if (known === undefined || isDue(known, nowMs)) void this.#read(member);
    return known !== undefined;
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
      let reading = this.#findUsable(member, begunMs);
      if (reading === undefined) {
        await this.#read(member, options?.onUnanswered);
        reading = this.#findUsable(member, begunMs);
      }
      if (reading === undefined) return { kind: 'lost', wasSent: false };
      const sentMs = Math.floor(extrapolate(reading, begunMs));
      const requestedMs = clock.monotonicMs();
      if (isDue(reading, requestedMs)) void this.#read(member);
      if (reading.tookMs >= DISTANT.roundTripMs) this.#keepCurrent(member, requestedMs);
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

  #findUsable(member: MemberIndex, atMs: number): Reading | undefined {
    const known = this.#readings.get(member);
    return known !== undefined && atMs - known.ownMs <= USABLE_MS ? known : undefined;
  }

  #keepCurrent(member: MemberIndex, nowMs: number): void {
    const isKept = this.#keptSinceMs.has(member);
    this.#keptSinceMs.set(member, nowMs);
    if (!isKept) this.#readLater(member);
  }

  /** Goes on until the member is unused or near, or has missed its readings. */
  #readLater(member: MemberIndex): void {
    const { clock } = this.#context;
    clock.after(READ_AGAIN_MS, () => {
      const nowMs = clock.monotonicMs();
      const roundTripMs = this.#findUsable(member, nowMs - READ_AGAIN_MS)?.tookMs ?? 0;
      const idleMs = nowMs - (this.#keptSinceMs.get(member) as number);
      if (roundTripMs < DISTANT.roundTripMs || idleMs > DISTANT.keptMs) {
        this.#keptSinceMs.delete(member);
        return;
      }
      void this.#read(member);
      this.#readLater(member);
    });
  }

  #read(member: MemberIndex, onUnanswered?: () => void): Promise<void> {
    return this.#pendingReads.getOrInsertComputed(member, () =>
      this.#requestReading(member, onUnanswered).finally(() => this.#pendingReads.delete(member)),
    );
  }

  async #requestReading(member: MemberIndex, onUnanswered?: () => void): Promise<void> {
    const { clock, peers, requestMs } = this.#context;
    const requestedMs = clock.monotonicMs();
    const request = { kind: 'read-clock' } as const;
    const options = { endsOnSilence: true, onUnanswered };
    const response = await callPeer(peers, member, request, requestMs, options);
    if (response.kind !== 'clock') return;
    const ownMs = clock.monotonicMs();
    const known = this.#findUsable(member, ownMs);
    // Both estimates are lower bounds, so the later estimate is more accurate.
    if (known !== undefined && extrapolate(known, ownMs) > response.ms) return;
    this.#readings.set(member, { theirMs: response.ms, ownMs, tookMs: ownMs - requestedMs });
  }
}

/** Converts a local time to the member's clock, erring on the early side. */
function extrapolate({ ownMs, theirMs }: Reading, atMs: number): number {
  const sinceMs = atMs - ownMs;
  return theirMs + (sinceMs < 0 ? lengthenByDrift(sinceMs) : shortenByDrift(sinceMs));
}

function isDue({ ownMs, tookMs }: Reading, nowMs: number): boolean {
  return nowMs - ownMs + LATENCY_FACTOR * tookMs > READ_AGAIN_MS;
}
