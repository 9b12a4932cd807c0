// The speed of a simulated machine. By default computation takes no virtual time, so no time limit
// can strike in the middle of synchronous work. A slow processor changes that.
//
// Code can notice the passing of time only by reading a clock. So the work between two readings of
// the monotonic clock is one _step_, and each reading advances the time by the cost of a step.
//
//   world.node('n1').processor.stepMs = 1;                          a time slice has four steps
//   world.node('n1').processor.stall({ afterSteps: 20, ms: 70 });   like a garbage collection
//
// The time passes for the whole world, as if all machines shared one core: events that become due
// meanwhile run late, in their order. Thus no message arrives before its sender has computed it.

import type { SimEvents } from './sim-events.ts';

export class SimProcessor {
  /** The virtual time that each step takes. */
  stepMs = 0;
  readonly #events: SimEvents;
  #stepCount = 0;
  #usedMs = 0;
  #stalledMs = 0;
  #stall: { readonly atStep: number; readonly ms: number } | undefined;

  constructor(events: SimEvents) {
    this.#events = events;
  }

  get stepCount(): number {
    return this.#stepCount;
  }

  /** The time that all steps have taken, without the stalls. */
  get usedMs(): number {
    return this.#usedMs;
  }

  get stalledMs(): number {
    return this.#stalledMs;
  }

  /** Makes a single later step take `ms` longer. It replaces a stall that has not happened yet. */
  stall({ afterSteps, ms }: { readonly afterSteps: number; readonly ms: number }): void {
    this.#stall = { atStep: this.#stepCount + afterSteps, ms };
  }

  /** Charges one step. What a test reads from a node between two events is free. */
  takeStep(): void {
    if (!this.#events.isInEvent) return;
    const stallMs = this.#stall?.atStep === this.#stepCount ? this.#stall.ms : 0;
    this.#stepCount += 1;
    this.#usedMs += this.stepMs;
    this.#stalledMs += stallMs;
    this.#events.spend(this.stepMs + stallMs);
  }
}
