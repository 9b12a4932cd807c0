// Estimates the monotonic clocks of slot leaders. A forwarded write carries the time, on the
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
import { type Answer, answerOf } from '../../protocol/cluster-view.ts';
import type { Refused, Request } from '../../protocol/messages.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Upper bound on the relative drift rate of two clocks. */
const DRIFT = 500e-6;
/**
 * While a clock is in use it is read again after this time, in milliseconds, and sooner by so many
 * times what the answer took.
 */
const READ_AGAIN_MS = 10_000;
const SOONER = 100;

/**
 * The message with which release 967a4e78 rejects a late write. That rejection has no error code of
 * its own.
 */
const LATE_IN_PREVIOUS_RELEASE = /its sender had given up/;

const TOO_LATE: Refused = {
  kind: 'refused',
  code: 'OVERLOADED',
  why: 'the node that coordinates the key received the write too late to run it',
  fix: 'Send it again.',
};

interface Reading {
  readonly theirMs: number;
  /** The local clock at the time of the reading, or at most `tookMs` later. */
  readonly ownMs: number;
  readonly tookMs: number;
}

export class LeaderClocks {
  readonly #context: Pick<ReplicationContext, 'clock' | 'peers' | 'requestMs'>;
  readonly #readings = new Map<MemberIndex, Reading>();
  readonly #asking = new Map<MemberIndex, Promise<void>>();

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
    return known && Math.floor(after(known, ownMs));
  }

  /** Like at(), but waits for the reading. Returns undefined if the member does not respond. */
  async whenKnown(member: MemberIndex, ownMs: number): Promise<number | undefined> {
    if (!this.#readings.has(member)) await this.#read(member);
    return this.at(member, ownMs);
  }

  /**
   * Forwards a write in a keyspace that is not linearizable. `build` receives the value for
   * `sentMs`. A write that arrives too late is rejected with OVERLOADED. The promise never rejects.
   */
  async forward(
    member: MemberIndex,
    build: (sentMs: number) => Request,
    budgetMs: number,
  ): Promise<Answer> {
    const { clock, peers } = this.#context;
    const begunMs = clock.monotonicMs();
    // The first attempt may use a reading from before a restart of the member.
    for (let attempt = 0; attempt < 2; attempt++) {
      if (!this.#readings.has(member) && peers.supports(member, 'receiver-clock') !== false) {
        await this.#read(member);
      }
      const usesWallClock = peers.supports(member, 'receiver-clock') === false;
      if (!usesWallClock && !this.#readings.has(member)) return { kind: 'lost', wasSent: false };
      const sentMs = usesWallClock ? clock.wallMs() : (this.at(member, begunMs) as number);
      const askedMs = clock.monotonicMs();
      const leftMs = begunMs + budgetMs - askedMs;
      if (leftMs <= 0) break;
      const answer = await answerOf(peers, member, build(sentMs), leftMs);
      if (answer.kind === 'refused' && LATE_IN_PREVIOUS_RELEASE.test(answer.why)) break;
      if (answer.kind !== 'clock') return answer;
      const ownMs = clock.monotonicMs();
      this.#readings.set(member, { theirMs: answer.ms, ownMs, tookMs: ownMs - askedMs });
    }
    return TOO_LATE;
  }

  /**
   * Discards the member's reading. Call this when the member rejects a write, because a restart may
   * have changed its clock.
   */
  forget(member: MemberIndex): void {
    this.#readings.delete(member);
  }

  #read(member: MemberIndex): Promise<void> {
    const asking = this.#asking.get(member);
    if (asking !== undefined) return asking;
    const reading = this.#ask(member).finally(() => this.#asking.delete(member));
    this.#asking.set(member, reading);
    return reading;
  }

  async #ask(member: MemberIndex): Promise<void> {
    const { clock, peers, requestMs } = this.#context;
    const askedMs = clock.monotonicMs();
    const answer = await answerOf(peers, member, { kind: 'read-clock' }, requestMs);
    if (answer.kind !== 'clock') return;
    const ownMs = clock.monotonicMs();
    const known = this.#readings.get(member);
    // Both estimates are lower bounds, so the later estimate is more accurate.
    if (known !== undefined && after(known, ownMs) > answer.ms) return;
    this.#readings.set(member, { theirMs: answer.ms, ownMs, tookMs: ownMs - askedMs });
  }
}

function after({ ownMs, theirMs }: Reading, nowMs: number): number {
  return theirMs + (nowMs - ownMs) - DRIFT * Math.abs(nowMs - ownMs);
}

function isOld({ ownMs, tookMs }: Reading, nowMs: number): boolean {
  return nowMs - ownMs + SOONER * tookMs > READ_AGAIN_MS;
}
