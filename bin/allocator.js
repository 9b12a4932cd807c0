// Configures the memory allocator of a node. By default, glibc gives each thread an arena of its
// own, and keeps freed buffers of up to 32 MiB in them, which adds about 35 MB to a busy node. The
// allocator reads its settings only when a process starts, and so does the thread pool.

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

const THREADS = '/proc/self/task';
/** The names of the threads with which V8 samples the process by signals. */
const PROFILER_THREAD = /^(v8:ProfEvntProc|SamplingThread)$/m;

/** Passes the settings to the processes that this process starts. Returns whether any was unset. */
export function passAllocatorSettings() {
  const unset = Object.entries(ALLOCATOR_SETTINGS).filter(([name]) => !(name in process.env));
  Object.assign(process.env, Object.fromEntries(unset));
  return unset.length > 0;
}

/**
 * Replaces this process with the same command under the settings. The process ID and the standard
 * streams stay, but an IPC channel would be closed, so such a process is left to its parent. A
 * process with other inherited descriptors goes without the settings, because it may read them.
 * So does a profiled process, because a pending signal of the profiler would end its replacement.
 */
export function applyAllocatorSettings() {
  const mayReplace = process.platform === 'linux' && process.channel === undefined;
  if (!passAllocatorSettings() || !mayReplace || process.execve === undefined) return;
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
