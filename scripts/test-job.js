// Runs one job of the test runner: a process with one test file, or with several that share it.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { constants, setPriority, tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import { ROOT, runtime } from './checkout.js';
import { CACHE } from './program.js';

/** Job timeout: longer than any healthy job takes, even on a busy machine. */
const JOB_MS_MAX = 15 * 60 * 1000;
const RELEASE_JOB_MS_MAX = 60 * 60 * 1000;
/** The totals that the spec reporter prints for each process. */
const TOTALS = /^ℹ (tests|suites|pass|fail|cancelled|skipped|todo|duration_ms) [\d.]+\n/gm;

const running = new Set();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
  process.once(signal, () => {
    for (const child of running) child.kill(signal);
    process.exit(128 + constants.signals[signal]);
  });
}

/**
 * Returns the counts of passed, failed and skipped tests, the output, and the duration of each file
 * in milliseconds. With `inBackground`, the job runs at a lower priority.
 */
export async function runJob(files, { inBackground = false } = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-test-'));
  const [outputFile, reportFile] = ['output', 'report'].map((name) => join(directory, name));
  writeFileSync(reportFile, '');
  const args = [
    `--import=${urlOf('test/support/test-process.ts')}`,
    ...['--test-reporter=spec', '--test-reporter-destination=stdout'],
    `--test-reporter=${urlOf('scripts/test-reporter.js')}`,
    `--test-reporter-destination=${reportFile}`,
    files.length === 1 ? files[0] : writeEntry(directory, files),
  ];
  // Output goes to a file, because a process leaked by a test would keep a pipe open.
  const descriptor = openSync(outputFile, 'a');
  const startedAt = Date.now();
  const child = spawn(runtime(), args, {
    cwd: ROOT,
    // Use the compile cache, because stripping the types of imports takes longer than most test
    // files.
    env: { ...process.env, NODE_COMPILE_CACHE: CACHE },
    stdio: ['ignore', descriptor, descriptor],
    timeout: files[0].endsWith('.release.test.ts') ? RELEASE_JOB_MS_MAX : JOB_MS_MAX,
    killSignal: 'SIGKILL',
  });
  closeSync(descriptor);
  if (inBackground) setPriority(child.pid, constants.priority.PRIORITY_BELOW_NORMAL);
  running.add(child);
  const [code, signal] = await once(child, 'exit');
  running.delete(child);
  const ms = Date.now() - startedAt;
  const output = readFileSync(outputFile, 'utf8').replace(TOTALS, '');
  const { counts, msByFile = {} } = JSON.parse(readFileSync(reportFile, 'utf8') || '{}');
  rmSync(directory, { recursive: true, force: true });

  const { passed = 0, failed = 0, cancelled = 0, skipped = 0, todo = 0 } = counts ?? {};
  // A process that exits before writing its report has not run all of its tests, regardless of its
  // exit code.
  const isClean = code === 0 && counts !== undefined;
  const ending = `✖ ${files.join(' ')}: ended with ${signal ?? `code ${code}`} after ${ms} ms\n`;
  const shares = Object.entries(msByFile).map(([file, each]) => [relative(ROOT, file), each]);
  return {
    passed,
    failed: Math.max(failed + cancelled, isClean ? 0 : 1),
    skipped: skipped + todo,
    output: isClean ? output : output + ending,
    durations: files.length === 1 ? [[files[0], ms]] : shares,
  };
}

/**
 * Writes an entry module with static imports, so that every file declares its tests before the
 * process can exit.
 */
function writeEntry(directory, files) {
  const entry = join(directory, 'entry.mjs');
  writeFileSync(entry, files.map((file) => `import ${JSON.stringify(urlOf(file))};\n`).join(''));
  return entry;
}

function urlOf(path) {
  return pathToFileURL(join(ROOT, path)).href;
}
