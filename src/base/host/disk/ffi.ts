// Access to the C library of Linux through node:ffi, for the reads that Node.js cannot make
// (page-cache.ts, direct-reads.ts).

import { isMainThread } from 'node:worker_threads';

type NativeFunction = (...args: readonly (number | bigint)[]) => number | bigint;

/** The part of node:ffi that the disk uses. */
export interface Ffi {
  dlopen<Signatures extends object>(
    library: null,
    signatures: Signatures,
  ): { readonly functions: Record<keyof Signatures, NativeFunction> };
  getRawPointer(memory: ArrayBuffer | Buffer): bigint;
}

/**
 * Loads node:ffi, without its warning about being new. Returns undefined if this version of Node.js
 * lacks it, on other systems, and on other threads, which may wait for the disk.
 */
export function loadFfi(): Ffi | undefined {
  // The callers know the constants and the layouts of these two architectures.
  const isKnown = process.platform === 'linux' && ['x64', 'arm64'].includes(process.arch);
  if (!isKnown || !isMainThread) return undefined;
  const { emitWarning } = process;
  process.emitWarning = () => undefined;
  try {
    return process.getBuiltinModule('node:ffi') as Ffi | undefined;
  } finally {
    process.emitWarning = emitWarning;
  }
}
