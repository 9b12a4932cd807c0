// This node's promise that no client learns of a write which the holder of a lease lacks
// (register/lease-rules.ts). Writes bypass the holder only after end(), so a grant that has not
// ended may be renewed however late the request is.
//
//   running ──► revoked ──► ended      The holder has confirmed the end, or the time is up.
//      └──────────────────────┘

import type { Clock, Timer } from '../../../../base/host/host.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import { HONORED_MS, PATIENCE_MS } from '../../register/lease-rules.ts';

export interface GrantOptions {
  readonly holder: MemberIndex;
  /** The holder's number for the lease. */
  readonly id: number;
  /** Asks the holder to stop. It must not call end() synchronously. */
  requestEnd(): void;
  /** Called before the waiting writes continue. */
  onEnd(): void;
}

export class Grant {
  readonly holder: MemberIndex;
  readonly id: number;
  /** Whether a local copy may have a write that the holder will not get in time. */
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
    this.holder = options.holder;
    this.id = options.id;
    this.#clock = clock;
    this.#options = options;
    this.#untilMs = clock.monotonicMs() + HONORED_MS;
    this.#timer = clock.after(HONORED_MS, this.#expire);
  }

  get isRunning(): boolean {
    return this.#state === 'running';
  }

  get ended(): Promise<void> {
    return this.#ending.promise;
  }

  /** Whether a write has waited too long for the holder. */
  get isHolderLate(): boolean {
    const [sinceMs] = this.#waiting.values();
    return sinceMs !== undefined && this.#clock.monotonicMs() - sinceMs >= PATIENCE_MS;
  }

  /** Returns whether the grant was extended. */
  tryRenew(): boolean {
    if (!this.isRunning || this.isHolderLate) return false;
    this.#untilMs = this.#clock.monotonicMs() + HONORED_MS;
    return true;
  }

  /** Registers a write that waits for the holder. `resume` is called if the grant ends first. */
  addWaiter(resume: () => void): void {
    this.#waiting.set(resume, this.#clock.monotonicMs());
  }

  removeWaiter(resume: () => void): void {
    this.#waiting.delete(resume);
  }

  /** Ends the grant as soon as possible. */
  revoke(): void {
    if (!this.isRunning) return;
    this.#state = 'revoked';
    this.#options.requestEnd();
  }

  /** Revokes the grant, and lets no client see a copy of the group until it has ended. */
  withhold(): void {
    this.isWithholding = true;
    this.revoke();
  }

  /** Call this only when the holder has stopped using the lease. */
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
    const leftMs = this.#untilMs - this.#clock.monotonicMs();
    if (leftMs > 0) this.#timer = this.#clock.after(leftMs, this.#expire);
    else this.end();
  };
}
