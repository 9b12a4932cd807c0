// Controls how many seeds or examples a test runs. `npm test` and `npm run test:long` run just
// enough cases to find common bugs. `npm run test:release` reruns every test file that imports this
// module with three times as many.
//
// `KVORUM_FUZZ=100 npm test -- fuzz` runs a hundred times as many.

import { type TestContext, test } from 'node:test';

const FACTOR = Number(process.env.KVORUM_FUZZ ?? 1);

/** Whether to run the cases that are reserved for `npm run test:release`. */
export const isThorough = FACTOR > 1;

/** Registers a test that only runs in `npm run test:release`. */
export function longTest(name: string, body: (t: TestContext) => Promise<void>): void {
  if (isThorough) test(name, body);
}

/** Returns the number of cases to run: `baseCount` multiplied by KVORUM_FUZZ. */
export function timesOf(baseCount: number): number {
  return Math.max(1, Math.round(baseCount * FACTOR));
}

/** Returns consecutive seeds from `first` on, as many as timesOf() gives. */
export function seedsFrom(first: number, baseCount: number): number[] {
  return Array.from({ length: timesOf(baseCount) }, (_, i) => first + i);
}

/** Returns the scaled number of cases as fast-check options. */
export function casesOf(baseCount: number): { readonly numRuns: number } {
  return { numRuns: timesOf(baseCount) };
}
