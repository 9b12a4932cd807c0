// Checks that every mutant has a killer in killers.json, and that the mutants that selection.ts
// selects are killed. A recorded test must fail. A recorded seed is only the start of a search,
// because every change of the messages between nodes changes what a seed does.

import { deepEqual, ok } from 'node:assert/strict';
import { availableParallelism } from 'node:os';
import { describe, it, test } from 'node:test';
import { isThorough } from '../../test/support/inputs/test-repeats.ts';
import { huntMutant, isKilledBy } from '../runs/mutant-hunt.ts';
import { hasChangedAround, hasTestChanged } from './declarations.ts';
import { describeKiller, KILLERS_FILE, type Killer, parseKillers, readKillers } from './killers.ts';
import type { Mutant } from './mutant.ts';
import { MUTANTS } from './mutants.ts';
import {
  currentSelection,
  filesWithString,
  isRedefined,
  readVersions,
  reasonToTry,
} from './selection.ts';

const KILLERS = readKillers();
const SEEDS_MAX = 120;
const REFRESH = 'npm run sim -- --refresh';

const { submission, description } = currentSelection(isThorough);
const baseKillers = parseKillers(submission?.readBaseFile(KILLERS_FILE) ?? '{}');
const selected = MUTANTS.flatMap((mutant) => {
  const { name } = mutant;
  const killer = KILLERS.get(name);
  if (killer === undefined) return [];
  const hasNewKiller = identifyKiller(killer) !== identifyKiller(baseKillers.get(name));
  const hasNewDefinition = submission !== undefined && isRedefined(name, submission);
  const files = [...findMutatedFiles(mutant), ...findDetectingFiles(killer)];
  const reason = reasonToTry({ name, files, hasNewKiller, hasNewDefinition }, submission);
  return reason === undefined ? [] : [{ mutant, killer, reason }];
});

test('every mutant has a recorded killer', () => {
  const missing = MUTANTS.map(({ name }) => name).filter((name) => !KILLERS.has(name));
  deepEqual(missing, [], `run: ${REFRESH}`);
});

const title = `${selected.length} of ${MUTANTS.length} mutants are killed (${description})`;
describe(title, { concurrency: availableParallelism() }, () => {
  // Seeds take longest, so they start first.
  const isSeed = ({ killer }: { killer: Killer }) => Number('seed' in killer);
  for (const { mutant, killer, reason } of selected.toSorted((a, b) => isSeed(b) - isSeed(a))) {
    it(`${mutant.name} (${reason})`, async (t) => {
      if ('test' in killer) {
        const survived = `"${killer.test}" in ${killer.file} does not fail with this mutant`;
        return ok(await isKilledBy(mutant, killer), survived);
      }
      const hunt = { recorded: killer, fromSeed: 1, seedsMax: SEEDS_MAX };
      const found = await huntMutant(mutant, hunt);
      ok(found, `none of ${SEEDS_MAX} seeds kills this mutant; write a directed test`);
      if (found !== killer)
        t.diagnostic(`the record is stale (${describeKiller(found)}): ${REFRESH}`);
    });
  }
});

/** A test stays the same killer when its file moves. */
function identifyKiller(killer: Killer | undefined): string | undefined {
  return killer && ('test' in killer ? killer.test : describeKiller(killer));
}

/** The mutated file counts only if the mutated declaration has changed. */
function findMutatedFiles({ file, text }: Mutant): string[] {
  const versions = readVersions(file, submission);
  return versions && hasChangedAround(text, versions) ? [file] : [];
}

/** The file of a test counts only if the test, or code that it may use, has changed. */
function findDetectingFiles(killer: Killer): string[] {
  if ('seed' in killer) return filesWithString(`${killer.oracle}:`);
  const versions = readVersions(killer.file, submission);
  return versions && hasTestChanged(killer.test, versions) ? [killer.file] : [];
}
