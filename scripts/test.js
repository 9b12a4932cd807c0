// The test runner. Every file belongs to one suite:
//
//   npm test -- --changed        types, lint and the tests of what has changed (test-changes.js)
//   npm test                     types, lint and format, and *.test.ts
//   npm run test:long            *.long.test.ts
//   npm test -- --checks         only types, lint and format, with which CI begins
//   npm test -- --quick --long   the files of both suites in one schedule, as in CI
//   npm test -- --install …      also runs .ci/install, beside the tests that need no program
//   npm run test:release         *.release.test.ts, and the randomized tests with more seeds
//   npm run test:release -- --part 2/5   only the second of five parts
//   npm run test:release -- --afresh     also the files that have passed on the same source
//   npm test -- --shapes         the differential and client tests on all shapes of cluster
//   npm test -- ring tidy    the files of any suite with one of these words in their path
//
// Tests that use real time have real deadlines, so they run in the foreground. Everything else uses
// the processor time that they leave, at a lower priority:
//
//   foreground   build and installation → tests with real time, in two lanes
//   background   types and lint → simulations and pure functions, on all cores
//
// Several clusters under load would starve each other. So the shapes and a few other jobs run
// alone, and the rest is sorted by load: the first lane begins with the heaviest jobs, the second
// with the lightest, and they meet in the middle. In the release suite, all jobs that start nodes
// run one at a time, and the jobs that run alone also wait for the end of the background.
//
// Only the release suite resumes: it skips what has passed on the same source (test-record.js).
//
// Everything runs, even after a failure. The last line is `N passed, N failed, N skipped`, counted
// by node:test; types and lint count as one test each. The times of all files are written to
// .kvorum/test-times.tsv.

import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { ROOT } from './checkout.js';
import { ensureSetUp } from './setup.js';
import { describeSelection, listChangedFiles, readProject, selectTests } from './test-changes.js';
import {
  groupIntoJobs,
  groupShapedIntoJobs,
  kindOf,
  runsAlone,
  sortByLoad,
  testFiles,
} from './test-files.js';
import { runCheck, runJob } from './test-job.js';
import { openRecord } from './test-record.js';
import { listRuns, selectPart, takePart } from './test-selection.js';
import { chooseShapes } from './test-shapes.js';

const TSC = 'node_modules/typescript/bin/tsc';
const BIOME = 'node_modules/@biomejs/biome/bin/biome';
const LINTER_SETTINGS = ['biome.json', 'package-lock.json'];
const SUITE_FLAG = /^--(changed|checks|quick|long|release|shapes)$/;
const OPTIONS = ['--install', '--afresh'];
const TIMES_FILE = '.kvorum/test-times.tsv';
const SLOWEST_SHOWN = 10;
const FAILURE_LINES_SHOWN = 40;

const startedAt = Date.now();
const { args, part } = takePart(process.argv.slice(2));
const named = args.filter((arg) => SUITE_FLAG.test(arg)).map((flag) => flag.slice(2));
const suites = named.length > 0 ? named : ['quick'];
const words = args.filter((arg) => !SUITE_FLAG.test(arg) && !OPTIONS.includes(arg));
// See test/support/inputs/test-repeats.ts.
if (suites.includes('release')) process.env.KVORUM_FUZZ ??= '3';
// No test may ask the machine's metadata service for the credentials of its role.
process.env.AWS_EC2_METADATA_DISABLED = 'true';
const takesAllShapes = suites.includes('release') || suites.includes('shapes');
const shapes = chooseShapes(process.env.TEST_SHAPE || (takesAllShapes ? 'all' : undefined));
await ensureSetUp({ withTools: true });
const change = named.includes('changed') ? await selectForChange() : undefined;
const hasChecks = args.length === 0 || named.includes('checks') || change !== undefined;
const checks = hasChecks ? listChecks(change?.changedFiles) : [];
const suiteFiles = [...new Set([...testFiles({ words, suites }), ...(change?.files ?? [])])];
const passRecord = suites.includes('release') ? openRecord(ROOT, process.env) : undefined;
const runs = selectRuns();
const files = [...new Set(runs.map(({ file }) => file))];
const [simulated, realTime, realNodes] = ['simulated', 'real time', 'real nodes'].map((kind) => {
  return files.filter((file) => kindOf(file) === kind);
});
const shaped = files.filter((file) => kindOf(file) === 'shaped');
if (shaped.length > 0) console.log(`── the shapes of this run: TEST_SHAPE=${shapes.join()}`);
const isOneAtATime = takesAllShapes || files.some((file) => file.endsWith('.release.test.ts'));
const results = [];
let isForegroundBusy = realTime.length + realNodes.length + shaped.length > 0;
const installation = args.includes('--install') ? installPrograms() : undefined;

await Promise.all([runForeground(), runBackground()]);
if (isOneAtATime) await runAlone();
finish();

async function selectForChange() {
  const { scope, files: changedFiles } = listChangedFiles(ROOT, process.env.TEST_BASE);
  console.log(`── ${scope} has ${changedFiles.length} file${changedFiles.length === 1 ? '' : 's'}`);
  return { changedFiles, ...selectTests(changedFiles, await readProject()) };
}

/** With `changedFiles`, the linter reads only these, unless its own version or rules are new. */
function listChecks(changedFiles) {
  const lintsAll = changedFiles?.some((file) => LINTER_SETTINGS.includes(file)) ?? true;
  const linted = lintsAll ? ['.'] : changedFiles.filter((file) => existsSync(join(ROOT, file)));
  const incremental = ['--incremental', '--tsBuildInfoFile', '.kvorum/types.tsbuildinfo'];
  return [
    // Several checkers repeat much of each other's work.
    ['types', [TSC, '--noEmit', '--checkers', '1', ...incremental]],
    ['types of the console', [TSC, '--noEmit', '-p', 'tsconfig.console.json']],
    // Without any path, the linter would read all files.
    ['lint and format', [BIOME, 'check', '--no-errors-on-unmatched', 'package.json', ...linted]],
  ];
}

function selectRuns() {
  const selected = selectPart(listRuns(suiteFiles, shapes), part);
  if (passRecord === undefined) return selected;
  if (args.includes('--afresh')) passRecord.forget(selected);
  const remaining = selected.filter((run) => !passRecord.has(run));
  const passed = `${selected.length - remaining.length} of ${selected.length} files and shapes`;
  console.log(`── ${passed} have passed on this source, and run again only with --afresh`);
  return remaining;
}

async function runForeground() {
  if (realNodes.length + shaped.length > 0) await buildProgram();
  sharePackage();
  await installation;
  for (const shape of shapes) {
    const ofShape = runs.filter((run) => run.shape === shape).map(({ file }) => file);
    for (const job of groupShapedIntoJobs(ofShape)) record(await runFiles(job, { shape }));
  }
  if (!isOneAtATime) await runAlone();
  const sharing = sortByLoad(realNodes.filter((file) => !runsAlone(file)));
  const withNodes = sharing.map((file) => () => runFiles([file]));
  const withoutNodes = groupIntoJobs(realTime).map((job) => () => runFiles(job));
  if (isOneAtATime) {
    await runInParallel(withoutNodes);
    await runLane(() => withNodes.shift());
  } else {
    const tasks = [...withNodes, ...withoutNodes];
    await Promise.all([runLane(() => tasks.shift()), runLane(() => tasks.pop())]);
  }
  isForegroundBusy = false;
  if (files.length > 1) console.log(`── the foreground is done after ${elapsed()} s`);
}

async function runBackground() {
  const options = () => ({ inBackground: isForegroundBusy });
  const checkTasks = checks.map(
    ([name, command]) =>
      () =>
        runCheck(name, command, options()),
  );
  const testTasks = groupIntoJobs(simulated).map((job) => () => runFiles(job, options()));
  const killers = change?.killers ?? [];
  const killerTasks = groupIntoJobs([...new Set(killers.map(({ file }) => file))]).map((job) => {
    const tests = killers.filter(({ file }) => job.includes(file)).map(({ test }) => test);
    return () => runJob(job, { ...options(), tests });
  });
  await runInParallel([...checkTasks, ...killerTasks, ...testTasks]);
  if (files.length > 1) console.log(`── the background is done after ${elapsed()} s`);
}

async function runAlone() {
  for (const file of realNodes.filter(runsAlone)) record(await runFiles([file]));
}

async function runFiles(job, options = {}) {
  const result = await runJob(job, options);
  const jobRuns = job.map((file) => ({ file, shape: options.shape }));
  passRecord?.add(jobRuns, result);
  return result;
}

async function installPrograms() {
  const command = ['.ci/install', ...suites.filter((suite) => suite === 'release')];
  record(await runCheck('installation', command, { program: 'bash' }));
}

/**
 * Builds the program so that tests start nodes from the bundle, as users do. This halves the
 * startup time of a node.
 */
async function buildProgram() {
  // The folder must be two levels below the root, because the program finds its compile cache by a
  // relative path.
  const folder = join(ROOT, '.kvorum/program');
  const result = await runCheck('build', ['scripts/build.js', folder]);
  record(result);
  if (result.failed === 0) process.env.TESTED_PROGRAM = join(folder, 'kvorum.js');
}

/** Lets the first test that packs the checkout leave the package for the other tests. */
function sharePackage() {
  const folder = mkdtempSync(join(tmpdir(), 'kvorum-packed-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  process.env.TESTED_PACKAGE_FOLDER = folder;
}

async function runInParallel(tasks) {
  const work = () => runLane(() => tasks.shift());
  await Promise.all(Array.from({ length: availableParallelism() }, work));
}

async function runLane(takeTask) {
  for (let task = takeTask(); task !== undefined; task = takeTask()) record(await task());
}

function record(result) {
  process.stdout.write(result.output);
  for (const { name, isOk, ms, cpuMs } of result.times) {
    const cpu = cpuMs === undefined ? '' : `, ${seconds(cpuMs)} s of CPU`;
    console.log(`── ${name}: ${isOk ? 'ok' : 'FAILED'} (${seconds(ms)} s${cpu})`);
  }
  results.push(result);
}

function finish() {
  const isEmpty = suiteFiles.length + checks.length === 0;
  if (isEmpty) console.log(`There is no test file ${words.join(' ')}`.trim());
  if (change !== undefined) console.log(`\n${describeSelection(change)}`);
  else if (files.length > 1) reportTimes();
  // Repeat the failures at the end, because logs often keep only the last lines.
  if (files.length > 1 && total('failed') > 0) printFailures();
  console.log(`\n${elapsed()} s in all`);
  console.log(`${total('passed')} passed, ${total('failed')} failed, ${total('skipped')} skipped`);
  process.exitCode = total('failed') === 0 && !isEmpty ? 0 : 1;
}

function reportTimes() {
  const times = results.flatMap((result) => result.times);
  const rows = times
    .sort((one, other) => (other.cpuMs ?? 0) - (one.cpuMs ?? 0))
    .map(({ name, ms, cpuMs = 0 }) => `${seconds(cpuMs)}\t${seconds(ms)}\t${name}`);
  const lines = ['CPU s\twall s\tfile', ...rows];
  mkdirSync(join(ROOT, '.kvorum'), { recursive: true });
  writeFileSync(join(ROOT, TIMES_FILE), `${lines.join('\n')}\n`);
  console.log(`\n── the slowest files (all are in ${TIMES_FILE})`);
  console.log(lines.slice(0, SLOWEST_SHOWN + 1).join('\n'));
}

function printFailures() {
  console.log('\n── what failed');
  for (const { output } of results.filter(({ failed }) => failed > 0)) {
    const at = output.lastIndexOf('✖ failing tests:');
    const lines = output.slice(Math.max(0, at)).trimEnd().split('\n');
    const shown = at < 0 ? lines.slice(-FAILURE_LINES_SHOWN) : lines.slice(0, FAILURE_LINES_SHOWN);
    console.log(shown.map((line) => line.slice(0, 300)).join('\n'));
  }
}

function total(count) {
  return results.reduce((sum, result) => sum + result[count], 0);
}

function elapsed() {
  return seconds(Date.now() - startedAt);
}

function seconds(ms) {
  return (ms / 1000).toFixed(1);
}
