// Compares the reads of the node that holds the leases with confirmed reads, for which a keyspace
// with strict quorums stands. Then it measures the price: other nodes' writes wait for the holder.

import { setTimeout as sleep } from 'node:timers/promises';
import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { ratioTable } from '../cluster/comparison-table.ts';
import { fixed, table } from '../cluster/markdown.ts';
import type { Trial } from '../cluster/measurement.ts';
import type { KvorumSystem } from '../cluster/systems.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import { LoadFigures } from '../load/load-figures.ts';
import { runOpenLoop } from '../load/open-loop.ts';
import {
  createKeyIds,
  prepareKeys,
  SHORT_COMMANDS,
  type ShortCommand,
  shortWorkload,
  writePlainKeys,
} from '../workloads/short-commands.ts';
import { COMMAND_DEFAULTS } from './commands.ts';

const STRICT = '[[keyspaces]]\nnumber = 0\nname = "default"\nquorum = "strict"';
const NAMES = ['default', '`strict`'];
const PAUSE = { ms: 50, everyMs: 1_000 };
/** The requests in a second while the holder pauses. */
const RATES = { reads: 2_000, writes: 200 };

const { get, hgetall16, set } = SHORT_COMMANDS;

export const localReads: ClusterBenchmark = {
  name: 'local-reads',
  summary: 'the reads of one node with and without leases, and the writes of the other nodes',
  defaults: { ...COMMAND_DEFAULTS, 'connect-to': 'one', rounds: '5', 'wait-seconds': '10' },
  async measure(run) {
    const connections = run.options.integer('connections');
    const ids = createKeyIds(run.options.integer('keys'));
    const systems = [
      await run.startKvorum({ nodes: 3 }),
      await run.startKvorum({ nodes: 3, configuration: STRICT }),
    ];
    for (const system of systems) {
      await writePlainKeys(system, ids);
      await prepareKeys(system, hgetall16, ids);
    }
    const createTrials = (command: ShortCommand, connections: number): Trial[] => {
      return systems.map((system) => {
        const workload = shortWorkload(command, ids);
        const runLoad = (seconds: number) => {
          return runClosedLoop(system, workload, { connections, pipeline: 1, seconds });
        };
        return { system, runLoad };
      });
    };
    const results = await run.compareAll(
      new Map([
        ['`GET`, one client', createTrials(get, 1)],
        ['`HGETALL`, one client', createTrials(hgetall16, 1)],
        ['`GET`', createTrials(get, connections)],
        ['`SET`', createTrials(set, connections)],
      ]),
    );

    const rows = [['keyspace', 'p50 ms', 'p99 ms', 'p99.9 ms', 'errors']];
    for (const [index, system] of systems.entries()) {
      run.activity = `${NAMES[index]}: writes beside pauses`;
      const figures = await measureWritesBesidePauses(run, system, ids);
      const latencies = [0.5, 0.99, 0.999].map((each) => fixed(figures.quantileMs(each), 1));
      rows.push([NAMES[index] as string, ...latencies, fixed(figures.failed + figures.wrong)]);
    }
    return [
      ...ratioTable(run.loadConditions, results, NAMES),
      '',
      `${fixed(RATES.writes)} \`SET\`s a second through the other nodes, while that node gets ` +
        `${fixed(RATES.reads)} \`GET\`s a second and pauses for ${PAUSE.ms} ms each second.`,
      '',
      ...table(rows),
    ];
  },
};

async function measureWritesBesidePauses(
  { options }: BenchmarkRun,
  { servers }: KvorumSystem,
  ids: readonly string[],
): Promise<LoadFigures> {
  const seconds = options.positive('wait-seconds');
  const ports = servers.map(({ port }) => port);
  const runLoad = async (command: ShortCommand, own: number[], perSecond: number) => {
    const figures = new LoadFigures();
    const load = { connections: 8, perSecond, seconds, tickMs: 1, drainMs: 5_000 };
    const workload = shortWorkload(command, ids);
    await runOpenLoop({ ports: own }, workload, { ...load, figuresFor: () => figures });
    return figures;
  };
  const [writes] = await Promise.all([
    runLoad(set, ports.slice(1), RATES.writes),
    runLoad(get, ports.slice(0, 1), RATES.reads),
    pauseRepeatedly(servers[0]?.pid as number, seconds),
  ]);
  return writes;
}

async function pauseRepeatedly(pid: number, seconds: number): Promise<void> {
  for (let count = 0; count < (1_000 * seconds) / PAUSE.everyMs; count++) {
    await sleep(PAUSE.everyMs - PAUSE.ms);
    process.kill(pid, 'SIGSTOP');
    await sleep(PAUSE.ms);
    process.kill(pid, 'SIGCONT');
  }
}
