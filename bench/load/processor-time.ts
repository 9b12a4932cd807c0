// Reads the CPU time of other processes from /proc.

import { readdirSync, readFileSync } from 'node:fs';

/** Linux reports CPU time in hundredths of a second. */
const TICK_MS = 10;
/** The name of the thread that collects the samples of V8's profiler. */
const PROFILER = 'v8:ProfEvntProc';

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

function readCpuTime(directory: string): { readonly name: string; readonly ms: number } {
  try {
    const text = readFileSync(`${directory}/stat`, 'latin1');
    // The second field is the name in brackets, which may contain spaces.
    const nameEnd = text.lastIndexOf(')');
    const fields = text.slice(nameEnd + 2).split(' ');
    // utime, stime, cutime and cstime, the 14th to 17th of all fields.
    const ms = fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks) * TICK_MS, 0);
    return { name: text.slice(text.indexOf('(') + 1, nameEnd), ms };
  } catch {
    return { name: '', ms: Number.NaN };
  }
}
