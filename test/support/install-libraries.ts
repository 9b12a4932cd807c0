// Installs the third-party libraries of test/libraries/ in the versions of its lock file.

import { equal } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';

export const PROGRAMS = fileURLToPath(new URL('../libraries', import.meta.url));
const INSTALL_MS_MAX = 10 * 60_000;

/** Returns a temporary folder that contains the test programs and their dependencies. */
export function installLibraries(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'kvorum-libraries-'));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  cpSync(PROGRAMS, folder, { recursive: true });
  const options = { cwd: folder, timeout: INSTALL_MS_MAX, encoding: 'utf8' } as const;
  const { status, stderr } = spawnSync('npm', ['ci', '--ignore-scripts'], options);
  equal(status, 0, stderr);
  return folder;
}
