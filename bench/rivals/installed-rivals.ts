// Installs the packages of rivals on demand into bench/rivals/, because they are not dependencies
// of this project. The benchmark skips an engine that cannot be installed.

import { spawn } from 'node:child_process';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { messageOf } from '../../src/base/errors.ts';
import { type ClassicLevelModule, classicLevel } from './classic-level.ts';
import { kvorum } from './kvorum.ts';
import { type LmdbModule, lmdb } from './lmdb.ts';
import type { Rival } from './rival.ts';
import { type RocksModule, rocksdbNative } from './rocksdb-native.ts';

const FOLDER = fileURLToPath(new URL('.', import.meta.url));
const PROGRESS_MS = 10_000;
const require = createRequire(import.meta.url);

const LOADERS: Readonly<Record<string, () => Rival>> = {
  kvorum,
  'classic-level': () => classicLevel(require('classic-level') as ClassicLevelModule),
  lmdb: () => lmdb(require('lmdb') as LmdbModule),
  'rocksdb-native': () => rocksdbNative(require('rocksdb-native') as RocksModule),
};

/** Loads an engine by name. Throws if its package is missing or does not run on this machine. */
export function loadRival(name: string): Rival {
  const load = LOADERS[name];
  if (load === undefined) throw new Error(`unknown engine ${name}`);
  return load();
}

/**
 * Installs missing packages, and returns the names of the engines that run on this machine,
 * Kvorum first.
 */
export async function installedRivals(print: (line: string) => void): Promise<string[]> {
  const names = Object.keys(LOADERS);
  if (names.some((name) => loadError(name) !== undefined)) await install(print);
  return names.filter((name) => {
    const problem = loadError(name);
    if (problem !== undefined) print(`skipping ${name}: ${problem.split('\n')[0]}`);
    return problem === undefined;
  });
}

function loadError(name: string): string | undefined {
  try {
    loadRival(name);
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}

async function install(print: (line: string) => void): Promise<void> {
  print('installing the rivals into bench/rivals, once (about 190 MB) …');
  const startedMs = Date.now();
  const seconds = () => `${Math.round((Date.now() - startedMs) / 1000)} s`;
  const progressTimer = setInterval(() => print(`  npm install, ${seconds()}`), PROGRESS_MS);
  const flags = ['--no-package-lock', '--no-audit', '--no-fund', '--loglevel', 'error'];
  const npm = spawn('npm', ['install', '--prefix', FOLDER, ...flags], {
    cwd: FOLDER,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let output = '';
  const collect = (chunk: Buffer) => {
    output += chunk.toString();
  };
  npm.stdout.on('data', collect);
  npm.stderr.on('data', collect);
  const code = await new Promise<number | null>((resolve) => {
    npm.on('error', (error) => {
      output += messageOf(error);
      resolve(1);
    });
    npm.on('close', resolve);
  });
  clearInterval(progressTimer);
  if (code === 0) print(`  installed in ${seconds()}`);
  else print(`npm install failed:\n${output.trim().slice(-1500)}`);
}
