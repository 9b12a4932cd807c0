// Tests what clients and operators see of SWAPDB. swapdb.long.test.ts adds writers and faults.

import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { TopologyLearner } from '../../../../../../src/cluster/node/control/decisions/topology-learner.ts';
import { KeyspaceFingerprints } from '../../../../../../src/cluster/node/keyspace-fingerprints.ts';
import { applyRecords } from '../../../../../../src/cluster/topology/keyspace-records.ts';
import { parseKeyspaces } from '../../../../../../src/tools/config/keyspace-list.ts';
import { KeyspaceScenario } from '../../../../../scenarios/test-keyspace-scenario.ts';

const NODES = ['n1', 'n2', 'n3'];

test('all connections see the other keys, under the same names and options', async () => {
  const scenario = await KeyspaceScenario.start(3, { server: { notifyKeyspaceEvents: 'E$' } });
  const connections = [];
  for (const node of NODES) connections.push(await scenario.connect(node));
  const listener = await scenario.connect('n3', 'PSUBSCRIBE __keyevent@*');
  await scenario.send('n1', 'MSET', 'a', 'zero', 'b', 'zero');
  await scenario.sendIn('1', 'n1', 'HSET', 'a', 'field', 'one');
  const pipeline = [['SWAPDB', 0, 1], ['TYPE', 'a'], ['DBSIZE']];
  const replies = await scenario.world.settle(
    scenario.cluster.connect('n2').sendTogether(pipeline),
  );
  deepEqual(replies, ['OK', 'hash', 1]);
  for (const each of connections) equal(await scenario.send(each, 'HGET', 'a', 'field'), 'one');
  equal(await scenario.sendIn('siblings', 'n3', 'GET', 'a'), 'zero');
  match(`${await scenario.sendIn('1', 'n3', 'CLIENT', 'INFO')}`, / db=1 /);
  deepEqual(await scenario.send('n1', 'KV.KEYSPACES'), [
    [0, 'default', 1],
    [1, 'siblings', 2],
    [2, '2', 0],
  ]);
  const reports = scenario.node().keyspaceChanges.report();
  const rules = reports.map(({ conflictRule, number }) => `${number} ${conflictRule}`);
  deepEqual(rules, ['0 latest', '1 siblings', '2 latest']);
  let info = '';
  for (const node of NODES) info += await scenario.send(node, 'INFO', 'keyspace');
  equal(info.match(/db0:keys=1,/g)?.length, 1);

  listener.pushes.length = 0;
  await scenario.send('n1', 'SET', 'c', 'new');
  await scenario.until(() => listener.pushes.length > 0);
  deepEqual(listener.pushes[0]?.slice(2), ['__keyevent@0__:set', 'c']);
  equal(await scenario.send('n1', 'MOVE', 'c', 1), 1);

  equal(await scenario.send('n3', 'SWAPDB', 2, 1), 'OK');
  for (const node of NODES) await scenario.restart(node);
  deepEqual(await scenario.sendIn('2', 'n1', 'MGET', 'a', 'c'), ['zero', 'new']);
  equal(await scenario.send('n2', 'TYPE', 'a'), 'hash');
  equal(await scenario.sendIn('1', 'n3', 'DBSIZE'), 0);
});

test('waiters, watchers, open transactions and caches follow the swap', async () => {
  const scenario = await KeyspaceScenario.start(3);
  const { world } = scenario;
  await scenario.sendIn('2', 'n1', 'RPUSH', 'filled', 'job');
  const served = (await scenario.connect('n2')).send('BLPOP', 'filled', 0);
  const waiting = (await scenario.connect('n3')).send('BLPOP', 'empty', 60);
  const watcher = await scenario.connect('n2', 'WATCH filled', 'MULTI', 'SET watched 1');
  const bystander = await scenario.connect('n2', 'SELECT 1', 'WATCH a', 'MULTI', 'SET a 1');
  const queuing = await scenario.connect('n3', 'MULTI', 'SELECT 2', 'SET queued 1');
  const cache = await scenario.connect('n3', 'HELLO 3', 'CLIENT TRACKING ON', 'GET cached');
  await world.runFor(1_500);
  await scenario.send(cache, 'GET', 'cached');
  cache.pushes.length = 0;
  equal(await scenario.send('n1', 'SWAPDB', 0, 2), 'OK');
  deepEqual(cache.pushes, [['invalidate', null]]);
  deepEqual(await world.settle(served), ['filled', 'job']);
  equal(await scenario.send(watcher, 'EXEC'), null);
  deepEqual(await scenario.send(bystander, 'EXEC'), ['OK']);
  deepEqual(await scenario.send(queuing, 'EXEC'), ['OK', 'OK']);
  equal(await scenario.sendIn('2', 'n1', 'GET', 'queued'), '1');
  await scenario.sendIn('2', 'n1', 'RPUSH', 'empty', 'other');
  await scenario.send('n1', 'RPUSH', 'empty', 'own');
  deepEqual(await world.settle(waiting), ['empty', 'own']);
});

test('rights stay with the database number, also on a leader that is late', async (t) => {
  const scenario = await KeyspaceScenario.start(3);
  const rules = ['on', 'nopass', '+@all', 'db=0', '~*', '(+@all db=2 ~*public*)'];
  equal(await scenario.send('n1', 'ACL', 'SETUSER', 'app', ...rules), 'OK');
  for (const database of ['0', '2']) await scenario.sendIn(database, 'n1', 'RPUSH', 'list', 1);
  const follower = NODES.find((name) => scenario.node(name).metrics().groupsLed === 0) as string;
  const client = await scenario.connect(follower, 'AUTH app x');
  match(JSON.stringify(await scenario.send(client, 'SWAPDB', 0, 1)), /NOPERM/);
  for (const name of NODES.filter((each) => each !== follower)) {
    const { keyspaces } = scenario.node(name);
    t.mock.getter(scenario.node(name), 'keyspaces', () => keyspaces);
  }
  equal(await scenario.send(follower, 'SWAPDB', 0, 2), 'OK');
  const script = ['EVAL', "return redis.pcall('SET', '{a}secret', 1)", 1, '{a}public'];
  equal(await scenario.send(client, ...script), 'OK');
  equal(await scenario.send(client, 'SET', 'secret', 1), 'OK');
  const sort = ['SORT', '{a}public-list', 'GET', '{a}*'];
  deepEqual(await scenario.send(client, ...sort), []);
  equal(await scenario.send(client, 'SELECT', 2), 'OK');
  match(JSON.stringify(await scenario.send(client, ...script)), /can't access|NOPERM/);
  match(JSON.stringify(await scenario.send(client, 'GET', 'secret')), /NOPERM/);
  match(JSON.stringify(await scenario.send(client, ...sort)), /insufficient ACL permissions/);
  equal(await scenario.sendIn('2', follower, 'DBSIZE'), 1);
});

test('a swapped database can be defined, altered and dropped', async () => {
  const scenario = await KeyspaceScenario.start(3);
  await scenario.send('n1', 'SET', 'a', 'zero');
  await scenario.sendIn('2', 'n1', 'SET', 'a', 'two');
  equal(await scenario.send('n1', 'SWAPDB', 0, 2), 'OK');
  await rejects(scenario.drop('default'), /database 0 exists in every cluster/);
  await scenario.alter('default', { n: 2 }, true);
  await scenario.untilAtRest();
  deepEqual(
    scenario.node().keyspaces.map(({ n }) => n),
    [2, 2, 2],
  );
  await scenario.create('carts', { number: 2 });
  await scenario.alter('carts', { ttl: '1h' });
  equal(await scenario.sendIn('carts', 'n2', 'GET', 'a'), 'zero');
  match(JSON.stringify(await scenario.send('n1', 'SWAPDB', 0, 2)), /differ in their ttl.*alter/);
  await scenario.drop('carts');
  await scenario.untilAtRest();
  equal(await scenario.sendIn('2', 'n2', 'DBSIZE'), 0);
  equal(await scenario.send('n2', 'GET', 'a'), 'two');

  await scenario.create('carts', { number: 2, 'conflict-rule': 'siblings' });
  match(JSON.stringify(await scenario.send('n1', 'SWAPDB', 0, 2)), /differ in their conflict rule/);
  await scenario.kill('n3');
  match(JSON.stringify(await scenario.send('n1', 'SWAPDB', 0, 1)), /n3.*Nothing was swapped/);
});

test('concurrent swaps all take effect', async () => {
  const scenario = await KeyspaceScenario.start(3);
  await scenario.send('n1', 'SET', 'a', 'zero');
  const swaps = [...NODES, 'n1', 'n2'].map((node) =>
    scenario.cluster.connect(node).send('SWAPDB', 0, 2),
  );
  deepEqual(await scenario.world.settle(Promise.all(swaps)), Array(5).fill('OK'));
  equal(await scenario.sendIn('2', 'n3', 'GET', 'a'), 'zero');
});

test('a request without a session delays the swap, and a later request waits for it', async () => {
  const scenario = await KeyspaceScenario.start(3);
  const { cluster, world } = scenario;
  const { databases } = cluster.server('n2')!.info;
  const storedNumber = () => scenario.node('n2').keyspaces[0]?.number;
  const earlier = databases.run('default', () => world.sleep(1_000).then(storedNumber));
  const swap = cluster.connect('n1').send('SWAPDB', 0, 2);
  await scenario.until(() => databases.isClosing);
  const later = databases.run('default', storedNumber);
  deepEqual(await world.settle(Promise.all([earlier, swap, later])), [0, 'OK', 2]);
});

test('DEBUG waits for a swap, like the commands that name their keys', async () => {
  const scenario = await KeyspaceScenario.start(3);
  const { cluster, world } = scenario;
  const { databases } = cluster.server('n2')!.info;
  const commands = [
    ['DEBUG', 'DIGEST'],
    ['DEBUG', 'DIGEST-VALUE', 'a'],
    ['DEBUG', 'OBJECT', 'a'],
  ];
  const sendAll = () => Promise.all(commands.map((words) => cluster.connect('n2').send(...words)));
  await scenario.sendIn('2', 'n1', 'SET', 'a', 'two');
  void databases.run('default', () => world.sleep(1_000));
  const swap = cluster.connect('n1').send('SWAPDB', 0, 2);
  await scenario.until(() => databases.isClosing);
  const [during] = await world.settle(Promise.all([sendAll(), swap]));
  match(`${during[2]}`, /serializedlength:3 /);
  deepEqual(during, await world.settle(sendAll()));
});

test('a replica that learns of the swap late discards no sibling', async (t) => {
  const scenario = await KeyspaceScenario.start(3);
  const { world } = scenario;
  const late = scenario.node('n3');
  const { adopt } = TopologyLearner.prototype;
  let closedLearner: TopologyLearner | undefined;
  function adoptUntilClosed(this: TopologyLearner, encoded: Buffer): void {
    if (this === closedLearner) return;
    adopt.call(this, encoded);
    if (late.topology.closing !== undefined) closedLearner ??= this;
  }
  const holding = t.mock.method(TopologyLearner.prototype, 'adopt', adoptUntilClosed);
  equal(await scenario.send('n1', 'SWAPDB', 0, 1), 'OK');
  const puts = [];
  for (const node of ['n1', 'n2']) {
    const client = await scenario.connect(node, 'SELECT 1');
    puts.push(() => client.send('KV.PUT', 'cart', node));
  }
  await world.settle(Promise.all(puts.map((put) => put())));
  await world.runFor(100);
  holding.mock.restore();
  await scenario.until(() => late.topology.closing === undefined);
  const reply = JSON.stringify(await scenario.sendIn('1', 'n3', 'KV.GET', 'cart', 'R', 3));
  for (const value of [/"n1"/, /"n2"/]) match(reply, value);
});

test('a command delays the swap even if its connection has been killed', async (t) => {
  const scenario = await KeyspaceScenario.start(3);
  const { cluster, world } = scenario;
  const node = scenario.node('n2');
  const flush = node.flush.bind(node);
  t.mock.method(node, 'flush', (...args: Parameters<typeof flush>) => {
    return world.sleep(1_000).then(() => flush(...args));
  });
  const client = cluster.connect('n2');
  const id = (await scenario.send(client, 'CLIENT', 'ID')) as number;
  void client.send('FLUSHDB');
  await world.runFor(100);
  equal(await scenario.send('n2', 'CLIENT', 'KILL', 'ID', id), 1);
  equal(await scenario.send('n1', 'SWAPDB', 0, 2), 'OK');
  await scenario.sendIn('2', 'n1', 'SET', 'a', 'two');
  await world.runFor(2_000);
  equal(await scenario.sendIn('2', 'n1', 'GET', 'a'), 'two');
});

test('the number of databases and the checks of the configuration outlast swaps', async () => {
  const scenario = await KeyspaceScenario.start(3);
  equal(await scenario.send('n1', 'SWAPDB', 0, 2), 'OK');
  deepEqual(await scenario.send('n1', 'CONFIG', 'GET', 'databases'), ['databases', '3']);
  equal(await scenario.send('n1', 'SWAPDB', 0, 1), 'OK');
  const { configured, definitions } = scenario.node().topology;
  // A digest without any fingerprint is not compared.
  equal(new KeyspaceFingerprints(configured, definitions).stamps.length, 1);
  const edited = parseKeyspaces([{ number: 0, name: 'default', n: 2 }], { path: '', at: () => '' });
  deepEqual(
    applyRecords(edited, definitions).map(({ n }) => n),
    Array(16).fill(3),
  );
});
