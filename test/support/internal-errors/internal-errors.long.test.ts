// The canaries of internal-errors.ts: a bug in a node's log fails exactly the test that caused it.

import { equal, match } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

const SETUP = new URL('../test-process.ts', import.meta.url);
const CANARIES = fileURLToPath(new URL('./canary-tests.ts', import.meta.url));

function runCanaries(flag: string) {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const args = [flag, '--test-reporter=tap', CANARIES];
  return spawnSync(process.execPath, args, { env, encoding: 'utf8' });
}

test('an internal error fails its test, in the simulator and with real processes', () => {
  const { stderr, stdout } = runCanaries(`--import=${SETUP}`);
  const reports = stdout.split('# Subtest: ').slice(1);
  equal(reports.length, 8, stdout + stderr);
  for (const report of reports) {
    if (report.startsWith('passes')) match(report, /^ok /m);
    else match(report, /^not ok [\s\S]*internal error .*the injected bug/m);
  }
});

test('an internal error that no test has checked fails the process', () => {
  const { status, stderr } = runCanaries('--test-name-pattern=during the clean-up');
  match(stderr, /internal error in the log of n1: not repaired/);
  equal(status, 1);
});
