// Access to the C library of Linux through node:ffi, for the reads that Node.js cannot make
// (page-cache.ts, direct-reads.ts).

import type * as Ffi from 'node:ffi';
import { isMainThread } from 'node:worker_threads';

/**
 * Loads node:ffi, without its warning about being new. Returns undefined if Node.js was built or
 * started without it, on other systems, and on other threads, which may wait for the disk.
 */
export function loadFfi(): typeof Ffi | undefined {
  // The callers know the constants and the layouts of these two architectures.
  const isKnown = process.platform === 'linux' && ['x64', 'arm64'].includes(process.arch);
  if (!isKnown || !isMainThread) return undefined;
  const { emitWarning } = process;
  process.emitWarning = () => undefined;
  try {
    return process.getBuiltinModule('node:ffi');
  } finally {
    process.emitWarning = emitWarning;
  }
}
