// A simulated test of src/FOLDER/ is in sim/tests/FOLDER/. The rest of sim/ is the simulator, whose
// own tests are beside the files that they test.

import { posix } from 'node:path';
import { type Finding, isTest, type SourceFile } from './source-file.ts';

const TESTS = 'sim/tests/';
/** A test in these folders runs a checker that consists of several files. */
const CHECKERS = /^sim\/(models|oracles|sweep)\//;
const TEST_SUFFIX = /(\.long|\.release)?\.test\.ts$/;

export function simLayoutFindings(files: readonly SourceFile[]): Finding[] {
  const paths = files.map(({ path }) => path);
  return paths.flatMap((path) => {
    const rule = path.startsWith('sim/') ? findBrokenRule(path, paths) : undefined;
    return rule === undefined ? [] : [{ path, line: 1, rule }];
  });
}

function findBrokenRule(path: string, paths: readonly string[]): string | undefined {
  if (path.startsWith(TESTS)) {
    if (!isTest(path)) return `${TESTS} holds only tests; shared set-up goes into sim/scenarios/`;
    const folder = `src/${posix.dirname(path.slice(TESTS.length))}/`;
    if (paths.some((each) => each.startsWith(folder))) return undefined;
  } else if (!isTest(path) || CHECKERS.test(path)) return undefined;
  else if (paths.includes(path.replace(TEST_SUFFIX, '.ts'))) return undefined;
  return `a simulated test of src/FOLDER/ belongs in ${TESTS}FOLDER/`;
}
