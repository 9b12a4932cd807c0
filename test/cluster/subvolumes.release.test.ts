// Nodes in the subvolumes of one btrfs share its free space. The file system is in a loop device,
// which only root can mount.

import { equal, notEqual } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdir, mkdtemp, rm, stat, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { openNodeDisk } from '../../src/base/host/disk/node-disk.ts';
import { requires, toolPath } from '../support/tools.ts';

const IMAGE_BYTES = 128 * 1024 * 1024;
const PREREQUISITES = requires('linux', 'root', 'btrfs', 'mkfs.btrfs');

async function identify(directory: string): Promise<string | undefined> {
  return (await (await openNodeDisk(directory)).space()).fileSystemId;
}

test('the subvolumes of one btrfs count as one disk', PREREQUISITES, async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-btrfs-'));
  const mountPoints: string[] = [];
  t.after(async () => {
    for (const each of mountPoints) execFileSync('umount', [each]);
    await rm(directory, { recursive: true });
  });
  const mount = async (name: string, ...words: string[]) => {
    const mountPoint = join(directory, name);
    await mkdir(mountPoint);
    execFileSync('mount', [...words, mountPoint]);
    mountPoints.unshift(mountPoint);
    return mountPoint;
  };
  const image = join(directory, 'image');
  await writeFile(image, '');
  await truncate(image, IMAGE_BYTES);
  execFileSync(toolPath('mkfs.btrfs'), ['--quiet', image]);
  const volume = await mount('volume', '-o', 'loop', image);
  const first = join(volume, 'n1');
  const second = join(volume, 'n2');
  for (const each of [first, second])
    execFileSync(toolPath('btrfs'), ['subvolume', 'create', each]);
  notEqual((await stat(first)).dev, (await stat(second)).dev);

  equal(await identify(second), await identify(first));
  // A container gets its subvolume as a mount of its own.
  equal(await identify(await mount('container', '--bind', second)), await identify(first));
  notEqual(await identify(directory), await identify(first));
});
