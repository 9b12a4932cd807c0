// Measurements of all trials of a run, by engine and phase: one per round.

import { spawn } from 'node:child_process';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { median } from '../median.ts';
import type { Measured } from './meter.ts';
import type { TrialOptions } from './trial-options.ts';

const TRIAL = fileURLToPath(new URL('./trial.ts', import.meta.url));

export class Figures {
  readonly #byEngine = new Map<string, Map<string, Measured[]>>();

  get engines(): string[] {
    return [...this.#byEngine.keys()];
  }

  get phases(): string[] {
    return [...new Set([...this.#byEngine.values()].flatMap((phases) => [...phases.keys()]))];
  }

  /** Runs a trial of an engine in its own process. */
  async measure(engine: string, options: TrialOptions): Promise<void> {
    const args = ['--expose-gc', TRIAL, engine, JSON.stringify(options)];
    const trial = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
    const exited = new Promise<number | null>((resolve) => trial.once('close', resolve));
    const lines = (await text(trial.stdout)).trim().split('\n');
    const code = await exited;
    if (code !== 0) throw new Error(`the trial of ${engine} exited with code ${code}`);
    const phases = this.#byEngine.get(engine) ?? new Map<string, Measured[]>();
    this.#byEngine.set(engine, phases);
    for (const line of lines) {
      const measured = JSON.parse(line) as Measured;
      phases.set(measured.phase, [...(phases.get(measured.phase) ?? []), measured]);
    }
  }

  /** Returns the measurements of all engines for a phase. */
  ofPhase(phase: string): Measured[] {
    return [...this.#byEngine.values()].flatMap((phases) => phases.get(phase) ?? []);
  }

  /** Returns the median over the rounds, or NaN if the engine does not support the phase. */
  median(
    engine: string,
    phase: string,
    select: (measured: Measured) => number | undefined,
  ): number {
    const each = (this.#byEngine.get(engine)?.get(phase) ?? []).map(select);
    return median(each.filter((value) => value !== undefined));
  }

  /** Returns the maximum over the rounds, or -Infinity if the engine does not support the phase. */
  worst(engine: string, phase: string, select: (measured: Measured) => number): number {
    return Math.max(...(this.#byEngine.get(engine)?.get(phase) ?? []).map(select));
  }

  /**
   * The largest ratio between the fastest and the slowest round of an engine; 1 for a single round.
   */
  spread(phase: string): number {
    const ratios = [...this.#byEngine.values()].map((phases) => {
      const rates = (phases.get(phase) ?? []).map(({ perSecond }) => perSecond);
      return rates.length === 0 ? 1 : Math.max(...rates) / Math.min(...rates);
    });
    return Math.max(...ratios);
  }
}
