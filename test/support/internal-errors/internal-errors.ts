// Collects the internal errors that nodes log, so that they fail the test that has caused them. A
// node survives most of its bugs, and its replies may even be right.
//
//   simulated nodes, servers in this process ──► watchLog() ──────────┐
//   node processes ──► log-watcher.js ──► a file ─────────────────────┴─► takeInternalErrors()
//
// test-process.ts checks after each test. An error that no check has taken fails the process.

import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { Log, LogFields } from '../../../src/base/host/host.ts';
import { describeInternalError } from './log-patterns.js';

const SHOWN_MAX = 5;
const FILE = join(tmpdir(), `kvorum-internal-errors-${randomUUID()}`);

/** A test that starts a node with an environment of its own must add these variables. */
export const WATCHER_ENV = {
  NODE_OPTIONS: `--import=${new URL('./log-watcher.js', import.meta.url)}`,
  INTERNAL_ERRORS_FILE: FILE,
  SKIP_KVORUM_WARM_UP: '1',
};

interface Expectation {
  readonly owner: TestContext;
  readonly pattern: RegExp;
  isMet: boolean;
}

const unexpected = new Set<string>();
let expectations: Expectation[] = [];
let readLineCount = 0;

/** Declares that a test provokes an internal error on purpose. It fails if no such error occurs. */
export function expectInternalError(owner: TestContext, pattern: RegExp): void {
  expectations.push({ owner, pattern, isMet: false });
}

/** Returns a log that collects internal errors, and passes all lines on to `next`. */
export function watchLog(node: string, next?: Log): Log {
  const at = (level: keyof Log) => (event: string, fields?: LogFields) => {
    const error = describeInternalError(node, event, fields);
    if (error !== undefined) record(error);
    next?.[level](event, fields);
  };
  return { error: at('error'), warn: at('warn'), info: at('info'), debug: at('debug') };
}

/** Collects the internal errors of all nodes that inherit the environment of this process. */
export function watchChildProcesses(): void {
  const options = process.env.NODE_OPTIONS ?? '';
  process.env.INTERNAL_ERRORS_FILE = FILE;
  if (options.includes(WATCHER_ENV.NODE_OPTIONS)) return;
  process.env.NODE_OPTIONS = `${options} ${WATCHER_ENV.NODE_OPTIONS}`.trim();
}

/** Returns the first undeclared errors since the last call. */
export function takeInternalErrors(): string[] {
  const lines = existsSync(FILE) ? readFileSync(FILE, 'utf8').split('\n').slice(0, -1) : [];
  for (const line of lines.slice(readLineCount)) record(JSON.parse(line));
  readLineCount = lines.length;
  const errors = Array.from(unexpected, (error) => `internal error in the log of ${error}`);
  unexpected.clear();
  return errors;
}

/** Throws unless the errors since the last check are those that the ending test has declared. */
export function checkInternalErrors(ending: TestContext): void {
  const problems = takeInternalErrors();
  for (const { isMet, owner, pattern } of expectations) {
    if (owner === ending && !isMet) problems.push(`no internal error has matched ${pattern}`);
  }
  expectations = expectations.filter(({ owner }) => owner !== ending);
  if (problems.length > 0) throw new Error(problems.join('\n'));
}

function record(error: string): void {
  const matching = expectations.filter(({ pattern }) => pattern.test(error));
  for (const expectation of matching) expectation.isMet = true;
  if (matching.length === 0 && unexpected.size < SHOWN_MAX) unexpected.add(error);
}

process.on('exit', () => {
  for (const error of takeInternalErrors()) {
    console.error(error);
    process.exitCode = 1;
  }
  rmSync(FILE, { force: true });
});
