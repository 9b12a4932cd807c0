// Tests that messages go only to nodes with subscribers, and that no subscriber misses a message
// that is published after its confirmation.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { LEASE_MS } from '../../../../../src/redis/services/pubsub/subscription-leases.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';

const SCRIPT = "redis.call('INCR', KEYS[1]) return redis.call('PUBLISH', ARGV[1], 'text')";

/** Returns a cluster in which n1 has just acquired leases on the other nodes. */
async function beginWithLeases(): Promise<RedisScenario> {
  const s = await RedisScenario.begin({ server: { notifyKeyspaceEvents: 'E$' } });
  await s.world.runFor(2 * LEASE_MS);
  equal(await publish(s), 0);
  return s;
}

function publish(s: RedisScenario, node = 'n1') {
  return s.send(node, 'PUBLISH', 'news', 'text');
}

/** Runs a command on n1, and returns the nodes that get a frame with the name of the channel. */
async function findRecipients(s: RedisScenario, channel: string, command: string) {
  const recipients: string[] = [];
  const { onFrame } = s.world.network;
  s.world.network.onFrame = (from, to, frame) => {
    onFrame?.(from, to, frame);
    if (frame.includes(channel)) recipients.push(to);
  };
  await s.send('n1', ...command.split(' '));
  await s.world.runFor(10);
  s.world.network.onFrame = onFrame;
  return recipients.sort();
}

test('messages and events go only to the nodes with a matching subscription', async () => {
  const s = await RedisScenario.begin({ server: { notifyKeyspaceEvents: 'E$' } });
  await s.connect('n2', 'SUBSCRIBE news');
  const listener = await s.connect('n3', 'PSUBSCRIBE __keyevent*', 'SSUBSCRIBE news');
  await publish(s);
  for (let round = 0; round < 20; round++) {
    deepEqual(await findRecipients(s, 'news', 'PUBLISH news text'), ['n2']);
    deepEqual(await findRecipients(s, 'news', 'SPUBLISH news text'), ['n3']);
    deepEqual(await findRecipients(s, 'other', 'PUBLISH other text'), []);
    deepEqual(await findRecipients(s, '__keyevent@0__:set', 'SET key value'), ['n3']);
    await s.world.runFor(LEASE_MS / 10);
  }
  equal(listener.pushes.length, 40);
});

test('SUBSCRIBE waits until a distant publisher has given up its lease', async () => {
  const s = await beginWithLeases();
  s.world.network.setLink('n2', 'n1', { delayMsMin: 50 });
  await s.connect('n2', 'SUBSCRIBE news');
  equal(await publish(s), 1);
});

test('SUBSCRIBE outwaits the lease of a publisher that it cannot reach', async () => {
  const s = await beginWithLeases();
  s.world.node('n1').pause();
  s.world.network.cut('n2', 'n1');
  const subscriber = await s.connect('n2', 'SUBSCRIBE news');
  s.world.node('n1').resume();
  await publish(s);
  equal(subscriber.pushes.length, 1);
});

test('SUBSCRIBE outwaits the lease of a publisher whose clock NTP slows down', async () => {
  const s = await RedisScenario.begin();
  await s.world.runFor(2 * LEASE_MS);
  s.world.node('n1').quartz.slew(-1_000);
  s.world.node('n2').quartz.slew(1_000);
  equal(await publish(s), 0);
  await s.world.runFor(10);
  s.world.network.cut('n2', 'n1');
  await s.world.runFor(LEASE_MS - 100);
  const subscriber = await s.connect('n2', 'SUBSCRIBE news');
  await publish(s);
  equal(subscriber.pushes.length, 1);
});

test('a restarted node revokes the leases of its previous run', async () => {
  const s = await beginWithLeases();
  const expiryMs = s.world.nowMs + LEASE_MS;
  s.cluster.crash('n2');
  await s.world.settle(s.cluster.start('n2'));
  await s.world.runUntil(() => s.cluster.wouldSendTo('n1', 'n2'));
  await s.connect('n2', 'SUBSCRIBE news');
  equal(await publish(s), 1);
  ok(s.world.nowMs < expiryMs, 'the lease has not expired by itself');
});

test('a lease is void if its revocation overtakes it', async () => {
  const s = await RedisScenario.begin();
  s.world.network.setLink('n2', 'n1', { delayMsMin: 100, reorderChance: 1 });
  const first = s.cluster.connect('n1').send('PUBLISH', 'news', 'text');
  await s.world.runFor(10);
  s.world.network.setLink('n2', 'n1', { delayMsMin: 1, reorderChance: 1 });
  await s.connect('n2', 'SUBSCRIBE news');
  await s.world.settle(first);
  equal(await publish(s), 1);
});

test('a publisher that has stopped in order delays no SUBSCRIBE', async () => {
  const s = await beginWithLeases();
  await s.world.settle(s.cluster.stop('n1'));
  await s.world.runFor(5);
  await s.world.settle(s.cluster.connect('n2').send('SUBSCRIBE', 'news'), 10);
});

test('a node that joins exchanges messages with the earlier members', async () => {
  const s = await beginWithLeases();
  await s.connect('n2', 'SUBSCRIBE news');
  await s.world.settle(s.cluster.join('n4'));
  await s.world.runUntil(() => s.cluster.wouldSendTo('n4', 'n2'));
  await s.world.runUntil(() => s.cluster.wouldSendTo('n1', 'n4'));
  equal(await publish(s), 1);
  await s.connect('n4', 'SUBSCRIBE news');
  deepEqual([await publish(s), await publish(s, 'n4')], [2, 2]);
});

test('PUBLISH in a script counts the subscribers of all nodes', async () => {
  const s = await RedisScenario.begin();
  const expectCount = async (channel: string, count: number) => {
    for (const node of s.cluster.names) {
      equal(await s.send(node, 'EVAL', SCRIPT, 1, 'runs', channel), count);
      equal(await s.send(node, 'EVAL', `return redis.call('PUBLISH', '${channel}', '')`, 0), count);
    }
  };
  await expectCount('news', 0);
  const first = await s.connect('n1', 'SUBSCRIBE news');
  await s.connect('n2', 'SUBSCRIBE news');
  await s.connect('n3', 'SUBSCRIBE news', 'PSUBSCRIBE n*');
  await expectCount('news', 4);
  // The last message may still be on its way to n1.
  await s.world.runFor(2);
  await s.send(first, 'UNSUBSCRIBE', 'news');
  await expectCount('news', 3);
  const many = Array.from({ length: 1_000 }, (_, number) => `user:${number}`).join(' ');
  for (const node of s.cluster.names) await s.connect(node, `SUBSCRIBE ${many}`);
  await expectCount('user:999', 3);
  equal(first.pushes.length, 6);
  equal(await s.send('n1', 'GET', 'runs'), '12');
});

test('a frozen node delays only the first script that publishes', async () => {
  const s = await RedisScenario.begin();
  await s.send('n1', 'INCR', 'runs');
  s.world.node(s.cluster.holders('0/runs').findLast((name) => name !== 'n1') as string).pause();
  const client = s.cluster.connect('n1');
  for (const withinMs of [700, 100, 100]) {
    equal(await s.world.settle(client.send('EVAL', SCRIPT, 1, 'runs', 'news'), withinMs), 0);
  }
});
