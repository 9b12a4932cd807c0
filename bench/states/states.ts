// Compares the cost of each command in unusual states with its cost in the plain state. The step
// counter must be installed before the product is loaded, so the sweep has a process of its own.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';

export const USAGE = '[--full] [--command NAME]';

const PROGRAM = fileURLToPath(new URL('sweep-program.ts', import.meta.url));

export async function run(_: unknown, args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { full: { type: 'boolean' }, command: { type: 'string', default: '' } },
  });
  const words = [...process.execArgv, PROGRAM, values.full ? 'full' : 'quick', values.command];
  const sweep = spawn(process.execPath, words, { stdio: 'inherit' });
  process.once('exit', () => sweep.kill());
  const [code] = await once(sweep, 'exit');
  if (code !== 0) process.exitCode = 1;
}
