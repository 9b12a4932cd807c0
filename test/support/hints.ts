// What tests of hinted handoff ask nodes: how many hints are left, and who has which key.

import type { TestContext } from 'node:test';
import type { RespConnection } from '../../src/client/resp-connection.ts';
import type { Explanation } from '../../src/node/store.ts';
import type { RunningCluster, RunningNode } from './cluster-fixture.ts';
import { PATIENT } from './load.ts';
import { metricsOf } from './node-metrics.ts';
import { until } from './until.ts';

/** A connection that speaks RESP3, closed after the test. */
export async function speaking(
  t: TestContext,
  cluster: RunningCluster,
  node: number,
): Promise<RespConnection> {
  const connection = await cluster.connect(node, PATIENT);
  t.after(() => connection.close());
  await connection.send('HELLO', '3');
  return connection;
}

/** Number of hints on these nodes together. */
export async function hintsOn(cluster: RunningCluster, nodes: readonly number[]): Promise<number> {
  const all = cluster.nodes.map(({ name }) => `kvorum_hints_pending{node="${name}"}`);
  const counts = await Promise.all(
    nodes.map(async (node) => {
      const metrics = await metricsOf(cluster.nodes[node] as RunningNode);
      return sum(all.map((name) => metrics(name, 0)));
    }),
  );
  return sum(counts);
}

export async function delivered(cluster: RunningCluster, nodes: readonly number[]): Promise<void> {
  await until('hints are delivered', async () => (await hintsOn(cluster, nodes)) === 0);
}

export async function explained(
  { nodes }: RunningCluster,
  key: string,
  asked = 0,
): Promise<Explanation> {
  const { httpUrl } = nodes[asked] as RunningNode;
  const page = await fetch(`${httpUrl}/v1/keyspaces/default/keys/${key}/explanation`);
  return (await page.json()) as Explanation;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}
