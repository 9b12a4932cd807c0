// Installs the packages of a checkout: `npm ci` once per lock file, with progress and a clear
// message if it fails. Loaded only if setup.js finds something missing.
//
//   1 accept packages that were installed by hand from the same lock file: those of an image made
//     with `npm ci --omit=dev` are enough to run, without network or write access
//   2 wait for another set-up, if one is running
//   3 npm ci
//   4 write the stamp, which skips all this the next time

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import * as checkout from './checkout.js';
import { endAs, runChild } from './child.js';
import { explain } from './install-failure.js';
import { showProgress } from './progress.js';
import { withSetupLock } from './setup-lock.js';

const OUTPUT_CHARS_MAX = 64 * 1024;

export async function install(withTools) {
  if (adoptInstalledPackages(withTools)) return;
  const onWait = (pid) => printError(`Waiting for process ${pid} to finish the set-up …`);
  try {
    await withSetupLock(join(checkout.ROOT, '.kvorum'), () => installHere(withTools), onWait);
  } catch (error) {
    printError(`\nKvorum could not set itself up: ${error.message}`);
    process.exit(1);
  }
}

async function installHere(withTools) {
  // another process has finished the set-up
  if (checkout.isSetUp(withTools) || adoptInstalledPackages(withTools)) return;
  await npmCi();
  writeFileSync(checkout.STAMP, checkout.stampFor(true));
}

/** Returns whether manually installed packages are sufficient, and writes the stamp if they are. */
function adoptInstalledPackages(withTools) {
  if (!isInstalledByHand(withTools)) return false;
  try {
    writeFileSync(checkout.STAMP, checkout.stampFor(withTools));
  } catch (error) {
    // A container image may be read-only. In that case the packages are checked again at the next
    // start.
    if (!['EACCES', 'EPERM', 'EROFS'].includes(error.code)) throw error;
  }
  return true;
}

/** Whether node_modules matches the lock file, according to npm's own record. */
function isInstalledByHand(withTools) {
  const record = checkout.readIfThere(join(checkout.ROOT, 'node_modules', '.package-lock.json'));
  if (record === undefined) return false;
  const installed = JSON.parse(record).packages;
  return requiredPackages(withTools).every(([path, wanted]) => {
    const found = installed[path];
    return found?.version === wanted.version && existsSync(join(checkout.ROOT, path));
  });
}

/** Returns [path, entry] for every package in the lock file that this platform needs. */
function requiredPackages(withTools) {
  const packages = JSON.parse(readFileSync(checkout.LOCK_FILE, 'utf8')).packages;
  return Object.entries(packages).filter(([path, entry]) => {
    if (path === '' || (entry.dev === true && !withTools)) return false;
    return entry.optional !== true || isForThisMachine(entry);
  });
}

function isForThisMachine({ os, cpu, libc }) {
  if (os !== undefined && !os.includes(process.platform)) return false;
  if (cpu !== undefined && !cpu.includes(process.arch)) return false;
  return libc === undefined || libc.includes(libcHere());
}

function libcHere() {
  return process.report.getReport().header.glibcVersionRuntime === undefined ? 'musl' : 'glibc';
}

async function npmCi() {
  const done = showProgress('Setting up (once)', describeProgress(requiredPackages(true)));
  let output = '';
  const keep = (chunk) => {
    output = (output + chunk).slice(-OUTPUT_CHARS_MAX);
  };
  // --include=dev: the tools are needed regardless of NODE_ENV.
  const args = ['ci', '--include=dev', '--no-audit', '--no-fund'];
  const options = {
    cwd: checkout.ROOT,
    env: { ...process.env, PATH: pathWithoutPackages(), [checkout.IN_SETUP]: '1' },
    shell: process.platform === 'win32',
    stdio: ['ignore', 'pipe', 'pipe'],
  };
  const result = await runChild('npm', args, options, (child) => {
    child.stdout.setEncoding('utf8').on('data', keep);
    child.stderr.setEncoding('utf8').on('data', keep);
  }).catch((error) => ({ code: 1, signal: null, error }));
  done(result.code === 0 ? 'done' : 'failed');
  if (result.signal !== null) endAs(result);
  if (result.code !== 0) throw new Error(explain(output, result.error));
}

/** npm deletes node_modules first, so it must not start programs from there. */
function pathWithoutPackages() {
  const parts = (process.env.PATH ?? '').split(delimiter);
  return parts.filter((part) => !part.includes('node_modules')).join(delimiter);
}

function describeProgress(wanted) {
  const manifests = wanted.map(([path]) => join(checkout.ROOT, path, 'package.json'));
  return () => {
    const there = manifests.filter((manifest) => existsSync(manifest)).length;
    if (there === 0) return 'requesting the packages from npm';
    if (there < manifests.length) return `${there} of ${manifests.length} packages unpacked`;
    return 'finishing';
  };
}

function printError(text) {
  process.stderr.write(`${text}\n`);
}
