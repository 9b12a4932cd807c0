// Tests the creation, alteration and drop of keyspaces in a running cluster.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Change } from '../../../../../../src/dynamo/protocol/request.ts';
import type { RedisClient, Value } from '../../../../../cluster/redis-client.ts';
import { KeyspaceScenario } from '../../../../../scenarios/test-keyspace-scenario.ts';

test('a keyspace is created and dropped while a node is down, and never returns', async () => {
  const scenario = await KeyspaceScenario.start(3);
  await scenario.kill('n3');
  const { keyspace } = await scenario.create('locks', { consistency: 'linearizable' });
  equal(keyspace.number, 16);
  equal(await scenario.sendIn('16', 'n2', 'SET', 'a', 'old', 'NX'), 'OK');
  await scenario.revive('n3');
  equal(await scenario.sendIn('locks', 'n3', 'GET', 'a'), 'old');
  equal(await scenario.sendIn('locks', 'n3', 'RPUSH', 'list', 'old'), 1);
  await scenario.until(() => scenario.copiesOf(16).every((keys) => keys === 2));
  await scenario.kill('n3');

  const selected = await scenario.connect('n2', 'SELECT locks');
  const blocked = await scenario.connect('n2', 'SELECT locks');
  const popping = blocked.send('BLPOP', 'jobs', '20');
  await scenario.world.runFor(500);
  await scenario.drop('locks');
  match(JSON.stringify(await scenario.world.settle(popping)), /keyspace 16 has been dropped/);
  for (const words of [['GET', 'a'], ['SET', 'a', 'late'], ['INCR', 'n'], ['DBSIZE']]) {
    match(JSON.stringify(await scenario.send(selected, ...words)), /keyspace 16 has been dropped/);
  }
  await scenario.until(() => scenario.copiesOf(16).every((keys) => keys === 0));
  await rejects(scenario.create('other', { number: 16 }), /not free until all nodes are up/);
  equal((await scenario.create('locks')).keyspace.number, 17);
  equal(await scenario.sendIn('locks', 'n1', 'GET', 'a'), null);

  await scenario.revive('n3');
  await scenario.untilAtRest();
  deepEqual(scenario.copiesOf(16), [0, 0, 0]);
  await scenario.create('other', { number: 16 });
  equal(await scenario.sendIn('other', 'n3', 'EXISTS', 'a', 'list'), 0);
  equal(await scenario.sendIn('other', 'n3', 'RPUSH', 'list', 'new'), 1);
});

test('changes that would break a guarantee are refused, and the others apply at once', async () => {
  const scenario = await KeyspaceScenario.start(3);
  await scenario.create('carts', { number: 2, 'conflict-rule': 'siblings' });
  await scenario.sendIn('2', 'n1', 'SET', 'a', '1');
  await rejects(scenario.create('carts'), { code: 'KEYSPACE_EXISTS' });
  await rejects(scenario.alter('carts', { consistency: 'linearizable' }), /cannot become linear/);
  await rejects(scenario.alter('carts', { 'conflict-rule': 'latest' }), /would discard/);
  await rejects(scenario.alter('carts', { n: 5 }), /need 5 hosts, and the cluster has 3/);
  await rejects(scenario.alter('carts', { n: { mars: 3 } }), { code: 'PLACEMENT_IMPOSSIBLE' });
  await rejects(scenario.alter('carts', { n: 1 }), { code: 'CONFIRMATION_REQUIRED' });
  await rejects(scenario.drop('default'), /cannot be dropped/);

  await scenario.alter('carts', { name: 'baskets', ttl: '1h', merge: 'max', maxmemory: '1kb' });
  await scenario.sendIn('baskets', 'n2', 'SET', 'b', '2'.repeat(2_000));
  equal(await scenario.sendIn('baskets', 'n2', 'TTL', 'b'), 3_600);
  await scenario.until(() =>
    scenario.node('n2').limits.isFull(scenario.node().keyspaces[2]!.number),
  );
  match(JSON.stringify(await scenario.sendIn('baskets', 'n2', 'SET', 'c', '3')), /OOM/);

  await scenario.drop('baskets');
  await scenario.untilAtRest();
  equal(await scenario.sendIn('2', 'n3', 'MSET', 'c', '3'), 'OK');
  equal(await scenario.sendIn('2', 'n3', 'DBSIZE'), 1);
});

test('a repeated creation succeeds on any node, and changes nothing', async () => {
  const scenario = await KeyspaceScenario.start(3);
  const options = { consistency: 'linearizable', ttl: '1h' } as const;
  const [first, concurrent] = await scenario.world.settle(
    Promise.all(['n1', 'n2'].map((node) => scenario.requestCreate(node, 'locks', options))),
  );
  deepEqual([first?.outcome?.kind, concurrent?.outcome?.kind], ['decided', 'decided']);
  await scenario.sendIn('locks', 'n1', 'SET', 'a', '1');
  for (const number of [undefined, 16]) {
    const { before, keyspace } = await scenario.create('locks', { ...options, number });
    deepEqual([before?.number, keyspace.number], [16, 16]);
  }
  for (const other of [{ ttl: '2h' }, { number: 17 }]) {
    await rejects(scenario.create('locks', { ...options, ...other }), { code: 'KEYSPACE_EXISTS' });
  }
  equal(scenario.node().keyspaceChanges.definitions.at(-1)?.number, 16);
  equal(await scenario.sendIn('locks', 'n3', 'GET', 'a'), '1');
});

test('writes that race with a change of an empty keyspace are kept and reported', async (t) => {
  const scenario = await KeyspaceScenario.start(3);
  const { cluster, world } = scenario;
  for (const [name, before, after] of [
    ['stronger', {}, { consistency: 'linearizable' }],
    ['weaker', { consistency: 'linearizable' }, { consistency: 'eventual' }],
    ['narrower', { 'conflict-rule': 'siblings' }, { 'conflict-rule': 'latest' }],
  ] as const) {
    await scenario.create(name, before);
    const clients: RedisClient[] = [];
    for (const node of cluster.names) clients.push(await scenario.connect(node, `SELECT ${name}`));
    const expected = new Map<string, readonly [read: string[], value: Value]>();
    const write = async (client: RedisClient, id: string) => {
      for (const [command, read, value] of [
        [`SET s${id} old`, `GET s${id}`, 'old'],
        [`INCR n${id}`, `GET n${id}`, '1'],
        [`RPUSH l${id} old`, `LINDEX l${id} 0`, 'old'],
      ] as const) {
        const reply = await client.send(...command.split(' '));
        if (reply === 'OK' || reply === 1) expected.set(command, [read.split(' '), value]);
      }
    };
    let isChanging = true;
    let writing: Promise<unknown> = Promise.resolve();
    // The writes begin after the count has found no key, and last until the change has ended.
    const countThenWrite = async () => {
      await Promise.all(clients.map((client, index) => write(client, `${index}`)));
      writing = Promise.all(
        clients.map(async (client, index) => {
          for (let round = 0; isChanging; round++) await write(client, `${index}-${round}`);
        }),
      );
      return 0;
    };
    t.mock.method(scenario.node(), 'countKeys', countThenWrite, { times: 1 });
    const { plan } = await scenario.alter(name, after);
    isChanging = false;
    await world.settle(writing);
    match(plan.warnings.join(), /keys that were written during the change \(\d+\)/);
    ok(expected.size > 9, name);
    for (const [command, [read, value]] of expected) {
      const [writer, reader] = world.random.shuffle(clients) as [RedisClient, RedisClient];
      equal(await scenario.send(reader, ...read), value, `${name}: ${command}`);
      const key = read[1] as string;
      const change = read[0] === 'GET' ? ['SET', key, 'new'] : ['LSET', key, '0', 'new'];
      equal(await scenario.send(writer, ...change), 'OK');
      equal(await scenario.send(reader, ...read), 'new', `${name}: after ${command}`);
    }
  }
});

test('a write that the check for keys has missed never replaces a linearizable write', async () => {
  const scenario = await KeyspaceScenario.start(3);
  const { cluster, world } = scenario;
  const { number: keyspace } = (await scenario.create('locks')).keyspace;
  await scenario.until(() => scenario.node('n3').keyspaces.some(({ name }) => name === 'locks'));
  await world.runFor(1_000);
  world.network.isolate('n3');
  await scenario.until(() => !cluster.wouldSendTo('n1', 'n3') && !cluster.wouldSendTo('n3', 'n1'));
  await scenario.alter('locks', { consistency: 'linearizable' });
  const value = Buffer.from('7');
  const changes: Record<string, Change> = {
    text: { kind: 'put', value, expiresAt: 0 },
    counter: { kind: 'edit', name: 'add', words: [value] },
    unused: { kind: 'put', value, expiresAt: 0 },
  };
  for (const [name, change] of Object.entries(changes)) {
    const writing = scenario.node('n3').write({ keyspace, key: Buffer.from(name), change, w: 1 });
    equal((await world.settle(writing)).kind, 'ok');
  }
  equal(await scenario.sendIn('locks', 'n1', 'SET', 'text', 'owner', 'NX'), 'OK');
  equal(await scenario.sendIn('locks', 'n1', 'SET', 'counter', '100', 'NX'), 'OK');
  world.network.rejoin('n3');
  await scenario.until(() => scenario.copiesOf(keyspace).every((keys) => keys === 3));
  await world.runFor(1_000);
  for (const name of cluster.names) {
    const values: Value[] = [];
    for (const key of Object.keys(changes))
      values.push(await scenario.sendIn('locks', name, 'GET', key));
    deepEqual(values, ['owner', '100', '7']);
  }
});

test('a power cut that loses the end of a drop does not erase the writes after it', async () => {
  const scenario = await KeyspaceScenario.start(3);
  const { cluster, world } = scenario;
  await scenario.create('carts', { number: 2 });
  await scenario.drop('carts');
  const { epoch } = cluster.topology;
  await scenario.until(() =>
    cluster.names.every((name) => {
      return world.node(name).directory.bytesOf('identity')?.includes(`"epoch":${epoch},`);
    }),
  );
  for (const name of cluster.names) world.node(name).directory.failNextSync('identity.new');
  await scenario.untilAtRest();
  equal(await scenario.sendIn('2', 'n1', 'SET', 'a', 'new'), 'OK');
  for (const name of cluster.names) cluster.crash(name);
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  equal(scenario.node().keyspaceChanges.reportDropped().length, 1);
  await scenario.untilAtRest();
  equal(await scenario.sendIn('2', 'n2', 'GET', 'a'), 'new');
});
