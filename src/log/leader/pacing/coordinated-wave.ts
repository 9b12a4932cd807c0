// Keeps the batches across groups that a busy node has begun together in step (pacer.ts). Otherwise
// they would drift apart, until every frame, entry and sync served a single transaction. A wave
// only delays requests, so no guarantee depends on it.
//
// After its replies, a wave of many clients lingers for their next commands (linger.ts). Its
// commits then leave with the locks of the next wave, so a wave takes two steps instead of three:
//
//   wave 1   │ lock │ prepare │·│ commit │ forget  │
//   wave 2                      │ lock   │ prepare │·│ commit

import type { Clock, Timer } from '../../../base/host/host.ts';
import type { Linger } from './linger.ts';

/** A wave across groups costs so much that it lingers from this number of clients on. */
export const MANY_CLIENTS = 4;
/**
 * The batches wait for a further batch to finish the same step as long as the fastest batch has
 * taken for its first step, within these limits.
 */
const STEP_WAIT_MS_MIN = 20;
const STEP_WAIT_MS_MAX = 50;
/** A wave lingers at most for this share of the time that it has taken. */
const LINGER_SHARE = 0.25;
const LINGER_MS_MAX = 20;
/** The next wave waits at most this long for a batch, which a lock or a far leader delays. */
const OVERLAP_AFTER_MS = 100;
/** A wave with more commands takes longer, so its upper limits grow in proportion. */
const UNSCALED_COMMANDS = 64;
const SCALE_MAX = 3;

type StepName = 'run' | 'decision';

interface Step extends PromiseWithResolvers<void> {
  finishedCount: number;
  timer?: Timer;
}

export interface WaveOptions {
  readonly batchCount: number;
  readonly clientCount: number;
  readonly commandCount: number;
  /** Whether the wave may be slow because of a lock. Its limits then do not grow. */
  readonly waitsForLocks: boolean;
  /** Counts the clients of the next wave. Without it, the wave does not linger. */
  readonly linger: Linger | undefined;
}

export class Wave {
  readonly #clock: Clock;
  readonly #options: WaveOptions;
  readonly #scale: number;
  readonly #startMs: number;
  readonly #isBusy: boolean;
  readonly #steps: Partial<Record<StepName, Step>> = {};
  readonly #end = Promise.withResolvers<void>();
  #nextBegins: Promise<void> | undefined;
  #timer: Timer;
  #stepWaitMs: number | undefined;
  #state: 'running' | 'lingering' | 'ended' = 'running';

  constructor(clock: Clock, options: WaveOptions, isBusy: boolean) {
    this.#clock = clock;
    this.#options = options;
    const size = Math.max(options.commandCount / UNSCALED_COMMANDS, 1);
    this.#scale = options.waitsForLocks ? 1 : Math.min(size, SCALE_MAX);
    this.#startMs = clock.monotonicMs();
    this.#isBusy = isBusy;
    this.#timer = clock.after(this.#scale * OVERLAP_AFTER_MS, () => this.#endNow());
  }

  /** Resolves when the next wave may begin. */
  get ended(): Promise<void> {
    return this.#end.promise;
  }

  get isLingering(): boolean {
    return this.#state === 'lingering';
  }

  /** Whether a command is much cheaper in the next wave than in a wave of its own. */
  get isBusyWithManyClients(): boolean {
    const { clientCount, linger } = this.#options;
    return linger !== undefined && clientCount >= MANY_CLIENTS && this.#isBusy;
  }

  /** Records that all batches have ended. */
  noteFinished(): void {
    if (!this.isLingering) this.#endNow();
  }

  /** Records that a client has joined the next wave. */
  noteArrival(): void {
    if (this.isLingering && this.#options.linger?.isComplete) this.#endNow();
  }

  /** Records that a client has gone on with a command within one group. */
  noteDeparture(): void {
    if (!this.isLingering) return;
    this.#options.linger?.noteDeparture();
    this.noteArrival();
  }

  /** Resolves in the tick in which the next wave asks for its locks, if there is such a wave. */
  whenNextBegins(): Promise<void> {
    return (this.#nextBegins ??= this.ended.then(() => {
      return new Promise<void>((resolve) => this.#clock.atTickEnd(resolve));
    }));
  }

  /** Records that a batch has finished the step, and resolves when that batch may go on. */
  finishStep(name: StepName): Promise<void> {
    const step = (this.#steps[name] ??= { ...Promise.withResolvers<void>(), finishedCount: 0 });
    const isBusy = this.#isBusy;
    const endStep = () => {
      if (name === 'decision' && isBusy) this.#lingerIfWorthwhile();
      step.resolve();
    };
    // If the wave is slow for lack of CPU time, a further wave would only add to the work.
    if (isBusy && this.#state === 'running') this.#endAfter(this.#scale * OVERLAP_AFTER_MS);
    this.#stepWaitMs ??= Math.min(
      Math.max(this.#passedMs, STEP_WAIT_MS_MIN),
      this.#scale * STEP_WAIT_MS_MAX,
    );
    step.finishedCount += 1;
    step.timer?.cancel();
    if (step.finishedCount === this.#options.batchCount || !isBusy) endStep();
    else step.timer = this.#clock.after(this.#stepWaitMs, endStep);
    return step.promise;
  }

  /** Records that a batch will not reach a decision, so that no batch waits for it. */
  skipDecision(): void {
    const step = (this.#steps.decision ??= { ...Promise.withResolvers<void>(), finishedCount: 0 });
    if (step.timer === undefined) step.finishedCount += 1;
    else void this.finishStep('decision');
  }

  #lingerIfWorthwhile(): void {
    const { linger } = this.#options;
    if (this.#state !== 'running' || !linger?.isWorthwhile) return;
    this.#state = 'lingering';
    linger.begin();
    this.#endAfter(Math.min(LINGER_SHARE * this.#passedMs, this.#scale * LINGER_MS_MAX));
  }

  #endAfter(ms: number): void {
    this.#timer.cancel();
    this.#timer = this.#clock.after(ms, () => this.#endNow());
  }

  #endNow(): void {
    if (this.isLingering) this.#options.linger?.end();
    this.#state = 'ended';
    this.#timer.cancel();
    this.#end.resolve();
  }

  get #passedMs(): number {
    return this.#clock.monotonicMs() - this.#startMs;
  }
}
