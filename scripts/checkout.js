// Paths within this checkout, and checks for whether its packages are installed.

import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT = fileURLToPath(new URL('..', import.meta.url));
export const STAMP = join(ROOT, 'node_modules', '.kvorum-setup');
export const LOCK_FILE = join(ROOT, 'package-lock.json');

/** Environment variable for `npm ci`: tells scripts/prepare.js that a checkout is being set up. */
export const IN_SETUP = 'KVORUM_IN_SETUP';

export function isSetUp(withTools) {
  // A missing lock file means that the program was copied by hand together with its packages.
  if (!existsSync(LOCK_FILE)) return true;
  const stamp = readIfThere(STAMP);
  return stamp === stampFor(true) || (!withTools && stamp === stampFor(false));
}

/**
 * Returns the stamp that identifies the required packages: the hash of the lock file and the
 * platform.
 */
export function stampFor(withTools) {
  const digest = createHash('sha256').update(readFileSync(LOCK_FILE)).digest('hex');
  return `${digest} ${process.platform}-${process.arch}${withTools ? '' : ' to run'}\n`;
}

export function readIfThere(path) {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  }
}
