// Measures the CPU time of three nodes without clients, as a percentage of one core. The figure
// does not depend on the number of keys.
//
//   npm run bench -- idle [--seconds 60]

import { parseArgs } from 'node:util';
import { showProgress } from '../scripts/progress.js';
import { startCluster } from '../test/support/cluster-fixture.ts';
import { processorMs } from './load/processor-time.ts';

/** In its first two minutes, Node.js still compiles startup code and collects its garbage. */
const SETTLING_MS = 120_000;

export async function run(print: (line: string) => void, args: readonly string[]): Promise<void> {
  const options = { seconds: { type: 'string', default: '60' } } as const;
  const seconds = Number(parseArgs({ args: [...args], options }).values.seconds);
  for (const line of formatLines(await idlePercents(seconds))) print(line);
}

/** Returns the CPU usage of each node. */
async function idlePercents(seconds: number): Promise<number[]> {
  const cluster = await startCluster({ nodes: 3 });
  const endProgress = showProgress('three idle nodes', () => 'measuring');
  try {
    const cpuTimes = () => cluster.nodes.map(({ pid }) => processorMs([pid as number]));
    await new Promise((resolve) => setTimeout(resolve, SETTLING_MS));
    const before = cpuTimes();
    const startMs = performance.now();
    await new Promise((resolve) => setTimeout(resolve, seconds * 1_000));
    const elapsedMs = performance.now() - startMs;
    return cpuTimes().map((ms, node) => (100 * (ms - (before[node] as number))) / elapsedMs);
  } finally {
    endProgress('done');
    await cluster.stop();
  }
}

function formatLines(percents: readonly number[]): string[] {
  const line = (name: string, percent: number) => {
    return `${name.padEnd(10)}${percent.toFixed(2).padStart(6)} % of a core`;
  };
  const total = percents.reduce((sum, percent) => sum + percent, 0);
  const nodes = percents.map((percent, node) => line(`n${node + 1}`, percent));
  return [...nodes, line('total', total)];
}
