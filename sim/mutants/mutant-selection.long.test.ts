// The mutants that the present change touches must still be killed. mutants.long.test.ts runs the
// canaries, and the release suite runs all mutants.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { readChange } from './changed-lines.ts';
import { expectKilled } from './expect-killed.ts';
import { readKillers } from './killers.ts';
import { isCanary, type Mutant } from './mutant.ts';
import { type Candidate, selectMutants } from './mutant-selection.ts';
import { MUTANTS } from './mutants.ts';

const ROOT = join(import.meta.dirname, '../..');

/** mutants.test.ts reports a mutant without a killer. */
function listCandidates(): Candidate[] {
  const killers = readKillers();
  return MUTANTS.flatMap((mutant) => {
    const killer = killers.get(mutant.name);
    if (killer === undefined || isCanary(mutant)) return [];
    return { mutant, killer, source: readFileSync(join(ROOT, mutant.file), 'utf8') };
  });
}

function describeByFile(mutants: readonly Mutant[]): string[] {
  const byFile = Map.groupBy(mutants, ({ file }) => file);
  return [...byFile].map(([file, { length }]) => `   ${file}: ${length}`).sort();
}

const change = readChange(ROOT, process.env.TEST_BASE);
const { chosen, left } = selectMutants(listCandidates(), change?.lines);
const scope = change ? `the change since ${change.base.slice(0, 9)}` : 'a change without a base';
const counts = `${chosen.length} mutants run, and ${left.length} are left to the release suite`;
console.log([`── of ${scope}, ${counts}`, ...describeByFile(left)].join('\n'));

for (const mutant of chosen) {
  test(`the mutant "${mutant.name}" is killed`, () => expectKilled(mutant));
}
