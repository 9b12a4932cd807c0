// Waiters that a leader holds for long: they cost nothing, and still notice what happens.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { ReplyError } from '../../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start();
const { cluster, world } = s;
const { network } = world;

const leader = () =>
  cluster.names.find((name) => cluster.node(name)?.metrics().groupsLed) as string;
const followers = () => cluster.names.filter((name) => name !== leader()) as [string, string];

/** Loses the next frame that contains `text` and goes to `node`, or leaves it. */
function loseFrame(node: string, text: string): void {
  network.onFrame = (from, to, frame) => {
    if (![from, to].includes(node) || !frame.includes(text)) return;
    network.onFrame = undefined;
    network.setLink(from, to, { lossChance: 1 });
    world.after(0, 'the link recovers', () => network.setLink(from, to, { lossChance: 0 }));
  };
}

/** Blocks clients on so many keys that the review reaches no later key during a test. */
async function blockOthers(node: string): Promise<() => void> {
  const clients = Array.from({ length: 60 }, () => cluster.connect(node));
  for (const [key, client] of clients.entries()) void client.send('BLPOP', `other${key}`, '0');
  await world.runFor(100);
  return () => {
    for (const client of clients) client.close();
  };
}

async function countIdleWork() {
  await world.runFor(4_000);
  const read = () => {
    const logs = cluster.running().map((node) => node.metrics().log);
    return { events: world.eventCount(), batches: logs.reduce((sum, log) => sum + log.batches, 0) };
  };
  let [frames, bytes] = [0, 0];
  network.onFrame = (_, __, frame) => ([frames, bytes] = [frames + 1, bytes + frame.length]);
  const before = read();
  await world.runFor(10_000);
  network.onFrame = undefined;
  const { batches, events } = read();
  return { frames, bytes, events: events - before.events, batches: batches - before.batches };
}

test('the work of an idle cluster does not depend on the number of blocked clients', async () => {
  await s.run('n1', 'XGROUP CREATE stream g $ MKSTREAM');
  const clients: { close(): void }[] = [];
  const block = (round: number) => {
    const commands = [
      ...[`BLPOP list${round} 0`, 'BLMOVE from to LEFT LEFT 600', `BZPOPMIN set${round} 0`],
      ...['XREAD BLOCK 0 STREAMS stream $', `XREADGROUP GROUP g c BLOCK 0 STREAMS stream >`],
    ];
    for (const name of cluster.names) {
      for (const command of commands) {
        const client = cluster.connect(name);
        void client.send(...command.split(' '));
        clients.push(client);
      }
    }
  };
  block(0);
  const few = await countIdleWork();
  for (let round = 1; round < 20; round++) block(round);
  const many = await countIdleWork();
  ok(`${await s.run('n2', 'INFO clients')}`.includes('blocked_clients:100\r'));
  deepEqual([few.batches, many.batches], [10, 10]);
  // The events are all timers, frames and disk operations. Gossip and repair vary a little.
  for (const count of ['frames', 'bytes', 'events'] as const) {
    ok(many[count] <= 1.15 * few[count], `${count}: ${few[count]}, then ${many[count]}`);
  }
  for (const client of clients) client.close();
  await world.runFor(1_000);
});

test('a consumer among many learns that its stream has expired or was overwritten', async () => {
  const closeOthers = await blockOthers('n3');
  for (const [command, word] of [
    ['PEXPIRE gone 2500', 'NOGROUP'],
    ['SET gone text', 'WRONGTYPE'],
  ] as const) {
    await s.run('n1', 'XGROUP CREATE gone g $ MKSTREAM');
    const waiter = await s.block('n2', 'XREADGROUP GROUP g ann BLOCK 0 STREAMS gone >');
    await world.runFor(2_000);
    await s.run('n3', command);
    equal(((await s.repliesOf([waiter]))[0] as ReplyError).word, word);
  }
  closeOthers();
});

test('a waiter is served once although its proposal or its result is lost', async () => {
  const client = cluster.connect('n2');
  const reply = client.send('BLPOP', 'unsent', '0');
  // The first run of the command and its reply pass, and the waiter does not.
  network.onFrame = (from, to, frame) => {
    if (from === 'n1' && to === 'n2' && frame.includes('unsent')) loseFrame('n2', 'BLPOP');
  };
  await world.runFor(100);
  equal(network.onFrame, undefined);
  await s.run('n1', 'RPUSH unsent a');
  deepEqual(await s.repliesOf([{ client, id: 0, reply }]), [['unsent', 'a']]);

  const waiter = await s.block('n2', 'BLPOP unanswered 0');
  await world.runFor(2_500);
  network.setLink('n1', 'n2', { lossChance: 1 });
  equal(await s.run('n1', 'RPUSH unanswered a b'), 2);
  await world.runFor(20);
  network.healAll();
  deepEqual(await s.repliesOf([waiter]), [['unanswered', 'a']]);
  deepEqual(await s.run('n1', 'LRANGE unanswered 0 -1'), ['b']);
});

test('a held waiter keeps its place after its node has looked up another reply', async () => {
  const waiters = [await s.block('n2', 'BLPOP fenced 0'), await s.block('n3', 'BLPOP fenced 0')];
  loseFrame('n2', 'lookup');
  await s.run('n2', 'RPUSH lookup x');
  await s.run('n1', 'RPUSH fenced a b');
  deepEqual(await s.repliesOf(waiters), [
    ['fenced', 'a'],
    ['fenced', 'b'],
  ]);
});

test('nothing is popped for the waiters of a node that has restarted', async () => {
  await s.block('n2', 'BLPOP restarted 0');
  await world.runFor(1_000);
  cluster.crash('n2');
  await world.settle(cluster.start('n2'));
  await world.runUntil(() => cluster.wouldSendTo('n1', 'n2'));
  await s.run('n2', 'LPOP restarted');
  deepEqual(await s.pipeline('n1', 'RPUSH restarted x', 'LLEN restarted'), [1, 1]);
});

test('a leader drops the waiters that their node has given up', async () => {
  // With a later waiter the node renews its lease, and without one the lease ends.
  for (const isRenewed of [true, false]) {
    const [first, [node, other]] = [leader(), followers()];
    const closeOthers = await blockOthers(other);
    const waiter = await s.block(node, 'BLPOP abandoned 0');
    await world.runFor(1_200);
    // The node loses its majority and fails the command, while the leader hears nothing of it.
    network.cutAll([first, other], [node]);
    network.reset(node, first);
    network.reset(node, other);
    equal(((await s.repliesOf([waiter]))[0] as ReplyError).word, 'ERR');
    network.healAll();
    await world.runUntil(
      () => cluster.wouldSendTo(node, first) && cluster.wouldSendTo(first, node),
    );
    const later = isRenewed ? await s.block(node, 'BLPOP later 0') : undefined;
    await world.runFor(4_000);
    equal(leader(), first);
    deepEqual(await s.pipeline(first, 'RPUSH abandoned x', 'LPOP abandoned'), [1, 'x']);
    later?.client.close();
    closeOthers();
  }
});

test('a waiter that is older than the remembered replies survives its leader', async () => {
  const [old, [node, other]] = [leader(), followers()];
  const waiter = await s.block(node, 'BLPOP old 0');
  for (const ms of [31_000, 2_000]) {
    await s.run(other, 'RPUSH remembered x');
    await s.run(node, 'RPUSH remembered x');
    await world.runFor(ms);
  }
  await s.restart(old);
  await s.run(other, 'RPUSH old x');
  deepEqual(await s.repliesOf([waiter]), [['old', 'x']]);
});

test('the waiters of a leader that does not hear of its successor are served', async () => {
  const [old, [node]] = [leader(), followers()];
  const waiter = await s.block(old, 'BLPOP deposed 0');
  await world.runFor(1_500);
  network.partition([old], [node]);
  await world.runFor(5_000);
  await s.run(node, 'RPUSH deposed x');
  deepEqual(await s.repliesOf([waiter]), [['deposed', 'x']]);
});

test('the waiters of a leader that has lost its majority get an error', async () => {
  network.healAll();
  await world.runFor(3_000);
  for (const name of cluster.names) await s.run(name, 'RPUSH led x');
  const waiter = await s.block(leader(), 'BLPOP isolated 0');
  await world.runFor(1_500);
  network.partition([leader()], followers());
  match(((await s.repliesOf([waiter]))[0] as ReplyError).word, /^(ERR|NOREPLICAS)$/);
  network.healAll();
});
