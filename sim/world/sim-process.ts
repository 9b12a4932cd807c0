// One process run of a simulated node, from boot to crash. Every timer, frame and disk operation
// reaches the node through this class, so that
//
// - nothing reaches the node after a crash: callbacks do not run, and promises stay pending;
// - everything waits while the node is paused (as by SIGSTOP or a long garbage collection), and
//   arrives in order when it resumes, although time has passed.

import { KvorumError } from '../../src/base/errors.ts';
import type { Timer } from '../../src/base/host/host.ts';
import type { SimEvents } from './sim-events.ts';

/** Spacing between events that must stay in order: one microsecond, plus one for rounding. */
export const ORDERING_GAP_MS = 0.002;

const NEVER: Timer = { cancel() {} };

export class SimProcess {
  readonly node: string;
  readonly #events: SimEvents;
  #isAlive = true;
  /** Callbacks that are deferred while the node is paused; undefined if the node is not paused. */
  #held: (() => void)[] | undefined;

  constructor(node: string, events: SimEvents) {
    this.node = node;
    this.#events = events;
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  get isPaused(): boolean {
    return this.#held !== undefined;
  }

  get nowMs(): number {
    return this.#events.nowMs;
  }

  /** Calls `run` after `delayMs` of world time, unless the process has ended by then. */
  after(delayMs: number, label: string, run: () => void): Timer {
    if (!this.#isAlive) return NEVER;
    return this.#events.after(delayMs, `${this.node} ${label}`, () => this.deliver(run));
  }

  /** Calls `run` before any other event, unless the process has ended by then. */
  next(label: string, run: () => void): void {
    if (this.#isAlive) this.#events.next(`${this.node} ${label}`, () => this.deliver(run));
  }

  /**
   * Calls `act` after `delayMs`. The promise settles with its result or error, or stays pending if
   * the process ends first.
   */
  perform<T>(delayMs: number, label: string, act: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      this.after(delayMs, label, () => {
        try {
          resolve(act());
        } catch (error) {
          if (!(error instanceof KvorumError)) throw error;
          reject(error);
        }
      });
    });
  }

  /**
   * Calls `run` immediately, or on `resume()` if the node is paused. Does nothing after the process
   * has ended.
   */
  deliver(run: () => void): void {
    if (!this.#isAlive) return;
    if (this.#held !== undefined) this.#held.push(run);
    else run();
  }

  pause(): void {
    if (!this.#isAlive || this.#held !== undefined) return;
    this.#held = [];
    this.#events.note(`${this.node} pauses`);
  }

  resume(): void {
    const held = this.#held;
    if (held === undefined) return;
    this.#held = undefined;
    this.#events.note(`${this.node} goes on`);
    held.forEach((run, index) => {
      this.after(index * ORDERING_GAP_MS, 'goes on', run);
    });
  }

  end(): void {
    this.#isAlive = false;
    this.#held = undefined;
  }
}
