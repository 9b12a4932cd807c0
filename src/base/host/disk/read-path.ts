// Finds out how the files of a data directory are read from the device, for the log and for
// `kvorum doctor`. It tries each way on a file of the directory.

import { type FileHandle, open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { DIRECT_READS_LIMIT_MIN, RAISE_LIMIT_FIX, readOpenFileLimit } from '../open-file-limit.ts';
import { openAioContext, openDirect } from './direct-reads.ts';
import { LOCK_FILE_NAME } from './node-disk.ts';
import { openPageCache } from './page-cache.ts';
import { findSeccompDanger, SYSTEM_CALLS } from './system-calls.ts';

export type ReadPath =
  /** Reads from the device are batched (direct-reads.ts). */
  | { readonly way: 'batched' }
  /** Each read is started by itself, through the page cache or on the thread pool. */
  | { readonly way: 'page-cache' | 'thread-pool'; readonly why: string; readonly fix: string };

const IF_LARGE = 'If the data outgrows the memory,';
const USE_EXT4 = `${IF_LARGE} put it on a volume with ext4 or XFS.`;

/** Without a file in the directory, the result is what the system allows on ext4. */
export async function findReadPath(directory: string): Promise<ReadPath> {
  const entries = await readdir(directory, { withFileTypes: true }).catch(() => []);
  // Closing the lock file would release the lock of this process.
  const entry = entries.find((each) => each.isFile() && each.name !== LOCK_FILE_NAME);
  const file = entry && (await open(join(directory, entry.name)).catch(() => undefined));
  try {
    const slower = findUncachedPath(file) ?? (await findUnbatchedPath(file));
    return slower ?? findPathWithoutContext() ?? { way: 'batched' };
  } finally {
    await file?.close();
  }
}

function findUncachedPath(file: FileHandle | undefined): ReadPath | undefined {
  const pageCache = openPageCache();
  if (pageCache === undefined) {
    const { arch, platform, version } = process;
    return {
      way: 'thread-pool',
      why: `Node.js ${version} on ${platform} ${arch} cannot call preadv2() through node:ffi`,
      fix: `${IF_LARGE} use an official build of Node.js on Linux (x64 or arm64).`,
    };
  }
  if (file === undefined || pageCache.supports(file.fd)) return undefined;
  const why = 'the file system of the data directory does not support RWF_NOWAIT';
  return { way: 'thread-pool', why, fix: USE_EXT4 };
}

async function findUnbatchedPath(file: FileHandle | undefined): Promise<ReadPath | undefined> {
  const way = 'page-cache';
  if (readOpenFileLimit() < DIRECT_READS_LIMIT_MIN) {
    const why = `batches need a limit of at least ${DIRECT_READS_LIMIT_MIN} open files`;
    return { way, why, fix: RAISE_LIMIT_FIX };
  }
  const danger = findSeccompDanger();
  if (danger !== undefined) {
    const fix = `${IF_LARGE} allow ${Object.keys(SYSTEM_CALLS).join(', ')} in SystemCallFilter=.`;
    return { way, why: danger, fix };
  }
  if (file === undefined) return undefined;
  if (!openPageCache()?.knowsPages(file.fd)) {
    const fix = `${IF_LARGE} use Linux 6.5 or newer, without a seccomp filter against that call.`;
    return { way, why: 'cachestat() is not available', fix };
  }
  const direct = await openDirect(file.fd);
  await direct?.close();
  if (direct !== undefined) return undefined;
  return { way, why: 'the files cannot be opened with O_DIRECT', fix: USE_EXT4 };
}

/** Asks for a context for batches, which takes up to 50 ms. */
function findPathWithoutContext(): ReadPath | undefined {
  const context = openAioContext(1);
  context?.close();
  if (context !== undefined) return undefined;
  return {
    way: 'page-cache',
    why: 'the system refuses io_setup(), io_submit() or io_getevents()',
    fix: `${IF_LARGE} allow these calls in the seccomp profile, or raise fs.aio-max-nr.`,
  };
}
