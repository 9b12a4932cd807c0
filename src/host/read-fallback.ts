// Explains why the reads of a data directory cannot use page-cache.ts, for the log and for
// `kvorum doctor`.

import { open } from 'node:fs/promises';
import { openPageCache } from './page-cache.ts';

export interface ReadFallback {
  readonly why: string;
  readonly fix: string;
}

/** Tries a file of the directory. Returns undefined if it needs no fallback, or is missing. */
export async function findReadFallback(path: string): Promise<ReadFallback | undefined> {
  const pageCache = openPageCache();
  if (pageCache === undefined) {
    const { arch, platform, version } = process;
    return {
      why: `Node.js ${version} on ${platform} ${arch} cannot call preadv2() through node:ffi`,
      fix: 'If the data outgrows the memory, use Node.js 26.10 or newer on Linux (x64 or arm64).',
    };
  }
  const file = await open(path).catch(() => undefined);
  const isSupported = file === undefined || pageCache.supports(file.fd);
  await file?.close();
  if (isSupported) return undefined;
  return {
    why: 'the file system of the data directory does not support RWF_NOWAIT',
    fix: 'If the data outgrows the memory, put it on a volume with ext4 or XFS.',
  };
}
