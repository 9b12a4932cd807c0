// Lets long work share the event loop. After a few milliseconds it waits for its next time slice,
// so that other clients and the heartbeats of other nodes are served in between.
//
// Tasks that use the same instance take turns, and resume in the order in which they paused.
// So a thousand large requests delay other clients no longer than one does.

import type { MaybePromise } from '../maybe-promise.ts';
import { type Clock, sleep } from './host.ts';

/** Length of a time slice, after which long-running work yields to the event loop. */
export const SLICE_MS = 4;

/** Work that may be given up while it pauses, such as the run of a transaction. */
export interface Abortable {
  /** Whether the work must end in the tick in which it has begun. Its slice then never ends. */
  readonly isUninterruptible?: boolean;
  /** Throws if the work must not continue. */
  checkActive(): void;
}

/** Resolves when the next slice may begin, with its length in milliseconds. */
export type SliceScheduler = () => Promise<number>;

export class TimeSlices {
  readonly #clock: Clock;
  readonly #owner: Abortable | undefined;
  #scheduler: SliceScheduler | undefined;
  /** Whether a paused task may resume in the rest of another task's slice. */
  #sharesSlices = true;
  #endMs: number;
  /** Defined while paused tasks are being resumed. */
  #paused: PromiseWithResolvers<void>[] | undefined;

  /**
   * The first slice begins at once, and each further slice in a later tick. Once `owner` has been
   * given up, a pause rejects with its error.
   */
  constructor(clock: Clock, owner?: Abortable) {
    this.#clock = clock;
    this.#owner = owner;
    this.#endMs = clock.monotonicMs() + SLICE_MS;
  }

  /**
   * Returns an instance that gets all its slices, including the first, from a scheduler. Each task
   * that resumes gets its own slice. In a shared slice, a task that awaits a promise after each
   * step would lose the rest of the time to a task that does not.
   */
  static scheduledBy(clock: Clock, scheduler: SliceScheduler): TimeSlices {
    const slices = new TimeSlices(clock);
    slices.#scheduler = scheduler;
    slices.#sharesSlices = false;
    slices.#endMs = Number.NEGATIVE_INFINITY;
    return slices;
  }

  /** Returns an instance that gets one slice in each tick, so a short task waits for no tick. */
  static oncePerTick(clock: Clock): TimeSlices {
    let tickEnd: Promise<void> | undefined;
    const slices = TimeSlices.scheduledBy(clock, async () => {
      await tickEnd;
      tickEnd = new Promise((resolve) => clock.atTickEnd(resolve));
      return SLICE_MS;
    });
    slices.#sharesSlices = true;
    return slices;
  }

  /** Returns undefined while the time slice lasts, and otherwise a promise for the next slice. */
  next(): Promise<void> | undefined {
    if (this.#owner?.isUninterruptible) return undefined;
    return this.#clock.monotonicMs() < this.#endMs ? undefined : this.pause();
  }

  /** Ends the current slice, and resolves in a later slice. */
  pause(): Promise<void> {
    const task = Promise.withResolvers<void>();
    this.#endMs = Number.NEGATIVE_INFINITY;
    if (this.#paused === undefined) void this.#resume([task]);
    else this.#paused.push(task);
    return task.promise;
  }

  async #resume(paused: PromiseWithResolvers<void>[]): Promise<void> {
    const clock = this.#clock;
    this.#paused = paused;
    for (let task = paused.shift(); task !== undefined; task = paused.shift()) {
      if (!this.#sharesSlices || clock.monotonicMs() >= this.#endMs) {
        const sliceMs = await (this.#scheduler?.() ?? sleep(clock, 0));
        this.#endMs = clock.monotonicMs() + (sliceMs ?? SLICE_MS);
      }
      try {
        this.#owner?.checkActive();
        task.resolve();
      } catch (error) {
        task.reject(error);
      }
      // Lets the resumed task take its step before the clock is read again.
      await undefined;
    }
    this.#paused = undefined;
  }

  /** Runs a generator. `checkActive` is called after each pause, and throws to give the work up. */
  async run<Result>(steps: Generator<void, Result>, checkActive?: () => void): Promise<Result> {
    try {
      for (;;) {
        const pause = this.next();
        if (pause !== undefined) {
          await pause;
          checkActive?.();
        }
        const step = steps.next();
        if (step.done) return step.value;
      }
    } finally {
      steps.return(undefined as Result);
    }
  }

  /** Visits the items in order. Returns a promise only if a visit does or a slice is used up. */
  forEach<Item>(
    items: Iterable<Item>,
    visit: (item: Item) => MaybePromise<void>,
  ): MaybePromise<void> {
    const iterator = items[Symbol.iterator]();
    const advance = (): Promise<void> | undefined => {
      for (let step = iterator.next(); !step.done; step = iterator.next()) {
        const visiting = visit(step.value);
        const waiting =
          visiting instanceof Promise ? visiting.then(() => this.next()) : this.next();
        if (waiting !== undefined) return waiting;
      }
      return undefined;
    };
    return advance()?.then(async () => {
      for (let waiting = advance(); waiting !== undefined; waiting = advance()) await waiting;
    });
  }

  /** Like Array.filter, but pauses whenever the slice is used up. */
  async filter<Item>(items: Iterable<Item>, isWanted: (item: Item) => boolean): Promise<Item[]> {
    const wanted: Item[] = [];
    for (const item of items) {
      if (isWanted(item)) wanted.push(item);
      const tick = this.next();
      if (tick !== undefined) await tick;
    }
    return wanted;
  }
}

/** Yields the items of all sources in arrays of up to `size` items. */
export function* inBatches<Item>(sources: readonly Iterable<Item>[], size: number) {
  let batch: Item[] = [];
  for (const source of sources) {
    for (const item of source) {
      if (batch.push(item) < size) continue;
      yield batch;
      batch = [];
    }
  }
  if (batch.length > 0) yield batch;
}
