// Compares one machine that runs several processes with the same machine running one process. A
// single machine keeps one copy of each key. The client sends each key to the process that owns its
// slot, as cluster clients do.

import {
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../../test/support/cluster-fixture.ts';
import { pidsOf, untilMembersAre } from '../../test/support/machine-processes.ts';
import type { ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { ratioTable } from '../cluster/comparison-table.ts';
import { type Server, System } from '../cluster/systems.ts';
import { createTags, fetchRoutes, type Routes } from '../load/slot-routing.ts';
import { writePlainKeys } from '../workloads/short-commands.ts';
import {
  compareCommands,
  createRoutedTrial,
  PER_NODE_DEFAULTS,
  selectCommands,
} from './commands.ts';

export const processes: ClusterBenchmark = {
  name: 'processes',
  summary: '--processes 2 compared with one process',
  defaults: { processes: '2', ...PER_NODE_DEFAULTS, 'warm-seconds': '12' },
  async measure(run) {
    const commands = selectCommands(run, ['set16', 'get16', 'set', 'get', 'incr']);
    const connections = run.options.integer('node-connections', 1, 1_000);
    const tags = createTags(run.options.integer('keys'));
    const machines: Machine[] = [];
    for (const count of [run.options.integer('processes', 2, 16), 1]) {
      const flags = ['--processes', `${count}`];
      const cluster = await startCluster({ nodes: 1, processesMax: count, flags });
      const machine = run.adopt(new Machine(cluster, count));
      await machine.prepare(tags);
      machines.push(machine);
    }
    const results = await compareCommands(run, commands, (command) => {
      return machines.map((machine) => {
        return createRoutedTrial(machine, { routes: machine.routes, command, connections });
      });
    });
    return ratioTable(run.loadConditions, results);
  },
};

class Machine extends System {
  readonly name: string;
  readonly waitsForReplica = false;
  override readonly hasJit = true;
  readonly #cluster: RunningCluster;
  readonly #node: RunningNode;
  readonly #processNames: readonly string[];
  /** Maps the port of each process to the tags whose slots it owns. */
  routes: Routes = new Map();

  constructor(cluster: RunningCluster, count: number) {
    super();
    this.name = count === 1 ? '1 process' : `${count} processes`;
    this.#cluster = cluster;
    this.#node = cluster.nodes[0] as RunningNode;
    const { name } = this.#node;
    this.#processNames = Array.from({ length: count }, (_, i) => (i ? `${name}~${i + 1}` : name));
  }

  get ports(): number[] {
    return [this.#node.port];
  }

  /** The only process, or else the supervisor and its processes. */
  get servers(): Server[] {
    const { pid, directory } = this.#node;
    const supervised = this.#processNames.flatMap((name) => pidsOf(this.#node, name));
    return [pid, ...supervised].map((pid) => ({ pid, directory }));
  }

  /** Waits until every process has its slots, and writes the keys. */
  async prepare(tags: readonly string[]): Promise<void> {
    await untilMembersAre(this.#node, this.#processNames);
    this.routes = await fetchRoutes(this.#node.port, tags);
    if (this.routes.size !== this.#processNames.length) {
      throw new Error(`CLUSTER SLOTS names ${this.routes.size} ports for ${this.name}`);
    }
    await writePlainKeys(this, tags);
  }

  stop(): Promise<void> {
    return this.#cluster.stop();
  }
}
