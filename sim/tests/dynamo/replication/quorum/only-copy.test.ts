// A data center whose only copy is rebuilt after the loss of its disk.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ACTIVE_ACTIVE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { NEVER_MS, RedisDataCenters } from '../../../../cluster/data-centers.ts';
import { errorOf } from '../../../../scenarios/test-active-active-scenario.ts';

const KEYSPACES = {
  'local-quorum': { r: 'local-quorum', w: 'local-quorum' },
  'active-active': ACTIVE_ACTIVE,
} as const;

for (const [kind, keyspace] of Object.entries(KEYSPACES)) {
  /** Writes keys in the west, and stops its only node, n4, with an empty disk. */
  const loseDisk = async () => {
    const sim = new RedisDataCenters(1, {
      sites: { east: 3, west: 1 },
      keyspace,
      link: { delayMs: 20, bytesPerSecond: 1e8 },
      gossip: 'wan',
      antiEntropyMs: NEVER_MS,
    });
    await sim.start();
    equal(await sim.send('n4', 'MSET', 'k', 'v', 'n', 5), 'OK');
    equal(await sim.send('n4', 'HSET', 'h', 'f', 'v'), 1);
    await sim.world.runFor(3_000);
    sim.cluster.crash('n4');
    sim.world.node('n4').wipeDisk();
    return sim;
  };

  test(`${kind}: other data centers answer for a rebuilding only copy`, async () => {
    const sim = await loseDisk();
    await sim.world.settle(sim.cluster.start('n4'));
    match(errorOf(await sim.send('n4', 'GET', 'k')), /others are being rebuilt; safe to retry/);
    await sim.world.runUntil(() => sim.node('n4').membersAlive === 4);
    const lines = ['GET k', 'KEYS h', 'HGET h f', 'INCR n'];
    const replies = lines.map((line) => sim.cluster.connect('n4').send(...line.split(' ')));
    ok(sim.cluster.slotsRebuilding('n4'), 'the copy is being rebuilt');
    deepEqual(await sim.world.settle(Promise.all(replies)), ['v', ['h'], 'v', 6]);
  });

  test(`${kind}: a rebuilding only copy answers alone during a cut`, async () => {
    const sim = await loseDisk();
    await sim.world.settle(sim.cluster.start('n4'));
    await sim.world.runUntil(() => sim.node('n4').membersAlive === 4);
    sim.world.network.partition(sim.in('east'), sim.in('west'));
    await sim.world.runFor(20_000);
    ok(sim.cluster.slotsRebuilding('n4'), 'the copy is being rebuilt');
    equal(await sim.send('n4', 'SET', 'new', 'v'), 'OK');
    equal(await sim.send('n4', 'GET', 'new'), 'v');
  });
}
