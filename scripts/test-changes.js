// Chooses the tests of `npm test -- --changed`. For each folder with a changed file, they are:
//
//   own tests      the quick tests in the folder, and in its namesake below sim/tests/
//   related tests  the nearest further quick tests that load a changed file of the folder, and the
//                  long test of a changed module that has no quick test
//   killers        the single tests that kill the mutants of the folder, also those of long files
//
// The choice depends only on the source, so a change gets the same tests on every machine.

import { spawnSync } from 'node:child_process';
import { posix } from 'node:path';
import { readModules, suiteOf } from './test-files.js';

/** Further tests add little, because the nearest tests run the same code. */
const RELATED_TESTS_MAX = 5;
/** A test that only loads a file on its way is related if both are in one layer, as src/log. */
const SHARED_FOLDERS_MIN = 2;
/** These tests read all sources or pages instead of loading them. */
const ALWAYS = ['sim/mutants/mutants.test.ts', 'test/tidy/tidy.test.ts'];
/** Maps a path prefix to the tests that reach its files through other processes, or read them. */
const INDIRECT_TESTS = {
  'ARCHITECTURE.md': 'test/tidy/tour.test.ts',
  'bin/': 'test/cli/bootstrap.test.ts',
  'deploy/': 'test/deploy/',
  'scripts/': 'test/cli/bootstrap.test.ts',
  'src/parts/lua/': 'test/differential/lua-',
  'src/redis/commands/': 'test/differential/commands.test.ts',
  'src/server/console/': 'test/clients/http/console',
  'src/tools/cli/': 'test/cli/completion.test.ts',
  'src/tools/testing/': 'test/testing/',
  'test/differential/testdata/': 'test/differential/commands.test.ts',
};
/** Matches the relative path of a module that is imported, or started on a thread. */
const LOADED_MODULE = /(?:\bfrom |\bimport\(|new URL\()'(\.[^']*\.[jt]s)'/g;
const TYPE_IMPORT = /^(?:import|export) type [^;=]*;/gm;

/**
 * @typedef {{ file: string, test: string }} Killer
 * @typedef {object} Project
 * @property {Map<string, string>} sources The text of each module, by its path.
 * @property {{ file: string, killer: Killer }[]} mutants
 */

/** @returns {Promise<Project>} */
export async function readProject() {
  // A Node.js that is too old could not load these files, and must get to report its version.
  const { MUTANTS } = await import('../sim/mutants/mutants.ts');
  const { readKillers } = await import('../sim/mutants/killers.ts');
  const killers = readKillers();
  // mutants.test.ts reports a mutant without a killer.
  const mutants = MUTANTS.flatMap(({ file, name }) => {
    const killer = killers.get(name);
    return killer === undefined ? [] : { file, killer };
  });
  return { sources: readModules(), mutants };
}

/**
 * Returns the files that differ from `namedBase`, with new and deleted files. Without a base, they
 * are the uncommitted files, or else those of the last commit. Throws if git cannot tell.
 *
 * @param {string} root
 * @param {string | undefined} namedBase
 */
export function listChangedFiles(root, namedBase) {
  const listSince = (base) => {
    const edited = git(root, 'diff', '-z', '--name-only', '--no-renames', '--relative', base, '--');
    const added = git(root, 'ls-files', '-z', '--others', '--exclude-standard');
    return `${edited}${added}`.split('\0').filter(Boolean).sort();
  };
  if (namedBase) {
    const fork = git(root, 'merge-base', '--', namedBase, 'HEAD').trim();
    return { scope: `the change since ${namedBase}`, files: listSince(fork) };
  }
  const files = listSince('HEAD');
  if (files.length > 0) return { scope: 'the uncommitted change', files };
  return { scope: 'the last commit', files: listSince('HEAD^') };
}

function git(root, ...args) {
  const run = spawnSync('git', args, { cwd: root, encoding: 'utf8', maxBuffer: Infinity });
  if (run.status === 0) return run.stdout;
  const why = run.error?.message ?? run.stderr.trim();
  throw new Error(`git cannot tell what has changed (${why}). Set TEST_BASE, or name the tests.`);
}

/**
 * Returns the test files that run whole, the killers in other files, and the choice by folder.
 * `slow` has the related long and release tests, which do not run.
 *
 * @param {string[]} changedFiles
 * @param {Project} project
 */
export function selectTests(changedFiles, { sources, mutants }) {
  const tests = [...sources.keys()].filter((file) => file.endsWith('.test.ts')).sort();
  const importers = mapImporters(sources);
  const folders = [...Map.groupBy(changedFiles, posix.dirname)].map(([folder, changed]) => {
    const isOwn = (test) => subjectOf(test) === folder || posix.dirname(test) === folder;
    const present = changed.filter((file) => sources.has(file));
    const nearest = sortByNearness(folder, measureDistances(present, importers));
    const indirect = tests.filter((test) => changed.some((file) => isIndirectTest(test, file)));
    // A change of test files alone cannot break the other tests of their folder.
    const hasSubject = changed.some((file) => !file.endsWith('.test.ts'));
    const own = tests.filter((test) => (hasSubject ? isOwn(test) : changed.includes(test)));
    const further = nearest.filter((test) => isQuick(test) && !own.includes(test));
    const related = [
      ...present.flatMap((file) => findOnlyLongTest(file, sources) ?? []),
      ...further.slice(0, RELATED_TESTS_MAX),
      ...indirect.filter(isQuick),
    ];
    const killers = mutants
      .filter(({ file }) => posix.dirname(file) === folder)
      .map(({ killer }) => killer)
      .filter(({ file }) => sources.has(file) && suiteOf(file) !== 'release');
    const named = nearest.filter((test) => isNamedAfter(folder, test));
    return {
      folder,
      own: own.filter(isQuick),
      related: [...new Set(related)].filter((test) => !(isQuick(test) && own.includes(test))),
      killers: uniqueKillers(killers),
      slow: [...new Set([...own, ...named, ...indirect])].filter((test) => {
        return !isQuick(test) && !related.includes(test);
      }),
    };
  });
  const chosen = folders.flatMap(({ own, related }) => [...own, ...related]);
  const files = [...new Set([...ALWAYS, ...chosen])].sort();
  const killers = uniqueKillers(folders.flatMap((each) => each.killers));
  return { files, killers: killers.filter(({ file }) => !files.includes(file)), folders };
}

/** @param {ReturnType<typeof selectTests>} selection */
export function describeSelection({ folders }) {
  const list = (title, items) => {
    return items.length === 0 ? [] : [`   ${title}:`, ...items.map((item) => `     ${item}`)];
  };
  const sections = folders.flatMap(({ folder, own, related, killers, slow }) => {
    const isUntested = own.length + related.length + killers.length === 0;
    const named = killers.map(({ file, test }) => `${file}: ${test}`).sort();
    return [
      `── ${folder}/${isUntested ? ' has no quick test' : ''}`,
      ...list('its quick tests', own),
      ...list('related tests', related),
      ...list('the killers of its mutants', named),
      ...list('NOT run, because they are slow (npm test -- FILE)', slow),
    ];
  });
  return [...sections, `── for every change: types, lint, ${ALWAYS.join(', ')}`].join('\n');
}

/** Maps each module to the modules that load it. */
function mapImporters(sources) {
  const edges = [...sources].flatMap(([importer, text]) => {
    return [...text.replace(TYPE_IMPORT, '').matchAll(LOADED_MODULE)].map(([, path]) => {
      return { importer, imported: posix.join(posix.dirname(importer), path) };
    });
  });
  return Map.groupBy(edges, ({ imported }) => imported);
}

/** Maps each module that loads a changed file to the number of imports in between. */
function measureDistances(changed, importers) {
  const distances = new Map(changed.map((file) => [file, 0]));
  // The loop also visits the entries that it adds, so the search is breadth-first.
  for (const [file, distance] of distances) {
    for (const { importer } of importers.get(file) ?? []) {
      if (!distances.has(importer)) distances.set(importer, distance + 1);
    }
  }
  return distances;
}

/**
 * Returns the related tests among the modules. Every simulated cluster loads all of the product, so
 * beyond a direct import, the names and the folders say more than the distance.
 */
function sortByNearness(folder, distances) {
  const rank = (test) => ({
    test,
    isDirect: Number(distances.get(test) <= 1),
    isNamed: Number(isNamedAfter(folder, test)),
    depth: countSharedFolders(folder, subjectOf(test)),
  });
  const tests = [...distances.keys()].filter((file) => file.endsWith('.test.ts')).sort();
  return tests
    .map(rank)
    .filter(({ isDirect, isNamed, depth }) => isDirect || isNamed || depth >= SHARED_FOLDERS_MIN)
    .sort(
      (one, other) =>
        other.isDirect - one.isDirect ||
        other.isNamed - one.isNamed ||
        other.depth - one.depth ||
        distances.get(one.test) - distances.get(other.test),
    )
    .map(({ test }) => test);
}

/** Whether the test file, or its folder, is named after the folder. */
function isNamedAfter(folder, test) {
  const name = posix.basename(folder);
  if (posix.basename(posix.dirname(test)) === name) return true;
  return ['.', '-'].some((end) => posix.basename(test).startsWith(name + end));
}

function countSharedFolders(one, other) {
  const names = other.split('/');
  const index = one.split('/').findIndex((name, at) => name !== names[at]);
  return index < 0 ? one.split('/').length : index;
}

/** Returns the folder whose code a test file tests. */
function subjectOf(test) {
  return posix.dirname(test).replace(/^sim\/tests\//, 'src/');
}

function findOnlyLongTest(file, sources) {
  const [quick, long] = ['.test.ts', '.long.test.ts'].map((end) => file.replace(/\.ts$/, end));
  return file.startsWith('src/') && !sources.has(quick) && sources.has(long) ? long : undefined;
}

function isIndirectTest(test, file) {
  return Object.entries(INDIRECT_TESTS).some(([source, tests]) => {
    return file.startsWith(source) && !file.endsWith('.test.ts') && test.startsWith(tests);
  });
}

/** @param {Killer[]} killers */
function uniqueKillers(killers) {
  return [...new Map(killers.map((each) => [`${each.file} ${each.test}`, each])).values()];
}

function isQuick(test) {
  return suiteOf(test) === 'quick';
}
