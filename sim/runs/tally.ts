// Aggregates and formats the reports of many runs.

import { type CoverageCounts, SITUATIONS } from './coverage.ts';
import type { Report } from './scenario.ts';

const HOUR_MS = 3_600_000;

export class Tally {
  seeds = 0;
  failed = 0;
  #acknowledged = 0;
  #writes = 0;
  #due = 0;
  #served = 0;
  #reads = 0;
  #sessionReads = 0;
  #inspections = 0;
  #crashes = 0;
  #powerCuts = 0;
  #disksLost = 0;
  #disksRestored = 0;
  #virtualMs = 0;
  readonly #coverage: CoverageCounts = Object.fromEntries(SITUATIONS.map((name) => [name, 0]));

  add(report: Report): void {
    const { faults, coverage } = report;
    this.seeds += 1;
    if (report.findings.length > 0) this.failed += 1;
    this.#acknowledged += report.acknowledged;
    this.#writes += report.writes;
    this.#due += report.progress.due;
    this.#served += report.progress.served;
    this.#reads += report.reads;
    this.#sessionReads += report.sessionReads;
    this.#inspections += report.inspections;
    this.#crashes += faults.crashes;
    this.#powerCuts += faults.powerCuts;
    this.#disksLost += faults.disksLost;
    this.#disksRestored += faults.disksRestored;
    this.#virtualMs += report.virtualMs;
    for (const name of SITUATIONS) {
      this.#coverage[name] = (this.#coverage[name] as number) + (coverage[name] as number);
    }
  }

  /** Returns one line with the progress and speed after `seconds`. */
  progress(count: number, seconds: number): string {
    return `${this.seeds} of ${count} seeds, ${this.failed} failed; ${this.#rate(seconds)}`;
  }

  summary(seconds: number): string[] {
    const hours = (this.#virtualMs / HOUR_MS).toFixed(2);
    const disks = `${this.#disksLost} disks lost, ${this.#disksRestored} gone back in time`;
    const reads = `${this.#reads} reads, ${this.#sessionReads} of sessions`;
    return [
      `${this.seeds} seeds, ${this.failed} failed, in ${seconds.toFixed(1)} s`,
      `${this.#acknowledged} acknowledged of ${this.#writes} writes, ${reads}`,
      `${this.#served} served of ${this.#due} requests to a healthy majority`,
      `${this.#powerCuts} power cuts of all nodes, ${this.#crashes} crashes, ${disks}`,
      `${this.#inspections} acknowledgements looked up on the disks in their instant`,
      `${hours} simulated cluster-hours; ${this.#rate(seconds)}`,
    ];
  }

  /**
   * Returns lines that show how often each situation occurred and which situations never occurred.
   */
  coverage(): string[] {
    const hit = SITUATIONS.filter((name) => (this.#coverage[name] as number) > 0);
    const missed = SITUATIONS.filter((name) => !hit.includes(name));
    const lines = hit.map((name) => `  ${String(this.#coverage[name]).padStart(9)}  ${name}`);
    return [
      `${hit.length} of ${SITUATIONS.length} situations reached`,
      ...lines,
      ...missed.map((name) => `      never  ${name}`),
    ];
  }

  #rate(seconds: number): string {
    const perSecond = (this.seeds / seconds).toFixed(1);
    const perMinute = ((this.#virtualMs / HOUR_MS / seconds) * 60).toFixed(2);
    return `${perSecond} seeds/s, ${perMinute} cluster-hours a minute`;
  }
}

/** Returns a one-line summary of a run. */
export function formatReportLine(report: Report): string {
  const { seed, hash, faultProfile, nodes, acknowledged, writes } = report;
  const result = report.findings.length === 0 ? 'ok' : 'FAILED';
  const acks = `${acknowledged} of ${writes} writes acknowledged`;
  return `seed ${seed} ${result} hash ${hash} (${nodes} nodes, ${faultProfile}, ${acks})`;
}
