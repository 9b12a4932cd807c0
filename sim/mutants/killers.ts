// The table of what kills each mutant: a directed test if there is one, otherwise a seed.
// `npm run sim -- --refresh` maintains killers.json.

import { existsSync, readFileSync, writeFileSync } from 'node:fs';

export interface TestKiller {
  /** Path of the test file, relative to the project root. */
  readonly file: string;
  /** The name of a top-level test or suite in the file. */
  readonly test: string;
}

export interface SeedKiller {
  readonly seed: number;
  /** The prefix of the violation that the oracle reports. */
  readonly oracle: string;
}

export type Killer = TestKiller | SeedKiller;

const TABLE = new URL('./killers.json', import.meta.url);

/** Returns a map from each mutant's name to its killer. */
export function readKillers(): Map<string, Killer> {
  return new Map(Object.entries(JSON.parse(readFileSync(TABLE, 'utf8'))));
}

export function writeKillers(killers: ReadonlyMap<string, Killer>): void {
  const sorted = [...killers].sort(([one], [other]) => (one < other ? -1 : 1));
  writeFileSync(TABLE, `${JSON.stringify(Object.fromEntries(sorted), undefined, 2)}\n`);
}

/**
 * Whether the killer needs a run to confirm it: a seed, which any change may have made stale, or a
 * test whose name is not in its file.
 */
export function mayBeStale(killer: Killer): boolean {
  if ('seed' in killer) return true;
  const file = new URL(`../../${killer.file}`, import.meta.url);
  return !existsSync(file) || !readFileSync(file, 'utf8').includes(killer.test);
}

export function describeKiller(killer: Killer): string {
  return 'seed' in killer ? `seed ${killer.seed}: ${killer.oracle}` : killer.file;
}
