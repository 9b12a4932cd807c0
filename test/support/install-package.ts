// Packs this checkout, and installs the package into an empty project without network access.

import { execFile } from 'node:child_process';
import { copyFile, mkdir, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
/** Installing and packing take seconds, and longer on a busy machine. */
const COMMAND_MS_MAX = 5 * 60_000;

/** Returns the folder of a project in which only the package is installed. */
export async function installPackage(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-package-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const packed = await pack(directory);
  const project = join(directory, 'project');
  await mkdir(project);
  await npm(['init', '-y'], project);
  await npm(['install', '--offline', '--no-audit', packed], project);
  return project;
}

/** Puts the package into the directory. The tests of a run share it through a temporary folder. */
async function pack(directory: string): Promise<string> {
  const { TESTED_PACKAGE_FOLDER: shared = directory } = process.env;
  if ((await readdir(shared)).length === 0) await npm(['pack', '--pack-destination', shared], ROOT);
  const [name = ''] = await readdir(shared);
  if (shared !== directory) await copyFile(join(shared, name), join(directory, name));
  return join(directory, name);
}

async function npm(args: readonly string[], cwd: string): Promise<void> {
  const options = { cwd, timeout: COMMAND_MS_MAX, shell: process.platform === 'win32' };
  await new Promise<void>((resolve, reject) => {
    execFile('npm', args, options, (error) => (error === null ? resolve() : reject(error)));
  });
}
