// Lets a long loop share the event loop: after a few milliseconds of work it waits for the next
// tick, so that other clients and the heartbeats of other nodes are served in between.

import type { Clock } from '../../base/host/host.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';

/** Length of a time slice, after which long-running work yields to the event loop. */
export const SLICE_MS = 4;

/** Work that may be given up while it pauses, such as the run of a transaction. */
export interface Abortable {
  /** Whether the work must end in the tick in which it has begun. Its slice then never ends. */
  readonly isUninterruptible?: boolean;
  /** Throws if the work must not continue. */
  checkActive(): void;
}

export class TimeSlices {
  readonly #clock: Clock;
  readonly #owner: Abortable | undefined;
  #sinceMs: number;
  #tick: Promise<void> | undefined;

  /** Once `owner` has been given up, a pause rejects with its error. */
  constructor(clock: Clock, owner?: Abortable) {
    this.#clock = clock;
    this.#owner = owner;
    this.#sinceMs = clock.monotonicMs();
  }

  /** Returns undefined while the time slice lasts, and otherwise a promise for the next tick. */
  next(): Promise<void> | undefined {
    if (this.#tick !== undefined) return this.#tick;
    if (this.#owner?.isUninterruptible) return undefined;
    return this.#clock.monotonicMs() - this.#sinceMs >= SLICE_MS ? this.nextTick() : undefined;
  }

  /** Ends the current slice. The next slice begins in a later event-loop tick. */
  nextTick(): Promise<void> {
    const clock = this.#clock;
    this.#tick ??= new Promise((resolve, reject) => {
      clock.after(0, () => {
        this.#sinceMs = clock.monotonicMs();
        this.#tick = undefined;
        try {
          this.#owner?.checkActive();
          resolve();
        } catch (error) {
          reject(error);
        }
      });
    });
    return this.#tick;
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

  /** Like Array.filter, but waits for the next tick whenever the slice is used up. */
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

type Work<Result> = (() => MaybePromise<Result>) | { run(): MaybePromise<Result> };

/**
 * Schedules the work of all clients that cannot pause, such as scripts. It shares a quota of
 * SLICE_MS. Once that is used up, further work waits for the end of the tick, in order of arrival.
 *
 * Only the time of the work itself is charged. SharedTimeSlice counts all time that passes in a
 * tick, so with it the fast-path commands of a busy node would delay even the shortest transaction.
 */
export class SharedWork {
  readonly #queues = new Map<string, Promise<unknown>>();
  #workedMs = 0;
  #awaitsTickEnd = false;
  /** Defined while work waits for the next quota. */
  #tickEnd: PromiseWithResolvers<void> | undefined;

  /** Runs `work` once quota is available. Only the synchronous part of `work` is charged. */
  run<Result>(clock: Clock, work: Work<Result>): MaybePromise<Result> {
    if (!this.#awaitsTickEnd) clock.atTickEnd(this.#renewQuota);
    this.#awaitsTickEnd = true;
    if (this.#workedMs >= SLICE_MS) return this.#runLater(clock, work);
    const sinceMs = clock.monotonicMs();
    try {
      return typeof work === 'function' ? work() : work.run();
    } finally {
      this.#workedMs += clock.monotonicMs() - sinceMs;
    }
  }

  async #runLater<Result>(clock: Clock, work: Work<Result>): Promise<Result> {
    await (this.#tickEnd ??= Promise.withResolvers()).promise;
    return this.run(clock, work);
  }

  readonly #renewQuota = (): void => {
    this.#awaitsTickEnd = false;
    this.#workedMs = 0;
    this.#tickEnd?.resolve();
    this.#tickEnd = undefined;
  };

  /** Runs `work` after all earlier work in the queue with this name has finished. */
  async enqueue<T>(name: string, work: () => Promise<T>): Promise<T> {
    const previous = this.#queues.get(name);
    const finished = Promise.withResolvers<void>();
    this.#queues.set(name, finished.promise);
    try {
      await previous;
      return await work();
    } finally {
      finished.resolve();
      if (this.#queues.get(name) === finished.promise) this.#queues.delete(name);
    }
  }
}
