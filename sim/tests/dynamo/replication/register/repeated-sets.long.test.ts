// A plain SET is written again if a replica knows of a write that it has missed. The later commands
// of its client must take effect after that second write.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start(3);

/** Sets the delay of the next messages of n1, which may overtake its earlier messages. */
function delayMessages(delayMsMin: number): void {
  for (const to of ['n2', 'n3']) {
    s.world.network.setLink('n1', to, { delayMsMin, reorderChance: 1 });
  }
}

const RIVALS = [
  { rival: 'an unbatched put of its node', node: 'n1', command: 'KV.PUT ? 800 W 2', last: 500 },
  { rival: 'a batched put of its node', node: 'n1', command: 'SET ? 800', last: 800 },
  { rival: 'a put of another node', node: 'n2', command: 'SET ? 800', last: 500 },
];

for (const [index, { rival, node, command, last }] of RIVALS.entries()) {
  test(`a GET follows the last write of a SET that is overtaken by ${rival}`, async () => {
    const key = `key${index}`;
    const client = await s.connect('n1', 'PING');
    delayMessages(50);
    const set = client.send('SET', key, 500);
    await s.world.runFor(5);
    delayMessages(0.1);
    await s.run(node, command.replace('?', key));
    // A later put in the same slot must not hide the rival.
    await s.run('n1', `SET {${key}}:other 1`);
    const replies = await s.world.settle(Promise.all([set, client.send('GET', key)]));
    deepEqual([...replies, await s.send(client, 'INCR', key)], ['OK', `${last}`, last + 1]);
  });
}

test('a GET behind a SET without a rival stays in its batch', async () => {
  s.world.network.healAll();
  const { batched, unbatched } = s.cluster.node('n1')!.plain.counters;
  const before = batched.local;
  const writes = ['SET a 1', 'KV.PUT b 2 W 2', 'SET {c}1 3', 'SET {c}2 4'];
  const commands = [...writes, 'GET a', 'GET {c}1', 'GET {c}2'].map((each) => each.split(' '));
  const client = await s.connect('n1', 'PING');
  const declined = unbatched.key;
  deepEqual((await s.world.settle(client.sendTogether(commands))).slice(4), ['1', '3', '4']);
  deepEqual([batched.local - before, unbatched.key - declined], [6, 0]);
});

test('a SET that was acknowledged with a fallback is not written again', async () => {
  const five = await QueueScenario.start(5);
  const { cluster, world } = five;
  const [own, slow, dead] = cluster.holders('0/key') as [string, string, string];
  cluster.crash(dead);
  await world.runFor(10_000);
  const client = await five.connect(own, 'PING');
  world.network.setLink(own, slow, { delayMsMin: 900, reorderChance: 1 });
  equal(await five.send(client, 'SET', 'key', 'first'), 'OK');
  world.network.setLink(own, slow, { delayMsMin: 0.1, reorderChance: 1 });
  equal(await five.send(client, 'SET', 'key', 'second'), 'OK');
  await world.runFor(10);
  // The first SET is lost on its way, so it goes to the fallbacks, which know of the second SET.
  world.network.reset(own, slow);
  await world.runFor(2_000);
  equal(await five.send(client, 'GET', 'key'), 'second');
});
