// Runs comparisons, and reports the counts that exceed three times those of the plain state.

import { messageOf } from '../../src/base/errors.ts';
import type { Comparison } from './comparisons.ts';
import { type Counts, StateCluster, type Trial } from './state-cluster.ts';

const FACTOR_MAX = 3;
/** What a run may cost in addition, because it splits a page or coincides with a heartbeat. */
const ALLOWANCE: Counts = {
  steps: 20_000,
  handlerRuns: 5,
  heapBytes: 1e6,
  loggedBytes: 20_000,
  sentBytes: 20_000,
  roundTrips: 1.5,
  writerRoundTrips: 1.5,
};
const COUNT_NAMES = Object.keys(ALLOWANCE) as (keyof Counts)[];
/** A command that takes a moment longer can let each writer send one more transaction. */
const WRITERS_HANDLER_RUNS = 30;
/** Background work, such as a flush, can spoil a run. A finding must appear in all attempts. */
const ATTEMPTS = 3;
/** A cluster is replaced after this many runs, so that the data of earlier cases stays small. */
const RUNS_PER_CLUSTER = 100;

export class StateSweep {
  /** The key says whether a node is down. */
  readonly #clusters = new Map<boolean, StateCluster>();
  /** Many comparisons share a control, which is measured again only to confirm a finding. */
  readonly #controls = new Map<Trial, Counts>();

  /** Returns the counts that are too high, or the reason why the commands have failed. */
  async run(comparison: Comparison): Promise<string[]> {
    try {
      return await this.#compare(comparison);
    } catch (error) {
      this.#clusters.clear();
      return [`failed: ${messageOf(error)}`];
    }
  }

  /** Returns a line for each comparison with findings. */
  async runAll(comparisons: readonly Comparison[]): Promise<string[]> {
    const lines: string[] = [];
    for (const comparison of comparisons) {
      const { description, state } = comparison;
      const findings = await this.run(comparison);
      if (findings.length > 0) lines.push(`${description} (${state}): ${findings.join(', ')}`);
    }
    return lines;
  }

  async #compare({ comparesOnlyRoundTrips, controls, trial }: Comparison): Promise<string[]> {
    let suspects = COUNT_NAMES.filter((name) => !comparesOnlyRoundTrips || name === 'roundTrips');
    const allowance = findAllowance(trial);
    for (let attempt = 1; ; attempt++) {
      // The background work for the data of earlier cases can outlast several attempts.
      if (attempt === ATTEMPTS) this.#clusters.clear();
      for (const control of controls) {
        if (attempt === 1 && this.#controls.has(control)) continue;
        this.#controls.set(control, await this.#measure(control));
      }
      const counts = await this.#measure(trial);
      const sum = (name: keyof Counts) => {
        return controls.reduce((total, each) => total + this.#controls.get(each)![name], 0);
      };
      suspects = suspects.filter((name) => counts[name] > FACTOR_MAX * sum(name) + allowance[name]);
      if (suspects.length > 0 && attempt < ATTEMPTS) continue;
      return suspects.map(
        (name) => `${name} ${Math.round(sum(name))} → ${Math.round(counts[name])}`,
      );
    }
  }

  async #measure(trial: Trial): Promise<Counts> {
    const { isNodeDown = false } = trial;
    let cluster = this.#clusters.get(isNodeDown);
    if (cluster === undefined || cluster.runCount >= RUNS_PER_CLUSTER) {
      cluster = await StateCluster.start(isNodeDown);
      this.#clusters.set(isNodeDown, cluster);
    }
    // The deleted keys of one listing would burden the controls of the next.
    if (trial.past === 'deletes' && trial.sweepCase.dimension === 'stored keys') {
      this.#clusters.delete(isNodeDown);
    }
    return await cluster.measure(trial);
  }
}

function findAllowance({ alternates, size, sweepCase, writers }: Trial): Counts {
  let { handlerRuns } = ALLOWANCE;
  // A command needs no handler on the fast path, which it may leave in a mixed pipeline.
  if (alternates) handlerRuns += size * sweepCase.measured.length;
  if (writers !== undefined) handlerRuns += WRITERS_HANDLER_RUNS;
  return { ...ALLOWANCE, handlerRuns };
}
