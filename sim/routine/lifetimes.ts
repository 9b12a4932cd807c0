// Says how long a key with a time to live must exist, and when it must be gone, in true time.
//
// No program can tell a step of all clocks from time that has passed. So a step forward counts
// towards the life of the keys that exist then. After a step back, cluster time must lose the same
// amount without going back, and keys may live longer by that amount until it has.

import type { SimWorld } from '../world/sim-host.ts';
import type { Findings } from './findings.ts';

/** The manual's tolerance: 0.1 % of the time to live, and the delay of a message. */
const TOLERANCE_SHARE = 0.001;
const TOLERANCE_MS = 20;

/** The times of a request and of its reply, between which it has taken effect. */
export interface Interval {
  readonly fromMs: number;
  readonly untilMs: number;
}

export interface Life {
  readonly key: string;
  readonly ttlMs: number;
  /** The request that has set the time to live. */
  readonly set: Interval;
}

interface Step {
  readonly byMs: number;
  readonly fromMs: number;
  untilMs: number;
}

export class Lifetimes {
  readonly #world: SimWorld;
  readonly #findings: Findings;
  readonly #steps: Step[] = [];

  constructor(world: SimWorld, findings: Findings) {
    this.#world = world;
    this.#findings = findings;
  }

  recordStepOfAllClocks(byMs: number): void {
    const fromMs = this.#world.nowMs;
    this.#steps.push({ byMs, fromMs, untilMs: byMs > 0 ? fromMs : Number.POSITIVE_INFINITY });
  }

  /** Records that TIME agrees with the clocks. */
  recordAgreement(): void {
    for (const step of this.#steps) step.untilMs = Math.min(step.untilMs, this.#world.nowMs);
  }

  async measure<Reply>(request: () => Promise<Reply>): Promise<Interval & { reply: Reply }> {
    const fromMs = this.#world.nowMs;
    const reply = await request();
    return { fromMs, untilMs: this.#world.nowMs, reply };
  }

  /** Checks a request that has found the key, or has not found it. */
  check(life: Life, seen: Interval, exists: boolean): void {
    const { key, set, ttlMs } = life;
    const ageMs = Math.round(exists ? seen.fromMs - set.untilMs : seen.untilMs - set.fromMs);
    const state = exists ? 'exists' : 'is gone';
    const text = `${key}, with ${ttlMs} ms to live, ${state} after ${ageMs} ms`;
    if (exists && seen.fromMs > this.#latestEndMs(life)) this.#findings.add('late expiry', text);
    const skippedMs = this.#sumSteps(1, { fromMs: set.fromMs, untilMs: seen.untilMs });
    if (!exists && ageMs + skippedMs < ttlMs - toleranceMs(life)) {
      this.#findings.add('early expiry', text);
    }
  }

  /** Resolves when the key must be gone. */
  async waitForEnd(life: Life): Promise<void> {
    while (this.#world.nowMs <= this.#latestEndMs(life)) {
      await this.#world.sleep(this.#latestEndMs(life) - this.#world.nowMs + 1);
    }
  }

  #latestEndMs(life: Life): number {
    const untilMs = life.set.untilMs + life.ttlMs + toleranceMs(life);
    return untilMs + this.#sumSteps(-1, { fromMs: life.set.fromMs, untilMs });
  }

  /** Returns the size of the steps in one direction that have an effect during the interval. */
  #sumSteps(sign: 1 | -1, { fromMs, untilMs }: Interval): number {
    return this.#steps
      .filter((step) => step.fromMs <= untilMs && step.untilMs >= fromMs)
      .reduce((sum, { byMs }) => sum + Math.max(0, sign * byMs), 0);
  }
}

function toleranceMs({ ttlMs }: Life): number {
  return ttlMs * TOLERANCE_SHARE + TOLERANCE_MS;
}
