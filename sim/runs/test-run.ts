// Runs tests in a separate process, with or without a mutant, and reports the first failure.

import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { SIMULATION_FLAGS } from '../../scripts/simulation-flags.js';
import { CHILD_ENV } from './worker-pool.ts';

export interface TestRun {
  /** Path of the test file, relative to the project root. */
  readonly file: string;
  /** The only top-level test to run; by default all of them. */
  readonly test?: string | undefined;
  readonly mutant?: string;
}

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
/**
 * Timeout for a run, because a mutant may make a test loop forever. A timeout does not count as a
 * kill. It is long because the run may get only the processor time that real nodes leave.
 */
const RUN_MS_MAX = 900_000;

/** Resolves with the name of the first top-level test that fails; undefined if none does. */
export async function firstFailure({ file, test, mutant = '' }: TestRun) {
  const pattern = test?.replace(/[\\^$.*+?()[\]{}|/]/g, '\\$&');
  const only = pattern === undefined ? [] : [`--test-name-pattern=^${pattern}$`];
  const args = ['--test-reporter=tap', ...only, 'sim/mutants/failing-test.ts', mutant, file];
  // The process must not report to the parent test runner. Long tests are enabled from
  // KVORUM_FUZZ=2 on.
  const env = { ...CHILD_ENV, NODE_TEST_CONTEXT: undefined, KVORUM_FUZZ: '2' };
  const child = spawn(process.execPath, [...SIMULATION_FLAGS, ...args], {
    ...{ cwd: ROOT, env, timeout: RUN_MS_MAX, killSignal: 'SIGKILL' },
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  for await (const line of createInterface({ input: child.stdout })) {
    const failed = /^not ok \d+ - (.*)$/.exec(line)?.[1];
    if (failed === undefined) continue;
    child.kill('SIGKILL');
    return failed.replace(/\\([\\#])/g, '$1');
  }
  return undefined;
}
