// Measures stalls of the event loop: the longest time between two ticks of a timer that should fire
// every millisecond. The CPU time of the thread during the stall, according to the kernel,
// separates work of the engine from time in which the thread was not scheduled.

export interface Stall {
  readonly ms: number;
  /** Maximum CPU time of this thread within one stall, garbage collection included. */
  readonly threadCpuMs: number;
}

const TICK_MS = 1;

export class StallMeter {
  readonly #timer: NodeJS.Timeout;
  #lastMs = performance.now();
  #lastCpuMs = threadCpuMs();
  #longestMs = 0;
  #longestCpuMs = 0;

  constructor() {
    this.#timer = setInterval(() => this.#tick(), TICK_MS);
    this.#timer.unref();
  }

  /** The longest stall since reset(), including a stall that has not ended yet. */
  get longest(): Stall {
    this.#tick();
    return { ms: this.#longestMs, threadCpuMs: this.#longestCpuMs };
  }

  reset(): void {
    this.#tick();
    this.#longestMs = 0;
    this.#longestCpuMs = 0;
  }

  #tick(): void {
    const nowMs = performance.now();
    const nowCpuMs = threadCpuMs();
    this.#longestMs = Math.max(this.#longestMs, nowMs - this.#lastMs - TICK_MS);
    this.#longestCpuMs = Math.max(this.#longestCpuMs, nowCpuMs - this.#lastCpuMs);
    this.#lastMs = nowMs;
    this.#lastCpuMs = nowCpuMs;
  }
}

function threadCpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}
