// Lists the test files of a suite, and decides which of them share a process.

import { readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { ROOT } from './checkout.js';

const FOLDERS = ['src', 'sim', 'bench', 'test'];
/** Test files that import this module run more cases in the release suite. */
const REPEATS = '/test-repeats.ts';
/** Test files that import one of these modules take the shape of their cluster from the runner. */
const SHAPED = /\/(shaped-cluster|shared-cluster|test-comparison|test-server-pair)\.ts';$/m;
/** Tests in these folders use real machine resources, so each file gets its own process. */
const ISOLATED = /^(test(?!\/differential)|bench|src\/\w+\/(host|cli|client|merge))\//;
/** Top-level hooks, mocks other than `t.mock` and the allocation guard affect a whole process. */
const PROCESS_WIDE =
  /^(before|after)(Each)?\(|^import .*\bmock\b.* 'node:test'|refuseLargeAllocations/m;
/** These files mostly wait for other processes, so a shared process would gain nothing. */
const STARTS_PROCESSES = /\/(expect-killed|mutant-hunt)\.ts';$/m;
/** Tests that use only simulated time or no time at all. */
const SIMULATED = new RegExp(
  '^(sim|test/tidy|src/(base(?!/host)|cluster|dynamo(?!/merge)|log/(leader|raft)|' +
    'parts/(datatypes|storage)))/',
);
/** Marks the exceptions among them: tests with an outside program or with the real clock. */
const REAL_TIME = /^import .*\/(tools|node-clock|test-context)\.ts';$/m;
/** These files keep all cores busy by themselves, and would miss deadlines beside other nodes. */
const RUNS_ALONE = [
  'test/clients/job-queues.release.test.ts',
  'test/clients/million-races.release.test.ts',
  'test/cluster/command-cost.long.test.ts',
  'test/runtimes/installed-package.long.test.ts',
  'test/upgrade/upgrade.long.test.ts',
];
/** These files measure the memory of their nodes, which depends on the flags of V8. */
const MEASURES_NODES = /\/(cost-meter|memory-load|process-memory)\.ts';$/m;
/** The paths of the files with real nodes, from clusters under faults down to single commands. */
const LOAD_ORDER = ['test/clients/sentinel.', 'test/cluster/', 'test/clients/', 'test/'];

/**
 * Returns the sorted paths of the test files that contain one of `words`, or of all files of
 * `suites` if `words` is empty.
 */
export function testFiles({ words, suites }) {
  const tests = FOLDERS.flatMap(filesUnder)
    .filter((file) => file.endsWith('.test.ts'))
    .sort();
  if (words.length > 0) return tests.filter((file) => words.some((word) => file.includes(word)));
  return tests.filter((file) => suites.some((suite) => isRunBy(suite, file)));
}

/** Maps the path of each module of the product and its tests to its text. */
export function readModules() {
  const modules = FOLDERS.flatMap(filesUnder).filter((file) => /\.[jt]s$/.test(file));
  return new Map(modules.map((file) => [file, read(file)]));
}

function isRunBy(suite, file) {
  if (suite === 'shapes') return kindOf(file) === 'shaped' && suiteOf(file) !== 'release';
  if (suite === suiteOf(file)) return true;
  return suite === 'release' && (read(file).includes(REPEATS) || kindOf(file) === 'shaped');
}

/**
 * Returns 'simulated' if a slow processor cannot make the file fail, 'shaped' if the file runs on
 * each chosen shape of cluster, 'real nodes' if it starts other nodes, and 'real time' otherwise.
 */
export function kindOf(file) {
  if (SIMULATED.test(file)) return REAL_TIME.test(read(file)) ? 'real time' : 'simulated';
  if (file.startsWith('test/') && SHAPED.test(read(file))) return 'shaped';
  return /^test\/(?!differential)/.test(file) ? 'real nodes' : 'real time';
}

/**
 * Whether V8 may optimize less in the file's nodes. The shapes, the tests that saturate or measure
 * nodes, and the release suite run their nodes as users do.
 */
export function mayOptimizeLate(file) {
  const isRelease = process.env.KVORUM_FUZZ !== undefined || suiteOf(file) === 'release';
  if (isRelease || runsAlone(file)) return false;
  return kindOf(file) === 'real nodes' && !MEASURES_NODES.test(read(file));
}

export function runsAlone(file) {
  return RUNS_ALONE.includes(file);
}

/** Sorts files with real nodes by their load on the machine, the heaviest first. */
export function sortByLoad(files) {
  const rankOf = (file) => LOAD_ORDER.findIndex((prefix) => file.startsWith(prefix));
  return [...files].sort((one, other) => rankOf(one) - rankOf(other));
}

/**
 * Groups files into jobs, each of which is one process. A simulation runs about three times as fast
 * once V8 has optimized the product, so the files that may share a process get only one for each
 * core. The long jobs come first, so that the cores finish at about the same time.
 */
export function groupIntoJobs(files) {
  const shared = files.filter(mayShareProcess);
  const singleJobsOf = (suite) => {
    const single = files.filter((file) => suiteOf(file) === suite && !shared.includes(file));
    return single.map((file) => [file]);
  };
  return [
    ...singleJobsOf('release'),
    ...dealInTurn(shared, availableParallelism()),
    ...singleJobsOf('long'),
    ...singleJobsOf('quick'),
  ];
}

/**
 * Deals files to at most `count` groups in turn, the long files first. Neighbours often take a
 * similar time, so the groups get about the same amount of work.
 */
function dealInTurn(files, count) {
  const groups = Array.from({ length: count }, () => []);
  const ordered = ['long', 'quick'].flatMap((suite) => {
    return files.filter((file) => suiteOf(file) === suite);
  });
  for (const [index, file] of ordered.entries()) groups[index % count].push(file);
  return groups.filter((group) => group.length > 0).map((group) => group.sort());
}

/** Groups the files of one shape into jobs. Release files start their own clusters. */
export function groupShapedIntoJobs(files) {
  const jobs = new Map();
  for (const file of files) {
    const cluster = suiteOf(file) === 'release' ? file : 'shared';
    jobs.set(cluster, [...(jobs.get(cluster) ?? []), file]);
  }
  return [...jobs.values()];
}

/** Whether the file inserts counters into the product as it loads, and measures its allocations. */
export function isInstrumented(file) {
  return read(file).includes('installStepCounter()');
}

function mayShareProcess(file) {
  // A promise hook disables optimizations of V8 for the rest of the process.
  if (read(file).includes('promiseHooks')) return false;
  if (STARTS_PROCESSES.test(read(file))) return false;
  if (ISOLATED.test(file) || isInstrumented(file) || PROCESS_WIDE.test(read(file))) return false;
  return suiteOf(file) === 'quick' || (suiteOf(file) === 'long' && kindOf(file) === 'simulated');
}

export function suiteOf(file) {
  return /\.(long|release)\.test\.ts$/.exec(file)?.[1] ?? 'quick';
}

function read(file) {
  return readFileSync(join(ROOT, file), 'utf8');
}

function filesUnder(folder) {
  return readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`;
    if (entry.name === 'node_modules') return [];
    return entry.isDirectory() ? filesUnder(path) : [path];
  });
}
