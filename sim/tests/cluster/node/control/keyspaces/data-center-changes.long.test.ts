// Adding and removing data centers.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { sleep } from '../../../../../../src/base/host/host.ts';
import { withCancelledMigration } from '../../../../../../src/cluster/topology/steps.ts';
import {
  DEFAULT_KEYSPACE,
  findKeyspace,
  type Keyspace,
  PRESETS,
  quorumsOf,
} from '../../../../../../src/dynamo/protocol/keyspace.ts';
import { member } from '../../../../../cluster/cluster.ts';
import { NEVER_MS } from '../../../../../cluster/data-centers.ts';
import { ReplyError, type Word } from '../../../../../cluster/redis-client.ts';
import {
  createNoise,
  DataCenterScenario,
  FORMAT,
} from '../../../../../scenarios/test-data-center-scenario.ts';
import { BUILT_IN } from '../../../../../scenarios/test-keyspace-scenario.ts';

const WEST = ['w1', 'w2', 'w3'];
const LOCKS = { ...DEFAULT_KEYSPACE, number: 16, name: 'locks', isLinearizable: true } as Keyspace;
const LOCAL = { r: 'local-quorum', w: 'local-quorum' };

/** Starts a cluster whose keyspaces have `n = 3`. */
function beginWithTotals(sites: Record<string, number>): Promise<DataCenterScenario> {
  return DataCenterScenario.begin({ sites, cluster: { keyspaces: [...BUILT_IN, LOCKS] } });
}

function quorumsIn(sim: DataCenterScenario, name: string) {
  return quorumsOf(findKeyspace(sim.node('n1').topology.keyspaces, name));
}

function listVoters(sim: DataCenterScenario): string[] {
  const { voters } = sim.node('n1').members.report();
  return voters.map((name) => sim.siteOf(name) as string).sort();
}

function countMoved(before: readonly string[], after: readonly string[]): number {
  return before.filter((replicas, slot) => replicas !== after[slot]).length;
}

/** Sends commands of all kinds to the east until the cluster is at rest. Each must succeed. */
async function serveUntilAtRest(sim: DataCenterScenario): Promise<void> {
  const east = sim.in('east');
  let round = 0;
  while (!sim.isAtRest) {
    const send = (...words: readonly Word[]) => sim.send(east[round % east.length]!, ...words);
    round += 1;
    equal(await send('SET', `string ${round}`, round), 'OK');
    equal(await send('GET', `string ${round}`), String(round));
    equal(await send('INCR', 'rounds'), round);
    equal(await send('RPUSH', 'list', round), round);
    equal(await send('EVAL', "return redis.call('LLEN', KEYS[1])", 2, 'list', 'rounds'), round);
    if (round % 5 === 0) ok(!((await send('SCAN', 0)) instanceof ReplyError));
    ok(round < 1_000, 'the migration does not end');
    await sim.world.runFor(30);
  }
  ok(round > 1);
}

test('the nodes of a new data center get neither copies nor votes until it is added', async () => {
  const sim = await beginWithTotals({ east: 3 });
  await sim.fill(50, 10);
  const add = { name: 'w1', host: 'w1', rack: 'r1', dataCenter: 'west' };
  const preview = await sim.world.settle(sim.node('n1').members.preview({ add }));
  equal(preview.slots, 0);
  match(String(preview.warnings), /kvorum data-center add west/);
  await sim.join('west', 'w1', 'w2');
  await sim.world.runFor(3_000);
  deepEqual([...new Set(sim.listReplicas('default'))], ['n1,n2,n3']);
  deepEqual(listVoters(sim), ['east', 'east', 'east']);
  equal(await sim.send('w1', 'GET', 'k7'), createNoise(7, 10));
  const note = sim
    .node('n1')
    .conditions()
    .find(({ name }) => name === 'west');
  match(note?.advice ?? '', /kvorum data-center add west/);

  const { epoch } = sim.node('n1').topology;
  const { keyspaces, plan } = await sim.add({ name: 'west' }, { isDryRun: true });
  deepEqual(
    keyspaces.map(({ name, to }) => [name, to.copies]),
    ['default', 'siblings', 'locks'].map((name) => [name, { east: 3, west: 2 }]),
  );
  ok(plan.slots > 0);
  equal(sim.node('n1').topology.epoch, epoch);

  await sim.add({ name: 'west', preset: 'local-quorum' });
  await sim.add({ name: 'west', preset: 'local-quorum' });
  await serveUntilAtRest(sim);
  const copies = { east: 3, west: 2 };
  for (const name of ['default', 'siblings', '2']) {
    deepEqual(quorumsIn(sim, name), { n: 5, copies, ...LOCAL });
  }
  deepEqual(quorumsIn(sim, 'locks'), { ...PRESETS.quorum(5), copies });
  deepEqual(listVoters(sim), ['east', 'east', 'east', 'west', 'west']);
  deepEqual((await sim.add({ name: 'west' })).keyspaces, []);
  await sim.cutOff(sim.in('east'), 'cut');
  equal(await sim.send('w2', 'GET', 'k7'), createNoise(7, 10));
});

test('no copy moves within a data center while another is added and removed', async () => {
  const sim = await beginWithTotals({ east: 5 });
  await sim.fill(20, 10);
  const names = ['default', 'siblings', 'locks'];
  const before = names.map((name) => sim.listReplicas(name));
  const countAll = () => {
    return names.map((name, at) => countMoved(before[at]!, sim.listReplicas(name, 'east')));
  };
  await sim.join('west', ...WEST);
  await sim.add({ name: 'west', copies: 2, keyspaces: ['locks'] });
  await sim.untilAtRest();
  deepEqual(
    names.map((name) => quorumsIn(sim, name).copies),
    [{ east: 3 }, { east: 3 }, { east: 3, west: 2 }],
  );
  const added = countAll();
  await sim.remove('west');
  await sim.untilAtRest();
  deepEqual(
    [added, countAll()],
    [
      [0, 0, 0],
      [0, 0, 0],
    ],
  );
});

test('a keyspace that names a new data center adds it, and the others stay', async () => {
  const sim = await beginWithTotals({ east: 3 });
  await sim.join('west', ...WEST);
  await sim.cutOff(WEST, 'cut');
  deepEqual(
    ['n1', 'w1'].map((name) => sim.node(name).members.isInMinority),
    [false, true],
  );
  await sim.bringBack(WEST, 'cut');
  const define = (current: Keyspace) => FORMAT.alter(current, { n: { east: 3, west: 3 } });
  await sim.world.settle(sim.node('n1').keyspaceChanges.alter('locks', define));
  await sim.untilAtRest();
  deepEqual([...new Set(sim.listReplicas('locks'))], ['n1,n2,n3,w1,w2,w3']);
  for (const name of ['default', 'siblings', '2']) {
    deepEqual([...new Set(sim.listReplicas(name))], ['n1,n2,n3']);
  }
});

test('a total that lacks hosts grows into other data centers, and spreads on request', async () => {
  const sim = await beginWithTotals({ a: 2 });
  await sim.join('b', 'b1');
  deepEqual([...new Set(sim.listReplicas('default'))], ['b1,n1,n2']);
  await sim.join('c', 'c1');
  deepEqual([...new Set(sim.listReplicas('default'))], ['b1,n1,n2']);
  await rejects(sim.add({ name: 'c', keyspaces: ['locks'] }), /"default" has 3 copies anywhere/);
  await sim.add({ name: 'c' });
  await sim.untilAtRest();
  ok(sim.listReplicas('default').some((replicas) => replicas.includes('c1')));
  equal(quorumsIn(sim, 'default').n, 3);
});

test('impossible requests change nothing, and a cancellation keeps standby members', async () => {
  const sim = await beginWithTotals({ east: 3 });
  await sim.join('west', 'w1', 'w2');
  const { epoch } = sim.node('n1').topology;
  await rejects(sim.add({ name: 'wset' }), /no node has joined in data center "wset"/);
  await rejects(sim.add({ name: 'east' }), /"east" is the only data center in use/);
  await rejects(sim.add({ name: 'west', copies: 3 }), /3 copies need 3 hosts/);
  await rejects(sim.add({ name: 'west', keyspaces: ['lokcs'] }), /no keyspace "lokcs"/);
  await rejects(sim.add({ name: 'west', keyspaces: ['2'] }), /has the copies of database 0/);
  await rejects(sim.remove('wset'), /no data center "wset"/);
  await rejects(sim.remove('east'), /"east" is the only data center in use/);
  equal(sim.node('n1').topology.epoch, epoch);

  await sim.world.settle(sim.node('n1').members.setCapacity('n1', 2));
  await sim.world.runUntil(() => sim.node('n1').topology.placement.moving !== undefined);
  await sim.world.settle(sim.node('n1').members.setCapacity('n1', 1));
  await sim.world.settle(sim.cluster.change(withCancelledMigration));
  await sim.untilAtRest();
  await sim.add({ name: 'west' });
  await sim.untilAtRest();
  await rejects(sim.add({ name: 'west', copies: 1 }), /would keep 4 of 5 copies/);

  const define = (current: Keyspace) => FORMAT.alter(current, { n: { west: 2 } });
  const confirmed = { isConfirmed: true };
  await sim.world.settle(sim.node('n1').keyspaceChanges.alter('locks', define, confirmed));
  await rejects(sim.remove('west', confirmed), /"locks" has all its copies in "west"/);
  await sim.cutOff(sim.in('west'), 'crash');
  await rejects(sim.remove('west'), { fix: /kvorum data-center remove west --lost/ });
});

test('a removed data center hands over writes that have not crossed the link', async () => {
  const sim = await DataCenterScenario.begin({
    antiEntropyMs: NEVER_MS,
    // Without hints and anti-entropy, only the handover brings these writes to the east.
    hintLimits: { bytesMax: 0, windowMs: 0 },
  });
  const keys = Array.from({ length: 30 }, (_, at) => `western ${at}`);
  await sim.cutOff(sim.in('west'), 'cut');
  await sim.world.runFor(3_000);
  for (const key of keys) equal(await sim.send('n5', 'SET', key, 'v'), 'OK');
  await sim.world.runFor(3_000);
  await sim.bringBack(sim.in('west'), 'cut');
  await sim.remove('west');
  const stored = await sim.world.settle(sim.cluster.durableContents('n1'));
  equal(stored.objects.size, 0);
  await sim.remove('west');

  // A western client goes on writing. What is acknowledged must be kept.
  const client = sim.cluster.connect('n4');
  const { clock } = sim.world.node('client').boot();
  const writing = (async () => {
    for (let at = 0; !sim.isAtRest; at++) {
      if ((await client.send('SET', `late ${at}`, 'v')) === 'OK') keys.push(`late ${at}`);
      await sleep(clock, 5);
    }
  })();
  await serveUntilAtRest(sim);
  await sim.world.settle(writing);
  ok(keys.length > 30);
  deepEqual(listVoters(sim), ['east', 'east', 'east']);
  for (const name of sim.in('west')) sim.cluster.crash(name);
  for (const key of keys) equal(await sim.send('n2', 'GET', key), 'v', key);
  deepEqual((await sim.remove('west')).keyspaces, []);
});

test('a data center that was given up is added again with its names and addresses', async () => {
  const sim = await DataCenterScenario.begin({});
  const west = sim.in('west');
  await sim.fill(20, 10);
  const oldIds = sim.node('n1').topology.members.map(({ id }) => id);
  await sim.cutOff(west, 'crash');
  await sim.world.settle(sim.node('n1').members.giveUpDataCenters(['west'], { isConfirmed: true }));
  for (const name of west) sim.world.node(name).wipeDisk();
  await sim.join('west', ...west);
  const { clusterId, copies: keyspaces } = sim.node('n1').topology;
  const oldDirectory = { ...member('n4', 'west'), clusterId, keyspaces };
  await rejects(sim.node('n1').members.join(oldDirectory), /"n4" was declared lost/);
  await sim.add({ name: 'west' });
  await serveUntilAtRest(sim);
  deepEqual([...new Set(sim.listReplicas('default'))], ['n1,n2,n3,n4,n5,n6']);
  ok(west.every((name) => !oldIds.includes(sim.node(name).cluster.status().self)));
  await sim.cutOff(sim.in('east'), 'cut');
  equal(await sim.send('n6', 'GET', 'k7'), createNoise(7, 10));
});
