// Starts a real cluster in the shape that the test runner has chosen (scripts/test-shapes.js).
// Tests reach it through its endpoints, and so need not know the shape.
// test/clients/shape.test.ts checks that each shape is what its name says.

import { equal, ok } from 'node:assert/strict';
import { chooseShapes, type SHAPES } from '../../../scripts/test-shapes.js';
import type {
  ConnectionOptions,
  RespConnection,
} from '../../../src/tools/client/resp-connection.ts';
import {
  addressOf,
  type ClusterOptions,
  connectTo,
  type Endpoint,
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../cluster-fixture.ts';
import { untilMembersAre } from '../machine-processes.ts';
import { metricsOf } from '../node-metrics.ts';
import { until } from '../until.ts';
import { type LoadBalancer, startLoadBalancer } from './load-balancer.ts';

export type Shape = (typeof SHAPES)[number];

const chosenShapes = chooseShapes(process.env.TEST_SHAPE);
equal(chosenShapes.length, 1, 'A process tests one shape. Use `npm test` for several shapes.');
export const SHAPE: Shape = chosenShapes[0];

/** In these shapes no member has all keys of a partitioned keyspace. */
export const PARTITIONED_SHAPES: readonly Shape[] = ['six-nodes', 'processes'];
export const IS_PARTITIONED = PARTITIONED_SHAPES.includes(SHAPE);

const OPTIONS: Readonly<Record<Shape, ClusterOptions>> = {
  'one-node': { nodes: 1 },
  'three-nodes': { nodes: 3 },
  // Three more nodes join in growToSixNodes().
  'six-nodes': { nodes: 3 },
  processes: { nodes: 1, processesMax: 3, flags: ['--processes', '3'] },
  'load-balancer': { nodes: 3 },
  'on-disk': { nodes: 1, flags: ['--memory', '6mb'] },
};

/** No test uses this database. */
export const FILLER_DATABASE = 15;
/** This value is larger than a memtable of the shape `on-disk`. */
const FILLER = Buffer.alloc(1_100_000);
const FLUSH_INTERVAL_MS = 250;

export class ShapedCluster {
  /** The nodes behind the endpoints, for their logs and metrics. */
  readonly nodes: readonly RunningNode[];
  /** The addresses that clients are given: of each machine, or only of the load balancer. */
  readonly endpoints: readonly Endpoint[];
  readonly #cluster: RunningCluster;
  readonly #balancers: readonly LoadBalancer[];

  private constructor(cluster: RunningCluster, balancers: readonly LoadBalancer[]) {
    this.#cluster = cluster;
    this.#balancers = balancers;
    this.nodes = cluster.nodes;
    const [redis, http] = balancers;
    this.endpoints = redis && http ? [describeEndpoint(redis, http)] : cluster.nodes;
  }

  /** `configuration` is added to the configuration file. The caller must call stop(). */
  static async start(configuration = ''): Promise<ShapedCluster> {
    const cluster = await startCluster({ ...OPTIONS[SHAPE], configuration });
    const { nodes } = cluster;
    const balancers: LoadBalancer[] = [];
    if (SHAPE === 'load-balancer') {
      balancers.push(await startLoadBalancer(nodes.map(({ port }) => port)));
      balancers.push(await startLoadBalancer(nodes.map(({ httpPort }) => httpPort)));
    }
    const shaped = new ShapedCluster(cluster, balancers);
    try {
      if (SHAPE === 'six-nodes') await growToSixNodes(cluster);
      await shaped.#untilComplete();
    } catch (error) {
      await shaped.stop();
      throw error;
    }
    return shaped;
  }

  get memberNames(): readonly string[] {
    return SHAPE === 'processes' ? ['n1', 'n1~2', 'n1~3'] : this.nodes.map(({ name }) => name);
  }

  /** Resolves when every node sees all members alive and with their slots. */
  async #untilComplete(): Promise<void> {
    for (const node of this.nodes) {
      await untilMembersAre(node, this.memberNames);
      await node.sees(this.memberNames.length);
    }
  }

  /** Consecutive indexes give different endpoints, if the shape has several. */
  endpoint(index: number): Endpoint {
    return this.endpoints[index % this.endpoints.length] as Endpoint;
  }

  connect(index: number, options?: ConnectionOptions): Promise<RespConnection> {
    return connectTo(this.endpoint(index), options);
  }

  /**
   * In the shape `on-disk`, moves all data to tables and out of the memtables. A node releases all
   * its memtables when it has flushed an oversized memtable. The PUT creates such a memtable, and
   * the DELETE seals it.
   */
  async flushMemtables(): Promise<void> {
    if (SHAPE !== 'on-disk') return;
    const node = this.nodes[0] as RunningNode;
    const url = `${node.httpUrl}/v1/keyspaces/${FILLER_DATABASE}/keys/filler`;
    for (const request of [{ method: 'PUT', body: FILLER }, { method: 'DELETE' }]) {
      const response = await fetch(url, request);
      ok(response.ok, await response.text());
    }
    const isFlushed = async () => (await metricsOf(node))('kvorum_engine_sealed_memtables') === 0;
    await until(`${node.name} has flushed its memtables`, isFlushed, { everyMs: 20 });
  }

  /** Repeats flushMemtables() until the returned function is called. */
  keepFlushing(): () => Promise<unknown> {
    let isStopped = SHAPE !== 'on-disk';
    const flush = async () => {
      if (!isStopped) await this.flushMemtables();
      return isStopped;
    };
    const options = { everyMs: FLUSH_INTERVAL_MS, msMax: Number.POSITIVE_INFINITY };
    const flushing = until('the test has ended', flush, options);
    return () => {
      isStopped = true;
      return flushing;
    };
  }

  async stop(): Promise<void> {
    for (const balancer of this.#balancers) balancer.close();
    // A supervisor that is killed does not wait for its processes, which may still write files.
    if (SHAPE === 'processes') await this.#cluster.kill(0, 'SIGTERM');
    await this.#cluster.stop();
  }
}

/** The cluster has a key meanwhile, because an empty cluster would be placed like a new cluster. */
async function growToSixNodes(cluster: RunningCluster): Promise<void> {
  const first = cluster.nodes[0] as RunningNode;
  const url = `${first.httpUrl}/v1/keyspaces/${FILLER_DATABASE}/keys/filler`;
  equal((await fetch(url, { method: 'PUT', body: 'x' })).status, 204);
  while (cluster.nodes.length < 6) await cluster.join();
  await untilMembersAre(
    first,
    cluster.nodes.map(({ name }) => name),
  );
  ok((await fetch(url, { method: 'DELETE' })).ok);
}

function describeEndpoint(redis: LoadBalancer, http: LoadBalancer): Endpoint {
  const address = addressOf(redis.port);
  return {
    address,
    port: redis.port,
    url: `redis://${address}`,
    httpPort: http.port,
    httpUrl: `http://${addressOf(http.port)}`,
    tls: undefined,
  };
}
