// Nothing that referred to a dropped keyspace or a deleted user gives access to its successor.

import { deepEqual, doesNotThrow, equal, match, ok, rejects, throws } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import { withUsers } from '../../../../src/cluster/topology/steps.ts';
import { decodeTopology, encodeTopology } from '../../../../src/cluster/topology/topology-codec.ts';
import { findKeyspace, type Keyspace } from '../../../../src/dynamo/protocol/keyspace.ts';
import { parseUserRules } from '../../../../src/parts/access/user-rules.ts';
import type { RedisClient } from '../../../cluster/redis-client.ts';
import { KeyspaceScenario } from '../../../scenarios/test-keyspace-scenario.ts';
import { FeedConsumer } from '../../../workloads/feed-consumer.ts';

const scenario = await KeyspaceScenario.start(3);
const { cluster, world } = scenario;

async function run(to: RedisClient | string, command: string): Promise<string> {
  return JSON.stringify(await scenario.send(to, ...command.split(' ')));
}

function serverOf(name: string) {
  const server = cluster.server(name);
  ok(server !== undefined);
  return server.info;
}

async function cutOff(name: string): Promise<void> {
  world.network.isolate(name);
  await scenario.until(() => !cluster.wouldSendTo('n1', name) && !cluster.wouldSendTo('n2', name));
}

async function untilAllKnow(): Promise<void> {
  const { epoch } = scenario.node().topology;
  await scenario.until(() => cluster.running().every(({ topology }) => topology.epoch >= epoch));
}

for (const number of [2, 16]) {
  test(`no connection or consumer of keyspace ${number} reaches its successor`, async () => {
    await scenario.create('acme', { number });
    await untilAllKnow();
    await scenario.sendIn('acme', 'n1', 'SET', 'k', 'of acme');
    const selected = await scenario.connect('n2', 'SELECT acme');
    const cut = await scenario.connect('n3', `SELECT ${number}`);
    const queued = await scenario.connect('n2', 'SELECT acme', 'MULTI', 'DEL k');
    const crossing = await scenario.connect('n2', 'MULTI', 'SELECT acme', 'DEL k', 'SELECT 0');
    const watching = await scenario.connect('n2', 'SELECT acme', 'WATCH unused', 'SELECT 0');
    const caching = await scenario.connect('n2', 'HELLO 3', 'SELECT acme', 'CLIENT TRACKING on');
    await run(caching, 'GET k');
    const subscriber = await scenario.connect('n2', `PSUBSCRIBE __keyspace@${number}__:*`);
    const bystander = await scenario.connect('n2', 'PSUBSCRIBE __keyspace@0__:* news');
    const consumer = new FeedConsumer(cluster, { database: number });
    await world.settle(consumer.catchUp('n1'));

    await cutOff('n3');
    await scenario.drop('acme');
    world.network.rejoin('n3');
    await untilAllKnow();
    await scenario.untilAtRest();
    await scenario.create('globex', { number });
    await untilAllKnow();
    deepEqual(caching.pushes, [['invalidate', null]]);
    equal(await scenario.sendIn('globex', 'n1', 'SET', 'k', 'of globex'), 'OK');

    for (const client of [selected, cut]) {
      for (const command of ['GET k', 'SET k v', 'DEL k', 'FLUSHDB', 'SCAN 0', 'BLPOP k 1']) {
        match(await run(client, command), /has been dropped/, command);
      }
    }
    for (const client of [queued, crossing]) {
      match(await run(client, 'EXEC'), /EXECABORT.*has been dropped/);
    }
    for (const command of ['SELECT globex', 'MULTI', 'DEL k']) await run(watching, command);
    equal(await run(watching, 'EXEC'), 'null');
    deepEqual([subscriber.isClosed, bystander.isClosed], [true, false]);
    await rejects(world.settle(consumer.readPage('n1')), { code: 'CURSOR_EXPIRED' });

    equal(await run(selected, 'SELECT globex'), '"OK"');
    equal(await run(selected, 'GET k'), '"of globex"');
    await scenario.drop('globex');
    await scenario.untilAtRest();
  });
}

test('a command that outlasts its keyspace ends with its connection', async () => {
  await scenario.create('acme', { number: 2 });
  await untilAllKnow();
  const [idle, writer] = [await scenario.connect('n2'), await scenario.connect('n2')];
  for (const client of [idle, writer]) await run(client, 'SELECT acme');
  await run('n2', 'CLIENT PAUSE 60000 WRITE');
  void writer.send('SET', 'k', 'late');
  await world.runFor(100);
  await scenario.drop('acme');
  await scenario.untilAtRest();
  await world.runFor(100);
  deepEqual([idle.isClosed, writer.isClosed], [false, true]);
  await run('n2', 'CLIENT UNPAUSE');
});

test('a name that a starting node has resolved is checked against the cluster', async () => {
  await scenario.create('globex', { number: 2 });
  await untilAllKnow();
  const server = serverOf('n2');
  const clients: RedisClient[] = [];
  for (const name of ['acme', 'globex']) {
    const client = await scenario.connect('n2', 'SELECT 2');
    const session = server.findSession(Number(await run(client, 'CLIENT ID')));
    ok(session !== undefined);
    const configured = { ...findKeyspace(scenario.node().keyspaces, '2'), name };
    server.databases.verifyLater(session, configured);
    clients.push(client);
  }
  await scenario.alter('globex', { ttl: '1h' });
  await untilAllKnow();
  match(await run(clients[0] as RedisClient, 'GET k'), /acme.* has been dropped or renamed/);
  equal(await run(clients[1] as RedisClient, 'GET k'), 'null');
});

test('a keyspace is not dropped while a rule names it', async () => {
  await scenario.create('shop', { number: 20 });
  const { access } = serverOf('n1');
  const check = () => access.refuseDrop({ name: 'shop', number: 20 });
  for (const rule of ['db=0,20', '(db=20)', '+select|20', '+select|shop', '&__keyevent@20__:*']) {
    equal(await run('n2', `ACL SETUSER ann reset ${rule}`), '"OK"');
    await untilAllKnow();
    const dropping = scenario.node().keyspaceChanges.drop('shop', check);
    await rejects(world.settle(dropping), /name the keyspace "shop".*: ann \(/, rule);
  }
  await run('n1', 'ACL SETUSER ann reset db=2,200 +select|200 &__keyevent@200__:* &__key*');
  doesNotThrow(check);

  // A line of the file could bring back a user that only a command has deleted.
  access.adopt([parseUserRules('bob', 'db=20')]);
  equal(await run('n1', 'ACL DELUSER bob'), '1');
  throws(check, /bob \(db=20 in the acl-file\)/);
  access.adopt([parseUserRules('default', 'on nopass ~* &* +@all')]);
  doesNotThrow(check);
});

test('a number that was used before is not given to the users that name it', async () => {
  const { access } = serverOf('n1');
  const create = (name: string, number: number) => {
    const checkReuse = (database: number) => access.refuseReuse({ name, number: database });
    const define = (stored: KeyspaceNumber, first: Keyspace) => ({
      ...first,
      name,
      number: stored,
    });
    return world.settle(
      scenario.node().keyspaceChanges.create({ name, number, define, checkReuse }),
    );
  };
  await run('n1', 'ACL SETUSER ann reset db=3,21');
  for (const number of [3, 21]) {
    await create('former', number);
    // Release 0.7.0 has dropped keyspaces without a look at the users.
    await scenario.drop('former');
    await scenario.untilAtRest();
    await rejects(create('next', number), /used before.*"next": ann \(db=3,21\)/);
  }
  await run('n1', 'ACL SETUSER ann reset');
  equal((await create('next', 21)).outcome?.kind, 'decided');
});

test('a topology of release 0.7.0 records no deletion, which its nodes would drop', () => {
  const { topology } = scenario.node();
  const usersIn = (release: number) => {
    const next = withUsers({ ...topology, release }, () => [{ name: 'ann' }]);
    return decodeTopology(encodeTopology(next)).users;
  };
  deepEqual(usersIn(7), [{ name: 'ann' }]);
  deepEqual(usersIn(8), [{ name: 'ann', deletedIn: topology.epoch + 1 }]);
});

test('a node that has missed the deletion of a user ends its logins', async () => {
  for (const name of ['eve', 'kim']) await run('n1', `ACL SETUSER ${name} on nopass ~a &* +@all`);
  await untilAllKnow();
  const former = await scenario.connect('n3', 'AUTH eve any');
  const subscriber = await scenario.connect('n3', 'AUTH eve any', 'SUBSCRIBE news');
  const changed = await scenario.connect('n3', 'AUTH kim any');
  for (const user of ['eve', 'kim']) {
    await world.settle(new FeedConsumer(cluster, { name: `of ${user}`, user }).catchUp('n1'));
  }
  await cutOff('n3');
  equal(await run('n1', 'ACL DELUSER eve'), '1');
  for (const name of ['eve', 'kim']) await run('n1', `ACL SETUSER ${name} on nopass ~b &* +@all`);
  world.network.rejoin('n3');
  await untilAllKnow();
  await scenario.until(() => cluster.wouldSendTo('n3', 'n1'));
  match(await run(former, 'GET b'), /NOAUTH/);
  ok(subscriber.isClosed);
  equal(await run(changed, 'GET b'), 'null');
  const consumers = scenario.node().feed.consumers.list();
  deepEqual(
    consumers.map(({ name }) => name),
    ['of kim'],
  );

  const successor = await scenario.connect('n3', 'AUTH eve any');
  await run('n1', 'ACL SETUSER eve ~c');
  await untilAllKnow();
  equal(await run(successor, 'GET c'), 'null');
});

test('a node that has missed the removal of a user from the ACL file ends its logins', async () => {
  const users = ['default', 'joe'].map((name) => parseUserRules(name, 'on nopass ~* &* +@all'));
  for (const name of cluster.names) serverOf(name).access.adopt(users);
  const former = await scenario.connect('n3', 'AUTH joe any');
  await cutOff('n3');
  // The file of a simulated node is empty.
  await world.settle(serverOf('n1').access.reload());
  await run('n1', 'ACL SETUSER joe on nopass ~b +@all');
  world.network.rejoin('n3');
  await untilAllKnow();
  match(await run(former, 'GET b'), /NOAUTH/);
});
