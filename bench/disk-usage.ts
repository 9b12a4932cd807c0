// Measures the files in a server's data directory while the server is running.

import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';

export interface DiskUsage {
  readonly totalBytes: number;
  /** The part of the total that belongs to Kvorum's commit log. */
  readonly logBytes: number;
}

const LOG_FILE = /\.kvlog$|^log\.new$/;

export async function measureDisk(directory: string): Promise<DiskUsage> {
  let [totalBytes, logBytes] = [0, 0];
  for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const bytes = await fileSize(join(entry.parentPath, entry.name));
    totalBytes += bytes;
    if (LOG_FILE.test(entry.name)) logBytes += bytes;
  }
  return { totalBytes, logBytes };
}

/** Returns 0 for a file that a compaction has deleted since the directory was listed. */
async function fileSize(path: string): Promise<number> {
  try {
    return (await stat(path)).size;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return 0;
    throw error;
  }
}
