// The result of one workload on one system over several rounds, and its columns in a table.

import { setTimeout as sleep } from 'node:timers/promises';
import type { ClosedLoopResult } from '../load/closed-loop.ts';
import { LoadFigures } from '../load/load-figures.ts';
import { mainThreadMs } from '../load/processor-time.ts';
import { fixed } from './markdown.ts';
import type { System } from './systems.ts';

export const COLUMNS = ['ops/s', '±', 'p50 ms', 'p99 ms', 'server µs', 'client µs', 'errors'];

/** A system is idle when its servers together use less than this share of a core. */
const IDLE_CORES = 0.25;
const IDLE_POLL_MS = 100;
/** The maximum wait for background work after a round, as a share of the round's duration. */
const SETTLE_SHARE_MAX = 0.25;

/** A load on one system. */
export interface Trial {
  readonly system: System;
  /** Runs the load for this long, or until its workload is complete. */
  runLoad(seconds: number): Promise<ClosedLoopResult>;
}

export class Measurement {
  readonly system: System;
  /** Load figures summed over all rounds. */
  figures = new LoadFigures();
  readonly #rates: number[] = [];
  readonly #p99sMs: number[] = [];
  /** The CPU time of each server's main thread, by process id. */
  readonly #mainThreadMs = new Map<number, number>();
  #seconds = 0;
  #serverMs = 0;
  #clientMs = 0;

  constructor(system: System) {
    this.system = system;
  }

  /**
   * The successful operations per second of all rounds together. A median would hide stalls. On a
   * machine with fast and slow periods, it could also come from a fast period for one system and
   * from a slow period for the other.
   */
  get rate(): number {
    return this.figures.done / this.#seconds;
  }

  /** Half the range of the rounds, as a share of the rate. */
  get spread(): number {
    return (Math.max(...this.#rates) - Math.min(...this.#rates)) / 2 / this.rate;
  }

  /** Divides the rate of each round by the rate of the same round of another measurement. */
  ratiosTo(other: Measurement): number[] {
    return this.#rates.map((rate, round) => rate / (other.#rates[round] as number));
  }

  /** Divides the p99 of each round by the p99 of the same round of another measurement. */
  p99RatiosTo(other: Measurement): number[] {
    return this.#p99sMs.map((ms, round) => ms / (other.#p99sMs[round] as number));
  }

  /** The CPU time of all servers for one operation. */
  get serverUs(): number {
    return (1_000 * this.#serverMs) / this.figures.done;
  }

  /** The CPU time of the busiest main thread, for one operation of the whole system. */
  get busiestUs(): number {
    return (1_000 * Math.max(...this.#mainThreadMs.values())) / this.figures.done;
  }

  /** The CPU time of the busiest main thread, divided by the mean of all servers. */
  get imbalance(): number {
    const times = [...this.#mainThreadMs.values()];
    return (Math.max(...times) * times.length) / times.reduce((sum, ms) => sum + ms, 0);
  }

  /** The table cells of this measurement, one for each of COLUMNS. */
  get cells(): string[] {
    const { figures } = this;
    return [
      fixed(this.rate),
      this.#rates.length > 1 && this.rate > 0 ? `${fixed(100 * this.spread)} %` : '–',
      fixed(figures.quantileMs(0.5), 1),
      fixed(figures.quantileMs(0.99), 1),
      fixed(this.serverUs, 1),
      fixed((1_000 * this.#clientMs) / figures.done, 1),
      fixed(figures.failed + figures.wrong),
    ];
  }

  /**
   * Runs one round, and then briefly lets background work finish. That work counts as this system's
   * CPU time, and would otherwise slow the system that is measured next.
   */
  async addRound(runLoad: () => Promise<ClosedLoopResult>): Promise<void> {
    const { system } = this;
    const serverBeforeMs = system.cpuMs();
    const pids = system.servers.map(({ pid }) => pid as number);
    const threadsBefore = new Map(pids.map((pid) => [pid, mainThreadMs(pid)]));
    const clientBefore = process.cpuUsage();
    const { figures, seconds } = await runLoad();
    const client = process.cpuUsage(clientBefore);
    await waitUntilIdle(system, 1_000 * seconds * SETTLE_SHARE_MAX);
    this.#clientMs += (client.user + client.system) / 1_000;
    this.#serverMs += system.cpuMs() - serverBeforeMs;
    for (const [pid, beforeMs] of threadsBefore) {
      const usedMs = mainThreadMs(pid) - beforeMs;
      this.#mainThreadMs.set(pid, (this.#mainThreadMs.get(pid) ?? 0) + usedMs);
    }
    this.#rates.push(figures.done / seconds);
    this.#p99sMs.push(figures.quantileMs(0.99));
    this.#seconds += seconds;
    this.figures = this.figures.plus(figures);
  }
}

/** Resolves when the background work of a system has ended, or after the timeout. */
export async function waitUntilIdle(system: System, timeoutMs: number): Promise<void> {
  for (let waitedMs = 0; waitedMs < timeoutMs; waitedMs += IDLE_POLL_MS) {
    const beforeMs = system.cpuMs();
    await sleep(IDLE_POLL_MS);
    if (!(system.cpuMs() - beforeMs > IDLE_CORES * IDLE_POLL_MS)) return;
  }
}
