// A small disk for tests of full disks: a tmpfs, which only root may mount.

import { execFileSync } from 'node:child_process';
import { mkdtemp, rm, statfs, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';

const MIB = 1024 * 1024;

/** Mounts the disk for the duration of the test, and returns its path. */
export async function smallDisk(owner: TestContext, mib: number): Promise<string> {
  const mountPoint = await mkdtemp(join(tmpdir(), 'kvorum-small-disk-'));
  const options = ['-t', 'tmpfs', '-o', `size=${mib}m`];
  execFileSync('mount', [...options, 'tmpfs', mountPoint]);
  owner.after(async () => {
    execFileSync('umount', ['--lazy', mountPoint]);
    await rm(mountPoint, { recursive: true });
  });
  return mountPoint;
}

/** Fills the disk until `freeMib` is free. The returned function frees the space again. */
export async function fillDisk(mountPoint: string, freeMib: number): Promise<() => Promise<void>> {
  const filling = join(mountPoint, 'filling');
  const { bavail, bsize } = await statfs(mountPoint);
  await writeFile(filling, Buffer.alloc(Math.max(0, bavail * bsize - freeMib * MIB)));
  return () => rm(filling);
}
