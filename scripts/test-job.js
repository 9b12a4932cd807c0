// Runs one job of the test runner: a check, or a process with one test file or with several that
// share it.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { constants, setPriority, tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import util from 'node:util';
import { ROOT } from './checkout.js';
import { CACHE } from './program.js';
import { SIMULATION_FLAGS } from './simulation-flags.js';
import { isInstrumented, kindOf, mayOptimizeLate } from './test-files.js';

/** Job timeout: longer than any healthy job takes, even on a busy machine. */
const JOB_MS_MAX = 15 * 60 * 1000;
/** The timeout in the release suite, and of a job that may have to wait for the processor. */
const LONG_JOB_MS_MAX = 120 * 60 * 1000;
/** The totals that the spec reporter prints for each process. */
const TOTALS = /^ℹ (tests|suites|pass|fail|cancelled|skipped|todo|duration_ms) [\d.]+\n/gm;

const running = new Set();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
  process.once(signal, () => {
    for (const child of running) child.kill(signal);
    process.exit(util.convertProcessSignalToExitCode(signal));
  });
}

/**
 * Returns the counts of passed, failed and skipped tests, the output, and the result and times of
 * each file. With `inBackground`, the job runs at a lower priority. With `shape`, the files share a
 * cluster of that shape, and are reported together. `env` has further variables. With `tests`,
 * only the tests with these names run.
 *
 * @param {string[]} files
 * @param {{ inBackground?: boolean, shape?: string, env?: Record<string, string>,
 *   tests?: string[] }} options
 */
export function runJob(files, { inBackground = false, shape, env: variables, tests = [] } = {}) {
  return inTemporaryDirectory(async (directory) => {
    const reportFile = join(directory, 'report');
    writeFileSync(reportFile, '');
    const isSimulated = kindOf(files[0]) === 'simulated';
    // Instrumented modules would replace the plain modules in the compile cache.
    const isPlain = !isInstrumented(files[0]);
    const env = {
      NODE_COMPILE_CACHE: isPlain ? CACHE : undefined,
      TEST_SHAPE: shape,
      ...variables,
    };
    if (mayOptimizeLate(files[0])) {
      const preload = `--import=${urlOf('test/support/late-optimization.js')}`;
      env.NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ''} ${preload}`;
    }
    // The clients in test/ are as short-lived as simulations, and share their compile cache.
    const isClient = files[0].startsWith('test/') && !files[0].endsWith('.release.test.ts');
    const args = [
      ...(isSimulated || isClient ? SIMULATION_FLAGS : []),
      `--import=${urlOf('test/support/test-process.ts')}`,
      ...tests.map((name) => `--test-name-pattern=^${RegExp.escape(name)}$`),
      ...['--test-reporter=spec', '--test-reporter-destination=stdout'],
      `--test-reporter=${urlOf('scripts/test-reporter.js')}`,
      `--test-reporter-destination=${reportFile}`,
      files.length === 1 ? files[0] : writeEntry(directory, files),
    ];
    const isLong = isSimulated || process.env.KVORUM_FUZZ !== undefined;
    const timeout = isLong || files[0].endsWith('.release.test.ts') ? LONG_JOB_MS_MAX : JOB_MS_MAX;
    const run = await runProcess(args, { directory, inBackground, timeout, env });
    const { counts, cpuMs, byFile } = JSON.parse(readFileSync(reportFile, 'utf8') || '{}');
    const { passed = 0, failed = 0, cancelled = 0, skipped = 0, todo = 0 } = counts ?? {};
    // A process that exits before writing its report has not run all of its tests, regardless of
    // its exit code.
    const isOk = run.code === 0 && counts !== undefined;
    const whole = {
      name: nameJob(files, shape),
      isOk,
      ms: run.ms,
      cpuMs,
    };
    const isSplit = !shape && files.length > 1 && (isOk || failed > 0);
    const ending = isOk ? '' : `✖ ${whole.name}: ended with ${run.ending} after ${run.ms} ms\n`;
    return {
      passed,
      failed: Math.max(failed + cancelled, isOk ? 0 : 1),
      skipped: skipped + todo,
      output: run.output.replace(TOTALS, '') + ending,
      times: isSplit ? listTimes(byFile) : [whole],
    };
  });
}

function nameJob(files, shape) {
  if (shape === undefined) return files.join(' ');
  return `TEST_SHAPE=${shape}, ${files.length === 1 ? files[0] : `${files.length} files`}`;
}

/** Runs a script, and returns a result like that of a job with one test. */
export function runCheck(name, args, { inBackground = false, program } = {}) {
  return inTemporaryDirectory(async (directory) => {
    const options = { directory, inBackground, program, timeout: JOB_MS_MAX };
    const { code, ms, output } = await runProcess(args, options);
    const [passed, failed, ending] = code === 0 ? [1, 0, ''] : [0, 1, `✖ ${name}\n`];
    const times = [{ name, isOk: code === 0, ms }];
    return { passed, failed, skipped: 0, output: output + ending, times };
  });
}

/** In a shared process, the processor time of the first file includes the loading of all files. */
function listTimes(byFile) {
  return Object.entries(byFile).map(([file, result]) => ({
    name: relative(ROOT, file),
    ...result,
  }));
}

async function runProcess(args, options) {
  const { directory, inBackground, timeout, env, program = process.execPath } = options;
  // Output goes to a file, because a process leaked by a test would keep a pipe open.
  const outputFile = join(directory, 'output');
  const descriptor = openSync(outputFile, 'a');
  const startedAt = Date.now();
  const child = spawn(program, args, {
    cwd: ROOT,
    env: { ...process.env, ...env },
    stdio: ['ignore', descriptor, descriptor],
    timeout,
    killSignal: 'SIGKILL',
  });
  closeSync(descriptor);
  if (inBackground) setPriority(child.pid, constants.priority.PRIORITY_BELOW_NORMAL);
  running.add(child);
  const [code, signal] = await once(child, 'exit');
  running.delete(child);
  const [ms, output] = [Date.now() - startedAt, readFileSync(outputFile, 'utf8')];
  return { code, ending: signal ?? `code ${code}`, ms, output };
}

async function inTemporaryDirectory(act) {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-test-'));
  try {
    return await act(directory);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/**
 * Writes an entry module that loads the files one after another. No test starts before all are
 * loaded, because its mocks would also affect the cluster that a later file starts as it loads.
 */
function writeEntry(directory, files) {
  const entry = join(directory, 'entry.mjs');
  const lines = [
    "import { before } from 'node:test';",
    'const loading = Promise.withResolvers();',
    'before(() => loading.promise);',
    'try {',
    ...files.map((file) => `  await import(${JSON.stringify(urlOf(file))});`),
    '} catch (error) {',
    '  console.error(error);',
    '  process.exit(1);',
    '}',
    'loading.resolve();',
  ];
  writeFileSync(entry, lines.join('\n'));
  return entry;
}

function urlOf(path) {
  return pathToFileURL(join(ROOT, path)).href;
}
