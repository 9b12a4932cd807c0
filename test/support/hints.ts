// Helpers for hinted handoff tests: they query nodes for the number of pending hints and for the
// replicas that have a key.

import type { TestContext } from 'node:test';
import type { Explanation } from '../../src/cluster/node/explanation.ts';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { LONG_TIMEOUT } from './clients/load.ts';
import { metricsOf } from './node-metrics.ts';
import type { ReachableCluster, ReachableNode } from './test-cluster.ts';
import { until } from './until.ts';

/** Opens a RESP3 connection that is closed after the test. */
export async function connectResp3(
  t: TestContext,
  cluster: ReachableCluster,
  node: number,
): Promise<RespConnection> {
  const connection = await cluster.connect(node, LONG_TIMEOUT);
  t.after(() => connection.close());
  await connection.send('HELLO', '3');
  return connection;
}

/** Returns the total number of pending hints on these nodes. */
export async function hintsOn(
  cluster: ReachableCluster,
  nodes: readonly number[],
): Promise<number> {
  const all = cluster.nodes.map(({ name }) => `kvorum_hints_pending{node="${name}"}`);
  const counts = await Promise.all(
    nodes.map(async (node) => {
      const metrics = await metricsOf(cluster.nodes[node] as ReachableNode);
      return sum(all.map((name) => metrics(name, 0)));
    }),
  );
  return sum(counts);
}

export async function waitForHintDelivery(
  cluster: ReachableCluster,
  nodes: readonly number[],
): Promise<void> {
  await until('hints are delivered', async () => (await hintsOn(cluster, nodes)) === 0);
}

export async function explainKey(
  { nodes }: ReachableCluster,
  key: string,
  node = 0,
): Promise<Explanation> {
  const { httpUrl } = nodes[node] as ReachableNode;
  const page = await fetch(`${httpUrl}/v1/keyspaces/default/keys/${key}/explanation`);
  return (await page.json()) as Explanation;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}
