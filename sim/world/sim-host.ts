// A simulated world: machines, one network and one virtual clock, all driven by one seed. The nodes
// run the real product code; only their hosts are simulated.
//
//   const world = new SimWorld(42);
//   const host = world.node('n1').boot();
//   await world.settle(startNode(host));    runs the world until the promise settles
//   await world.runFor(5_000);              runs it for five virtual seconds
//   world.node('n1').crash();
//
// The same seed and the same calls give the same run, event by event, which `traceHash()` verifies.
// The world advances only while a test runs it. Therefore await a node's promise only through
// `settle()`, or in code that itself runs inside `settle()`.

import { assert } from '../../src/base/assert.ts';
import type { MaybePromise } from '../../src/base/maybe-promise.ts';
import { SimEvents } from './sim-events.ts';
import { type LogLine, SimMachine } from './sim-machine.ts';
import { SimNetwork } from './sim-network.ts';
import { SimRandom } from './sim-random.ts';
import { SimTrace } from './sim-trace.ts';

export interface SimOptions {
  /** Number of recent events and log lines that are kept for reports. */
  readonly linesKept?: number;
  /** Called with every line that a node logs. */
  readonly hear?: (line: LogLine) => void;
}

/** Virtual time after which an unsettled promise counts as stuck. */
const SETTLE_MS_MAX = 600_000;
/** The virtual time between two checks of `pollUntil()`, which is one tick of gossip. */
const POLL_MS = 100;

export class SimWorld {
  readonly seed: number;
  /** RNG for the test itself, independent of the nodes' RNGs. */
  readonly random: SimRandom;
  readonly network: SimNetwork;
  readonly #rootRandom: SimRandom;
  readonly #trace: SimTrace;
  readonly #events: SimEvents;
  readonly #machines = new Map<string, SimMachine>();
  readonly #linesKept: number;
  readonly #onLogLine: SimOptions['hear'];
  #logLines: LogLine[] = [];
  #isRunning = false;

  constructor(seed: number, options: SimOptions = {}) {
    this.seed = seed;
    this.#linesKept = options.linesKept ?? 1000;
    this.#onLogLine = options.hear;
    this.#rootRandom = new SimRandom(seed);
    this.random = this.#rootRandom.fork('test');
    this.#trace = new SimTrace(this.#linesKept);
    this.#events = new SimEvents(this.#rootRandom.fork('events'), this.#trace);
    this.network = new SimNetwork(this.#events, this.#rootRandom.fork('network'));
  }

  get nowMs(): number {
    return this.#events.nowMs;
  }

  /**
   * Returns the machine with this name. The first call creates it, powered off and with an empty
   * disk.
   */
  node(name: string): SimMachine {
    let machine = this.#machines.get(name);
    if (machine === undefined) {
      machine = new SimMachine(name, {
        events: this.#events,
        network: this.network,
        random: this.#rootRandom.fork(`node ${name}`),
        log: (line) => this.#recordLogLine(line),
      });
      this.#machines.set(name, machine);
    }
    return machine;
  }

  nodes(): SimMachine[] {
    return [...this.#machines.values()];
  }

  /** Calls `run` after `ms` of virtual time. */
  after(ms: number, label: string, run: () => void): void {
    this.#events.after(ms, label, run);
  }

  /**
   * Calls `look` at every multiple of `everyMs` from now on. This adds no event, so a run is the
   * same with and without an observer that changes nothing. An error of `look` ends the run.
   */
  observe(everyMs: number, look: (atMs: number) => void): void {
    const notifyEarlierObservers = this.#events.onAdvance;
    let nextMs = Math.ceil(this.nowMs / everyMs) * everyMs;
    this.#events.onAdvance = (toMs) => {
      notifyEarlierObservers?.(toMs);
      for (; nextMs < toMs; nextMs += everyMs) look(nextMs);
    };
  }

  /** Resolves after `ms` of virtual time. Intended for code that runs inside `settle()`. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.after(ms, 'a script wakes', resolve));
  }

  /** Runs the world for `ms` of virtual time. */
  runFor(ms: number): Promise<void> {
    const endUs = this.#events.nowUs + Math.ceil(ms * 1000);
    return this.#run(async () => {
      await this.#events.runUntil(() => false, endUs);
      this.#events.skipTo(endUs);
    });
  }

  /**
   * Runs the world until `outcome` settles, and settles the same way. Rejects when that takes
   * longer than `withinMs` of virtual time, or when no event is left that could settle it.
   */
  async settle<T>(outcome: MaybePromise<T>, withinMs = SETTLE_MS_MAX): Promise<T> {
    if (!(outcome instanceof Promise)) return outcome;
    let isSettled = false;
    const settled = () => {
      isSettled = true;
    };
    outcome.then(settled, settled);
    await this.runUntil(() => isSettled, withinMs);
    return outcome;
  }

  /**
   * Runs the world until `condition()` returns true, checking after every event. Rejects in the
   * same cases as `settle()`.
   */
  runUntil(condition: () => boolean, withinMs = SETTLE_MS_MAX): Promise<void> {
    const limitUs = this.#events.nowUs + Math.ceil(withinMs * 1000);
    return this.#run(async () => {
      if (!(await this.#events.runUntil(condition, limitUs))) throw this.#describeTimeout(withinMs);
    });
  }

  /** Like `runUntil()`, for a lasting condition that is too expensive to check after each event. */
  async pollUntil(condition: () => boolean, withinMs: number): Promise<void> {
    const endMs = this.nowMs + withinMs;
    while (!condition()) {
      if (this.nowMs >= endMs) throw this.#describeTimeout(withinMs);
      await this.runFor(Math.min(POLL_MS, endMs - this.nowMs));
    }
  }

  /**
   * Returns a hash of all events so far as 16 hex digits. Only identical runs have the same hash.
   */
  traceHash(): string {
    return this.#trace.hash();
  }

  /** Number of events so far. */
  eventCount(): number {
    return this.#trace.count;
  }

  /** Returns the most recent events as text, with their virtual times. */
  traceLines(): string[] {
    return this.#trace.lines();
  }

  /** The last lines that the nodes logged. */
  logLines(): readonly LogLine[] {
    return this.#logLines.slice(-this.#linesKept);
  }

  async #run(body: () => Promise<void>): Promise<void> {
    assert(!this.#isRunning, 'the world is not already running; inside a run, use sleep()');
    this.#isRunning = true;
    try {
      await body();
    } finally {
      this.#isRunning = false;
    }
  }

  #describeTimeout(withinMs: number): Error {
    const where = `seed ${this.seed}, ${this.nowMs} ms`;
    return new Error(`${where}: what was waited for did not happen within ${withinMs} ms`);
  }

  #recordLogLine(line: LogLine): void {
    this.#events.note(`${line.node} ${line.level} ${line.event} ${JSON.stringify(line.fields)}`);
    this.#onLogLine?.(line);
    this.#logLines.push(line);
    if (this.#logLines.length > 2 * this.#linesKept) {
      this.#logLines = this.#logLines.slice(-this.#linesKept);
    }
  }
}
