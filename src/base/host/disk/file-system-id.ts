// Identifies the file system of a directory, so that a plan can add up the nodes that share its
// free space.
//
// stat() reports another device for each subvolume of btrfs. The mount table of Linux has the
// device of the whole file system, also in a container, so it takes precedence.

import { createHash } from 'node:crypto';
import { open, readFile, stat } from 'node:fs/promises';
import { hostname } from 'node:os';

/** Identifies a running Linux kernel, and so is the same in all containers of a machine. */
const BOOT_ID = '/proc/sys/kernel/random/boot_id';
const MOUNT_TABLE = '/proc/self/mountinfo';

export async function identifyFileSystem(directory: string): Promise<string> {
  const machine = await readFile(BOOT_ID, 'latin1').catch(() => hostname());
  const mounted = await readMountedDevice(directory).catch(() => undefined);
  const device = mounted ?? (await stat(directory, { bigint: true })).dev;
  return createHash('sha256').update(`${machine} ${device}`).digest('hex').slice(0, 16);
}

/** Rejects on systems without a mount table. */
async function readMountedDevice(directory: string): Promise<bigint | undefined> {
  const handle = await open(directory, 'r');
  const reading = readFile(`/proc/self/fdinfo/${handle.fd}`, 'latin1');
  const [, mountId] = /^mnt_id:\s+(\d+)$/m.exec(await reading.finally(() => handle.close())) ?? [];
  if (mountId === undefined) return undefined;
  return findDevice(await readFile(MOUNT_TABLE, 'latin1'), mountId);
}

/**
 * Returns the device of a mount, as the number that stat() would report for it. Each line of the
 * table begins with `MOUNT PARENT MAJOR:MINOR`.
 */
export function findDevice(mountTable: string, mountId: string): bigint | undefined {
  const line = new RegExp(`^${mountId} \\d+ (\\d+):(\\d+) `, 'm').exec(mountTable);
  const [major, minor] = line?.slice(1).map(BigInt) ?? [];
  if (major === undefined || minor === undefined) return undefined;
  // The kernel's numbers have 12 and 20 bits. The major number follows the low byte of the minor.
  return ((minor >> 8n) << 20n) | (major << 8n) | (minor & 0xffn);
}
