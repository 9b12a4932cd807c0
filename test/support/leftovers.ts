// Finds what a development cluster has left behind.

import { readdir, readFile } from 'node:fs/promises';
import { until } from './until.ts';

/** Lists the processes whose command line names `directory`. It needs Linux. */
export async function listProcessesUsing(
  directory: string,
): Promise<{ pid: number; command: string }[]> {
  const found = [];
  for (const pid of (await readdir('/proc')).map(Number).filter(Number.isInteger)) {
    const command = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    if (command.includes(directory)) found.push({ pid, command });
  }
  return found;
}

/** Waits until no cluster has a process or data in the temporary directory. */
export async function untilNothingIsLeft(directory: string): Promise<void> {
  await until('the data is removed', async () => {
    return !(await readdir(directory)).some((name) => name.startsWith('kvorum-'));
  });
  await until('the processes end', async () => (await listProcessesUsing(directory)).length === 0);
}
