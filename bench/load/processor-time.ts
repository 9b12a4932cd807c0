// Reads the CPU time of other processes from /proc.

import { existsSync, readdirSync, readFileSync } from 'node:fs';

/** Linux reports CPU time in hundredths of a second. */
const TICK_MS = 10;
/** The name of the thread that collects the samples of V8's profiler. */
const PROFILER = 'v8:ProfEvntProc';
/** The name of the threads on which V8 compiles. They also help to collect garbage. */
const V8_WORKER = 'node-V8Worker';

/**
 * Returns the CPU time of all threads, including terminated threads and child processes (Valkey
 * rewrites its append-only file in a child process). Returns NaN without /proc.
 */
export function processorMs(pids: readonly number[]): number {
  return pids.map((pid) => readCpuTime(`/proc/${pid}`).ms).reduce((sum, ms) => sum + ms, 0);
}

/** Returns the CPU time of the main threads, and of all other threads except the profiler's. */
export function threadMs(pids: readonly number[]): {
  readonly main: number;
  readonly others: number;
} {
  const sums = { main: 0, others: 0 };
  for (const pid of pids) {
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      const { name, ms } = readCpuTime(`/proc/${pid}/task/${thread}`);
      if (name === PROFILER || Number.isNaN(ms)) continue;
      sums[thread === String(pid) ? 'main' : 'others'] += ms;
    }
  }
  return sums;
}

/** Returns the CPU time of the main thread of a process, or NaN without /proc. */
export function mainThreadMs(pid: number): number {
  return readCpuTime(`/proc/${pid}/task/${pid}`).ms;
}

/** Returns the CPU time of V8's background threads; 0 for other programs, or without /proc. */
export function compilerMs(pids: readonly number[]): number {
  return pids
    .map((pid) => `/proc/${pid}/task`)
    .filter((tasks) => existsSync(tasks))
    .flatMap((tasks) => readdirSync(tasks).map((thread) => readCpuTime(`${tasks}/${thread}`)))
    .reduce((sum, { name, ms }) => (name === V8_WORKER ? sum + ms : sum), 0);
}

function readCpuTime(directory: string): { readonly name: string; readonly ms: number } {
  try {
    const text = readFileSync(`${directory}/stat`, 'latin1');
    // The second field of the /proc stat file is the process name in parentheses, which may contain
    // spaces.
    const nameEnd = text.lastIndexOf(')');
    const fields = text.slice(nameEnd + 2).split(' ');
    // Sum utime, stime, cutime and cstime, which are fields 14 to 17 of the /proc stat file.
    const ms = fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks) * TICK_MS, 0);
    return { name: text.slice(text.indexOf('(') + 1, nameEnd), ms };
  } catch {
    return { name: '', ms: Number.NaN };
  }
}
