// In a keyspace that keeps siblings, the writes of Redis clients behave as under the rule `latest`
// while a majority of the primaries answers. key-races.long.test.ts has the random schedules.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  DEFAULT_KEYSPACE,
  SIBLINGS_KEYSPACE,
} from '../../../../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Value } from '../../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';
import { SETTLE_MS, SplitScenario } from '../../../../scenarios/test-split-scenario.ts';

const KEYSPACE = { ...SIBLINGS_KEYSPACE, number: DEFAULT_KEYSPACE.number };
const MIB = 1024 * 1024;

const s = await QueueScenario.start(3, { keyspaces: [KEYSPACE] });
const { cluster, world } = s;

/** Returns those of the values that a reply of KV.GET contains. */
function findValues(reply: Value, values: readonly string[]): string[] {
  return values.filter((value) => JSON.stringify(reply).includes(`"${value}"`));
}

function errorOf(reply: Value): string {
  ok(reply instanceof ReplyError, 'the command fails');
  return reply.text;
}

test('a write that has lost a race does not return when the winner expires', async () => {
  await s.run('n1', 'SET expiring old GET');
  await world.runFor(100);
  // Neither write knows of the other, so both remain in the object.
  for (const other of ['n1', 'n2']) {
    world.network.setLink('n3', other, { delayMsMin: 100 });
    world.network.setLink(other, 'n3', { delayMsMin: 100 });
  }
  const set = s.startPipeline('n3', 'SET expiring new PX 1000');
  equal(await s.run('n1', 'APPEND expiring er'), 5);
  deepEqual(await world.settle(set), ['OK']);
  world.network.healAll();
  await world.runFor(1_000);
  deepEqual(await s.run('n2', 'KEYS expiring'), []);
  deepEqual(await s.pipeline('n1', 'GET expiring', 'EXISTS expiring'), [null, 0]);
});

test('an update and a racing put with the same context both keep their values', async () => {
  await s.run('n1', 'SET cart old');
  await world.runFor(100);
  const read = (await s.run('n1', 'KV.GET cart')) as Value[];
  const context = read[read.indexOf('context') + 1];
  for (const other of ['n1', 'n2']) world.network.setLink('n3', other, { delayMsMin: 100 });
  const put = s.startPipeline('n3', `KV.PUT cart put CONTEXT ${context}`);
  await s.run('n1', `KV.PUT cart update CONTEXT ${context} IF unchanged`);
  await world.settle(put);
  world.network.healAll();
  const values = ['put', 'update'];
  deepEqual(findValues(await s.run('n2', 'KV.GET cart'), values), values);
});

test('racing SETs leave one value, whose reads return to their batches', async () => {
  const values = ['first', 'second', 'third'];
  world.network.setQuality({ delayMsMin: 5 });
  const sets = cluster.names.map((name, at) => s.startPipeline(name, `SET raced ${values[at]}`));
  await world.settle(Promise.all(sets));
  world.network.setQuality({ delayMsMin: 0.1 });
  await world.runFor(100);
  equal(findValues(await s.run('n1', 'KV.GET raced'), values).length, 1);
  for (let round = 0; round < 8; round++) {
    for (const name of cluster.names) await s.run(name, 'GET raced');
  }
  const { unbatched } = cluster.node('n1')!.plain.counters;
  const before = { ...unbatched };
  await s.run('n1', 'GET raced');
  deepEqual({ ...unbatched }, before);
});

test('racing SETs of large values can be read, extended and replaced', async () => {
  world.network.setQuality({ delayMsMin: 5 });
  const clients = cluster.names.map((name) => cluster.connect(name));
  const sets = clients.map((client, at) => client.send('SET', 'large', `${at}`.repeat(8 * MIB)));
  deepEqual(await world.settle(Promise.all(sets)), ['OK', 'OK', 'OK']);
  world.network.setQuality({ delayMsMin: 0.1 });
  await world.runFor(100);
  // The log and the repairs send whole objects, so no replica may keep more than one value.
  for (const name of cluster.names) {
    const explanation = JSON.stringify(await s.run(name, 'KV.EXPLAIN large'));
    ok(!explanation.includes('older'), explanation);
  }
  equal(await s.run('n2', `SETRANGE large ${19 * MIB} x`), 19 * MIB + 1);
  match(errorOf(await s.run('n2', `SETRANGE large ${20 * MIB} x`)), /VALUE_TOO_LARGE/);
  equal(await s.run('n3', 'DEL large'), 1);
});

test('a value that may become a sibling keeps the lower limit', async () => {
  const reply = await s.send('n1', 'KV.PUT', 'sibling', 'x'.repeat(8 * MIB), 'W', 1);
  match(errorOf(reply), /VALUE_TOO_LARGE/);
});

const PUTS = { batched: 'SET ? minority', unbatched: 'KV.PUT ? minority W 2' };

for (const [name, put] of Object.entries(PUTS)) {
  test(`a put that ends without W hides no acknowledged value: ${name}`, async () => {
    world.network.partition(['n3'], ['n1', 'n2']);
    equal(await s.run('n1', `SET ${name} majority`), 'OK');
    await world.runFor(10);
    match(errorOf(await s.run('n3', put.replace('?', name))), /INDETERMINATE/);
    world.network.healAll();
    await world.runFor(SETTLE_MS);
    const values = ['minority', 'majority'];
    for (const node of cluster.names) {
      deepEqual(findValues(await s.run(node, `KV.GET ${name} R 1`), values), values, node);
    }
  });
}

/** Lets n3 write a value that reaches the other nodes, whose responses are lost. */
async function putWithoutResponses(key: string): Promise<void> {
  for (const other of ['n1', 'n2']) world.network.setLink(other, 'n3', { delayMsMin: 100 });
  const set = s.startPipeline('n3', `SET ${key} minority`);
  await world.runFor(50);
  world.network.partition(['n3'], ['n1', 'n2']);
  match(errorOf((await world.settle(set))[0]!), /INDETERMINATE/);
  equal(await s.run('n1', `GET ${key}`), 'minority');
}

test('a put that ends without W does not return after its value was deleted', async () => {
  await putWithoutResponses('deleted');
  equal(await s.run('n1', 'DEL deleted'), 1);
  world.network.healAll();
  await world.runFor(SETTLE_MS);
  equal(await s.run('n3', 'GET deleted'), null);
});

const split = await SplitScenario.start(KEYSPACE);

for (const [name, put] of Object.entries(PUTS)) {
  test(`both sides of a split keep their values, noticed or not: ${name}`, async () => {
    const [minority, ...majority] = split.primaries;
    const { network } = split.world;
    const write = async (key: string) => {
      ok(!((await split.run(minority, put.replace('?', key))) instanceof ReplyError));
      equal(await split.run(majority[0], `SET ${key} majority`), 'OK');
    };
    const keys = [`{a}${name}:sudden`, `{a}${name}:noticed`];
    network.partition([minority, ...split.fallbacks], majority);
    for (const other of majority) network.reset(minority, other);
    await write(keys[0]!);
    await split.world.runFor(SETTLE_MS);
    await write(keys[1]!);
    await split.heal();
    for (const key of keys) {
      const values = ['minority', 'majority'];
      deepEqual(findValues(await split.run(minority, `KV.GET ${key}`), values), values, key);
    }
  });
}

test('a batch that reaches W with a fallback leaves a sibling', async () => {
  const [minority, silent, absent] = split.primaries;
  const side = [minority, ...split.fallbacks];
  await split.split(side, [absent]);
  split.world.network.partition(side, [silent, absent]);
  equal(await split.run(minority, 'SET {a}gradual minority'), 'OK');
  // The coordinator gets no chance to correct the put after its reply.
  split.cluster.crash(minority);
  await split.world.runFor(SETTLE_MS);
  equal(await split.run(silent, 'SET {a}gradual majority'), 'OK');
  await split.world.settle(split.cluster.start(minority));
  await split.heal();
  const values = ['minority', 'majority'];
  deepEqual(findValues(await split.run(minority, 'KV.GET {a}gradual'), values), values);
});
