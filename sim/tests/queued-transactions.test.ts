// Several transactions of one slot are queued on the leader when it is partitioned. The leader
// returns, delivers some of the writes that the other replicas missed, and then crashes. Each
// transaction must be applied completely or not at all, because the intent of the next transaction
// lists the keys that were still in flight.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { NodeId } from '../../src/base/ids.ts';
import type { Node } from '../../src/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../src/protocol/keyspace.ts';
import { SimCluster } from '../cluster/cluster.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { SimWorld } from '../world/sim-host.ts';

const TRANSACTIONS = [0, 1, 2, 3];
const MARK = 'written ';
/** The values are large enough that each is sent in its own frame. */
const VALUE = Buffer.from(MARK.padEnd(100_000));
/**
 * Number of frames delivered before the partition. After the first intent, its keys and all other
 * intents reach no other node.
 */
const FRAMES_BEFORE = 2;

function keysOf(transaction: number): Buffer[] {
  return ['a', 'b'].map((name) => Buffer.from(`{slot}${name}${transaction}`));
}

async function interrupted(framesAfter: number): Promise<void> {
  const { number: keyspace } = LINEAR;
  const world = new SimWorld(1);
  const { network } = world;
  const cluster = new SimCluster(world, 3, {
    keyspaces: [DEFAULT_KEYSPACE, LINEAR],
    storage: {},
    // Disable anti-entropy and purging, so that only the leader delivers copies and no intent is
    // removed.
    antiEntropyMs: 3_600_000,
    purgePauseMs: 3_600_000,
  });
  await world.settle(Promise.all(cluster.names.map((each) => cluster.start(each))));
  await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.isRebuilt());
  const [first] = cluster.running() as [Node];
  const read = await world.settle(first.get({ keyspace, key: Buffer.from('{slot}') }));
  ok(read.kind === 'missing');
  const leader = cluster.nameOf(read.receipt.nodes[0] as NodeId);

  let frames = 0;
  network.onFrame = (from, _, frame) => {
    if (from !== leader || !frame.includes(MARK)) return;
    frames += 1;
    if (frames > FRAMES_BEFORE) network.isolate(leader);
  };
  const change = { kind: 'put', value: VALUE, expiresAt: 0 } as const;
  const transactions = TRANSACTIONS.map((each) => {
    const items = keysOf(each).map((key) => ({ key, context: [], change }));
    return first.transact({ keyspace, items }, false);
  });
  await world.settle(Promise.all(transactions));

  frames = 0;
  network.onFrame = (from, _, frame) => {
    if (from !== leader || !frame.includes(MARK)) return;
    frames += 1;
    if (frames <= framesAfter) return;
    for (const to of cluster.names) network.setLink(from, to, { lossChance: 1 });
  };
  network.rejoin(leader);
  await world.runUntil(() => frames > framesAfter, 20_000);
  await world.runFor(500);
  cluster.crash(leader);
  await world.runFor(3_000);

  const [next] = cluster.running() as [Node];
  for (const each of TRANSACTIONS) {
    const found = keysOf(each).map((key) => next.get({ keyspace, key }));
    const [one, other] = await world.settle(Promise.all(found));
    ok(one?.kind !== 'no-answer');
    equal(one?.kind, other?.kind, `transaction ${each}, ${framesAfter} frames`);
  }
  await world.settle(cluster.closeAll());
}

test('queued transactions are applied completely or not at all', async () => {
  for (const framesAfter of [1, 2, 3]) await interrupted(framesAfter);
});
