// Lists the test files of a suite, and decides which of them share a process.

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './checkout.js';

const FOLDERS = ['src', 'sim', 'bench', 'test'];
/** Test files that import this module run more cases in the release suite. */
const REPEATS = '/test-repeats.ts';
/** Tests in these folders use real machine resources, so each file gets its own process. */
const ISOLATED = /^(test|bench|src\/(host|cli|client|merge))\//;
/** Top-level hooks and await, mocks and the allocation guard affect all files of a process. */
const PROCESS_WIDE =
  /^(before|after)(Each)?\(|^(const .* = )?await |\bmock\.|refuseLargeAllocations/m;
/** Large enough to amortize process startup, and small enough to keep all processors busy. */
const FILES_PER_PROCESS = 12;

/**
 * Returns the sorted paths of the test files that contain one of `words`, or of all files of
 * `suite` if `words` is empty.
 */
export function testFiles({ words, suite }) {
  const tests = FOLDERS.flatMap(filesUnder)
    .filter((file) => file.endsWith('.test.ts'))
    .sort();
  if (words.length > 0) return tests.filter((file) => words.some((word) => file.includes(word)));
  return tests.filter((file) => {
    return suiteOf(file) === suite || (suite === 'release' && read(file).includes(REPEATS));
  });
}

/** Whether the file starts real nodes. */
export function usesRealProcesses(file) {
  return file.startsWith('test/') && !file.startsWith('test/tidy');
}

/**
 * Whether the file uses only simulated time or no time at all, so that a slow processor cannot make
 * it fail.
 */
export function isSimulated(file) {
  return /^(sim|src\/(causality|consensus|membership|ring|storage|topology))\//.test(file);
}

/**
 * Groups files into jobs, each of which is one process. Most quick files spend more time on loading
 * and compiling the product than on their tests, so neighbours share a process.
 */
export function groupIntoJobs(files) {
  const shared = files.filter(mayShareProcess);
  const jobs = [];
  for (let at = 0; at < shared.length; at += FILES_PER_PROCESS) {
    jobs.push(shared.slice(at, at + FILES_PER_PROCESS));
  }
  const single = files.filter((file) => !shared.includes(file));
  // The long jobs start first, so that the processors finish at about the same time.
  const isQuick = (file) => suiteOf(file) === 'quick';
  const [quick, long] = [single.filter(isQuick), single.filter((file) => !isQuick(file))];
  return [...long.map((file) => [file]), ...jobs, ...quick.map((file) => [file])];
}

function mayShareProcess(file) {
  return suiteOf(file) === 'quick' && !ISOLATED.test(file) && !PROCESS_WIDE.test(read(file));
}

function suiteOf(file) {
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
