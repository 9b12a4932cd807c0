// The current rates of commands and bytes, for the `instantaneous_…` fields of INFO. The server
// samples its counters once a second, so this adds no cost to commands.

import type { RespCounters } from './counters.ts';

export interface Amounts {
  readonly calls: number;
  readonly bytesIn: number;
  readonly bytesOut: number;
}

export const SAMPLE_MS = 1_000;

export class RateMeter {
  /** The rates between the last two samples. */
  perSecond: Amounts = { calls: 0, bytesIn: 0, bytesOut: 0 };
  #last: (Amounts & { readonly atMs: number }) | undefined;

  /** Samples the counters at the monotonic time `atMs`. */
  sample(counters: RespCounters, atMs: number): void {
    const { bytesIn, bytesOut } = counters;
    const last = this.#last;
    const now = { calls: totalCalls(counters), bytesIn, bytesOut, atMs };
    this.#last = now;
    if (last === undefined || atMs <= last.atMs) return;
    // Rates are clamped at zero, because CONFIG RESETSTAT lowers the counters.
    const rate = (name: keyof Amounts) => {
      return (1_000 * Math.max(0, now[name] - last[name])) / (atMs - last.atMs);
    };
    this.perSecond = { calls: rate('calls'), bytesIn: rate('bytesIn'), bytesOut: rate('bytesOut') };
  }
}

/** Returns the number of commands that have run, including commands in transactions. */
export function totalCalls({ byCommand }: RespCounters): number {
  return byCommand.values().reduce((sum, { calls }) => sum + calls, 0);
}
