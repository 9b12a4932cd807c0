// The test runner. It runs on the pinned Node.js, and every file belongs to one suite:
//
//   npm test                   types, lint and format, and *.test.ts
//   npm run test:long          *.long.test.ts
//   npm run test:release       *.release.test.ts, and the randomized tests with more seeds
//   npm test -- src/ring tidy  the files of any suite with one of these words in their path
//
// Files with real nodes run one at a time, because the nodes have real deadlines. Simulations use
// the processor time that those files leave, at a lower priority.
//
// Every stage runs, even if an earlier stage failed. The last line is `N passed, N failed, N
// skipped`, counted by node:test; types and lint count as one test each.

import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { ROOT, runtime } from './checkout.js';
import { runChild } from './child.js';
import { ensureSetUp } from './setup.js';
import { groupIntoJobs, isSimulated, testFiles, usesRealProcesses } from './test-files.js';
import { runJob } from './test-job.js';

const TSC = 'node_modules/typescript/bin/tsc';
const SLOWEST_SHOWN = 10;
const FAILURE_LINES_SHOWN = 40;

const startedAt = Date.now();
const suite = /^--(long|release)$/.exec(process.argv[2] ?? '')?.[1] ?? 'quick';
const words = process.argv.slice(suite === 'quick' ? 2 : 3);
if (suite === 'release') process.env.KVORUM_FUZZ ??= '3'; // see src/base/test-repeats.ts
await ensureSetUp({ withTools: true });
const files = testFiles({ words, suite });
const real = files.filter(usesRealProcesses);
const simulated = files.filter(isSimulated);
const others = files.filter((file) => !real.includes(file) && !simulated.includes(file));
const results = [];

if (words.length === 0 && suite === 'quick') {
  await check('types', TSC, ['--noEmit']);
  await check('types of the console', TSC, ['--noEmit', '-p', 'tsconfig.console.json']);
  await check('lint and format', 'node_modules/@biomejs/biome/bin/biome', ['check', '.']);
}
if (others.length > 0) await stage(`tests (${others.length} files)`, () => runInParallel(others));
if (real.length > 0) await buildProgram();
if (real.length + simulated.length > 0) {
  const name = `real processes (${real.length} files), simulations (${simulated.length} files)`;
  await stage(name, runRealAndSimulated);
}
finish();

/**
 * Builds the program so that tests start nodes from the bundle, as users do. This halves the
 * startup time of a node.
 */
async function buildProgram() {
  // The folder must be two levels below the root, because the program finds its compile cache by a
  // relative path.
  const folder = join(ROOT, '.kvorum/program');
  if (await check('build', 'scripts/build.js', [folder])) {
    process.env.TESTED_PROGRAM = join(folder, 'kvorum.js');
  }
}

async function runRealAndSimulated() {
  let hasRealNodes = real.length > 0;
  const simulations = runInParallel(simulated, () => ({ inBackground: hasRealNodes }));
  for (const file of real) record(await runJob([file]));
  hasRealNodes = false;
  await simulations;
}

async function runInParallel(chosen, getOptions = () => ({})) {
  const jobs = groupIntoJobs(chosen);
  const work = async () => {
    while (jobs.length > 0) record(await runJob(jobs.shift(), getOptions()));
  };
  await Promise.all(Array.from({ length: availableParallelism() }, work));
}

function record(result) {
  process.stdout.write(result.output);
  results.push(result);
}

function check(name, script, args) {
  return stage(name, async () => {
    const options = { cwd: ROOT, stdio: ['ignore', 'inherit', 'inherit'] };
    const { code } = await runChild(runtime(), [join(ROOT, script), ...args], options);
    const [passed, failed, output] = code === 0 ? [1, 0, ''] : [0, 1, `✖ ${name}\n`];
    record({ passed, failed, skipped: 0, output, durations: [] });
  });
}

/** Runs a stage and returns whether it had no failures. */
async function stage(name, run) {
  console.log(`\n── ${name}`);
  const [stageStartedAt, failedBefore] = [Date.now(), total('failed')];
  await run();
  const isOk = total('failed') === failedBefore;
  console.log(`── ${name}: ${isOk ? 'ok' : 'FAILED'} (${seconds(Date.now() - stageStartedAt)} s)`);
  return isOk;
}

function finish() {
  if (files.length === 0) console.log(`There is no test file ${words.join(' ')}`.trim());
  if (files.length > 1) printSlowest();
  // Repeat the failures at the end, because logs often keep only the last lines.
  if (files.length > 1 && total('failed') > 0) printFailures();
  console.log(`\n${seconds(Date.now() - startedAt)} s in all`);
  console.log(`${total('passed')} passed, ${total('failed')} failed, ${total('skipped')} skipped`);
  process.exitCode = total('failed') === 0 && files.length > 0 ? 0 : 1;
}

function printSlowest() {
  console.log('\n── the slowest files');
  const durations = results.flatMap((result) => result.durations).sort((a, b) => b[1] - a[1]);
  for (const [file, ms] of durations.slice(0, SLOWEST_SHOWN)) {
    console.log(`${seconds(ms).padStart(6)} s  ${file}`);
  }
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

function seconds(ms) {
  return (ms / 1000).toFixed(1);
}
