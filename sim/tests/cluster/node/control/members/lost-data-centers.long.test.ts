// Giving up data centers that are lost for good.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../../src/base/ids.ts';
import { FILLING, SWITCHING } from '../../../../../../src/cluster/topology/topology.ts';
import {
  DEFAULT_KEYSPACE,
  type Keyspace,
  PRESETS,
  quorumsOf,
} from '../../../../../../src/dynamo/protocol/keyspace.ts';
import type { DataCenterOptions } from '../../../../../cluster/data-centers.ts';
import { CONFIRMED, LossScenario } from '../../../../../scenarios/test-loss-scenario.ts';

const KEYSPACE = DEFAULT_KEYSPACE.number;

interface Layout extends DataCenterOptions {
  readonly lost: readonly string[];
  readonly appointsVoters: boolean;
  readonly after: Pick<Keyspace, 'copies' | 'r' | 'w'>;
}

const LOCAL = { r: 'local-quorum', w: 'local-quorum' } as const;
const THREE_SITES = { east: 2, north: 1, west: 2 };

const LAYOUTS: Readonly<Record<string, Layout>> = {
  '3 + 3 loses most voters': {
    lost: ['east'],
    appointsVoters: true,
    after: { copies: { west: 3 }, ...LOCAL },
  },
  '2 + 3 with majorities loses its minority': {
    sites: { east: 2, west: 3 },
    keyspace: PRESETS.quorum(5),
    lost: ['east'],
    appointsVoters: false,
    after: { copies: { west: 3 }, r: 2, w: 2 },
  },
  'a linearizable 3 + 2 loses its majority': {
    sites: { east: 3, west: 2 },
    keyspace: { ...PRESETS.quorum(5), isLinearizable: true },
    lost: ['east'],
    appointsVoters: true,
    after: { copies: { west: 2 }, r: 2, w: 2 },
  },
  '2 + 1 + 2 with each-quorum loses one data center': {
    sites: THREE_SITES,
    keyspace: { w: 'each-quorum' },
    lost: ['east'],
    appointsVoters: false,
    after: { copies: { north: 1, west: 2 }, r: 'local-quorum', w: 'each-quorum' },
  },
  '2 + 1 + 2 loses two data centers': {
    sites: THREE_SITES,
    lost: ['east', 'north'],
    appointsVoters: true,
    after: { copies: { west: 2 }, ...LOCAL },
  },
  'more nodes than copies lose their majority': {
    sites: { east: 3, west: 3 },
    keyspace: { n: 3, copies: { east: 2, west: 1 } },
    lost: ['east'],
    appointsVoters: true,
    after: { copies: { west: 1 }, ...LOCAL },
  },
};

for (const [title, { after, appointsVoters, lost, ...options }] of Object.entries(LAYOUTS)) {
  test(`${title}: all types are served at once, afterwards, and after a restart`, async () => {
    const sim = await LossScenario.begin(options);
    equal(await sim.send('n1', 'HSET', 'h', 'before', '1'), 1);
    await sim.world.runFor(500);
    await sim.lose(...lost);
    const report = await sim.giveUp(lost);
    deepEqual([report.outcome?.kind, report.appointsVoters], ['decided', appointsVoters]);
    ok(sim.node(sim.last).topology.placement.quorums, 'the old layout is still in use');
    await sim.useAllTypes(sim.last, 'at once');
    await sim.finishMigrations();
    await sim.useAllTypes(sim.last, 'afterwards');
    const { copies, r, w } = sim.node(sim.last).topology.keyspace(KEYSPACE);
    deepEqual({ copies, r, w }, after);
    const survivors = sim.cluster.names.filter((name) => sim.cluster.node(name) !== undefined);
    for (const name of survivors) sim.cluster.crash(name);
    await sim.world.settle(Promise.all(survivors.map((name) => sim.cluster.start(name))));
    await sim.world.runFor(3_000);
    await sim.useAllTypes(sim.last, 'restarted');
    deepEqual((await sim.giveUp(lost)).nodes, [], 'a repeated request changes nothing');
  });
}

test('writes and log entries that only one survivor has are kept', async () => {
  const sim = await LossScenario.begin({ antiEntropyMs: 3_600_000 });
  equal(await sim.send('n1', 'HSET', 'h', 'before', '1'), 1);
  await sim.world.runFor(500);
  // The east stops as soon as it has replied, so n4 never learns that the entry is committed.
  sim.world.network.partition(['n5', 'n6'], ['n1', 'n2', 'n3', 'n4']);
  await sim.world.runFor(4_000);
  equal((await sim.put('n1', 'plain', 'v', 4)).kind, 'ok');
  equal(await sim.send('n1', 'HSET', 'h', 'last', '1'), 1);
  for (const name of sim.in('east')) sim.cluster.crash(name);
  sim.world.network.healAll();
  await sim.world.runFor(4_000);
  await sim.giveUp(['east']);
  equal(await sim.send('n6', 'HGET', 'h', 'last'), '1');
  await sim.finishMigrations();
  sim.cluster.crash('n4');
  await sim.world.runFor(3_000);
  equal(await sim.send('n6', 'HGET', 'h', 'last'), '1');
  equal(await sim.send('n6', 'GET', 'plain'), 'v');
});

test('the loss is shown first, and refused while it is unsafe or unconfirmed', async () => {
  const only = { n: 2, copies: { east: 2 }, r: 2, w: 2 };
  const carts = { ...DEFAULT_KEYSPACE, ...only, number: 1 as KeyspaceNumber, name: 'carts' };
  const first = { ...DEFAULT_KEYSPACE, ...LOCAL, n: 5, copies: { east: 3, west: 2 } };
  const sites = { east: 3, west: 2 };
  const sim = await LossScenario.begin({ sites, cluster: { keyspaces: [first, carts] } });
  await rejects(sim.giveUp(['mars']), /no data center "mars"/);
  await rejects(sim.giveUp(['east']), /n\d is alive, so east cannot be given up/);
  await sim.cutOff([...sim.in('east'), 'n4'], 'crash');
  await rejects(sim.giveUp(['west']), /n5 is alive/);
  await rejects(sim.giveUp(['east']), /do not respond either: n4$/);
  await sim.world.settle(sim.cluster.start('n4'));
  await sim.world.runFor(3_000);
  const { epoch } = sim.node('n5').topology;
  const preview = await sim.giveUp(['east'], { isDryRun: true });
  deepEqual(preview.nodes, ['n1', 'n2', 'n3']);
  const risks = { mayLosePlainWrites: true, mayLoseLoggedWrites: true, copiesAfter: { west: 2 } };
  deepEqual(preview.keyspaces, [
    { name: 'default', copiesBefore: sites, lostSlots: 0, ...risks },
    { name: 'carts', copiesBefore: { east: 2 }, lostSlots: 16_384, ...risks },
  ]);
  await rejects(sim.giveUp(['east']), /all copies of carts are in east/);
  const all = { ...CONFIRMED, discard: ['carts', 'default'] };
  await rejects(sim.giveUp(['east'], all), /"default" \(0\) has copies on the remaining nodes/);
  await rejects(sim.giveUp(['east'], { discard: ['carts'] }), { code: 'CONFIRMATION_REQUIRED' });
  equal(sim.node('n5').topology.epoch, epoch);
  await sim.giveUp(['east'], { ...CONFIRMED, discard: ['carts'] });
  await sim.finishMigrations();
  const client = sim.cluster.connect('n5');
  await sim.world.settle(client.send('SELECT', 1));
  equal(await sim.world.settle(client.send('HSET', 'cart', 'f', 'v')), 1);
});

test('the report covers writes that fallbacks in the lost data center have stored', async () => {
  const sites = { east: 2, north: 1, west: 2 };
  const sim = await LossScenario.begin({ sites, cluster: { keyspaces: [DEFAULT_KEYSPACE] } });
  await sim.cutOff(sim.in('east'), 'cut');
  await sim.world.runFor(3_000);
  equal(await sim.send('n1', 'SET', 'k', 'v'), 'OK');
  for (const name of sim.in('east')) sim.cluster.crash(name);
  const [east] = (await sim.giveUp(['east'])).keyspaces;
  await sim.finishMigrations();
  equal(await sim.send('n5', 'GET', 'k'), null);
  deepEqual([east?.mayLosePlainWrites, east?.mayLoseLoggedWrites], [true, false]);
});

test('recover drops a dead data center, and lowers the copies of another', async () => {
  const sim = await LossScenario.begin({});
  equal(await sim.send('n1', 'HSET', 'h', 'before', '1'), 1);
  await sim.world.runFor(500);
  const dead = [...sim.in('east'), 'n4'];
  await sim.cutOff(dead, 'crash');
  const { members } = sim.node('n6');
  await rejects(sim.world.settle(members.recover(dead)), /would keep 2 of 6 copies/);
  await sim.world.settle(members.recover(dead, CONFIRMED));
  await sim.finishMigrations();
  await sim.useAllTypes('n6', 'recovered');
  deepEqual(quorumsOf(sim.node('n6').topology.keyspace(KEYSPACE)), {
    ...LOCAL,
    n: 2,
    copies: { west: 2 },
  });
});

test('recover drops a dead data center although enough voters are left', async () => {
  const sim = await LossScenario.begin({ sites: { east: 1, west: 2 } });
  await sim.lose('east');
  await sim.world.settle(sim.node('n3').members.recover(['n1'], CONFIRMED));
  await sim.finishMigrations();
  deepEqual(sim.node('n3').topology.keyspace(KEYSPACE).copies, { west: 2 });
});

test('leave --lost drops a dead data center node by node', async () => {
  const sim = await LossScenario.begin({ sites: { east: 2, west: 3 } });
  equal(await sim.send('n1', 'HSET', 'h', 'before', '1'), 1);
  await sim.lose('east');
  const { members } = sim.node('n5');
  const unconfirmed = members.leave('n1', { isLost: true });
  await rejects(sim.world.settle(unconfirmed), /would keep 4 of 5 copies/);
  for (const name of sim.in('east')) {
    await sim.world.settle(members.leave(name, { isLost: true, ...CONFIRMED }));
    await sim.world.runFor(2_000);
  }
  await sim.finishMigrations();
  await sim.useAllTypes('n5', 'left');
  deepEqual(sim.node('n5').topology.keyspace(KEYSPACE).copies, { west: 3 });
});

const KEYS = Array.from({ length: 60 }, (_, index) => `key ${index}`);

/** Writes hashes to all replicas, and returns a function that reads them on the last node. */
async function writeHashes(sim: LossScenario): Promise<() => Promise<void>> {
  for (const key of ['h', ...KEYS]) equal(await sim.send('n1', 'HSET', key, 'before', '1'), 1);
  await sim.world.runFor(1_000);
  return async () => {
    for (const key of KEYS) equal(await sim.send(sim.last, 'HGET', key, 'before'), '1', key);
  };
}

for (const site of ['east', 'west']) {
  for (const stage of [FILLING, SWITCHING]) {
    test(`the east is lost in stage ${stage} of a join in the ${site}`, async () => {
      const keyspace = { n: 4, copies: { east: 2, west: 2 } };
      const sim = await LossScenario.begin({ sites: { east: 2, west: 2 }, keyspace });
      const readHashes = await writeHashes(sim);
      await sim.world.settle(sim.cluster.join('n5', { dataCenter: site }));
      await sim.world.runUntil(() => {
        return sim.node('n4').topology.placement.moving?.stages.includes(stage) === true;
      });
      await sim.lose('east');
      await sim.giveUp(['east']);
      await sim.useAllTypes(sim.last, 'at once');
      await sim.finishMigrations();
      await readHashes();
    });
  }
}

test('a data center that was being removed stays if the other data center is lost', async () => {
  const sim = await LossScenario.begin({ sites: { east: 2, west: 2 } });
  const readHashes = await writeHashes(sim);
  const { dataCenters } = sim.node('n1').keyspaceChanges;
  await sim.world.settle(dataCenters.remove('west', CONFIRMED));
  await sim.world.runUntil(() => {
    return sim.node('n4').topology.placement.moving?.stages.includes(SWITCHING) === true;
  });
  await sim.lose('east');
  await sim.giveUp(['east']);
  await sim.finishMigrations();
  await readHashes();
  deepEqual(sim.node('n4').topology.keyspace(KEYSPACE).copies, { west: 2 });
});
