// Reads from the operating system's page cache without waiting for the device. Node.js has no such
// call, so functions of Linux are called through node:ffi: preadv2() with RWF_NOWAIT,
// posix_fadvise() and cachestat(). Where the first two are unavailable, the disk has to guess
// whether a read will wait (InlineReads in node-disk-file.ts).

import { loadFfi } from './ffi.ts';
import { findSeccompDanger, SYSTEM_CALLS } from './system-calls.ts';

export interface PageCache {
  /**
   * Fills `into` if all of its bytes are in the page cache. Otherwise, and after an error, returns
   * false. Never waits for the device, but may start to read from it.
   */
  read(fd: number, into: Buffer, offset: number): boolean;
  /** Starts to read the bytes from the device into the page cache, without waiting for them. */
  prefetch(fd: number, offset: number, length: number): void;
  /**
   * Whether the bytes are in the page cache or on their way, so that read() starts no read from the
   * device. Always false before Linux 6.5.
   */
  has(fd: number, offset: number, length: number): boolean;
  /** Whether the file system of the file supports read(). */
  supports(fd: number): boolean;
  /** Whether has() works for the file. */
  knowsPages(fd: number): boolean;
}

const RWF_NOWAIT = 8;
const POSIX_FADV_WILLNEED = 3;
/** An offset after the end of any file, where a supported read returns 0 bytes and no error. */
const BEYOND_END = 2 ** 48;
const FUNCTIONS = {
  preadv2: { arguments: ['int32', 'pointer', 'int32', 'int64', 'int32'], return: 'int64' },
  posix_fadvise: { arguments: ['int32', 'int64', 'int64', 'int32'], return: 'int32' },
  syscall: { arguments: ['int64', 'int64', 'pointer', 'pointer', 'int64'], return: 'int64' },
  getpagesize: { arguments: [], return: 'int32' },
} as const;

let opened: { readonly pageCache: PageCache | undefined } | undefined;

/** Returns undefined if the system lacks the calls, and on other threads, which may wait. */
export function openPageCache(): PageCache | undefined {
  opened ??= { pageCache: bindFunctions() };
  return opened.pageCache;
}

function bindFunctions(): PageCache | undefined {
  try {
    const ffi = loadFfi();
    if (ffi === undefined) return undefined;
    const { functions } = ffi.dlopen(null, FUNCTIONS);
    /** One iovec: the address and the length of the target. */
    const vector = new BigUint64Array(new ArrayBuffer(16));
    const vectorAddress = ffi.getRawPointer(vector.buffer);
    const read = (fd: number, into: Buffer, offset: number) => {
      vector[0] = ffi.getRawPointer(into);
      vector[1] = BigInt(into.length);
      return Number(functions.preadv2(fd, vectorAddress, 1, BigInt(offset), RWF_NOWAIT));
    };
    // The interface of node:ffi may change, so a call with a known result must work.
    if (read(-1, Buffer.allocUnsafeSlow(1), 0) !== -1) return undefined;
    /** The offset and the length of a range, and five counts of its pages, cached pages first. */
    const status = new BigUint64Array(new ArrayBuffer(56));
    const rangeAddress = ffi.getRawPointer(status.buffer);
    const pageBytes = Number(functions.getpagesize());
    const countsAddress = rangeAddress + 16n;
    const mayAsk = findSeccompDanger() === undefined;
    const { cachestat } = SYSTEM_CALLS;
    const ask = (fd: number, offset: number, length: number) => {
      if (!mayAsk) return false;
      status[0] = BigInt(offset);
      status[1] = BigInt(length);
      const result = functions.syscall(cachestat, BigInt(fd), rangeAddress, countsAddress, 0n);
      return Number(result) === 0;
    };
    return {
      has(fd, offset, length) {
        const pages = Math.ceil((offset + length) / pageBytes) - Math.floor(offset / pageBytes);
        return ask(fd, offset, length) && Number(status[2]) >= pages;
      },
      knowsPages: (fd) => ask(fd, 0, 1),
      read: (fd, into, offset) => read(fd, into, offset) === into.length,
      prefetch(fd, offset, length) {
        functions.posix_fadvise(fd, BigInt(offset), BigInt(length), POSIX_FADV_WILLNEED);
      },
      supports: (fd) => read(fd, Buffer.allocUnsafeSlow(1), BEYOND_END) === 0,
    };
  } catch {
    // The C library has no preadv2(), or Node.js forbids or does not understand the calls.
    return undefined;
  }
}
