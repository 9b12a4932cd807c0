// Prevents two concurrent set-ups of a checkout: `npm start` in one terminal and `npm test` in
// another must not both replace node_modules. The lock is a directory with the process id of its
// owner. It is created under another name and then renamed, so it never exists without that id.
//
//   free → held by a living process (wait) → free
//        → held by a dead process (move it aside, try again)

import { mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readIfThere } from './checkout.js';

const POLL_MS = 200;
// An installation over a slow network takes minutes.
const WAIT_MS_MAX = 15 * 60 * 1000;

/** Runs `work` while holding the lock under `directory`. Calls `onWait(pid)` if it must wait. */
export async function withSetupLock(directory, work, onWait) {
  mkdirSync(directory, { recursive: true });
  const lock = join(directory, 'setup-lock');
  await acquire(directory, lock, onWait);
  try {
    return await work();
  } finally {
    rmSync(lock, { recursive: true, force: true });
    removeLeftovers(directory);
  }
}

async function acquire(directory, lock, onWait) {
  const giveUpAt = performance.now() + WAIT_MS_MAX;
  for (let waits = 0; !tryAcquire(directory, lock); waits++) {
    const owner = Number(readIfThere(join(lock, 'pid')));
    if (owner > 0 && !isAlive(owner)) {
      moveAside(directory, lock, owner);
      continue;
    }
    if (performance.now() > giveUpAt) {
      throw new Error(
        `process ${owner} has held ${lock} for too long; if the process no longer exists, ` +
          'delete the lock',
      );
    }
    if (waits === 0) onWait(owner);
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

function tryAcquire(directory, lock) {
  const mine = mkdtempSync(join(directory, 'setup-lock-new-'));
  writeFileSync(join(mine, 'pid'), String(process.pid));
  try {
    renameSync(mine, lock); // fails when `lock` exists, because it is never empty
    return true;
  } catch (error) {
    rmSync(mine, { recursive: true, force: true });
    if (['ENOTEMPTY', 'EEXIST', 'EPERM', 'EACCES'].includes(error.code)) return false;
    throw error;
  }
}

function moveAside(directory, lock, deadPid) {
  // The rename target is named after the dead owner, so only one of several waiting processes
  // succeeds. A late process cannot move the lock of a live successor, because the target already
  // exists.
  try {
    renameSync(lock, join(directory, `setup-lock-dead-${deadPid}`));
  } catch (error) {
    if (!['ENOENT', 'ENOTEMPTY', 'EEXIST', 'EPERM'].includes(error.code)) throw error;
  }
}

function removeLeftovers(directory) {
  for (const name of readdirSync(directory)) {
    if (!name.startsWith('setup-lock-dead-')) continue;
    rmSync(join(directory, name), { recursive: true, force: true });
  }
}

function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code === 'EPERM'; // the process is alive and belongs to another user
  }
}
