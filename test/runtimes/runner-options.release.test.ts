// Runs nodes with the flags and variables that test runners and debuggers pass on.

import { deepEqual, doesNotMatch, equal, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { PORT_STEP } from '../../src/tools/config/process-count.ts';
import { addressOf, cleanEnvironment, PROGRAM, READY_MS_MAX } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { until } from '../support/until.ts';
import { SLOW_SCRIPT, SLOW_SCRIPT_RESULT } from './slow-script.ts';

/** A module that fails on a worker thread, and ends a child process that has got the debugger. */
const SETUP_MODULE = `
process.chdir('.');
const isDebugged = /--inspect/.test(process.execArgv + process.env.NODE_OPTIONS);
if (process.send && isDebugged) process.exit(2);
process.send?.({ loaded: true });
`;

const COMMANDS: Readonly<Record<string, (port: number) => string[]>> = {
  start: (port) => ['start', '--listen', addressOf(port)],
  'start --processes': (port) => ['start', '--listen', addressOf(port), '--processes', '2'],
  dev: (port) => ['dev', '--port', `${port}`, '--nodes', '1'],
};

for (const [name, listWords] of Object.entries(COMMANDS)) {
  test(`kvorum ${name} runs a slow script under the options of a test runner`, async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'kvorum-runner-'));
    const coverage = join(directory, 'coverage');
    await writeFile(join(directory, 'setup.cjs'), SETUP_MODULE);
    const port = await freePorts(2 * PORT_STEP);
    const inspect = `--inspect=${addressOf(await freePorts(1))}`;
    const env = {
      ...cleanEnvironment(),
      NODE_OPTIONS: `${process.env.NODE_OPTIONS} ${inspect} --require ./setup.cjs`,
      NODE_TEST_CONTEXT: 'child-v8',
      NODE_V8_COVERAGE: coverage,
      WATCH_REPORT_DEPENDENCIES: '1',
    };
    const args = [inspect, PROGRAM, ...listWords(port), '--data', join(directory, 'data')];
    const child = spawn(process.execPath, args, { cwd: directory, env });
    const closed = once(child, 'close');
    t.after(async () => {
      child.kill('SIGTERM');
      await closed;
      await rm(directory, { recursive: true });
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk) => (output += chunk));
    }
    const isReady = () => /^ready\b/m.test(output);
    await until('the node is ready', () => isReady() || child.exitCode !== null, {
      msMax: READY_MS_MAX,
    });
    ok(isReady(), output);

    const connection = await RespConnection.open(addressOf(port), { timeoutMs: 60_000 });
    equal(await connection.send('EVAL', SLOW_SCRIPT, '1', 'sums'), SLOW_SCRIPT_RESULT);
    equal(String(await connection.send('LPOP', 'sums')), `${SLOW_SCRIPT_RESULT}`);
    await connection.close();
    child.kill('SIGTERM');
    await closed;
    doesNotMatch(output, /Starting inspector .* failed/);
    const covered = (await readdir(coverage)).map((file) => file.replace(/-\d+(-\d+)\.json/, '$1'));
    deepEqual(covered, [`coverage-${child.pid}-0`], 'only the first thread is measured');
  });
}
