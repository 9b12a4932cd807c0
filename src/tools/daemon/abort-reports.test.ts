// test/cluster/faults/aborts.long.test.ts aborts a whole node.

import { deepEqual, doesNotMatch, equal, match } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempDisposableSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { ABORT_REPORTS_NAME } from './abort-reports.ts';

const MODULE = import.meta.resolve('./abort-reports.ts');
const EXHAUST_HEAP = 'for (const kept = []; ; ) kept.push(new Array(1e5).fill(0));';

/** Runs a process that prepares its report and then runs `ending`. It prints its warnings. */
function runProcess(directory: string, ending: string, args: readonly string[] = []) {
  const program = `import { prepareAbortReport } from '${MODULE}';
    await prepareAbortReport('.', { warn: (event) => console.log(event) });
    ${ending}`;
  const flags = ['--max-old-space-size=32', '--input-type=module'];
  const options = { cwd: directory, input: program, encoding: 'utf8' } as const;
  return spawnSync(process.execPath, [...flags, '-', ...args], options);
}

test('a token on the command line stays out of the report of a fatal error', () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'kvorum-abort-'));
  const abortWith = (...args: string[]) => {
    equal(runProcess(directory.path, EXHAUST_HEAP, args).signal, 'SIGABRT');
    return readFileSync(join(directory.path, ABORT_REPORTS_NAME, 'current.json'), 'utf8');
  };
  match(abortWith('--node-id', 'harmless'), /harmless/);
  const report = abortWith('--scale-webhook', 'https://user:token@example.org');
  match(report, /residentBytes/);
  doesNotMatch(report, /token/);
});

test('a process that exits leaves nothing, and runs even if it cannot prepare a report', () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'kvorum-abort-'));
  equal(runProcess(directory.path, 'process.exit(1);').stdout, '');
  deepEqual(readdirSync(directory.path), []);
  writeFileSync(join(directory.path, ABORT_REPORTS_NAME), 'a file of the operator');
  const { stdout } = runProcess(directory.path, "console.log('runs');");
  equal(stdout, 'abort report not prepared\nruns\n');
});
