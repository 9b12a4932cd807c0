// Tests that a slot keeps serving transactions while its leader restarts gracefully, because the
// lease is handed over.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { NodeId } from '../../src/base/ids.ts';
import type { Node } from '../../src/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../src/protocol/keyspace.ts';
import { SimCluster } from '../cluster/cluster.ts';
import { SimWorld } from '../world/sim-host.ts';

const KEYS = ['{slot}a', '{slot}b'].map((key) => Buffer.from(key));
/** Maximum allowed transaction latency, far below the lease duration of three seconds. */
const WAIT_MS_MAX = 500;

test('transactions continue while their leader restarts gracefully', async () => {
  const { number: keyspace } = DEFAULT_KEYSPACE;
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3, { keyspaces: [DEFAULT_KEYSPACE], storage: {} });
  await world.settle(Promise.all(cluster.names.map((each) => cluster.start(each))));
  await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.isRebuilt());
  await world.runFor(5_000);
  const [first] = cluster.running() as [Node];
  const read = await world.settle(first.get({ keyspace, key: KEYS[0] as Buffer }));
  ok(read.kind === 'missing');
  const leader = cluster.nameOf(read.receipt.nodes[0] as NodeId);
  const other = cluster.names.find((name) => name !== leader) as string;

  let longestMs = 0;
  const transactFor = async (ms: number) => {
    const endMs = world.nowMs + ms;
    while (world.nowMs < endMs) {
      const beganMs = world.nowMs;
      const node = cluster.node(other) as Node;
      const change = { kind: 'put', value: Buffer.from('x'), expiresAt: 0 } as const;
      const reads = await world.settle(Promise.all(KEYS.map((key) => node.get({ keyspace, key }))));
      const items = KEYS.map((key, index) => {
        const found = reads[index];
        ok(found !== undefined && found.kind !== 'no-answer');
        return { key, context: found.context, change };
      });
      equal((await world.settle(node.transact({ keyspace, items }, false))).kind, 'ok');
      longestMs = Math.max(longestMs, world.nowMs - beganMs);
      await world.runFor(20);
    }
  };
  await transactFor(1_000);
  const stopped = cluster.stop(leader);
  await transactFor(4_000);
  await stopped;
  const started = cluster.start(leader);
  await transactFor(8_000);
  await started;
  ok(longestMs < WAIT_MS_MAX, `a transaction took ${longestMs} ms`);
  await world.settle(cluster.closeAll());
});
