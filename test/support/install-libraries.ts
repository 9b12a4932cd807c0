// Installs the third-party libraries of test/libraries/ in the versions of its lock file. To save
// that time in repeated runs, set TEST_LIBRARIES to a folder in which they are installed.

import { equal } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';

export const PROGRAMS = fileURLToPath(new URL('../libraries', import.meta.url));
const INSTALL_MS_MAX = 10 * 60_000;

/** Returns a temporary folder that contains the test programs and their dependencies. */
export function installLibraries(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'kvorum-libraries-'));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  cpSync(PROGRAMS, folder, { recursive: true });
  const installed = process.env.TEST_LIBRARIES;
  if (installed !== undefined) {
    symlinkSync(resolve(installed, 'node_modules'), join(folder, 'node_modules'));
    return folder;
  }
  const options = { cwd: folder, timeout: INSTALL_MS_MAX, encoding: 'utf8' } as const;
  const { status, stderr } = spawnSync('npm', ['ci', '--ignore-scripts'], options);
  equal(status, 0, stderr);
  return folder;
}
