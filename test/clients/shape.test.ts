// Checks that the shared cluster has the shape that the run claims to test.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { ExplanationResponse } from '../../src/server/api/keys.ts';
import type { RunningNode } from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { SHAPE, type Shape, type ShapedCluster } from '../support/shapes/shaped-cluster.ts';
import { resetSharedCluster } from '../support/shapes/shared-cluster.ts';

interface Layout {
  readonly machines: number;
  /** The number of members that hold keys. */
  readonly members: number;
  /** The number of copies of a key. */
  readonly copies: number;
  /** The number of members that serve the connections to one address. */
  readonly membersPerAddress: number;
}

const LAYOUTS: Readonly<Record<Shape, Layout>> = {
  'one-node': { machines: 1, members: 1, copies: 1, membersPerAddress: 1 },
  'three-nodes': { machines: 3, members: 3, copies: 3, membersPerAddress: 1 },
  'six-nodes': { machines: 6, members: 6, copies: 3, membersPerAddress: 1 },
  processes: { machines: 1, members: 3, copies: 1, membersPerAddress: 3 },
  'load-balancer': { machines: 3, members: 3, copies: 3, membersPerAddress: 3 },
  'on-disk': { machines: 1, members: 1, copies: 1, membersPerAddress: 1 },
};
const KEYS = Array.from({ length: 40 }, (_, number) => `key:${number}`);
const CONNECTIONS = 6;

test(`the keys and connections are spread as in the shape ${SHAPE}`, async () => {
  const cluster = await resetSharedCluster();
  const servingMembers = new Set<string>();
  for (let count = 0; count < CONNECTIONS; count++) {
    const connection = await cluster.connect(0);
    servingMembers.add(String(await connection.send('CLUSTER', 'MYID')));
    // A request across slots must not gather the keys on fewer members.
    await connection.send('MSETNX', 'a', '1', 'b', '1');
    await connection.close();
  }
  const holders = await Promise.all(KEYS.map((key) => writeAndFindHolders(cluster, key)));
  const layout: Layout = {
    machines: cluster.nodes.length,
    members: new Set(holders.flat()).size,
    copies: holders.flat().length / KEYS.length,
    membersPerAddress: servingMembers.size,
  };
  deepEqual(layout, LAYOUTS[SHAPE]);
});

async function writeAndFindHolders(cluster: ShapedCluster, key: string): Promise<string[]> {
  const url = `${cluster.endpoint(0).httpUrl}/v1/keyspaces/default/keys/${key}`;
  equal((await fetch(`${url}?w=all`, { method: 'PUT', body: 'x' })).status, 204);
  const { replicas } = (await (await fetch(`${url}/explanation`)).json()) as ExplanationResponse;
  return replicas.filter(({ state }) => state === 'has').map(({ node }) => node);
}

if (SHAPE === 'on-disk') {
  test('after a flush, strings and collections are read from tables', async (t) => {
    const cluster = await resetSharedCluster();
    const redis = await cluster.connect(0);
    t.after(() => redis.close());
    await Promise.all(KEYS.map((key) => redis.send('SET', key, key)));
    await Promise.all(KEYS.map((key) => redis.send('HSET', `hash:${key}`, 'field', key)));
    await cluster.flushMemtables();
    const before = await countBlockReads(cluster);
    for (const key of KEYS) equal(String(await redis.send('GET', key)), key);
    const between = await countBlockReads(cluster);
    ok(between - before >= KEYS.length, 'each GET reads a block');
    for (const key of KEYS) equal(String(await redis.send('HGET', `hash:${key}`, 'field')), key);
    ok((await countBlockReads(cluster)) - between >= KEYS.length, 'each HGET reads a block');
  });
}

async function countBlockReads({ nodes }: ShapedCluster): Promise<number> {
  const metrics = await metricsOf(nodes[0] as RunningNode);
  const name = 'kvorum_engine_block_cache_lookups_total';
  return metrics(`${name}{result="hit"}`) + metrics(`${name}{result="miss"}`);
}
