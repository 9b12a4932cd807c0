// The virtual machine of a lease's holder is paused, so that both its clocks stand still.

import { deepEqual, equal, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { RedisClient, Value } from '../../../../cluster/redis-client.ts';
import { LeaseScenario } from '../../../../scenarios/test-lease-scenario.ts';

/** Sends the commands to the paused n1, lets it resume, and returns the replies. */
async function resumeWith(s: LeaseScenario, client: RedisClient, ...commands: string[]) {
  const replies = commands.map((command) => client.send(...command.split(' ')));
  await s.world.runFor(5);
  s.world.node('n1').resume();
  return await s.world.settle(Promise.all(replies));
}

/** Returns a cluster in which n2 leads, and n1 answers alone but has no read in flight. */
async function beginWithHolder(): Promise<{ s: LeaseScenario; reader: RedisClient }> {
  const s = await LeaseScenario.start();
  equal(await s.run('n2', 'HSET hash field old'), 1);
  equal(await s.run('n2', 'SET k old'), 'OK');
  const reader = await s.connect('n1', 'PING');
  const stopReading = s.keepReading('n1');
  await s.untilHeld('n1');
  stopReading();
  deepEqual(await s.read('n1', 'GET k'), { reply: 'old', isLocal: true });
  deepEqual(await s.read('n1', 'HGET hash field'), { reply: 'old', isLocal: true });
  return { s, reader };
}

const READS: readonly (readonly [write: string, read: string, reply: Value])[] = [
  ['SET k new', 'GET k', 'new'],
  ['SET k new', 'MGET k {k}absent', ['new', null]],
  ['DEL k', 'EXISTS k', 0],
  ['HSET hash field new', 'HGET hash field', 'new'],
];

for (const [write, read, reply] of READS) {
  test(`${read} sees a write that was acknowledged during the pause`, async () => {
    const { s, reader } = await beginWithHolder();
    s.world.node('n1').pauseVm();
    await s.run('n2', write);
    deepEqual(await resumeWith(s, reader, read), [reply]);
  });
}

test('a read sees the write if the poll has reported its socket before the pause', async () => {
  const { s, reader } = await beginWithHolder();
  s.world.node('n1').pauseVm();
  void reader.send('GET', 'k');
  await s.run('n2', 'SET k new');
  deepEqual(await resumeWith(s, reader, 'GET k', 'GET k'), ['new', 'new']);
});

test('a revocation does not wait behind the backlog of the data connections', async () => {
  const { s, reader } = await beginWithHolder();
  s.world.node('n1').pauseVm();
  for (const grantor of ['n2', 'n3']) s.world.network.loseLargeFrames(grantor, 'n1');
  const large = 'x'.repeat(10_000);
  void s.cluster.connect('n3').send('SET', 'large', large);
  await s.run('n2', `SET k ${large}`);
  // The blocked frames leave with the next retransmission, which follows the resumption.
  s.world.network.healAll();
  deepEqual(await resumeWith(s, reader, 'STRLEN k'), [large.length]);
});

test('a lease ends if its grantors restart during the pause', async () => {
  const { s, reader } = await beginWithHolder();
  s.world.node('n1').pauseVm();
  for (const grantor of ['n2', 'n3']) s.cluster.crash(grantor);
  await s.world.settle(Promise.all(['n2', 'n3'].map((name) => s.cluster.start(name))));
  await s.world.runFor(3_000);
  equal(await s.run('n2', 'SET k new'), 'OK');
  deepEqual(await resumeWith(s, reader, 'GET k'), ['new']);
});

test('a grantor that was paused too lets its revocation arrive before it writes', async () => {
  const { s, reader } = await beginWithHolder();
  s.world.node('n1').pauseVm();
  for (const grantor of ['n2', 'n3']) s.world.node(grantor).pause();
  await s.world.runFor(300);
  for (const grantor of ['n2', 'n3']) {
    s.delay(grantor, 'n1', 20);
    s.world.node(grantor).resume();
  }
  equal(await s.run('n2', 'SET k new'), 'OK');
  deepEqual(await resumeWith(s, reader, 'GET k'), ['new']);
});

test('a connection checks the lease again for each command that arrives', async () => {
  const { s, reader } = await beginWithHolder();
  equal(await s.send(reader, 'GET', 'k'), 'old');
  s.world.network.isolate('n1');
  equal(await s.run('n2', 'SET k new'), 'OK');
  notEqual(await s.send(reader, 'GET', 'k'), 'old');
});

test('a key that has expired during the pause stays expired', async () => {
  const { s, reader } = await beginWithHolder();
  equal(await s.run('n2', 'SET k old PX 500'), 'OK');
  s.world.node('n1').pauseVm();
  await s.world.runFor(1_000);
  equal(await s.run('n2', 'GET k'), null);
  deepEqual(await resumeWith(s, reader, 'GET k'), [null]);
});

test('a paused leader returns no value that its successor has replaced', async () => {
  const s = await LeaseScenario.held('n1');
  const reader = await s.connect('n1', 'PING');
  s.world.node('n1').pauseVm();
  await s.world.runFor(5_000);
  equal(await s.run('n2', 'INCR k'), 2);
  const [unchanged, value] = await resumeWith(s, reader, 'SETNX k 7', 'GETEX k');
  deepEqual([unchanged, value], [0, '2']);
});

for (const pauseMs of [100, 10_000]) {
  test(`a publisher reaches a client that subscribes ${pauseMs} ms into its pause`, async () => {
    const s = await LeaseScenario.start();
    await s.world.runFor(3_000);
    const publisher = await s.connect('n1', 'PUBLISH news first');
    await s.world.runFor(10);
    s.world.node('n1').pauseVm();
    await s.world.runFor(pauseMs);
    const subscriber = await s.connect('n2', 'SUBSCRIBE news');
    await resumeWith(s, publisher, 'PUBLISH news second');
    await s.world.runFor(3_000);
    equal(subscriber.pushes.length, 1);
  });
}

test('a subscription waits for the revocation of a lease that has expired in a pause', async () => {
  const s = await LeaseScenario.start();
  await s.world.runFor(3_000);
  const publisher = await s.connect('n1', 'PUBLISH news first');
  await s.world.runFor(50);
  s.world.node('n1').pauseVm();
  await s.world.runFor(2_500);
  s.world.node('n1').resume();
  await s.world.runFor(100);
  s.world.network.setLink('n2', 'n1', { delayMsMin: 10 });
  const subscriber = await s.connect('n2', 'SUBSCRIBE news');
  equal(await s.send(publisher, 'PUBLISH', 'news', 'second'), 1);
  await s.world.runFor(100);
  equal(subscriber.pushes.length, 1);
});

test('a write after the pause invalidates a key that a client has cached meanwhile', async () => {
  const s = await LeaseScenario.start();
  await s.world.runFor(3_000);
  const writer = await s.connect('n1', 'SET k old', 'PUBLISH news first');
  await s.world.runFor(10);
  s.world.node('n1').pauseVm();
  const cache = await s.connect('n2', 'HELLO 3', 'CLIENT TRACKING ON', 'GET k');
  deepEqual(await resumeWith(s, writer, 'SET k new'), ['OK']);
  await s.world.runFor(3_000);
  ok(cache.pushes.length > 0);
});
