// FLUSHDB without all nodes, in keyspaces whose reads can miss an acknowledged write.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { ACTIVE_ACTIVE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { NEVER_MS, RedisDataCenters } from '../../../../cluster/data-centers.ts';
import { errorOf } from '../../../../scenarios/test-active-active-scenario.ts';

const LOCAL_QUORUM = { r: 'local-quorum', w: 'local-quorum' } as const;
const KEYSPACES = {
  'local-quorum': LOCAL_QUORUM,
  'active-active': ACTIVE_ACTIVE,
  'R = W = 1': { r: 1, w: 1 },
} as const;
type Kind = keyof typeof KEYSPACES;

async function start(kind: Kind): Promise<RedisDataCenters> {
  const sim = new RedisDataCenters(1, {
    sites: { east: 3, west: 1 },
    keyspace: KEYSPACES[kind],
    link: { delayMs: 100, bytesPerSecond: 1e8 },
    gossip: 'wan',
    antiEntropyMs: NEVER_MS,
  });
  await sim.start();
  return sim;
}

for (const kind of Object.keys(KEYSPACES) as Kind[]) {
  test(`${kind}: FLUSHDB fails during a cut, because the other side may have keys`, async () => {
    const sim = await start(kind);
    sim.world.network.partition(sim.in('east'), sim.in('west'));
    await sim.world.runFor(15_000);
    equal(await sim.send('n4', 'SET', 'k', 'v'), 'OK');
    match(errorOf(await sim.send('n1', 'FLUSHDB')), /at least 0 keys were deleted/);
  });
}

for (const kind of ['local-quorum', 'active-active'] as const) {
  test(`${kind}: FLUSHDB removes writes that have not left their data center`, async () => {
    const sim = await start(kind);
    const { network } = sim.world;
    const isActiveActive = kind === 'active-active';
    const write = (name: string, key: string) => {
      return sim.send(name, ...(isActiveActive ? ['SADD', key, name] : ['SET', key, name]));
    };
    await write('n1', 'both');
    network.partition(['n3'], ['n1', 'n2', 'n4']);
    await sim.world.runFor(15_000);
    network.partition(['n4'], ['n1', 'n2']);
    for (const key of ['both', 'far']) equal(await write('n4', key), isActiveActive ? 1 : 'OK');
    await sim.world.runFor(500);
    network.healAll();
    network.partition(['n3'], ['n1', 'n2', 'n4']);
    equal(await sim.send('n1', 'FLUSHDB'), 'OK');
    network.healAll();
    await sim.world.runFor(30_000);
    for (const name of sim.cluster.names) deepEqual(await sim.send(name, 'KEYS', '*'), [], name);
  });
}
