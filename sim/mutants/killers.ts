// The table of the directed test that kills each mutant. `npm run sim -- --refresh` maintains
// killers.json. A seed is no killer, because every change of the messages between nodes changes
// what a seed does.

import { existsSync, readFileSync, writeFileSync } from 'node:fs';

export interface Killer {
  /** Path of the test file, relative to the project root. */
  readonly file: string;
  /** The name of a top-level test or suite in the file. */
  readonly test: string;
}

const TABLE = new URL('./killers.json', import.meta.url);

/** Returns a map from each mutant's name to its killer. */
export function readKillers(): Map<string, Killer> {
  return new Map(Object.entries(JSON.parse(readFileSync(TABLE, 'utf8'))));
}

export function writeKillers(killers: ReadonlyMap<string, Killer>): void {
  const sorted = [...killers].sort(([one], [other]) => (one < other ? -1 : 1));
  writeFileSync(TABLE, `${JSON.stringify(Object.fromEntries(sorted), undefined, 2)}\n`);
}

/** Whether the killer needs a run to confirm it, because its name is not in its file. */
export function mayBeStale(killer: Killer): boolean {
  const file = new URL(`../../${killer.file}`, import.meta.url);
  return !existsSync(file) || !readFileSync(file, 'utf8').includes(killer.test);
}
