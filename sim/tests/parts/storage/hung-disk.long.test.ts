// Tests a node whose disk hangs on reads while the rest of the node works. Every client must get a
// response within the request timeout, including for multi-key writes.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../../src/dynamo/protocol/keyspace.ts';
import type { Change } from '../../../../src/dynamo/protocol/request.ts';
import { SimCluster } from '../../../cluster/cluster.ts';
import { type Item, registerRunner, transact } from '../../../cluster/test-transactions.ts';
import { LINEAR } from '../../../workloads/linearizable-clients.ts';
import { SimWorld } from '../../../world/sim-host.ts';

/** Enough keys that the first keys have left the memtables and caches. */
const KEYS = 400;
const LIMIT_MS = 2_000;
const value = Buffer.from('a value that is not large');

const keyOf = (index: number) => Buffer.from(`{slot}${index}`);

async function findHangingRequests(
  name: string,
  { number: keyspace }: Keyspace,
): Promise<string[]> {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3, {
    keyspaces: [DEFAULT_KEYSPACE, LINEAR],
    onStart: registerRunner,
  });
  await world.settle(Promise.all(cluster.names.map((each) => cluster.start(each))));
  await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  const node = cluster.node(name) as Node;
  const write = async (index: number, change: Change) => {
    return (await node.write({ keyspace, key: keyOf(index), change })).kind;
  };
  const put = { kind: 'put', value, expiresAt: 0 } as const;
  for (let index = 0; index < KEYS; index++) await world.settle(write(index, put), 5_000);
  world.node(name).directory.setPace({ readMs: 1e9 });

  const items = [4, 5].map((index): Item => [String(keyOf(index)), String(value)]);
  const requests: Record<string, () => Promise<string>> = {
    get: async () => (await node.get({ keyspace, key: keyOf(6) })).kind,
    put: () => write(0, put),
    append: () => write(1, { kind: 'edit', name: 'append', words: [value] }),
    transaction: async () => (await transact(node, keyspace, items)).kind,
    'next transaction': async () => (await transact(node, keyspace, items)).kind,
  };
  const unanswered: string[] = [];
  for (const [what, request] of Object.entries(requests)) {
    const late = world.sleep(LIMIT_MS).then(() => 'late');
    const kind = await world.settle(Promise.race([request(), late]), 2 * LIMIT_MS);
    if (kind === 'late') unanswered.push(what);
  }
  return unanswered;
}

for (const keyspace of [DEFAULT_KEYSPACE, LINEAR]) {
  for (const name of ['n1', 'n2', 'n3']) {
    test(`${name} responds although its disk hangs: ${keyspace.name}`, async () => {
      deepEqual(await findHangingRequests(name, keyspace), []);
    });
  }
}
