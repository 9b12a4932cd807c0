// The standard run, which yields most figures of docs/reference/benchmarks.md. Each part runs in a
// process of its own, so that a part that crashes or hangs does not take the others with it.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type ClusterBenchmark, runClusterBenchmark } from './cluster/benchmark-run.ts';
import { resetPage, writePart } from './figures-page.ts';
import { describeMachine } from './machine.ts';
import { acrossGroups } from './parts/across-groups.ts';
import { failover } from './parts/failover.ts';
import { inMemory } from './parts/in-memory.ts';
import { jobs } from './parts/jobs.ts';
import { largeData } from './parts/large-data.ts';
import { latency } from './parts/latency.ts';
import { linearizable } from './parts/linearizable.ts';
import { scaling } from './parts/scaling.ts';
import { scan } from './parts/scan.ts';
import { serverDeath } from './server-death/server-death.ts';

/**
 * Maps each part to the seconds after which it is stopped if it runs with its defaults: about twice
 * its time on two cores. `large-data` is last, because the disk stays busy with its deleted files.
 */
const SECONDS_MAX = new Map<ClusterBenchmark, number>([
  [inMemory, 1_200],
  [jobs, 300],
  [linearizable, 360],
  [scaling, 780],
  [acrossGroups, 420],
  [latency, 330],
  [failover, 210],
  [serverDeath, 360],
  [scan, 540],
  [largeData, 840],
]);

export const PARTS = [...SECONDS_MAX.keys()];

/** This variable is set in the process of a part, whose conditions the standard run has stated. */
const PART_VARIABLE = 'KVORUM_BENCH_IS_PART';
export const IS_PART = process.env[PART_VARIABLE] !== undefined;

export async function runAllParts(options: readonly string[]): Promise<void> {
  console.log(`${describeMachine()}\n`);
  if (options.includes('--write')) resetPage(PARTS.map(({ name }) => name));
  const hasDefaults = options.every((option) => option === '--write');
  const env = { ...process.env, [PART_VARIABLE]: 'true' };
  const failed: string[] = [];
  for (const [{ name }, secondsMax] of SECONDS_MAX) {
    const args = [...process.execArgv, process.argv[1] as string, name, ...options];
    const timeout = hasDefaults ? 1_000 * secondsMax : undefined;
    const part = spawn(process.execPath, args, { env, stdio: 'inherit', timeout });
    const stop = () => part.kill();
    process.once('exit', stop);
    const [code] = await once(part, 'exit');
    process.off('exit', stop);
    if (part.killed) console.error(`${name} was stopped after ${secondsMax} s`);
    if (code !== 0) failed.push(name);
  }
  console.log(`The run took ${(process.uptime() / 60).toFixed(1)} minutes.`);
  if (failed.length === 0) return;
  const command = ['npm run bench --', ...failed, ...options].join(' ');
  console.error(`Some parts failed. Repeat them with: ${command}`);
  process.exitCode = 1;
}

export async function runPart(
  part: ClusterBenchmark,
  print: (line: string) => void,
  options: readonly string[],
): Promise<void> {
  const args = options.filter((option) => option !== '--write');
  const isSeparateRun = !IS_PART;
  if (isSeparateRun && !args.includes('--help')) print(describeMachine());
  const lines = await runClusterBenchmark(part, print, args);
  if (lines !== undefined && options.includes('--write')) {
    writePart(part.name, lines, isSeparateRun);
  }
}
