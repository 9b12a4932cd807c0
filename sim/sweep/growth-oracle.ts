// Decides whether the cost of a case has grown too fast from n to 10 n.
//
// The steps of each place in the source are judged separately too. A quadratic loop is thus found
// at a size at which it is still a small part of the total.

import type { Totals } from './cost-meter.ts';
import { places } from './step-counter.ts';
import type { Growth, SweepCase } from './sweep-case.ts';
import type { Measurement } from './sweep-cluster.ts';

interface Tolerance {
  /** The factor by which a total may grow. */
  readonly totalFactor: number;
  /** The factor by which the steps of a place may grow. */
  readonly placeFactor: number;
  /** A place is blamed only if it takes at least this many steps for each of the 10 n items. */
  stepsPerItemMin(size: number): number;
}

/**
 * The next worse complexity has a factor of 10 or 100. Below that, there is room for a logarithm,
 * and for a command that starts again once because it turns out to be large.
 */
const TOLERANCES: Readonly<Record<Growth, Tolerance>> = {
  constant: { totalFactor: 3, placeFactor: 6, stepsPerItemMin: () => 0.9 },
  // A loop over all pairs takes size / 2 steps for each item.
  linear: { totalFactor: 35, placeFactor: 50, stepsPerItemMin: (size) => Math.max(40, size / 20) },
};
/** A place that only the larger size reaches, such as the code for pages, may take more steps. */
const NEW_PLACE_FACTOR = 5;
/** What a run may cost in addition, because it splits a page or coincides with a heartbeat. */
const ALLOWANCE: Totals = { steps: 20_000, handlerRuns: 5, heapBytes: 1e6, loggedBytes: 20_000 };
/** The commands of a batch share the pages of a small collection, but not of a large collection. */
const LOGGED_BYTES_PER_COMMAND = 1_024;
/**
 * These files search a page, a small cache, or the running commands of a connection. Many such
 * searches look quadratic until each reaches its fixed bound, so their callers are judged instead.
 */
const BOUNDED_SEARCH = /\/(tree\/node|tree\/tree|head-cache|plain-commands|command-order)\.ts/;
/** A request takes about ten events, and each may have to wait for a time slice of other work. */
const BYSTANDER_WAIT_MS_MAX = 1_000;
const UNINTERRUPTED_MS_MAX = 100;

/** Maps each count that has grown too fast to a description of its values. */
export function findExcess(
  { dimension, growth }: SweepCase,
  { small, large }: { readonly small: Measurement; readonly large: Measurement },
): Map<string, string> {
  const excess = new Map<string, string>();
  const { totalFactor, placeFactor, stepsPerItemMin } = TOLERANCES[growth];
  const allowance = { ...ALLOWANCE };
  if (growth === 'linear' && (dimension === 'commands' || dimension === 'waiting clients')) {
    allowance.loggedBytes += LOGGED_BYTES_PER_COMMAND * large.size;
  }
  large.stepsByPlace.forEach((steps, place) => {
    const before = small.stepsByPlace[place] ?? 0;
    if (steps <= placeFactor * before) return;
    const stepsMin =
      stepsPerItemMin(large.size) * large.size * (before === 0 ? NEW_PLACE_FACTOR : 1);
    const name = places[place] as string;
    if (BOUNDED_SEARCH.test(name)) allowance.steps += growth === 'linear' ? steps : 0;
    else if (steps >= stepsMin) excess.set(name, `${before} → ${steps}`);
  });
  for (const name of Object.keys(allowance) as (keyof Totals)[]) {
    if (large[name] <= totalFactor * small[name] + allowance[name]) continue;
    excess.set(name, `${small[name]} → ${large[name]}`);
  }
  if (large.bystanderWaitMs > BYSTANDER_WAIT_MS_MAX) {
    excess.set('another client waited', `${Math.round(large.bystanderWaitMs)} ms`);
  }
  if (large.uninterruptedMs > UNINTERRUPTED_MS_MAX) {
    excess.set('work without a pause took', `${Math.round(large.uninterruptedMs)} ms`);
  }
  return excess;
}
