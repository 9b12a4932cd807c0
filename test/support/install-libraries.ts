// Provides the programs of test/libraries/ with the third-party libraries that they import.

import { equal } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
export const PROGRAMS = join(ROOT, 'test/libraries');

/** Returns a temporary folder that contains the test programs and their dependencies. */
export function installLibraries(t: TestContext): string {
  const installer = join(ROOT, 'scripts/install-libraries.js');
  const { status, stderr } = spawnSync(process.execPath, [installer], { encoding: 'utf8' });
  equal(status, 0, stderr);
  const folder = mkdtempSync(join(tmpdir(), 'kvorum-libraries-'));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  cpSync(PROGRAMS, folder, { recursive: true });
  symlinkSync(join(ROOT, '.kvorum/tools/libraries/node_modules'), join(folder, 'node_modules'));
  return folder;
}
