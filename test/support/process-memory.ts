// Reads a process's memory usage from the kernel. VmHWM is the peak resident memory, so no peak is
// missed between two measurements.

import { readFileSync } from 'node:fs';

export interface ProcessMemory {
  readonly residentBytes: number;
  readonly peakBytes: number;
}

/** Returns undefined if /proc or the process does not exist. */
export function processMemory(pid: number | undefined): ProcessMemory | undefined {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    const bytes = (name: string) =>
      1024 * Number(new RegExp(`^${name}:\\s+(\\d+)`, 'm').exec(status)?.[1]);
    return { residentBytes: bytes('VmRSS'), peakBytes: bytes('VmHWM') };
  } catch {
    return undefined;
  }
}
