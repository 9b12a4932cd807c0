// Throttles password guessing. After several failed logins from an address, further passwords from
// that address are checked one at a time, with pauses between them. Other addresses are not
// delayed, and neither are clients whose password has matched before (passwords.ts).

const FREE_FAILURES = 5;
const PAUSE_MS_MIN = 100;
const PAUSE_MS_MAX = 2_000;
/** Maximum wait for a password check. A client would have given up after a longer wait. */
const WAIT_MS_MAX = 8_000;
/** An address is forgotten after this long without a failed login. */
const FORGET_MS = 60_000;
/** Maximum number of tracked addresses. Beyond it, the oldest address is evicted. */
const ADDRESSES_MAX = 10_000;

interface Failures {
  count: number;
  latestMs: number;
  /** The earliest time at which the next password from this address may be checked. */
  nextMs: number;
}

export class FailedLogins {
  readonly #byAddress = new Map<string, Failures>();

  /**
   * Reserves the next password check for this address and returns how long to wait for it. Returns
   * undefined if too many checks are already queued.
   */
  reserveCheck(address: string, nowMs: number): number | undefined {
    const failures = this.#recentFailures(address, nowMs);
    if (failures === undefined || failures.count < FREE_FAILURES) return 0;
    const waitMs = Math.max(0, failures.nextMs - nowMs);
    if (waitMs > WAIT_MS_MAX) return undefined;
    const pauseMs = PAUSE_MS_MIN * 2 ** (failures.count - FREE_FAILURES);
    failures.nextMs = nowMs + waitMs + Math.min(PAUSE_MS_MAX, pauseMs);
    return waitMs;
  }

  /** Records a failed login and returns the number of failures from this address. */
  add(address: string, nowMs: number): number {
    const failures = this.#recentFailures(address, nowMs) ?? { count: 0, latestMs: 0, nextMs: 0 };
    failures.count += 1;
    failures.latestMs = nowMs;
    // Reinserting the entry keeps the map ordered by most recent failure.
    this.#byAddress.delete(address);
    this.#byAddress.set(address, failures);
    const [oldest] = this.#byAddress.keys();
    if (this.#byAddress.size > ADDRESSES_MAX) this.#byAddress.delete(oldest as string);
    return failures.count;
  }

  #recentFailures(address: string, nowMs: number): Failures | undefined {
    const failures = this.#byAddress.get(address);
    return failures !== undefined && nowMs - failures.latestMs <= FORGET_MS ? failures : undefined;
  }
}
