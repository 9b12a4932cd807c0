// Runs background work such as flushing, one step at a time, while work remains. A failed step
// loses no data, so it is retried: every second if the disk is full, and with exponential backoff
// after other failures, because frequent retries do not help a failing disk.

import { hasCode, messageOf } from '../base/errors.ts';
import type { Host, Timer } from '../host/host.ts';
import { engineClosed } from './storage-errors.ts';

const RETRY_DISK_FULL_MS = 1_000;
const RETRY_MS_MAX = 60_000;

export class BackgroundLoop {
  readonly #host: Pick<Host, 'clock' | 'log'>;
  readonly #name: string;
  readonly #step: () => Promise<boolean>;
  #running: Promise<void> | undefined;
  #isPoked = false;
  #isStopped = false;
  #isDiskFull = false;
  #failures = 0;
  #consecutiveFailures = 0;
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
    return this.#isDiskFull;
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
    if (this.#isDiskFull) this.#host.log.info('disk-full-healed', { work: this.#name });
    this.#isDiskFull = false;
    this.#consecutiveFailures = 0;
  }

  async #handleFailure(error: unknown): Promise<void> {
    this.#failures += 1;
    this.#consecutiveFailures += 1;
    const isFull = hasCode(error, 'DISK_FULL');
    if (!isFull || !this.#isDiskFull) {
      const fields = {
        work: this.#name,
        failures: this.#consecutiveFailures,
        why: messageOf(error),
      };
      this.#host.log.error(isFull ? 'disk-full' : 'background-work-failed', fields);
    }
    this.#isDiskFull = isFull;
    const doubled = RETRY_DISK_FULL_MS * 2 ** (this.#consecutiveFailures - 1);
    await this.sleep(isFull ? RETRY_DISK_FULL_MS : Math.min(RETRY_MS_MAX, doubled));
  }
}
