// Tests which files and shapes the runner selects for a part, and which it skips when it resumes.

import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { kindOf, runsAlone, testFiles } from '../../../scripts/test-files.js';
import { openRecord } from '../../../scripts/test-record.js';
import { listRuns, selectPart, takePart } from '../../../scripts/test-selection.js';
import { SHAPES } from '../../../scripts/test-shapes.js';

const PASSED = { failed: 0, skipped: 0 };
const RUN = { file: 'test/a.test.ts' };

function createCheckout(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), 'kvorum-record-'));
  t.after(() => rmSync(root, { recursive: true }));
  const write = (file: string, text: string) => writeFileSync(join(root, file), text);
  const git = (...args: string[]) => execFileSync('git', args, { cwd: root, stdio: 'ignore' });
  write('.gitignore', '.kvorum/\n*.log\n');
  write('code.ts', 'first');
  git('init');
  git('add', '.');
  return { root, write, git, open: (env = {}) => openRecord(root, env)! };
}

test('--part takes a number and a count, and leaves the other arguments', () => {
  const expected = { args: ['--release', 'ring'], part: { number: 2, count: 5 } };
  deepEqual(takePart(['--release', '--part', '2/5', 'ring']), expected);
  deepEqual(takePart(['--release', 'ring', '--part=2/5']), expected);
  deepEqual(takePart([]), { args: [], part: { number: 1, count: 1 } });
  for (const text of ['0/5', '6/5', '2', '1.5/2', '']) {
    throws(() => takePart(['--part', text]), /such as 2\/5/);
  }
});

test('the parts of the release suite have each file on each of its shapes exactly once', () => {
  const files: string[] = testFiles({ words: [], suites: ['release'] });
  const runs = listRuns(files, [...SHAPES]);
  const parts = [1, 2, 3, 4, 5].map((number) => selectPart(runs, { number, count: 5 }));
  ok(files.some((file) => kindOf(file) === 'shaped'));
  for (const file of files) {
    const ofFile = parts.flat().filter((run) => run.file === file);
    const expected = kindOf(file) === 'shaped' ? SHAPES.toSorted() : [undefined];
    deepEqual(ofFile.map(({ shape }) => shape).sort(), expected, file);
  }
  for (const part of parts) ok(Math.abs(part.length - runs.length / 5) < 1);
});

test('the release tests that saturate the machine run alone', () => {
  const files: string[] = testFiles({ words: ['million-races', 'job-queues'], suites: [] });
  equal(files.length, 2);
  for (const file of files) ok(kindOf(file) === 'real nodes' && runsAlone(file), file);
});

test('a pass counts for its file and shape, until it is forgotten', (t) => {
  const { open } = createCheckout(t);
  const shaped = { file: 'test/b.test.ts', shape: 'one-node' };
  const runs = [RUN, shaped, { ...shaped, shape: 'on-disk' }, { file: 'test/c.test.ts' }];
  open().add([RUN, shaped], PASSED);
  deepEqual(runs.map(open().has), [true, true, false, false]);
  open().forget([shaped]);
  deepEqual(runs.map(open().has), [true, false, false, false]);
});

test('a job with a failed or a skipped test has not passed', (t) => {
  const { open } = createCheckout(t);
  open().add([RUN], { failed: 1, skipped: 0 });
  open().add([RUN], { failed: 0, skipped: 1 });
  equal(open().has(RUN), false);
});

test('a pass does not count after a file was changed, added, renamed or deleted', (t) => {
  const { open, root, write } = createCheckout(t);
  const changes = [
    () => write('code.ts', 'other'),
    () => write('untracked.ts', ''),
    () => renameSync(join(root, 'untracked.ts'), join(root, 'renamed.ts')),
    () => rmSync(join(root, 'code.ts')),
  ];
  for (const change of changes) {
    open().add([RUN], PASSED);
    ok(open().has(RUN));
    change();
    equal(open().has(RUN), false, String(change));
  }
});

test('a pass still counts after a file was staged, or an ignored file was written', (t) => {
  const { git, open, write } = createCheckout(t);
  write('new.ts', '');
  open().add([RUN], PASSED);
  git('add', '.');
  write('node.log', '');
  ok(open().has(RUN));
});

test('a pass is not recorded if the source has changed during the run', (t) => {
  const { open, write } = createCheckout(t);
  const record = open();
  write('code.ts', 'other');
  record.add([RUN], PASSED);
  write('code.ts', 'first');
  equal(open().has(RUN), false);
});

test('a pass counts only for the same settings of the tests', (t) => {
  const { open } = createCheckout(t);
  open({ RACE_COMMANDS: '10' }).add([RUN], PASSED);
  equal(open().has(RUN), false);
  ok(open({ RACE_COMMANDS: '10', TEST_SHAPE: 'on-disk', TERM: 'dumb' }).has(RUN));
});

test('a source without git has no record', (t) => {
  const { root } = createCheckout(t);
  rmSync(join(root, '.git'), { recursive: true });
  equal(openRecord(root, {}), undefined);
});
