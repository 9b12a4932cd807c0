// Detects a forwarded write that was delayed in transit, or here while this process was paused. Its
// client was told long ago that it failed, and applying it would overwrite newer writes.
//
// The sender states the time by the monotonic clock of this node, which it has read before
// (replication/quorum/leader-clocks.ts), so a step of a wall clock is never taken for delay.

import type { Clock } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { CapabilitySet } from '../../protocol/capabilities.ts';
import type { Reply, Request, Sent } from '../../protocol/messages.ts';
import type { ClusterMap } from '../cluster-map.ts';

/** After a restart, the clock that other nodes read differs by a random multiple of this step. */
const CLOCK_STEP_MS = 100_000;

export interface LateWritesDependencies {
  readonly map: Pick<ClusterMap, 'topology'>;
  readonly clock: Clock;
  /** The request timeout in milliseconds, after which the sender of a write has given up. */
  readonly requestMs: number;
}

export interface Arrival {
  /** The age of the write. Meaningless if its sender read the clock before this node restarted. */
  readonly lateMs: number;
  /** The rejection to send if the write must not run. */
  readonly refusal?: Reply;
}

export class LateWrites {
  readonly #dependencies: LateWritesDependencies;
  readonly #clockStartMs: number;
  readonly #lags = new LagMeter();

  /** `startNumber` is a random 32-bit number, generated at each start of the node. */
  constructor(dependencies: LateWritesDependencies, startNumber: number) {
    this.#dependencies = dependencies;
    this.#clockStartMs = (1 + startNumber) * CLOCK_STEP_MS;
  }

  /** Returns the clock value that other nodes read. */
  clockMs(): number {
    return this.#clockStartMs + this.#dependencies.clock.monotonicMs();
  }

  /** Records the wall clock in a gossip digest that has just arrived. */
  recordDigest(member: MemberIndex, sentMs: number): void {
    this.#lags.record(member, sentMs, this.#dependencies.clock.monotonicMs());
  }

  /** Decides whether a write that has just arrived from `member` may still run. */
  judge(member: MemberIndex, write: Extract<Request, Sent>, sender: CapabilitySet): Arrival {
    const { clock, map, requestMs } = this.#dependencies;
    const keyspace = map.topology.keyspaces.find(({ number }) => number === write.keyspace);
    const isLinearizable = keyspace?.isLinearizable === true;
    const usesOurClock = isLinearizable || sender.has('receiver-clock');
    const lateMs = usesOurClock
      ? this.clockMs() - write.sentMs
      : this.#lags.lateMs(member, write.sentMs, clock.monotonicMs());
    if (lateMs >= 0 && lateMs <= requestMs) return { lateMs };
    if (sender.has('receiver-clock')) {
      return { lateMs, refusal: { kind: 'clock', ms: Math.floor(this.clockMs()) } };
    }
    const late = `the write arrived ${Math.round(lateMs)} ms late, after its sender had given up`;
    const isSure = lateMs >= 0 && lateMs < CLOCK_STEP_MS;
    const why = isSure
      ? late
      : "its sender had given up, or used this node's clock from before a restart";
    // OVERLOADED keeps the sender from asking another primary to decide a conditional write. In a
    // linearizable keyspace, leader terms prevent a second decision, so the sender may retry.
    const code = isLinearizable ? 'NOT_ENOUGH_REPLICAS' : 'OVERLOADED';
    return { lateMs, refusal: { kind: 'refused', code, why, fix: 'Send it again.' } };
  }
}

/** Length of a measurement window. Clocks drift and are adjusted, so only two windows count. */
const WINDOW_MS = 10_000;

interface Lags {
  windowStartMs: number;
  /**
   * Smallest difference between this node's clock and the sender's clock, in the current and the
   * previous measurement window.
   */
  minLag: number;
  previousMinLag: number;
}

/**
 * Measures the delay of a message from release 967a4e78, which carries the wall clock of its
 * sender. The difference between two clocks is the same for all messages of a sender. The fastest
 * recent message therefore gives the best estimate of it, and any excess over that is delay (as for
 * one-way delays in LEDBAT, RFC 6817). When that wall clock steps back, the sender's messages seem
 * late for up to two windows.
 */
export class LagMeter {
  readonly #lags = new Map<number, Lags>();

  /** Records a message, sent at `sentMs` by the sender's clock and received at `nowMs` by ours. */
  record(sender: number, sentMs: number, nowMs: number): void {
    const lag = nowMs - sentMs;
    const known = this.#lags.get(sender);
    if (known === undefined) {
      this.#lags.set(sender, { windowStartMs: nowMs, minLag: lag, previousMinLag: lag });
    } else if (nowMs - known.windowStartMs > WINDOW_MS) {
      known.previousMinLag = known.minLag;
      known.minLag = lag;
      known.windowStartMs = nowMs;
    } else {
      known.minLag = Math.min(known.minLag, lag);
    }
  }

  /**
   * Returns the delay beyond that of the fastest recent message, in ms; 0 for an unknown sender.
   */
  lateMs(sender: number, sentMs: number, nowMs: number): number {
    const known = this.#lags.get(sender);
    if (known === undefined) return 0;
    return Math.max(0, nowMs - sentMs - Math.min(known.minLag, known.previousMinLag));
  }
}
