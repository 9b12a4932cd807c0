// Records the commands that reach `latency-monitor-threshold`, for the command LATENCY. Redis has
// further events, such as `fork`, for work that Kvorum does not do.

import type { Clock } from '../../base/host/host.ts';

export interface LatencySample {
  /** Unix time in seconds. A sample is the slowest command of its second. */
  readonly atSeconds: number;
  readonly tookMs: number;
}

export interface LatencyEvent {
  /** The latest samples, oldest first. There is at least one. */
  readonly samples: LatencySample[];
  /** The highest latency since the last reset. */
  maximumMs: number;
}

/** Number of samples that are kept for each event, as in Redis. */
export const SAMPLES_MAX = 160;

export class LatencyMonitor {
  /** 0 disables the monitor. */
  thresholdMs = 0;
  readonly events = new Map<string, LatencyEvent>();
  readonly #clock: Pick<Clock, 'wallMs'>;

  constructor(clock: Pick<Clock, 'wallMs'>) {
    this.#clock = clock;
  }

  /** Records a command if it was slow. `flags` are those that COMMAND reports. */
  offer(flags: readonly string[], exactMs: number): void {
    if (this.thresholdMs === 0 || exactMs < this.thresholdMs) return;
    const name = flags.includes('fast') ? 'fast-command' : 'command';
    const event = this.events.getOrInsert(name, { samples: [], maximumMs: 0 });
    const { samples } = event;
    const atSeconds = Math.floor(this.#clock.wallMs() / 1_000);
    const sameSecond = samples.at(-1)?.atSeconds === atSeconds ? samples.pop() : undefined;
    const tookMs = Math.max(Math.floor(exactMs), sameSecond?.tookMs ?? 0);
    if (samples.push({ atSeconds, tookMs }) > SAMPLES_MAX) samples.shift();
    event.maximumMs = Math.max(event.maximumMs, tookMs);
  }
}
