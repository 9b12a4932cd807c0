// Gives a process the settings that glibc, the thread pool and V8 read only when it starts.
//
// By default, glibc gives each thread an arena of its own, and keeps freed buffers of up to 32 MiB
// in them, which adds about 35 MB to a busy node. V8 accepts new flags while it runs, but its
// threads may then disagree on what a collection or a compilation does, and abort the process.

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { listInheritedDescriptors } from './descriptors.js';

/** Settings of the user take precedence. Other C libraries ignore these variables. */
export const ALLOCATOR_SETTINGS = {
  MALLOC_ARENA_MAX: '1',
  MALLOC_MMAP_THRESHOLD_: String(256 * 1024),
  MALLOC_TRIM_THRESHOLD_: String(4 * 1024 * 1024),
  // A frozen disk holds one thread for each kind of work that writes. With the default of four,
  // none may be left to resolve the names of peers, to check passwords or to read.
  UV_THREADPOOL_SIZE: '12',
};

/** The flags that src/base/host/heap-governor.ts relies on. Flags of the user take precedence. */
export const HEAP_FLAGS = [
  '--expose-gc',
  // The heap is small, so by default V8 would leave so little headroom that it marked ten times a
  // second.
  '--heap-growing-percent=300',
  // The young generation of a further thread cannot grow while that of the main thread is capped.
  '--min-semi-space-size=2',
  // Buffers are freed by the collection itself, so that their size is exact after it.
  '--no-concurrent-array-buffer-sweeping',
  // heap-shrinker.ts replaces the reducer.
  '--no-memory-reducer',
];

const THREADS = '/proc/self/task';
/** The names of the threads with which V8 samples the process by signals. */
const PROFILER_THREAD = /^(v8:ProfEvntProc|SamplingThread)$/m;

/** Passes the settings to the nodes that this process starts. Returns whether any was missing. */
export function passNodeSettings() {
  const unset = Object.entries(ALLOCATOR_SETTINGS).filter(([name]) => !(name in process.env));
  Object.assign(process.env, Object.fromEntries(unset));
  return addHeapFlags() || unset.length > 0;
}

export function applyNodeSettings() {
  if (passNodeSettings()) replaceProcess();
}

/** Applies only the flags of V8, for the commands that stream much data. */
export function applyHeapFlags() {
  if (process.versions.bun === undefined && addHeapFlags()) replaceProcess();
}

/** Returns whether any flag was missing. */
function addHeapFlags() {
  const missing = HEAP_FLAGS.filter((flag) => !process.execArgv.includes(flag));
  process.execArgv.unshift(...missing);
  return missing.length > 0;
}

/**
 * Replaces this process with the same command under the settings. The process ID and the standard
 * streams stay, but an IPC channel would be closed, so such a process is left to its parent. A
 * process with other inherited descriptors goes without the settings, because it may read them.
 * So does a profiled process, because a pending signal of the profiler would end its replacement.
 */
function replaceProcess() {
  if (process.platform !== 'linux' || process.channel !== undefined) return;
  if (process.permission?.has('child') === false || listInheritedDescriptors().length > 0) return;
  if (isProfiled()) return;
  const { argv, execArgv, execPath } = process;
  process.execve(execPath, [execPath, ...execArgv, ...argv.slice(1)], process.env);
}

/** An option, a configuration file or a preloaded module may have started the profiler. */
function isProfiled() {
  if (!existsSync(THREADS)) return false;
  return readdirSync(THREADS).some((id) => PROFILER_THREAD.test(readThreadName(id)));
}

function readThreadName(id) {
  try {
    return readFileSync(`${THREADS}/${id}/comm`, 'latin1');
  } catch {
    // The thread has ended.
    return '';
  }
}
