// A small disk for tests of full disks: a tmpfs, which only root may mount.

import { execFileSync } from 'node:child_process';
import { mkdtemp, rm, statfs, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';

const MIB = 1024 * 1024;

/** Mounts the disk until the test is over, and returns its path. */
export async function smallDisk(owner: TestContext, mib: number): Promise<string> {
  const place = await mkdtemp(join(tmpdir(), 'kvorum-small-disk-'));
  const options = ['-t', 'tmpfs', '-o', `size=${mib}m`];
  execFileSync('mount', [...options, 'tmpfs', place]);
  owner.after(async () => {
    execFileSync('umount', ['--lazy', place]);
    await rm(place, { recursive: true });
  });
  return place;
}

/** Fills the disk until `freeMib` is free. The returned function frees the space again. */
export async function fillDisk(place: string, freeMib: number): Promise<() => Promise<void>> {
  const filling = join(place, 'filling');
  const { bavail, bsize } = await statfs(place);
  await writeFile(filling, Buffer.alloc(Math.max(0, bavail * bsize - freeMib * MIB)));
  return () => rm(filling);
}
