// Explains why the reads of a data directory cannot use page-cache.ts, for the log and for
// `kvorum doctor`.

import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { LOCK_FILE_NAME } from './node-disk.ts';
import { openPageCache } from './page-cache.ts';

export interface ReadFallback {
  readonly why: string;
  readonly fix: string;
}

/** Returns undefined if reads need no fallback, or if the directory has no file to try. */
export async function findReadFallback(directory: string): Promise<ReadFallback | undefined> {
  const pageCache = openPageCache();
  if (pageCache === undefined) {
    const { arch, platform, version } = process;
    return {
      why: `Node.js ${version} on ${platform} ${arch} cannot call preadv2() through node:ffi`,
      fix: 'If the data outgrows the memory, use Node.js 26.10 or newer on Linux (x64 or arm64).',
    };
  }
  const entries = await readdir(directory, { withFileTypes: true }).catch(() => []);
  // Closing the lock file would release the lock of this process.
  const entry = entries.find((each) => each.isFile() && each.name !== LOCK_FILE_NAME);
  const file = entry && (await open(join(directory, entry.name)).catch(() => undefined));
  const isSupported = file === undefined || pageCache.supports(file.fd);
  await file?.close();
  if (isSupported) return undefined;
  return {
    why: 'the file system of the data directory does not support RWF_NOWAIT',
    fix: 'If the data outgrows the memory, put it on a volume with ext4 or XFS.',
  };
}
