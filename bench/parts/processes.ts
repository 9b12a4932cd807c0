// Compares one machine that runs several processes with the same machine running one process. A
// single machine keeps one copy of each key. The client sends each key to the process that owns its
// slot, as cluster clients do.

import { slotOf } from '../../src/ring/slot.ts';
import {
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../../test/support/cluster-fixture.ts';
import { pidsOf, untilMembersAre } from '../../test/support/machine-processes.ts';
import type { ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { ratioTable } from '../cluster/comparison-table.ts';
import type { Trial } from '../cluster/measurement.ts';
import { type Server, System } from '../cluster/systems.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import {
  createKeyIds,
  type ShortCommand,
  shortWorkload,
  writePlainKeys,
} from '../workloads/short-commands.ts';
import { compareCommands, PER_NODE_DEFAULTS, selectCommands } from './commands.ts';

/** An element of the reply to CLUSTER SLOTS. */
type SlotRange = [first: number, last: number, primary: [host: Buffer, port: number]];

const { memory: _, 'connect-to': __, ...DEFAULTS } = PER_NODE_DEFAULTS;

export const processes: ClusterBenchmark = {
  name: 'processes',
  summary: '--processes 2 compared with one process',
  defaults: { processes: '2', ...DEFAULTS, 'warm-seconds': '12' },
  async measure(run) {
    const commands = selectCommands(run, ['set16', 'get16', 'set', 'get', 'incr']);
    const connections = run.options.integer('node-connections', 1, 1_000);
    // A hash tag decides the slot of every key that contains it.
    const tags = createKeyIds(run.options.integer('keys')).map((id) => `{${id}}`);
    const machines: Machine[] = [];
    for (const count of [run.options.integer('processes', 2, 16), 1]) {
      const flags = ['--processes', `${count}`];
      const cluster = await startCluster({ nodes: 1, processesMax: count, flags });
      const machine = run.adopt(new Machine(cluster, count));
      await machine.prepare(tags);
      machines.push(machine);
    }
    const results = await compareCommands(run, commands, (command) => {
      return machines.map((machine) => machine.createTrial(command, connections));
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
  #tagsByPort = new Map<number, string[]>();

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
    const ranges = (await this.send(['CLUSTER', 'SLOTS'])) as SlotRange[];
    this.#tagsByPort = Map.groupBy(tags, (tag) => {
      const slot = slotOf(Buffer.from(tag));
      return (ranges.find(([first, last]) => first <= slot && slot <= last) as SlotRange)[2][1];
    });
    if (this.#tagsByPort.size !== this.#processNames.length) {
      throw new Error(`CLUSTER SLOTS names ${this.#tagsByPort.size} ports for ${this.name}`);
    }
    await writePlainKeys(this, tags);
  }

  /** Returns a load with a closed loop of `connections` for each process. */
  createTrial(command: ShortCommand, connections: number): Trial {
    const runLoad = async (seconds: number) => {
      const load = { connections, pipeline: command.pipeline, seconds };
      const loops = [...this.#tagsByPort].map(([port, tags]) => {
        return runClosedLoop({ ports: [port] }, shortWorkload(command, tags), load);
      });
      return (await Promise.all(loops)).reduce((sum, each) => ({
        figures: sum.figures.plus(each.figures),
        seconds: Math.max(sum.seconds, each.seconds),
      }));
    };
    return { system: this, runLoad };
  }

  stop(): Promise<void> {
    return this.#cluster.stop();
  }
}
