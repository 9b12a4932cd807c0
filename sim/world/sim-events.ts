// The event queue of a simulated world, ordered by virtual time. Events in the same microsecond run
// in random order, because the real world guarantees no order either.
//
// After every event, all promise jobs run before the next event starts. JavaScript fixes their
// order, so the whole run is a function of the seed. The queue waits for them with
// `process.nextTick`: a callback that a promise job schedules runs when no promise job is left,
// and, unlike an event-loop tick, costs no system call.
//
// Time is counted in whole microseconds so that sums are exact.
//
// Invariant: #nowUs never decreases. An event runs late only after spend().

import { executionAsyncResource } from 'node:async_hooks';
import { assert } from '../../src/base/assert.ts';
import { messageOf } from '../../src/base/errors.ts';
import type { SimRandom } from './sim-random.ts';
import type { SimTrace } from './sim-trace.ts';

/**
 * Number of events between real event-loop ticks, which let the process handle its timers and
 * signals.
 */
const STEPS_PER_TICK = 1_000;

/**
 * Keeps one of the objects that `process.nextTick` creates. If a full collection finds none, V8
 * forgets their shape, and each later call takes twice as long.
 */
const retainedTicks: object[] = [];
process.nextTick(() => retainedTicks.push(executionAsyncResource()));

export class SimEvent {
  readonly atUs: number;
  readonly tieBreak: number;
  readonly sequence: number;
  readonly label: string;
  #run: (() => void) | undefined;

  constructor(at: { us: number; tieBreak: number; sequence: number }, label: string) {
    this.atUs = at.us;
    this.tieBreak = at.tieBreak;
    this.sequence = at.sequence;
    this.label = label;
  }

  get isCancelled(): boolean {
    return this.#run === undefined;
  }

  withCallback(run: () => void): this {
    this.#run = run;
    return this;
  }

  cancel(): void {
    this.#run = undefined;
  }

  fire(): void {
    const run = this.#run;
    this.#run = undefined;
    run?.();
  }
}

export class SimEvents {
  /** Called before the time advances to the next event. */
  onAdvance: ((toMs: number) => void) | undefined;
  readonly #random: SimRandom;
  readonly #trace: SimTrace;
  readonly #heap: SimEvent[] = [];
  #nowUs = 0;
  #sequence = 0;
  #steps = 0;
  #isInEvent = false;

  constructor(random: SimRandom, trace: SimTrace) {
    this.#random = random;
    this.#trace = trace;
  }

  get nowUs(): number {
    return this.#nowUs;
  }

  get nowMs(): number {
    return this.#nowUs / 1000;
  }

  /** Whether an event or one of its promise jobs is running. */
  get isInEvent(): boolean {
    return this.#isInEvent;
  }

  /** Lets time pass within the current event. */
  spend(ms: number): void {
    assert(ms >= 0, 'time never goes back');
    this.#nowUs += Math.ceil(ms * 1000);
  }

  /**
   * Calls `run` after `delayMs` of virtual time, rounded up to whole microseconds, at least one.
   */
  after(delayMs: number, label: string, run: () => void): SimEvent {
    return this.#add(delayMs, label, this.#random.u32()).withCallback(run);
  }

  /** Like after(), but draws no random number: the event is the first of its microsecond. */
  afterWithoutDraw(delayMs: number, label: string, run: () => void): SimEvent {
    return this.#add(delayMs, label, 0).withCallback(run);
  }

  /** Calls `run` before all events that have a delay, even overdue ones. No time passes. */
  next(label: string, run: () => void): void {
    const event = new SimEvent({ us: 0, tieBreak: 0, sequence: this.#sequence++ }, label);
    push(this.#heap, event.withCallback(run));
  }

  #add(delayMs: number, label: string, tieBreak: number): SimEvent {
    assert(delayMs >= 0 && Number.isFinite(delayMs), 'a delay is finite and not negative');
    const us = this.#nowUs + Math.max(1, Math.ceil(delayMs * 1000));
    const event = new SimEvent({ us, tieBreak, sequence: this.#sequence++ }, label);
    push(this.#heap, event);
    return event;
  }

  /**
   * Adds a note to the trace for something that is not an event itself, such as a crash or a log
   * line.
   */
  note(text: string): void {
    this.#trace.note(this.#nowUs, text);
  }

  /**
   * Runs events until `isDone()`, which is checked before each event. Returns false if no further
   * event is due by `limitUs`. Errors of an event are thrown with its time and label.
   */
  async runUntil(isDone: () => boolean, limitUs: number): Promise<boolean> {
    // The loop must run in promise jobs, because a `nextTick` callback that is scheduled from
    // outside would run before the pending jobs.
    await new Promise(afterEventLoopTick);
    while (!isDone()) {
      const event = this.#takeNext(limitUs);
      if (event === undefined) return false;
      this.#fire(event);
      this.#steps += 1;
      await new Promise(this.#steps % STEPS_PER_TICK === 0 ? afterEventLoopTick : afterPromiseJobs);
      this.#isInEvent = false;
    }
    return true;
  }

  /** Advances the time at the end of a run. No event may be due before `us`. */
  skipTo(us: number): void {
    this.#nowUs = Math.max(this.#nowUs, us);
  }

  #fire(event: SimEvent): void {
    const atUs = Math.max(event.atUs, this.#nowUs);
    this.onAdvance?.(atUs / 1000);
    this.#nowUs = atUs;
    this.#trace.note(atUs, event.label);
    this.#isInEvent = true;
    try {
      event.fire();
    } catch (error) {
      this.#isInEvent = false;
      const where = `at ${this.nowMs} ms, in "${event.label}"`;
      throw new Error(`${where}: ${messageOf(error)}`, { cause: error });
    }
  }

  #takeNext(limitUs: number): SimEvent | undefined {
    for (;;) {
      const first = this.#heap[0];
      if (first === undefined || first.atUs > limitUs) return undefined;
      popFirst(this.#heap);
      if (!first.isCancelled) return first;
    }
  }
}

function afterPromiseJobs(resume: (value?: undefined) => void): void {
  process.nextTick(resume);
}

/** A tick of the real event loop also drains all promise jobs. */
function afterEventLoopTick(resume: (value?: undefined) => void): void {
  setImmediate(resume);
}

function isBefore(one: SimEvent, other: SimEvent): boolean {
  if (one.atUs !== other.atUs) return one.atUs < other.atUs;
  if (one.tieBreak !== other.tieBreak) return one.tieBreak < other.tieBreak;
  return one.sequence < other.sequence;
}

function push(heap: SimEvent[], event: SimEvent): void {
  let at = heap.length;
  while (at > 0) {
    const parent = (at - 1) >> 1;
    if (!isBefore(event, heap[parent] as SimEvent)) break;
    heap[at] = heap[parent] as SimEvent;
    at = parent;
  }
  heap[at] = event;
}

function popFirst(heap: SimEvent[]): void {
  const moved = heap.pop() as SimEvent;
  if (heap.length === 0) return;
  let at = 0;
  for (;;) {
    let child = at * 2 + 1;
    if (child >= heap.length) break;
    if (child + 1 < heap.length && isBefore(heap[child + 1] as SimEvent, heap[child] as SimEvent)) {
      child += 1;
    }
    if (!isBefore(heap[child] as SimEvent, moved)) break;
    heap[at] = heap[child] as SimEvent;
    at = child;
  }
  heap[at] = moved;
}
