// This node's promise that no client learns of a write which the leaseholder lacks
// (register/lease-rules.ts). Writes bypass the leaseholder only after end().
//
//   running ──► revoked ──► ended      The leaseholder has confirmed the end, or the time is up.
//      └──────────────────────┘        The leaseholder has released the lease.
//
// A grant that is not renewed in time is revoked too, because the leaseholder's clocks may stand
// still.

import type { Clock, Timer } from '../../../../base/host/host.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import { HONORED_MS, NOTICE_MS, PATIENCE_MS } from '../../register/lease-rules.ts';

/** How long the leaseholder and the other grantor have taken to store the same write. */
export interface StoreTimes {
  /** The monotonic time at which the write began to wait for the leaseholder. */
  readonly sinceMs: number;
  readonly leaseholderMs: number;
  readonly otherMs: number;
}

export interface GrantOptions {
  readonly leaseholder: MemberIndex;
  /** The leaseholder's number for the lease. */
  readonly id: number;
  /** Asks the leaseholder to stop. It must not call end() synchronously. */
  requestEnd(): void;
  /** Called before the waiting writes continue. */
  onEnd(): void;
  onStored(times: StoreTimes): void;
}

export class Grant {
  readonly leaseholder: MemberIndex;
  readonly id: number;
  /** Whether a local copy may have a write that the leaseholder will not get in time. */
  isWithholding = false;
  readonly #clock: Clock;
  readonly #options: GrantOptions;
  /** The functions that continue the waiting writes, with the monotonic start of each wait. */
  readonly #waiting = new Map<() => void, number>();
  readonly #ending = Promise.withResolvers<void>();
  #state: 'running' | 'revoked' | 'ended' = 'running';
  #untilMs: number;
  #timer: Timer;

  constructor(clock: Clock, options: GrantOptions) {
    this.leaseholder = options.leaseholder;
    this.id = options.id;
    this.#clock = clock;
    this.#options = options;
    this.#untilMs = clock.monotonicMs() + HONORED_MS;
    this.#timer = clock.after(HONORED_MS - NOTICE_MS, this.#expire);
  }

  get isRunning(): boolean {
    return this.#state === 'running';
  }

  get ended(): Promise<void> {
    return this.#ending.promise;
  }

  /** For how long the oldest waiting write has waited for the leaseholder. */
  get waitedMs(): number {
    const [sinceMs] = this.#waiting.values();
    return sinceMs === undefined ? 0 : this.#clock.monotonicMs() - sinceMs;
  }

  get isLeaseholderLate(): boolean {
    return this.waitedMs >= PATIENCE_MS;
  }

  /** Returns whether the grant was extended. */
  tryRenew(): boolean {
    if (!this.isRunning || this.isLeaseholderLate) return false;
    this.#untilMs = this.#clock.monotonicMs() + HONORED_MS;
    return true;
  }

  /**
   * Registers a write that waits for the leaseholder, and returns the monotonic time. `resume` is
   * called if the grant ends first.
   */
  addWaiter(resume: () => void): number {
    const nowMs = this.#clock.monotonicMs();
    this.#waiting.set(resume, nowMs);
    return nowMs;
  }

  noteStored(times: StoreTimes): void {
    this.#options.onStored(times);
  }

  removeWaiter(resume: () => void): void {
    this.#waiting.delete(resume);
  }

  /** Ends the grant as soon as possible. */
  revoke(): void {
    if (!this.isRunning) return;
    this.#state = 'revoked';
    this.#untilMs = Math.max(this.#untilMs, this.#clock.monotonicMs() + NOTICE_MS);
    this.#options.requestEnd();
  }

  /** Revokes the grant, and lets no client see a copy of the group until it has ended. */
  withhold(): void {
    this.isWithholding = true;
    this.revoke();
  }

  /** Call this only when the leaseholder has stopped using the lease. */
  end(): void {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    this.#timer.cancel();
    this.#options.onEnd();
    this.#ending.resolve();
    for (const resume of this.#waiting.keys()) resume();
    this.#waiting.clear();
  }

  readonly #expire = (): void => {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#untilMs - NOTICE_MS) this.revoke();
    const leftMs = this.#untilMs - (this.isRunning ? NOTICE_MS : 0) - nowMs;
    if (leftMs > 0) this.#timer = this.#clock.after(leftMs, this.#expire);
    else this.end();
  };
}
