// Directed tests of the replicated log (src/replication/log/).

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import type { CommandStream } from '../../src/protocol/request.ts';
import { LATEST, SimCluster } from '../cluster/cluster.ts';
import { SimWorld } from '../world/sim-host.ts';

async function started(size: number) {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, size, { storage: {} });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.isRebuilt());
  return { world, cluster };
}

async function append(node: Node, key: string, text: string, stream?: CommandStream) {
  const change = { kind: 'edit', name: 'append', words: [Buffer.from(text)] } as const;
  return (await node.write({ keyspace: LATEST, key: Buffer.from(key), change, stream })).kind;
}

async function read(node: Node, key: string): Promise<string> {
  const outcome = await node.get({ keyspace: LATEST, key: Buffer.from(key) });
  return outcome.kind === 'found' ? String(outcome.values[0]?.value) : outcome.kind;
}

test('pipelined commands of all nodes are executed once each, in the order of their streams', async () => {
  const { world, cluster } = await started(4);
  const writing = cluster.running().flatMap((node, index) => {
    const stream = {};
    return Array.from({ length: 10 }, (_, i) => append(node, 'k', `${index}:${i} `, stream));
  });
  deepEqual(new Set(await world.settle(Promise.all(writing))), new Set(['ok']));
  const words = (await world.settle(read(cluster.running()[0] as Node, 'k'))).trim().split(' ');
  for (const index of [0, 1, 2, 3]) {
    const own = words.filter((word) => word.startsWith(`${index}:`)).map((word) => word.slice(2));
    equal(own.join(''), '0123456789');
  }
  await world.settle(cluster.closeAll());
});
