// Small files that are read and replaced as a whole, such as the identity and the manifest.
// Replacing writes NAME.new, syncs it, renames it to NAME and syncs the directory. So after a crash
// NAME has either the old content or the new one, never a mixture, and it is never missing.

import type { Disk, DiskFile } from '../host/host.ts';

/** Reads a whole file. Resolves with undefined if the file does not exist. */
export async function readWhole(disk: Disk, name: string): Promise<Buffer | undefined> {
  if (!(await disk.list()).includes(name)) return undefined;
  const file = await disk.open(name);
  try {
    return await file.read(0, file.size());
  } finally {
    await file.close();
  }
}

/**
 * Atomically replaces a file. The new content is durable when the promise resolves. After a
 * rejection the file may have either the old or the new content, and a power cut may still change
 * which, so the caller must replace the file again.
 */
export async function replaceWhole(disk: Disk, name: string, bytes: Buffer): Promise<void> {
  await disk.rename(await writeNew(disk, name, bytes), name);
  await disk.syncDirectory();
}

/** Returns the name of the temporary file, which a crash may leave behind. */
export function temporaryNameOf(name: string): string {
  return `${name}.new`;
}

async function writeNew(disk: Disk, name: string, bytes: Buffer): Promise<string> {
  const newName = temporaryNameOf(name);
  if ((await disk.list()).includes(newName)) await disk.remove(newName);
  const file = await disk.create(newName);
  try {
    await file.append(bytes);
    await file.sync();
  } finally {
    await file.close();
  }
  return newName;
}

/** Number of bytes between syncs, which a disk writes in a few milliseconds. */
const SYNC_BYTES = 2 * 1024 * 1024;

/**
 * Appends to a large file and syncs it every SYNC_BYTES. A single sync at the end would block the
 * commit log's disk access for its whole duration.
 */
export async function appendInSteps(file: DiskFile, bytes: Buffer): Promise<void> {
  const stepsBefore = Math.floor(file.size() / SYNC_BYTES);
  await file.append(bytes);
  if (Math.floor(file.size() / SYNC_BYTES) > stepsBefore) await file.sync();
}
