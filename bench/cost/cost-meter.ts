// Sends a fixed number of commands to a three-node cluster, and counts what each of them costs.
// Unlike rates, heap bytes and bytes between nodes hardly depend on the load of the machine.

import { type RunningCluster, startCluster } from '../../test/support/cluster-fixture.ts';
import { until } from '../../test/support/until.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import type { LoadFigures } from '../load/load-figures.ts';
import { threadMs } from '../load/processor-time.ts';
import { take } from '../load/request.ts';
import { uniform } from '../workloads/distributions.ts';
import { writeAll } from '../workloads/records.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import { isCount, request } from '../workloads/short-commands.ts';
import type { CommandKind, DataSet } from './command-kinds.ts';
import { INSPECTOR_FLAG, NodeInspector } from './node-inspector.ts';

export const CONNECTIONS = 50;
const ATTEMPTS_MAX = 4;
/** The warm-up has this many times the number of measured operations. */
const WARM_UP_FACTOR = 2;

export const ROLES = ['leader', 'follower'] as const;
export type Role = (typeof ROLES)[number];

export interface MeterOptions {
  readonly pipeline: number;
  /** The node to which the clients connect. */
  readonly connect: Role;
  /** The factor by which the number of operations is multiplied. */
  readonly scale: number;
  readonly memory: string;
}

export interface NodeCost {
  readonly heapBytes: number;
  readonly mainThreadUs: number;
  readonly otherThreadsUs: number;
}

export interface Cost extends Record<Role, NodeCost> {
  readonly peerBytes: number;
}

export class CostMeter {
  readonly #cluster: RunningCluster;
  readonly #inspectors: readonly NodeInspector[];
  readonly #options: MeterOptions;
  readonly #written = new Set<DataSet>();
  readonly #random = seededRandom('cost');

  static async start(options: MeterOptions): Promise<CostMeter> {
    const flags = ['--memory', options.memory];
    const cluster = await startCluster({ nodes: 3, flags, runtimeFlags: [INSPECTOR_FLAG] });
    try {
      for (const node of cluster.nodes) await node.untilRebuilt();
      return new CostMeter(
        cluster,
        await Promise.all(cluster.nodes.map(NodeInspector.connect)),
        options,
      );
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  private constructor(
    cluster: RunningCluster,
    inspectors: readonly NodeInspector[],
    options: MeterOptions,
  ) {
    this.#cluster = cluster;
    this.#inspectors = inspectors;
    this.#options = options;
  }

  stop(): Promise<void> {
    return this.#cluster.stop();
  }

  /** Writes the data set, and lets V8 optimize the code. */
  async warmUp(kind: CommandKind): Promise<void> {
    await this.#writeDataSet(kind);
    for (let round = 0; round < WARM_UP_FACTOR; round++) {
      await this.send(kind, await this.findRoles());
    }
  }

  /**
   * Returns the cost of one successful operation; on a busy machine, the nodes reject some.
   * Measures again after an election, or if most operations have failed.
   */
  async measure(kind: CommandKind): Promise<Cost> {
    for (let attempt = 1; ; attempt++) {
      const roles = await this.findRoles();
      const peerBytesBefore = await this.#readPeerBytes();
      const endOnLeader = await startCounting(roles.leader);
      const endOnFollower = await startCounting(roles.follower);
      const { done: count, failed, lastError } = await this.send(kind, roles);
      let problem = failed > count ? lastError : undefined;
      const leader = await endOnLeader(count);
      const follower = await endOnFollower(count);
      const peerBytes = ((await this.#readPeerBytes()) - peerBytesBefore) / count;
      if ((await this.findRoles()).leader !== roles.leader) problem = 'the leader changed';
      if (peerBytes <= 0) problem = 'a connection between nodes closed';
      if (problem === undefined) return { leader, follower, peerBytes };
      if (attempt === ATTEMPTS_MAX) throw new Error(`${attempt} measurements failed: ${problem}`);
    }
  }

  /** Sends the operations of one measurement. */
  async send(kind: CommandKind, roles: Record<Role, NodeInspector>): Promise<LoadFigures> {
    const { pipeline, connect, scale } = this.#options;
    const choose = (count: number) => uniform(count, this.#random);
    const workload = take(Math.ceil(kind.count * scale), () => kind.create(choose));
    const endpoint = { ports: [roles[connect].node.port] };
    const { figures } = await runClosedLoop(endpoint, workload, {
      connections: CONNECTIONS,
      pipeline,
    });
    if (figures.wrong > 0) throw new Error(figures.lastWrongReply);
    return figures;
  }

  async findRoles(): Promise<Record<Role, NodeInspector>> {
    let leaders: NodeInspector[] = [];
    await until('one node is the leader', async () => {
      const flags = await Promise.all(this.#inspectors.map(isLeader));
      leaders = this.#inspectors.filter((_, index) => flags[index]);
      if (leaders.length === 0) await this.#causeElection();
      return leaders.length === 1;
    });
    const leader = leaders[0] as NodeInspector;
    return { leader, follower: this.#inspectors.find((each) => each !== leader) as NodeInspector };
  }

  async #causeElection(): Promise<void> {
    const ports = this.#cluster.nodes.map(({ port }) => port);
    await writeAll({ ports }, { count: 1, write: () => request(['INCR', 'elections'], isCount) });
  }

  async #writeDataSet({ dataSet }: CommandKind): Promise<void> {
    if (dataSet === undefined || this.#written.has(dataSet)) return;
    this.#written.add(dataSet);
    const { leader } = await this.findRoles();
    await writeAll({ ports: [leader.node.port] }, { ...dataSet, pipeline: 16 });
  }

  async #readPeerBytes(): Promise<number> {
    let bytes = 0;
    for (const inspector of this.#inspectors) bytes += await inspector.readPeerBytes();
    return bytes;
  }
}

async function isLeader({ node }: NodeInspector): Promise<boolean> {
  const response = await fetch(`${node.httpUrl}/metrics`, { headers: { connection: 'close' } });
  return /^kvorum_groups_led\S* [1-9]/m.test(await response.text());
}

/** Returns the function that ends the counting, and divides by the number of operations. */
async function startCounting(
  inspector: NodeInspector,
): Promise<(count: number) => Promise<NodeCost>> {
  const pids = [inspector.node.pid as number];
  await inspector.startHeapCount();
  const before = threadMs(pids);
  return async (count) => {
    const after = threadMs(pids);
    return {
      heapBytes: (await inspector.endHeapCount()) / count,
      mainThreadUs: (1_000 * (after.main - before.main)) / count,
      otherThreadsUs: (1_000 * (after.others - before.others)) / count,
    };
  };
}
