// The effect of a write on the previous value of its key. The string commands compute it, and the
// counters of causality/counter.ts merge concurrent writes by it.

import type { ExactInteger } from './exact-integer.ts';

/** A write replaces the value, changes only its expiry, or adds this number to it. */
export type Effect = 'replace' | 'expire' | ExactInteger;

/** What a command did to one element of a hash, a set or a sorted set. */
export interface ElementChange {
  readonly kind: 'written' | 'incremented' | 'removed';
  readonly name: Buffer;
}

/**
 * What a write did to the elements of a key in an active-active keyspace. A comparison of two
 * values could not tell: adding a present member is a write, and an increment is no overwrite.
 */
export interface ElementChanges {
  /** Whether the key was deleted or replaced first, so that all of its elements are new. */
  readonly isCleared: boolean;
  /** The changes in the order of the commands. Removals may be left out. */
  readonly elements: readonly ElementChange[];
}
