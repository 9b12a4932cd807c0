// One process run of a simulated node, from boot to crash. Every timer, frame and disk operation
// reaches the node through this class, so that
//
// - nothing reaches the node after a crash: callbacks do not run, and promises stay pending;
// - everything waits while the node is paused (as by SIGSTOP or a long garbage collection), and
//   arrives in order when it resumes, although time has passed. After the pause of a virtual
//   machine, it arrives in the order of paused-input.ts.

import { KvorumError } from '../../src/base/errors.ts';
import type { Timer } from '../../src/base/host/host.ts';
import { PausedInput, type Tick } from './paused-input.ts';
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
  /** Defined while the virtual machine is paused. */
  pausedInput: PausedInput | undefined;
  /** The callbacks for the end of a tick of several events; undefined outside such a tick. */
  #tickEnd: (() => void)[] | undefined;
  /** The callbacks that wait for the end of the next such tick. */
  #nextTickEnd: (() => void)[] = [];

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

  /** A tick usually has one event, and ends after one microsecond. */
  atTickEnd(run: () => void): void {
    if (this.#tickEnd === undefined) this.after(0, 'turn end', run);
    else this.#tickEnd.push(run);
  }

  atNextTickEnd(run: () => void): void {
    if (this.#tickEnd === undefined) this.atTickEnd(() => this.atTickEnd(run));
    else this.#nextTickEnd.push(run);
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

  pauseVm(): void {
    this.pause();
    this.pausedInput ??= new PausedInput();
  }

  resume(): void {
    const held = this.#held;
    if (held === undefined) return;
    const ticks = this.pausedInput?.listTicks(held);
    this.#held = undefined;
    this.pausedInput = undefined;
    this.#events.note(`${this.node} goes on`);
    if (ticks !== undefined) this.#runTicks(ticks);
    else
      for (const [index, run] of held.entries())
        this.after(index * ORDERING_GAP_MS, 'goes on', run);
  }

  /** Runs the ticks before any other event. Each callback is an event, with its promise jobs. */
  #runTicks([tick, ...later]: readonly Tick[]): void {
    const due = this.#nextTickEnd.splice(0);
    if (tick === undefined) {
      this.#tickEnd = undefined;
      for (const run of due) this.atTickEnd(run);
      return;
    }
    const endTick = () => {
      const run = due.shift();
      if (run === undefined) return this.#runTicks(later);
      run();
      this.next('turn end', endTick);
    };
    this.#tickEnd = due;
    for (const run of tick) this.next('goes on', run);
    this.next('turn end', endTick);
  }

  end(): void {
    this.#isAlive = false;
    this.#held = undefined;
  }
}
