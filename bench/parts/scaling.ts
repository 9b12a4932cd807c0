// Compares a cluster that has grown from three nodes to six with two separate clusters of three.
// The two clusters scale perfectly and share the same cores, so a ratio of 1 is linear scaling.
// The loads take turns faster than a cluster follows them, so the benchmark sets the mode.

import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../../test/support/cluster-fixture.ts';
import { untilMembersAre } from '../../test/support/machine-processes.ts';
import type { ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { formatRatio } from '../cluster/comparison-table.ts';
import { fixed, table } from '../cluster/markdown.ts';
import type { Trial } from '../cluster/measurement.ts';
import { System } from '../cluster/systems.ts';
import {
  createStandaloneRoutes,
  createTags,
  fetchRoutes,
  type Routes,
} from '../load/slot-routing.ts';
import { SHORT_COMMANDS, writePlainKeys } from '../workloads/short-commands.ts';
import { createRoutedTrial, PER_NODE_DEFAULTS, selectCommands } from './commands.ts';

const CLIENTS = ['cluster', 'standalone'] as const;
/** With standalone clients, a cluster gathers the keyspace for these commands (growth.ts). */
const LEADER_COMMANDS = [SHORT_COMMANDS.incr16.label, SHORT_COMMANDS.incr.label];
const FIRST_NODES = 3;
const HEADER = ['client: work', 'grown', '2 × 3', '÷', 'range', 'µs', 'busiest µs'];

export const scaling: ClusterBenchmark = {
  name: 'scaling',
  summary: 'a cluster that has grown to six nodes, compared with two clusters of three',
  defaults: { ...PER_NODE_DEFAULTS, only: 'set16,get16,incr16,incr', 'warm-seconds': '20' },
  async measure(run) {
    const commands = selectCommands(run, ['set16', 'get16', 'incr16', 'set', 'get', 'incr']);
    const connections = run.options.integer('node-connections', 1, 1_000);
    const tags = createTags(run.options.integer('keys'));
    const grown = run.adopt(new Clusters('grown cluster'));
    await grown.add(tags, 2 * FIRST_NODES);
    await grown.changeKeyspace('spread');
    // Each separate cluster gets half of the keys, so that all nodes hold equally many.
    const control = run.adopt(new Clusters('two clusters'));
    await control.add(tags.slice(0, tags.length / 2), FIRST_NODES);
    await control.add(tags.slice(tags.length / 2), FIRST_NODES);

    const workloads = new Map<string, Trial[]>();
    const gathered = new Map<string, Trial[]>();
    for (const client of CLIENTS) {
      for (const command of commands) {
        const trials = [grown, control].map((system) => {
          return createRoutedTrial(system, { routes: system.routes[client], command, connections });
        });
        const isGathered = client === 'standalone' && LEADER_COMMANDS.includes(command.label);
        if (isGathered) gathered.set(`${client}: ${command.label}`, trials);
        workloads.set(`${client}${isGathered ? ', kept spread' : ''}: ${command.label}`, trials);
      }
    }
    const results = await run.compareAll(workloads);
    await grown.changeKeyspace('gather', '--wait');
    for (const [label, measurements] of await run.compareAll(gathered)) {
      results.set(label, measurements);
    }
    // Of these workloads, only this pipeline pays for order across groups.
    const pipeline = SHORT_COMMANDS.incr16.label;
    const orderedTrials = gathered.get(`standalone: ${pipeline}`);
    if (orderedTrials !== undefined) {
      await grown.changeKeyspace('spread', '--wait');
      for (const system of [grown, control]) await system.changeKeyspace('alter', '--order', 'key');
      const label = `standalone, kept spread, \`order = "key"\`: ${pipeline}`;
      results.set(label, await run.compare(label, orderedTrials));
    }
    const rows = [...results].map(([label, measurements]) => [
      label,
      ...measurements.map(({ rate }) => fixed(rate)),
      ...formatRatio(measurements),
      measurements.map(({ serverUs }) => fixed(serverUs, 1)).join('/'),
      measurements.map(({ busiestUs }) => fixed(busiestUs, 2)).join('/'),
    ]);
    return [`${fixed(tags.length)} keys, ${run.loadConditions}.`, '', ...table([HEADER, ...rows])];
  },
};

/** One or more clusters that are measured as one system. */
export class Clusters extends System {
  readonly name: string;
  readonly waitsForReplica = false;
  override readonly hasJit = true;
  /** The tags that each kind of client sends to each node. */
  readonly routes: Record<(typeof CLIENTS)[number], Routes> = {
    cluster: new Map(),
    standalone: new Map(),
  };
  readonly #clusters: RunningCluster[] = [];

  constructor(name: string) {
    super();
    this.name = name;
  }

  get servers(): RunningNode[] {
    return this.#clusters.flatMap(({ nodes }) => nodes);
  }

  get ports(): number[] {
    return this.servers.map(({ port }) => port);
  }

  adopt(cluster: RunningCluster): RunningCluster {
    this.#clusters.push(cluster);
    return cluster;
  }

  /** Starts three nodes, writes the keys, and adds one node at a time up to `size`. */
  async add(tags: readonly string[], size: number): Promise<void> {
    const cluster = this.adopt(await startCluster({ nodes: FIRST_NODES }));
    const { nodes } = cluster;
    const first = nodes[0] as RunningNode;
    await writePlainKeys({ ports: nodes.map(({ port }) => port) }, tags);
    while (nodes.length < size) {
      await cluster.join();
      const names = nodes.map(({ name }) => name);
      await untilMembersAre(first, names);
    }
    await Promise.all(nodes.map((node) => node.sees(size)));
    const owned = await fetchRoutes(first.port, tags);
    if (owned.size !== size) throw new Error(`only ${owned.size} of ${size} nodes own keys`);
    const ports = nodes.map(({ port }) => port);
    const all = createStandaloneRoutes(ports, tags);
    this.routes.cluster = new Map([...this.routes.cluster, ...owned]);
    this.routes.standalone = new Map([...this.routes.standalone, ...all]);
  }

  async changeKeyspace(verb: string, ...options: readonly string[]): Promise<void> {
    for (const { nodes } of this.#clusters) {
      const flags = [...options, '--url', (nodes[0] as RunningNode).url];
      const { code, stderr } = await runKvorum(['keyspace', verb, 'default', ...flags]);
      if (code !== 0) throw new Error(stderr);
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.#clusters.map((cluster) => cluster.stop()));
  }
}
