// A mutant is a known bug that is injected into the product to see whether the simulator detects
// it. It is a text replacement in one file, applied when the file is loaded, so the product needs
// no test switches. mutants.test.ts checks that each mutant's target text still exists, and
// killers.json records which test kills each mutant.
//
// A surviving mutant shows that an oracle is incomplete, or that no seed reaches the code. A mutant
// must follow each change of its code, so only the pure cores and the guarantees have mutants.
//
// Source: DeMillo, Lipton, Sayward: "Hints on Test Data Selection" (IEEE Computer, 1978).

import type { FaultKind } from '../faults/fault-profile.ts';
import type { Load } from '../runs/scenario.ts';

export interface Mutant {
  readonly name: string;
  /** Path of the file to mutate, relative to the project root. */
  readonly file: string;
  /** The source text to replace. It must occur exactly once in the file. */
  readonly text: string;
  readonly becomes: string;
  /** Makes the mutant the canary of an oracle: some seed must yield a matching finding. */
  readonly oracle?: RegExp;
  /** With `oracle`: the seed at which the search begins, because earlier seeds miss the mutant. */
  readonly firstSeed?: number;
  /** Whether the mutant is tested with short-run.ts, which ignores `faultProfile` and `load`. */
  readonly isShort?: boolean;
  /**
   * Whether the mutant is tested with runs/redis-run.ts, which ignores `faultProfile` and `load`.
   */
  readonly isRedis?: boolean;
  /** Whether the mutant is tested with runs/serial-run.ts, which ignores `load`. */
  readonly isSerial?: boolean;
  /** With `isSerial`: whether the clients are those of workloads/replica-read-workload.ts. */
  readonly isReadingReplicas?: boolean;
  /** With `isSerial`: whether most reads go to one node (workloads/lease-workload.ts). */
  readonly hasLeases?: boolean;
  /** Whether the mutant is tested with runs/tree-run.ts, which ignores `load`. */
  readonly isTrees?: boolean;
  /**
   * Restricts the mutant's runs to these faults, for bugs that runs with all kinds of faults rarely
   * reach.
   */
  readonly faultProfile?: readonly FaultKind[];
  /** Overrides of the default load for the mutant's runs. */
  readonly load?: Partial<Load>;
  /** Number of nodes in the mutant's runs, for bugs that need more nodes than the default. */
  readonly nodes?: number;
}

/**
 * Whether the mutant is the canary of an oracle. If a test runs that oracle, the mutant has no
 * `oracle`, and its name marks it.
 */
export function isCanary({ name, oracle }: Mutant): boolean {
  return oracle !== undefined || name.startsWith('canary: ');
}

/**
 * Returns the source with the mutation applied. Throws unless the target text occurs exactly once.
 */
export function applyMutation(source: string, { name, file, text, becomes }: Mutant): string {
  const occurrences = source.split(text).length - 1;
  if (occurrences !== 1)
    throw new Error(
      `mutant "${name}": its target text occurs ${occurrences} times in ${file}, expected once`,
    );
  return source.replace(text, () => becomes);
}
