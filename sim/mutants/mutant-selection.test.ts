import { deepEqual, equal, ok } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { type ChangedLines, readChange } from './changed-lines.ts';
import { type Candidate, selectMutants } from './mutant-selection.ts';

const SOURCE = Array.from({ length: 200 }, (_, index) => `line ${index + 1};\n`).join('');

function candidateAt(file: string, line: number, killerFile = 'a.test.ts'): Candidate {
  const mutant = { name: `${file}:${line}`, file, text: `line ${line};`, becomes: '' };
  return { mutant, killer: { file: killerFile, test: 'a test' }, source: SOURCE };
}

function selectNames(candidates: readonly Candidate[], changed: ChangedLines | undefined) {
  const { chosen, left } = selectMutants(candidates, changed);
  return { chosen: chosen.map(({ name }) => name), left: left.map(({ name }) => name) };
}

test('a change selects the mutants of its files, and those that its tests kill', () => {
  const candidates = [
    candidateAt('b.ts', 1, 'b.test.ts'),
    candidateAt('a.ts', 150),
    candidateAt('a.ts', 1, 'a.release.test.ts'),
    candidateAt('c.ts', 1),
  ];
  const changed: ChangedLines = new Map([
    ['a.ts', [[1, 1]]],
    ['b.test.ts', [[1, 1]]],
  ]);
  deepEqual(selectNames(candidates, changed), { chosen: ['a.ts:150', 'b.ts:1'], left: ['a.ts:1'] });
  deepEqual(selectNames(candidates, new Map()), { chosen: [], left: [] });
  equal(selectNames(candidates, undefined).chosen.length, 3);
});

test('a large change runs the mutants nearest to its lines, in any order of the list', () => {
  const candidates = Array.from({ length: 200 }, (_, index) => candidateAt('a.ts', index + 1));
  const changed: ChangedLines = new Map([['a.ts', [[100, 101]]]]);
  const { chosen, left } = selectNames(candidates, changed);
  deepEqual(chosen.slice(0, 4), ['a.ts:100', 'a.ts:101', 'a.ts:102', 'a.ts:99']);
  ok(left.includes('a.ts:1') && left.includes('a.ts:200'));
  equal(chosen.length + left.length, candidates.length);
  deepEqual(selectNames(candidates.toReversed(), changed).chosen, chosen);
});

test('the base of a change is the named commit, or else the parent of the last commit', (t) => {
  const root = mkdtempSync(join(tmpdir(), 'kvorum-change-'));
  t.after(() => rmSync(root, { recursive: true }));
  const env = { PATH: process.env.PATH, GIT_CONFIG_NOSYSTEM: '1' };
  const git = (...args: string[]) => execFileSync('git', args, { cwd: root, env, stdio: 'pipe' });
  const commit = (file: string, text: string) => {
    writeFileSync(join(root, file), text);
    git('add', file);
    git('-c', 'user.name=Test', '-c', 'user.email=test@example.com', 'commit', '-m', file);
  };
  const readLines = (base?: string) => Object.fromEntries(readChange(root, base)?.lines ?? []);
  git('init', '--initial-branch=target');
  commit('a.ts', SOURCE);
  equal(readChange(root, undefined), undefined);
  git('branch', 'proposal');
  commit('later.ts', 'later\n');
  git('switch', 'proposal');
  commit('a.ts', SOURCE.replace('line 5;', 'new\nlines').replace('line 50;\n', ''));
  commit('b.ts', 'new\n');

  deepEqual(readLines(), { 'b.ts': [[1, 1]] });
  deepEqual(readLines('0'.repeat(40)), readLines());
  const edits = [
    [5, 6],
    [50, 50],
  ];
  deepEqual(readLines('target'), { 'a.ts': edits, 'b.ts': [[1, 1]] });
  writeFileSync(join(root, 'b.ts'), 'not\ncommitted\n');
  deepEqual(readLines(), { 'b.ts': [[1, 2]] });
});
