// Installs an earlier release from this repository's history, so that tests can run its nodes
// alongside nodes of the current checkout.

import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, readFile, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';
import { isDeepStrictEqual, promisify } from 'node:util';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const COMMAND_MS_MAX = 5 * 60_000;
/**
 * The nodes use the same Node.js as the tests, so only the release's runtime dependencies are
 * installed.
 */
const NPM = ['ci', '--omit=dev', '--ignore-scripts', '--no-audit', '--no-fund', '--prefer-offline'];

/** Release 0.7.0, whose clusters are upgraded node by node. */
export const PREVIOUS_RELEASE = 'f78c1f6b';

const run = promisify(execFile);

/**
 * Installs and builds the release, and returns the path of its program. The installation is removed
 * after the test.
 */
export async function installRelease(commit: string, owner: TestContext): Promise<string> {
  // internal-errors/log-watcher.js recognizes an earlier release by this name.
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-release-'));
  owner.after(() => rm(directory, { recursive: true, force: true }));
  const archive = join(directory, 'release.tar');
  const release = join(directory, 'release');
  await mkdir(release);
  const timeout = COMMAND_MS_MAX;
  await run('git', ['archive', '--output', archive, commit], { cwd: ROOT, timeout });
  await run('tar', ['-xf', archive, '-C', release], { timeout });
  // The release uses the bundler of this checkout, and also its dependencies if they are the same.
  await symlink(join(ROOT, 'node_modules'), join(directory, 'node_modules'));
  if (!isDeepStrictEqual(await readDependencies(release), await readDependencies(ROOT))) {
    await run('npm', NPM, { cwd: release, timeout });
  }
  // From source, each node would take longer to start than the build takes.
  await run(process.execPath, ['scripts/build.js', 'dist/program'], { cwd: release, timeout });
  return join(release, 'dist/program/kvorum.js');
}

async function readDependencies(root: string): Promise<unknown> {
  return JSON.parse(await readFile(join(root, 'src/package.json'), 'utf8')).dependencies;
}
