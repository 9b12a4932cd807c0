// Three nodes grow to six under the load of standalone clients, which then become cluster clients.
// The cluster chooses the mode of the keyspace by itself.

import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import { type RunningNode, startCluster } from '../../test/support/cluster-fixture.ts';
import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { fixed, table } from '../cluster/markdown.ts';
import type { Trial } from '../cluster/measurement.ts';
import { createStandaloneRoutes, createTags, fetchRoutes } from '../load/slot-routing.ts';
import { Records } from '../workloads/records.ts';
import type { ShortCommand } from '../workloads/short-commands.ts';
import { createRoutedTrial, PER_NODE_DEFAULTS, selectCommands } from './commands.ts';
import { Clusters } from './scaling.ts';

const VALUE_BYTES = 1_000;
/** The clients read the slot map again at this interval. */
const STEP_SECONDS = 2;
/** A phase that has not settled within this time is measured as it is. */
const WAIT_MS_MAX = 10 * 60_000;
const HEADER = [
  'nodes',
  'client',
  'mode',
  'work',
  'settled after s',
  'per second',
  '÷ first phase',
];
const PHASES = [
  { nodes: 3, client: 'standalone', expectedMode: 'gathered' },
  { nodes: 6, client: 'standalone', expectedMode: 'gathered' },
  { nodes: 6, client: 'cluster', expectedMode: 'spread' },
] as const;

type Phase = (typeof PHASES)[number];

export const growth: ClusterBenchmark = {
  name: 'growth',
  summary: 'three nodes grow to six under standalone clients, which then become cluster clients',
  defaults: { ...PER_NODE_DEFAULTS, only: 'incr16,incr', data: '10MB', 'warm-seconds': '10' },
  async measure(run) {
    const commands = selectCommands(run, ['incr16', 'incr']);
    const count = Math.ceil(run.options.bytes('data') / VALUE_BYTES);
    const system = run.adopt(new Clusters('Kvorum'));
    const cluster = system.adopt(await startCluster({ nodes: PHASES[0].nodes }));
    const first = cluster.nodes[0] as RunningNode;
    run.activity = `writing ${fixed(count)} keys`;
    await new Records('user', { count, valueBytes: VALUE_BYTES }).load(system);
    const firstRates = new Map<ShortCommand, number>();
    const rows: string[][] = [];
    for (const phase of PHASES) {
      const { client, expectedMode, nodes } = phase;
      const label = `${nodes} nodes, ${client} clients`;
      const load = createTrial(run, system, { client, command: commands[0] as ShortCommand });
      const startMs = performance.now();
      const loadUntil = async (isReached: (mode: string) => boolean) => {
        do await run.prepare(label, load, STEP_SECONDS);
        while (!isReached(await fetchMode(first)) && performance.now() - startMs < WAIT_MS_MAX);
      };
      while (cluster.nodes.length < nodes) {
        await cluster.join();
        await loadUntil((mode) => mode !== 'moving');
      }
      await loadUntil((mode) => mode === expectedMode);
      const seconds = fixed((performance.now() - startMs) / 1_000);
      for (const command of commands) {
        const { rate } = await run.measure(label, createTrial(run, system, { client, command }));
        const firstRate = firstRates.get(command) ?? rate;
        firstRates.set(command, firstRate);
        const figures = [seconds, fixed(rate), fixed(rate / firstRate, 2)];
        rows.push([`${nodes}`, client, await fetchMode(first), command.label, ...figures]);
      }
    }
    const conditions = `${run.options.text('data')} of other keys, ${run.loadConditions}.`;
    return [conditions, '', ...table([HEADER, ...rows], 4)];
  },
};

/** Returns a load that uses the nodes and the slot map of the moment at which it runs. */
function createTrial(
  { options }: BenchmarkRun,
  system: Clusters,
  { client, command }: { readonly client: Phase['client']; readonly command: ShortCommand },
): Trial {
  const tags = createTags(options.integer('keys'));
  const connections = options.integer('node-connections', 1, 1_000);
  const runLoad = async (seconds: number) => {
    const { ports } = system;
    const routes =
      client === 'cluster'
        ? await fetchRoutes(ports[0] as number, tags)
        : createStandaloneRoutes(ports, tags);
    return await createRoutedTrial(system, { routes, command, connections }).runLoad(seconds);
  };
  return { system, runLoad };
}

async function fetchMode({ httpUrl }: RunningNode): Promise<'gathered' | 'spread' | 'moving'> {
  const response = await fetch(`${httpUrl}/v1/topology`);
  const { members, moves, partitions } = (await response.json()) as TopologyReport;
  if (moves !== undefined || members.some(({ state }) => state === 'joining')) return 'moving';
  const state = partitions[0]?.state ?? 'partitioned';
  if (state === 'partitioned') return 'spread';
  return state === 'unpartitioned' ? 'gathered' : 'moving';
}
