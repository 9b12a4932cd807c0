// Runs background work such as flushing, one step at a time, while work remains. A failed step
// loses no data, so it is retried: every second if space or descriptors are short, and with
// exponential backoff after other failures, because frequent retries do not help a failing disk.

import { hasCode, messageOf } from '../../base/errors.ts';
import type { Host, Timer } from '../../base/host/host.ts';
import { type DiskFault, faultOf } from './disk-fault.ts';
import { engineClosed } from './storage-errors.ts';

const RETRY_MS = 1_000;
const RETRY_MS_MAX = 60_000;
/** Number of consecutive failed steps after which a disk fault is reported. */
const FAILURES_OF_FAULT = 2;

export class BackgroundLoop {
  readonly #host: Pick<Host, 'clock' | 'log'>;
  readonly #name: string;
  readonly #step: () => Promise<boolean>;
  #running: Promise<void> | undefined;
  #isPoked = false;
  #isStopped = false;
  /** The cause of the last step's failure; undefined after a success. */
  #lastFault: DiskFault | undefined;
  #failures = 0;
  #consecutiveFailures = 0;
  /** The pause after the next failure, unless disk space or file descriptors have run out. */
  #backoffMs = RETRY_MS;
  #sleeping: { readonly timer: Timer; readonly wake: () => void } | undefined;

  /**
   * The `step` callback resolves with true if more work may remain. After false, the loop is idle
   * until poke().
   */
  constructor(host: Pick<Host, 'clock' | 'log'>, name: string, step: () => Promise<boolean>) {
    this.#host = host;
    this.#name = name;
    this.#step = step;
  }

  /** Whether the last step failed because the disk was full. */
  get isDiskFull(): boolean {
    return this.#lastFault === 'full';
  }

  /** The fault that keeps the steps from succeeding, if any. */
  get fault(): DiskFault | undefined {
    return this.#consecutiveFailures >= FAILURES_OF_FAULT ? this.#lastFault : undefined;
  }

  get failures(): number {
    return this.#failures;
  }

  /** Signals that there may be work, and starts the loop if it is idle. */
  poke(): void {
    this.#isPoked = true;
    if (!this.#isStopped) this.#running ??= this.#run();
  }

  /** Throws CLOSED if the loop was stopped. Long steps call this periodically. */
  readonly throwIfStopped = (): void => {
    if (this.#isStopped) throw engineClosed();
  };

  /** Retries a failed step at once, and forgets its failures, because their cause has ended. */
  retryNow(): void {
    if (this.#consecutiveFailures === 0) return;
    this.#consecutiveFailures = 0;
    this.#backoffMs = RETRY_MS;
    this.wake();
  }

  wake(): void {
    this.#sleeping?.timer.cancel();
    this.#sleeping?.wake();
  }

  /** Sleeps for `ms`, or until the loop is stopped or wake() is called. */
  async sleep(ms: number): Promise<void> {
    if (this.#isStopped) return;
    await new Promise<void>((wake) => {
      this.#sleeping = { timer: this.#host.clock.after(ms, wake), wake };
    });
    this.#sleeping = undefined;
  }

  /** Stops the loop. Resolves when the running step has finished; no further step starts. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.wake();
    await this.#running;
  }

  async #run(): Promise<void> {
    // Yield first so that no step runs inside poke(), whose caller may be in the middle of a write.
    await Promise.resolve();
    while (this.#isPoked) {
      this.#isPoked = false;
      while (!this.#isStopped && (await this.#attempt()));
    }
    this.#running = undefined;
  }

  async #attempt(): Promise<boolean> {
    try {
      const hasMore = await this.#step();
      this.#recordSuccess();
      return hasMore;
    } catch (error) {
      // A retry cannot succeed before the engine is opened again.
      if (hasCode(error, 'CLOSED') || hasCode(error, 'LOG_POISONED')) return false;
      await this.#handleFailure(error);
      return true;
    }
  }

  #recordSuccess(): void {
    if (this.isDiskFull) this.#host.log.info('disk-full-healed', { work: this.#name });
    this.#lastFault = undefined;
    this.#backoffMs = RETRY_MS;
    this.#consecutiveFailures = 0;
  }

  async #handleFailure(error: unknown): Promise<void> {
    this.#failures += 1;
    this.#consecutiveFailures += 1;
    const fault = faultOf(error);
    const isFull = fault === 'full';
    const isShortage = isFull || fault === 'no-descriptors';
    if (!isShortage || fault !== this.#lastFault) {
      const fields = {
        work: this.#name,
        failures: this.#consecutiveFailures,
        why: messageOf(error),
      };
      this.#host.log.error(isFull ? 'disk-full' : 'background-work-failed', fields);
    }
    this.#lastFault = fault;
    const pauseMs = isShortage ? RETRY_MS : this.#backoffMs;
    if (!isShortage) this.#backoffMs = Math.min(RETRY_MS_MAX, 2 * pauseMs);
    await this.sleep(pauseMs);
  }
}
