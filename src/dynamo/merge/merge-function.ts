// The interface of merge functions, which turn the siblings of a key into one value. A function
// merges two at a time, starting with the oldest. It works on states, so that it can keep more
// about a value than its bytes during a merge:
//
//   siblings ── open ──→ states ── merge, two at a time ──→ one state ── close ──→ the value
//
// Invariant (laws.ts checks it): merge is commutative, associative and idempotent. Then the result
// does not depend on which node reads, on the order of the siblings, or on earlier merges. The
// values form a join semilattice (Shapiro, Preguiça, Baquero, Zawirski: "Conflict-free Replicated
// Data Types", SSS 2011).

import type { HybridTime } from '../causality/hybrid-clock.ts';

/** A sibling, as input to a merge. */
export interface MergeInput {
  readonly value: Uint8Array;
  /** Time of the write that stored the value. */
  readonly time: HybridTime;
}

/** A merge function. Each method throws for a value that the function does not support. */
export interface MergeFunction {
  /** Whether a read also opens and closes a value that has no siblings. */
  readonly convertsSingleValue?: boolean;
  open(input: MergeInput): unknown;
  /** May change and return either argument: neither is used again. */
  merge(a: unknown, b: unknown): unknown;
  close(state: unknown): Uint8Array;
}

/** Merges all inputs, of which there must be at least one. Throws the function's errors. */
export function mergeAll(fn: MergeFunction, inputs: readonly MergeInput[]): Uint8Array {
  const [first, ...others] = inputs as [MergeInput, ...MergeInput[]];
  let state = fn.open(first);
  for (const each of others) state = fn.merge(state, fn.open(each));
  return fn.close(state);
}

/** The merge function of a keyspace: a built-in function or a user module. */
export interface MergeRule {
  /** The name as configured: `set-union`, `./cart-merge.ts`. */
  readonly name: string;
  /** URL of the module; undefined for a built-in function (built-in-functions.ts). */
  readonly module: string | undefined;
  /** Time limit of one merge; only for modules. */
  readonly limitMs: number;
}

/**
 * Default time limit of a merge. A read can afford this delay, and it is a thousand times what
 * merging two shopping carts takes. A function that needs longer is probably in an endless loop.
 */
export const LIMIT_MS_DEFAULT = 100;
