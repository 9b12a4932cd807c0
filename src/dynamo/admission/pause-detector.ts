// Notices that the process has been paused: by SIGSTOP, a frozen container or a long collection. It
// then finds old writes on its sockets and in its queues. Their clients may have timed out and
// written newer values through other nodes, which the old writes must not overwrite.
//
// A client that times out closes its connection. So after a pause the node first reads its sockets
// and starts no command; this is the _resumption_. The clients whose connections end meanwhile get
// a cutoff, by which protocol/write-guard.ts judges their writes.

import { type Clock, sleep } from '../../base/host/host.ts';
import { CLIENT_PATIENCE_MS, LONG_PAUSE_MS } from '../protocol/write-guard.ts';

/**
 * Until the next tick of an idle node is due, a request also shows that the process is running. A
 * later request does not, because the event loop may be too busy to read its sockets.
 */
const IDLE_TICK_MS = 500;

/**
 * A resumption takes several timers, between which the event loop reads its sockets however busy it
 * is. One round accepts a connection, the next reads its commands, and the third its end.
 */
const RESUMPTION_ROUNDS = 10;
const RESUMPTION_ROUND_MS = 4;

/** The first ticks are ignored, because a start on a busy machine can look like a pause. */
const STARTING_TICKS = 10;

/** After this many late ticks in a row, the node is slow rather than paused. */
const LATE_TICKS_MAX = 3;

export class PauseDetector {
  readonly #clock: Clock;
  #ticks = 0;
  #lateTicks = 0;
  #tickMs = 0;
  #gapMsMax = CLIENT_PATIENCE_MS;
  /** The monotonic times of the last sign of life, and of the end of the last pause. */
  #awakeMs = Number.POSITIVE_INFINITY;
  #wokeMs = Number.NEGATIVE_INFINITY;
  #resumption: Promise<void> | undefined;
  /** The last sign of life before the pause that has led to the resumption. */
  #pausedSinceMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Records that the process is running. A node with peers must call it at least twice a second.
   * The clients of a single node cannot write elsewhere, so it notices only long pauses. So does a
   * node whose ticks are always late, because it would otherwise do nothing but resume.
   */
  recordTick(nowMs: number, { hasPeers }: { readonly hasPeers: boolean }): void {
    this.#lateTicks = nowMs - this.#tickMs > CLIENT_PATIENCE_MS ? this.#lateTicks + 1 : 0;
    this.#tickMs = nowMs;
    this.#ticks += 1;
    if (this.#ticks <= STARTING_TICKS) return;
    this.#detectPause(nowMs);
    this.#awakeMs = nowMs;
    const isSlow = this.#lateTicks >= LATE_TICKS_MAX;
    this.#gapMsMax = hasPeers && !isSlow ? CLIENT_PATIENCE_MS : LONG_PAUSE_MS;
  }

  /** Defined until the node has learned which clients have left during a pause. */
  get resumption(): Promise<void> | undefined {
    this.#detectPause(this.#clock.monotonicMs());
    return this.#resumption;
  }

  /** How long ago the pause began, at most. Defined during the resumption. */
  get pausedMs(): number | undefined {
    return this.resumption && this.#clock.monotonicMs() - this.#pausedSinceMs;
  }

  /** Whether a pause has ended after this monotonic time. */
  hasPausedSince(sinceMs: number): boolean {
    this.#detectPause(this.#clock.monotonicMs());
    return sinceMs < this.#wokeMs;
  }

  /**
   * Records a pause if the process has not run for too long. Every query method calls this, because
   * sockets may be read before the first tick after a pause.
   */
  #detectPause(nowMs: number): void {
    const gapMs = nowMs - this.#awakeMs;
    if (gapMs > 0 && nowMs - this.#tickMs <= IDLE_TICK_MS) this.#awakeMs = nowMs;
    if (gapMs <= this.#gapMsMax) return;
    if (this.#resumption === undefined) this.#pausedSinceMs = nowMs - gapMs;
    this.#awakeMs = nowMs;
    this.#wokeMs = nowMs;
    this.#resumption ??= this.#readSockets();
  }

  async #readSockets(): Promise<void> {
    for (let round = 0; round < RESUMPTION_ROUNDS; round++) {
      await sleep(this.#clock, RESUMPTION_ROUND_MS);
    }
    this.#resumption = undefined;
  }
}
