// Records which test files have passed on which source, so that the release suite can resume. Each
// pass is an empty file, so parts may run at the same time, and an interruption damages nothing:
//
//   .kvorum/passed/HASH OF THE SOURCE/TEST FILE AND SHAPE

import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** @typedef {import('./test-selection.js').Run} Run */

/** The variables that change what a test does. The shape is part of each run instead. */
const TEST_SETTING = /^(KVORUM_|RACE_|UPGRADED_|TESTED_NODE$|TEST_(?!SHAPE$))/;

/**
 * Returns the record for the present source in `root`, or undefined if git cannot list its files.
 *
 * @param {string} root
 * @param {Record<string, string | undefined>} env
 */
export function openRecord(root, env) {
  const settings = Object.entries(env).filter(([name]) => TEST_SETTING.test(name));
  const hash = hashSource(root, settings.sort());
  if (hash === undefined) return undefined;
  const folder = join(root, '.kvorum/passed', hash);
  /** @param {Run} run */
  const pathOf = ({ file, shape }) => {
    return join(folder, encodeURIComponent(shape === undefined ? file : `${file}.${shape}`));
  };
  return {
    /** @param {Run} run */
    has: (run) => existsSync(pathOf(run)),

    /**
     * Records the runs of a job if all of its tests have passed, and the source has not changed.
     *
     * @param {Run[]} runs
     * @param {{ failed: number, skipped: number }} result
     */
    add(runs, { failed, skipped }) {
      if (failed + skipped > 0 || hashSource(root, settings) !== hash) return;
      mkdirSync(folder, { recursive: true });
      for (const run of runs) writeFileSync(pathOf(run), '');
    },

    /** @param {Run[]} runs */
    forget(runs) {
      for (const run of runs) rmSync(pathOf(run), { force: true });
    },
  };
}

/** Hashes the files that git does not ignore, as they are on disk. A commit changes nothing. */
function hashSource(root, settings) {
  const args = ['ls-files', '-z', '--cached', '--others', '--exclude-standard'];
  const listing = spawnSync('git', args, { cwd: root, encoding: 'utf8', maxBuffer: Infinity });
  if (listing.status !== 0) return undefined;
  const files = listing.stdout.split('\0').filter((file) => {
    return statSync(join(root, file), { throwIfNoEntry: false })?.isFile();
  });
  // A copy in an ignored folder of another repository has no files to list.
  if (files.length === 0) return undefined;
  const hash = createHash('sha256').update(JSON.stringify(settings));
  for (const file of files.sort()) {
    const content = readFileSync(join(root, file));
    hash.update(`${file}\0${content.length}\0`).update(content);
  }
  return hash.digest('hex');
}
