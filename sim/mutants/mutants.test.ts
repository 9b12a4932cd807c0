import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import { test } from 'node:test';
import { readKillers } from './killers.ts';
import { applyMutation } from './mutant.ts';
import { MUTANTS } from './mutants.ts';

const sourceOf = (file: string) => readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');

for (const mutant of MUTANTS) {
  test(`mutant "${mutant.name}" applies exactly once and parses`, () => {
    const source = sourceOf(mutant.file);
    const changed = applyMutation(source, mutant);
    assert.notEqual(changed, source);
    stripTypeScriptTypes(changed);
  });
}

test('applying a mutant throws unless its text occurs exactly once', () => {
  const [mutant] = MUTANTS;
  assert.ok(mutant);
  assert.throws(() => applyMutation('unrelated source', mutant), /occurs 0 times/);
  assert.throws(() => applyMutation(mutant.text.repeat(2), mutant), /occurs 2 times/);
});

test('mutant names are unique', () => {
  assert.equal(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length);
  assert.ok(MUTANTS.length >= 30);
});

test('every mutant has a recorded killer', () => {
  const killers = readKillers();
  const missing = MUTANTS.map(({ name }) => name).filter((name) => !killers.has(name));
  assert.deepEqual(missing, [], 'record them: npm run sim -- --refresh');
});

test('killers.json refers only to existing mutants and test files', () => {
  const stale = [...readKillers()].filter(([name, killer]) => {
    const hasFile = existsSync(new URL(`../../${killer.file}`, import.meta.url));
    return !hasFile || !MUTANTS.some((mutant) => mutant.name === name);
  });
  assert.deepEqual(stale, [], 'update it: npm run sim -- --refresh');
});
