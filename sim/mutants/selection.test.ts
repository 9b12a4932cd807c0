import { deepEqual, equal, match, ok, throws } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import fc from 'fast-check';
import { LOCK_MUTANTS } from './log/lock-mutants.ts';
import { MUTANTS } from './mutants.ts';
import {
  filesOfOracle,
  filesWithString,
  isRedefined,
  ROTATION_COMMITS,
  reasonToTry,
} from './selection.ts';
import { findSubmission } from './submission.ts';

const NAMES = MUTANTS.map(({ name }) => name);

function rotatingShare(baseCount: number, headCount: number): string[] {
  const submission = { baseCount, headCount, files: new Set<string>() };
  return NAMES.filter((name) => reasonToTry({ name, files: [] }, submission) !== undefined);
}

test('the rotation tries every mutant in 1,000 commits, however they are submitted', () => {
  const sizes = fc.infiniteStream(fc.integer({ min: 1, max: 400 }));
  const property = fc.property(fc.nat(5_000), sizes, (first, submissions) => {
    const tried = new Set<string>();
    for (let base = first; base < first + ROTATION_COMMITS; ) {
      const head = Math.min(base + submissions.next().value, first + ROTATION_COMMITS);
      for (const name of rotatingShare(base, head)) tried.add(name);
      base = head;
    }
    equal(tried.size, NAMES.length);
  });
  fc.assert(property);
});

test('a single commit tries about a tenth of the mutants', () => {
  const share = rotatingShare(1_999, 2_000).length / NAMES.length;
  ok(share > 0.04 && share < 0.2, `${share}`);
});

test('a changed file or killer selects a mutant outside the rotating share', () => {
  const name = NAMES.find((each) => !rotatingShare(1, 2).includes(each)) as string;
  const submission = { baseCount: 1, headCount: 2, files: new Set(['b.ts']) };
  equal(reasonToTry({ name, files: ['a.ts'] }, submission), undefined);
  equal(reasonToTry({ name, files: ['a.ts', 'b.ts'] }, submission), 'b.ts has changed');
  equal(reasonToTry({ name, files: [], hasNewKiller: true }, submission), 'its killer has changed');
  equal(reasonToTry({ name, files: [] }, undefined), 'all are tried');
});

test('a changed definition selects its own mutant, and a changed path selects none', () => {
  const file = 'sim/mutants/log/lock-mutants.ts';
  const source = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');
  const names = LOCK_MUTANTS.map(({ name }) => name);
  const redefinedSince = (base: string | undefined) => {
    const submission = { files: new Set([file]), readBaseFile: () => base };
    return names.filter((name) => isRedefined(name, submission));
  };
  deepEqual(redefinedSince(source.replaceAll("file: 'src/", "file: 'old/")), []);
  deepEqual(redefinedSince(source.replace('becomes:', "becomes: '!' +")), [names[0]]);
  deepEqual(redefinedSince(undefined), names);
});

test('the files that define a mutant and that report a finding are found', () => {
  const isDefinition = (file: string) => file.endsWith('-mutants.ts');
  const undefinedNames = NAMES.filter((name) => !filesWithString(name).some(isDefinition));
  deepEqual(undefinedNames, [], 'write the name of a mutant as a plain string');
  const files = filesOfOracle(/^(not served|phantom): /);
  ok(files.includes('sim/runs/liveness.ts') && files.includes('sim/oracles/oracles.ts'));
});

test('the base is the named commit, the merge base, or the commit before the recent ones', (t) => {
  const root = mkdtempSync(join(tmpdir(), 'kvorum-history-'));
  t.after(() => rmSync(root, { recursive: true }));
  const git = (args: string, date = '') => {
    const env = { PATH: process.env.PATH, GIT_COMMITTER_DATE: date };
    const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@example.com'];
    execFileSync('git', [...identity, ...args.split(' ')], { cwd: root, env, stdio: 'ignore' });
  };
  const commit = (file: string, hour: number) => {
    writeFileSync(join(root, file), file);
    git('add .');
    git(`commit -m ${file}`, `2026-01-01T${hour}:00:00Z`);
  };
  const filesSince = (wanted?: string) => [...(findSubmission(wanted, root)?.files ?? ['no base'])];
  deepEqual(filesSince(), ['no base']);
  git('init');
  commit('a', 10);
  commit('b', 11);
  deepEqual(filesSince(), ['no base']);
  commit('c', 17);
  commit('d', 20);
  deepEqual(filesSince(), ['c', 'd']);
  git('update-ref refs/remotes/origin/main HEAD');
  deepEqual(filesSince(), ['c', 'd']);
  git('update-ref refs/remotes/origin/main HEAD~1');
  deepEqual(filesSince(), ['d']);
  const named = findSubmission('HEAD~3', root);
  deepEqual([named?.baseCount, named?.headCount], [1, 4]);
  deepEqual([named?.readBaseFile('a'), named?.readBaseFile('b')], ['a', undefined]);
  match(named?.description ?? '', /^3 commits and 3 files since \w+, which TEST_BASE names$/);
  throws(() => filesSince('unknown'), /TEST_BASE must name a commit/);

  // Moves, imports and comments are no changes, but the code between them is.
  git('mv a moved');
  const header = "// Purpose.\n\nimport {\n  x,\n} from './x.ts';\n\n/**\n * Text.\n */\n";
  writeFileSync(join(root, 'b'), `${header}b\n`);
  writeFileSync(join(root, 'c'), `${header}x();\n${header}c\n`);
  deepEqual(filesSince('HEAD'), ['c']);
});
