// A mutant is a known bug that is put into the product to see whether the simulator finds it: a
// change to the text of one file, made while that file is loaded. So the product needs no switches.
// mutants.test.ts checks that the text of each mutant still exists, and killers.json says which
// test or seed notices it.
//
// A mutant that is not found shows that an oracle misses something, or that no seed reaches the
// code.
//
// Source: DeMillo, Lipton, Sayward: "Hints on Test Data Selection" (IEEE Computer, 1978).

import type { FaultKind } from '../faults/fault-profile.ts';
import type { Load } from '../runs/scenario.ts';

export interface Mutant {
  readonly name: string;
  /** From the root of the project. */
  readonly file: string;
  /** Occurs in the file exactly once. */
  readonly text: string;
  readonly becomes: string;
  /**
   * Makes the mutant the canary of an oracle: only a seed with such a finding counts as its killer,
   * and CI hunts it.
   */
  readonly oracle?: RegExp;
  /** Leaves such a canary to the release suite, because CI has no time for it. */
  readonly isCostly?: boolean;
  /** Whether it is hunted in runs of short-run.ts. These have no faults or load of their own. */
  readonly isShort?: boolean;
  /** The same for runs of redis/redis-run.ts. */
  readonly isRedis?: boolean;
  /** The only faults of its runs, for bugs that runs with all kinds rarely reach. */
  readonly faultProfile?: readonly FaultKind[];
  /** Differences from the usual load in its runs. */
  readonly load?: Partial<Load>;
  /** Number of nodes in its runs, for bugs that need more than usual. */
  readonly nodes?: number;
}

/** The source with the bug. Throws unless its text occurs exactly once. */
export function mutated(source: string, { name, file, text, becomes }: Mutant): string {
  const places = source.split(text).length - 1;
  if (places !== 1) throw new Error(`mutant "${name}": its text stands ${places} times in ${file}`);
  return source.replace(text, () => becomes);
}
