// The effect of a write on the previous value of its key. The string commands compute it, and the
// counters of causality/counter.ts merge concurrent writes by it.

import type { ExactInteger } from './exact-integer.ts';

/** A write replaces the value, changes only its expiry, or adds this number to it. */
export type Effect = 'replace' | 'expire' | ExactInteger;
