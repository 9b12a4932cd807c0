// Sends a fixed number of commands to a cluster, and counts what each of them costs.
// Unlike rates, heap bytes and bytes between nodes hardly depend on the load of the machine.
// Frames and syncs do, because a slower node has larger batches.

import {
  type RunningCluster,
  runKvorum,
  startCluster,
} from '../../test/support/cluster-fixture.ts';
import { until } from '../../test/support/until.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import { LoadFigures } from '../load/load-figures.ts';
import { threadMs } from '../load/processor-time.ts';
import { take } from '../load/request.ts';
import { uniform } from '../workloads/distributions.ts';
import { JobQueue, loadBullmq } from '../workloads/job-queue.ts';
import { writeAll } from '../workloads/records.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import { isCount, request } from '../workloads/short-commands.ts';
import type { CommandKind, DataSet } from './command-kinds.ts';
import { INSPECTOR_FLAG, NodeInspector } from './node-inspector.ts';

export const CONNECTIONS = 50;
export const REPLICAS = 3;
const ATTEMPTS_MAX = 4;
/** The warm-up has this many times the number of measured operations. */
const WARM_UP_FACTOR = 2;
const EARLY_OPTIMIZATION_FLAGS = [
  '--invocation-count-for-maglev=100',
  '--invocation-count-for-turbofan=400',
  '--minimum-invocations-after-ic-update=100',
];

/** Empty jobs of BullMQ, which are added and completed in passes, as in `npm run bench -- jobs`. */
export const JOBS = { count: 3_000, countPerPass: 500 } as const;

export const ROLES = ['leader', 'follower'] as const;
export type Role = (typeof ROLES)[number];

export const ENTRY_POINTS = [...ROLES, 'all'] as const;

const METRICS = {
  frames: 'kvorum_peer_frames_total{result="sent"}',
  syncs: 'kvorum_engine_syncs_total',
  loggedBytes: 'kvorum_engine_written_bytes_total{by="log"}',
  commands: 'kvorum_leader_commands_total',
  batches: 'kvorum_leader_turns_total',
} as const;

export interface MeterOptions {
  readonly nodes: number;
  readonly memory: string;
  /** Whether V8 optimizes sooner. A lone client would need minutes to warm the nodes up. */
  readonly optimizesEarly?: boolean;
}

export interface Load {
  readonly kind: CommandKind | typeof JOBS;
  readonly pipeline: number;
  /** The default is CONNECTIONS. Jobs ignore it. */
  readonly connections?: number;
  /** The nodes to which the clients connect. They do not route by slot. */
  readonly connect: (typeof ENTRY_POINTS)[number];
  /** The factor by which the number of operations is multiplied. */
  readonly scale: number;
}

export interface NodeCost {
  readonly heapBytes: number;
  readonly mainThreadUs: number;
  readonly otherThreadsUs: number;
}

export interface Cost extends Record<Role, NodeCost> {
  /** These counts cover all nodes. */
  readonly peerBytes: number;
  readonly loggedBytes: number;
  readonly frames: number;
  readonly syncs: number;
  /** The mean number of commands in a batch of a leader; 0 if no leader was needed. */
  readonly batchSize: number;
}

export class CostMeter {
  readonly #cluster: RunningCluster;
  readonly #inspectors: readonly NodeInspector[];
  readonly #written = new Set<DataSet>();
  readonly #queues = new Map<number, JobQueue>();
  readonly #random = seededRandom('cost');

  static async start({ memory, nodes, optimizesEarly }: MeterOptions): Promise<CostMeter> {
    const flags = ['--memory', memory];
    const runtimeFlags = [INSPECTOR_FLAG, ...(optimizesEarly ? EARLY_OPTIMIZATION_FLAGS : [])];
    const cluster = await startCluster({ nodes, flags, runtimeFlags });
    try {
      for (const node of cluster.nodes) await node.untilRebuilt();
      // The cluster would otherwise gather the keyspace in the middle of a measurement.
      const url = cluster.nodes[0]?.url as string;
      const { code, stderr } = await runKvorum(['keyspace', 'spread', 'default', '--url', url]);
      if (code !== 0) throw new Error(stderr);
      return new CostMeter(cluster, await Promise.all(cluster.nodes.map(NodeInspector.connect)));
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  private constructor(cluster: RunningCluster, inspectors: readonly NodeInspector[]) {
    this.#cluster = cluster;
    this.#inspectors = inspectors;
  }

  async stop(): Promise<void> {
    await Promise.allSettled(this.#queues.values().map((queue) => queue.close()));
    await this.#cluster.stop();
  }

  /** Writes the data set, and lets V8 optimize the code. */
  async warmUp(load: Load, rounds = WARM_UP_FACTOR): Promise<void> {
    if ('create' in load.kind) await this.#writeDataSet(load.kind);
    for (let round = 0; round < rounds; round++) {
      await this.send(load, await this.findRoles());
    }
  }

  /**
   * Returns the cost of one successful operation; on a busy machine, the nodes reject some.
   * Measures again after an election, or if most operations have failed.
   */
  async measure(load: Load): Promise<Cost> {
    for (let attempt = 1; ; attempt++) {
      const roles = await this.findRoles();
      const metricsBefore = await this.#readMetrics();
      const peerBytesBefore = await this.#readPeerBytes();
      const endOnLeader = await startCounting(roles.leader);
      const endOnFollower = await startCounting(roles.follower);
      const { done: count, failed, lastError } = await this.send(load, roles);
      let problem = failed > count ? lastError : undefined;
      const leader = await endOnLeader(count);
      const follower = await endOnFollower(count);
      const peerBytes = ((await this.#readPeerBytes()) - peerBytesBefore) / count;
      const metrics = await this.#readMetrics();
      const growthOf = (name: string) => sumMetric(metrics, name) - sumMetric(metricsBefore, name);
      const loggedBytes = growthOf(METRICS.loggedBytes) / count;
      const frames = growthOf(METRICS.frames) / count;
      const syncs = growthOf(METRICS.syncs) / count;
      const batchSize = growthOf(METRICS.commands) / Math.max(1, growthOf(METRICS.batches));
      if ((await this.findRoles()).leader !== roles.leader) problem = 'the leader changed';
      if (peerBytes <= 0) problem = 'a connection between nodes closed';
      if (problem === undefined) {
        return { leader, follower, peerBytes, loggedBytes, frames, syncs, batchSize };
      }
      if (attempt === ATTEMPTS_MAX) throw new Error(`${attempt} measurements failed: ${problem}`);
    }
  }

  /** Sends the operations of one measurement. */
  async send(load: Load, roles: Record<Role, NodeInspector>): Promise<LoadFigures> {
    const { kind, pipeline, connect, scale } = load;
    const count = Math.ceil(kind.count * scale);
    const nodes = connect === 'all' ? this.#cluster.nodes : [roles[connect].node];
    const endpoint = { ports: nodes.map(({ port }) => port) };
    if (!('create' in kind)) return await this.#passJobs(endpoint.ports, count);
    const choose = (choices: number) => uniform(choices, this.#random);
    const workload = take(count, () => kind.create(choose));
    const { figures } = await runClosedLoop(endpoint, workload, {
      connections: load.connections ?? CONNECTIONS,
      pipeline,
    });
    if (figures.wrong > 0) throw new Error(figures.lastWrongReply);
    return figures;
  }

  async #passJobs(ports: readonly number[], count: number): Promise<LoadFigures> {
    const figures = new LoadFigures();
    for (let pass = 0; figures.due < count; pass++) {
      const queue = await this.#openQueue(ports[pass % ports.length] as number);
      await queue.pass(Math.min(JOBS.countPerPass, count - figures.due), figures);
    }
    return figures;
  }

  async #openQueue(port: number): Promise<JobQueue> {
    const known = this.#queues.get(port);
    if (known !== undefined) return known;
    const queue = new JobQueue(loadBullmq(), { port, concurrency: CONNECTIONS });
    this.#queues.set(port, queue);
    // The first job makes Kvorum unpartition the keyspace, which should not happen under load.
    await queue.pass(1, new LoadFigures());
    return queue;
  }

  /** With several replica groups, these are the first node that leads a group, and another node. */
  async findRoles(): Promise<Record<Role, NodeInspector>> {
    let leaders: NodeInspector[] = [];
    await until('a node is the leader', async () => {
      const flags = await Promise.all(this.#inspectors.map(isLeader));
      leaders = this.#inspectors.filter((_, index) => flags[index]);
      if (leaders.length === 0) await this.#causeElection();
      return this.#inspectors.length > REPLICAS ? leaders.length > 0 : leaders.length === 1;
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

  async #readMetrics(): Promise<string> {
    return (await Promise.all(this.#inspectors.map(fetchMetrics))).join('\n');
  }

  async #readPeerBytes(): Promise<number> {
    let bytes = 0;
    for (const inspector of this.#inspectors) bytes += await inspector.readPeerBytes();
    return bytes;
  }
}

async function fetchMetrics({ node }: NodeInspector): Promise<string> {
  const response = await fetch(`${node.httpUrl}/metrics`, { headers: { connection: 'close' } });
  return await response.text();
}

function sumMetric(metrics: string, name: string): number {
  const lines = metrics.split('\n').filter((line) => line.startsWith(`${name} `));
  if (lines.length === 0) throw new Error(`the nodes do not report ${name}`);
  return lines.reduce((sum, line) => sum + Number(line.slice(name.length)), 0);
}

async function isLeader(inspector: NodeInspector): Promise<boolean> {
  return sumMetric(await fetchMetrics(inspector), 'kvorum_groups_led') > 0;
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
