// Snapshots while a data center is away.

import { deepEqual, equal, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE, PRESETS } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { type DataCenterOptions, RedisDataCenters } from '../../../../cluster/data-centers.ts';
import { readSnapshot } from '../../../../cluster/take-backup.ts';

async function begin(options: DataCenterOptions, down: readonly string[]) {
  const sim = new RedisDataCenters(1, options);
  await sim.start();
  equal(await sim.send('n1', 'HSET', 'saved hash', 'f', 'v'), 1);
  equal(await sim.send('n1', 'SET', 'saved string', 'v'), 'OK');
  await sim.world.runFor(500);
  await sim.cutOff(down, 'crash');
  return sim;
}

/** Takes and reads a snapshot, and returns the data centers that it warns of. */
async function backUp(sim: RedisDataCenters, name = 'n1'): Promise<readonly string[]> {
  const node = sim.node(name);
  const taken = await sim.world.settle(node.snapshots.take());
  const saved = await sim.world.settle(readSnapshot(taken, (request) => request(node)));
  const text = Buffer.concat([...saved.values()].flat()).toString('latin1');
  deepEqual(text.match(/saved (hash|string)/g)?.sort(), ['saved hash', 'saved string']);
  return taken.unseenDataCenters;
}

test('a majority is backed up, with a warning of the data center that is away', async () => {
  const sim = await begin({ sites: { east: 2, west: 1 } }, ['n3']);
  deepEqual(await backUp(sim), ['west']);
  const { backup } = sim.node('n1');
  const survey = await sim.world.settle(
    backup.survey(DEFAULT_KEYSPACE.number, { isPartial: true }),
  );
  deepEqual(survey.unseenDataCenters, ['west']);
  // A restore must see every write.
  const request = {
    keyspace: DEFAULT_KEYSPACE.number,
    slots: [slotOf(Buffer.from('saved string'))],
  };
  await sim.world.settle(backup.copies(request, { isPartial: true }));
  const strict = backup.copies(request);
  await rejects(sim.world.settle(strict), /none in the data center west/);
});

test('half of the replicas are backed up if they are a read quorum', async () => {
  const sim = await begin({ sites: { east: 2, west: 2 } }, ['n3', 'n4']);
  deepEqual(await backUp(sim), ['west']);
});

test('there is no warning if the absent nodes could not acknowledge a write', async () => {
  const sim = await begin({ sites: { east: 2, west: 2 } }, ['n4']);
  deepEqual(await backUp(sim), []);
});

test('a far data center that is up takes part', async () => {
  const link = { delayMs: 45, bytesPerSecond: 1e7 };
  deepEqual(await backUp(await begin({ sites: { east: 2, west: 1 }, link }, [])), []);
});

test('a node without replicas takes a snapshot of a keyspace with each-quorum', async () => {
  const keyspace = { n: 2, copies: { east: 2 }, w: 'each-quorum' } as const;
  const sim = await begin({ sites: { east: 2, west: 1 }, keyspace }, []);
  deepEqual(await backUp(sim, 'n3'), []);
});

test('the error without a quorum names the data center that is away', async () => {
  const options = { sites: { east: 1, west: 2 }, keyspace: PRESETS.quorum(3) };
  const sim = await begin(options, ['n2', 'n3']);
  const taking = sim.node('n1').snapshots.take();
  await rejects(sim.world.settle(taking), /1 of 3 for slot 0 .* none in the data center west/);
});
