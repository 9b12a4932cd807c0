// Measures the latency of short commands at a fixed rate (open loop), and the latency of a lone
// request, beside Valkey.

import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { formatRange } from '../cluster/comparison-table.ts';
import { fixed, table } from '../cluster/markdown.ts';
import type { Trial } from '../cluster/measurement.ts';
import type { System } from '../cluster/systems.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import { LoadFigures } from '../load/load-figures.ts';
import { runOpenLoop } from '../load/open-loop.ts';
import type { Workload } from '../load/request.ts';
import {
  createKeyIds,
  prepareKeys,
  shortWorkload,
  writePlainKeys,
} from '../workloads/short-commands.ts';
import { COMMAND_DEFAULTS, selectCommands } from './commands.ts';

const QUANTILES = [0.5, 0.99, 0.999];
/** The duration of the lone requests to one node, as a share of a round. */
const LONE_SHARE = 0.2;

export const latency: ClusterBenchmark = {
  name: 'latency',
  summary: 'latency at a fixed rate, compared with Valkey',
  defaults: {
    only: 'set,get,incr',
    systems: '3,valkey',
    rate: '1000',
    ...COMMAND_DEFAULTS,
    'warm-seconds': '12',
    rounds: '9',
    seconds: '2',
    valkey: 'auto',
  },
  async measure(run) {
    const commands = selectCommands(run);
    const perSecond = run.options.integer('rate');
    const ids = createKeyIds(run.options.integer('keys'));
    const systems = await run.startSystems();
    for (const system of systems) {
      await writePlainKeys(system, ids);
      for (const command of commands) await prepareKeys(system, command, ids);
      await run.warmUp(
        commands.map((each) => run.createTrial(system, shortWorkload(each, ids), 1)),
      );
    }
    const rows = [['work', 'system', 'p50', 'p99', 'p99.9', 'lone', 'range']];
    for (const command of commands) {
      const workload = shortWorkload(command, ids);
      const trials = systems.map((system) => createOpenTrial(run, system, workload));
      const measurements = await run.compare(command.label, trials);
      for (const [index, measurement] of measurements.entries()) {
        const { system, figures } = measurement;
        const quantiles = QUANTILES.map((quantile) => fixed(figures.quantileMs(quantile), 1));
        const loneMs = await measureLoneMs(run, system, workload);
        const rival = index === 0 ? measurements[1] : undefined;
        const range = rival === undefined ? '' : formatRange(measurement.p99RatiosTo(rival));
        rows.push([command.label, system.name, ...quantiles, fixed(loneMs, 2), range]);
      }
    }
    return [`${fixed(perSecond)} requests a second, ${run.loadConditions}.`, '', ...table(rows, 2)];
  },
};

/** Returns an open loop with the rate and the connections that the options name. */
export function createOpenTrial(
  { options }: BenchmarkRun,
  system: System,
  workload: Workload,
): Trial {
  const load = { connections: options.integer('connections'), perSecond: options.integer('rate') };
  const runLoad = async (seconds: number) => {
    const figures = new LoadFigures();
    const schedule = { seconds, tickMs: 1, drainMs: 5_000 };
    await runOpenLoop(system, workload, { ...load, ...schedule, figuresFor: () => figures });
    return { figures, seconds };
  };
  return { system, runLoad };
}

/** Returns the median latency of a single connection, as a mean over the nodes. */
async function measureLoneMs(run: BenchmarkRun, system: System, workload: Workload) {
  const { ports, waitsForReplica } = system;
  const seconds = LONE_SHARE * run.options.positive('seconds');
  let sumMs = 0;
  for (const port of ports) {
    const endpoint = { ports: [port], waitsForReplica };
    const load = { connections: 1, pipeline: 1, seconds };
    const { figures } = await runClosedLoop(endpoint, workload, load);
    run.recordProblems(`${system.name}: lone requests`, figures);
    sumMs += figures.quantileMs(0.5);
  }
  return sumMs / ports.length;
}
