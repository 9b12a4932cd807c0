// Decides when a connection reads requests that it cannot execute yet.
//
// A server normally stops reading from a client that is ahead of it. That is a deadlock if the
// server waits for the client, and the client does nothing else until it has written its whole
// pipeline. So a connection that has waited for its client for a moment reads on, into a spool.
// A client that reads while it writes ends each wait quickly, and is slowed down by TCP as usual.
//
// Spooling the replies instead would need far more space: a request of 20 bytes may ask for 16 MiB.

import type { Clock, Timer } from '../../base/host/host.ts';
import { RequestSpool, type SpoolListener } from './request-spool.ts';
import type { SpoolSpace } from './spool-space.ts';

/** Reading ahead begins when the connection has waited for one whole interval. */
const CHECK_INTERVAL_MS = 25;
/** A client that has filled its spool has this much time to show that it reads after all. */
const FULL_MS_MAX = 1_000;

/** A connection. Its onFailure() is also called if the client exceeds the limits of the spool. */
export interface ReadAheadOwner extends SpoolListener {
  /** Whether execution has stopped for a reason that only a client can remove. */
  isWaitingForClient(): boolean;
}

export class ReadAhead {
  readonly spool: RequestSpool;
  readonly #clock: Clock;
  readonly #owner: ReadAheadOwner;
  #timer: Timer | undefined;
  /** The number of consecutive checks that have found the connection waiting. */
  #waitingChecks = 0;
  #fullMs = 0;

  constructor(space: SpoolSpace, clock: Clock, owner: ReadAheadOwner) {
    this.spool = new RequestSpool(space, owner);
    this.#clock = clock;
    this.#owner = owner;
  }

  /** Whether the connection was found waiting for its client since the last stop(). */
  get hasWaited(): boolean {
    return this.#waitingChecks > 0;
  }

  get isActive(): boolean {
    return this.#waitingChecks > 1;
  }

  /**
   * Returns whether a connection that needs no input should read nevertheless. After false,
   * onChange() of the owner is called when it should ask again.
   */
  shouldRead(): boolean {
    if (this.isActive && !this.spool.isFull) return true;
    this.#timer ??= this.#clock.after(CHECK_INTERVAL_MS, () => this.#check());
    return false;
  }

  /** Stops reading ahead, because the wait for the client has ended. */
  stop(): void {
    this.#waitingChecks = 0;
    this.#fullMs = 0;
  }

  close(): void {
    this.#timer?.cancel();
    this.spool.close();
  }

  #check(): void {
    this.#timer = undefined;
    if (this.#owner.isWaitingForClient()) this.#waitingChecks += 1;
    else this.stop();
    const limit = this.spool.reachedLimit;
    this.#fullMs = limit === undefined ? 0 : this.#fullMs + CHECK_INTERVAL_MS;
    if (limit === undefined || this.#fullMs < FULL_MS_MAX) {
      this.#owner.onChange();
      return;
    }
    this.spool.close();
    this.#owner.onFailure(limit);
  }
}
