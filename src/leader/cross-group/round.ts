// Keeps the batches that a busy node has begun together in step. Each batch has its own groups, so
// they would drift apart, until every frame, entry and sync served a single transaction. A round
// only delays requests, so no guarantee depends on it.

import type { Clock, Timer } from '../../host/host.ts';

/** A node counts as busy above this utilization of its event loop during the round. */
const BUSY_SHARE = 0.25;
/** The batches wait at most this long for a further batch to finish the same step. */
const STEP_WAIT_MS = 20;
/** The next round waits at most this long for a batch, which a lock or a far leader delays. */
const OVERLAP_AFTER_MS = 100;

type StepName = 'run' | 'decision';

interface Step extends PromiseWithResolvers<void> {
  finishedCount: number;
  timer?: Timer;
}

export class Round {
  readonly #clock: Clock;
  readonly #batchCount: number;
  readonly #startMs: number;
  readonly #busyBeforeMs: number;
  readonly #steps: Partial<Record<StepName, Step>> = {};
  readonly #end = Promise.withResolvers<void>();
  #timer: Timer;

  constructor(clock: Clock, batchCount: number) {
    this.#clock = clock;
    this.#batchCount = batchCount;
    this.#startMs = clock.monotonicMs();
    this.#busyBeforeMs = clock.busyMs();
    this.#timer = clock.after(OVERLAP_AFTER_MS, this.#end.resolve);
  }

  /** Resolves when the next round may begin. */
  get ended(): Promise<void> {
    return this.#end.promise;
  }

  end(): void {
    this.#timer.cancel();
    this.#end.resolve();
  }

  /** Records that a batch has finished the step, and resolves when that batch may go on. */
  finishStep(name: StepName): Promise<void> {
    const step = (this.#steps[name] ??= { ...Promise.withResolvers<void>(), finishedCount: 0 });
    const isBusy = this.#isBusy;
    step.finishedCount += 1;
    step.timer?.cancel();
    if (step.finishedCount === this.#batchCount || !isBusy) step.resolve();
    else step.timer = this.#clock.after(STEP_WAIT_MS, step.resolve);
    // If the round is slow for lack of CPU time, a further round would only add to the work.
    if (isBusy) {
      this.#timer.cancel();
      this.#timer = this.#clock.after(OVERLAP_AFTER_MS, this.#end.resolve);
    }
    return step.promise;
  }

  get #isBusy(): boolean {
    const passedMs = this.#clock.monotonicMs() - this.#startMs;
    return this.#clock.busyMs() - this.#busyBeforeMs > BUSY_SHARE * passedMs;
  }
}
