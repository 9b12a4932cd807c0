// The order of a connection across keys, and the atomicity of MSET and its relatives, on three
// nodes. connection-order.long.test.ts has the cases with several replica groups.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../src/dynamo/ring/slot.ts';
import { Leaders } from '../../../../src/log/leader/routing/leaders.ts';
import {
  BY_KEY,
  countBatches,
  defineKeyspace,
  findAnomalies,
  repeat,
} from '../../../scenarios/test-order-scenario.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const LINEARIZABLE = defineKeyspace(6, { isLinearizable: true, isSloppy: false });
const s = await QueueScenario.start(3, {
  keyspaces: [DEFAULT_KEYSPACE, BY_KEY, defineKeyspace(5, {}), LINEARIZABLE],
});

/** Counts the rounds in which neither of two clients reads what the other has written before. */
async function countOvertaken(database: number, write: string, read: string): Promise<number> {
  let count = 0;
  for (let round = 0; round < 3; round++) {
    await s.pipeline('n1', `SELECT ${database}`, 'MSET x 5 y 5');
    await s.world.runFor(50);
    const start = (node: string, own: string, other: string) => {
      const commands = [write.replace('?', own), read.replace('?', other)];
      // The first command keeps SELECT waiting while the other commands arrive.
      const selects = [`SELECT ${BY_KEY.number}`, 'GET z', `SELECT ${database}`];
      return s.startPipeline(node, ...selects, ...commands);
    };
    const replies = await s.world.settle(
      Promise.all([start('n2', 'x', 'y'), start('n3', 'y', 'x')]),
    );
    if (replies.every((each) => String(each.at(-1)).startsWith('5'))) count++;
  }
  return count;
}

test('a read does not overtake a write of another key', async () => {
  for (const write of ['INCR ?', 'DEL ?', 'MSET ? 1 z 1', 'RENAME ? z', 'BITOP OR ? none']) {
    for (const read of ['GET ?', 'MGET ? z']) {
      equal(await countOvertaken(0, write, read), 0, `${write}, ${read}`);
    }
  }
  equal(await countOvertaken(0, 'SET ? 1', 'MGET ? z'), 0);
  ok((await countOvertaken(BY_KEY.number, 'INCR ?', 'GET ?')) > 0, 'the canary went unnoticed');
});

test('a read does not overtake a KV command that needs the leader', async () => {
  for (const write of ['KV.PUT ? 1 IF present', 'KV.DEL ?']) {
    equal(await countOvertaken(0, write, 'GET ?'), 0, write);
  }
});

test('linearizable KV commands run in turn, except for the TypeScript client', async () => {
  const writes = [
    `SELECT ${LINEARIZABLE.number}`,
    ...repeat(10, (at) => [`KV.PUT k${at} 1 PXAT ${2 ** 42}`]),
  ];
  ok((await countBatches(s, 'n2', writes)).batches >= 10);
  ok((await countBatches(s, 'n2', ['KV.CLUSTER', ...writes])).batches <= 3);
});

test('commands on several keys are atomic and in order within a group', async () => {
  deepEqual(await findAnomalies(s, 0), []);
  ok((await findAnomalies(s, BY_KEY.number)).length > 0, 'the canary went unnoticed');
});

test('a pipeline that alternates between kinds of commands shares its commits', async () => {
  const commands = repeat(50, (at) => [`SET a${at} 1`, 'INCR n', `MSET b ${at} c 1`, 'MGET b n']);
  const { batches, replies } = await countBatches(s, 'n2', commands);
  deepEqual(replies.slice(-3).map(String), ['50', 'OK', '49,50']);
  ok(batches <= 8, `${batches} batches`);
});

test('plain commands and MGET need no leader, also after a command that does', async () => {
  await s.world.runFor(100);
  const reads = repeat(50, (at) => [`GET a${at}`, `MGET a${at} b`, 'EXISTS b c']);
  equal((await countBatches(s, 'n2', reads)).batches, 0);
  const writes = repeat(600, (at) => [`SET a${at} 2`]);
  equal((await countBatches(s, 'n2', ['INCR n', ...writes])).batches, 1);
});

test('commands that inspect keys without naming them see the earlier writes', async () => {
  const slotIn = (tag: string) => slotOf(Buffer.from(tag));
  for (const [tag, command, expected] of [
    ['{a}', 'DEBUG OBJECT {a}1', /^Value at/],
    ['{b}', 'KV.SCAN 0 COUNT 1000', /\{b\}1/],
    ['{c}', `CLUSTER COUNTKEYSINSLOT ${slotIn('{c}')}`, /^2$/],
    ['{d}', `CLUSTER GETKEYSINSLOT ${slotIn('{d}')} 5`, /\{d\}1/],
  ] as const) {
    const commands = ['SELECT 5', `MSET ${tag}1 1 ${tag}2 2`, command];
    await s.pipeline('n1', 'SELECT 5', 'INCR n');
    match(String((await countBatches(s, 'n2', commands)).replies.at(-1)), expected);
  }
});

test('a script without keys lists the keys that earlier commands have created', async () => {
  for (const [tag, listing] of [
    ['{e}', "#redis.call('KEYS','{e}*')"],
    ['{f}', "#redis.call('SCAN',0,'MATCH','{f}*','COUNT',1000)[2]"],
    ['{g}', "redis.call('DBSIZE')"],
  ] as const) {
    const script = `EVAL return(${listing}) 0`;
    const commands = ['SELECT 5', script, `INCR ${tag}1`, script, `HSET ${tag}2 a 1`];
    const { replies } = await countBatches(s, 'n2', [...commands, 'MULTI', script, 'EXEC']);
    const added = [replies[3], replies[7]].map((count) => Number(count) - Number(replies[1]));
    deepEqual(added, [1, 2], listing);
  }
});

test('a write does not wait until a slow node has confirmed a message', async () => {
  const subscriber = await s.connect('n3', 'SUBSCRIBE news');
  const seen = [];
  for (const select of ['SELECT 0', `SELECT ${BY_KEY.number}`]) {
    s.world.network.setLink('n2', 'n3', { delayMsMin: 300 });
    const publishing = s.startPipeline('n2', select, 'PUBLISH news 1', 'SET published 1');
    await s.world.runFor(50);
    seen.push((await s.pipeline('n1', select, 'GET published'))[1]);
    deepEqual(await s.world.settle(publishing), ['OK', 1, 'OK']);
    s.world.network.healAll();
  }
  subscriber.close();
  await s.world.runFor(500);
  deepEqual(seen, ['1', '1']);
});

test('MSET does not make a keyspace unpartitioned', async () => {
  await s.pipeline('n2', 'SELECT 5', 'MSET a 1 b 2', 'DEL a b');
  await s.world.runFor(500);
  const choices = s.cluster.node('n1')?.topology.partitions ?? [];
  equal(choices.filter(({ keyspace }) => keyspace === 5).length, 0);
});

test('commands that need no leader are served in order while none can be found', async (t) => {
  t.mock.method(Leaders.prototype, 'find', () => undefined);
  const { replies } = await countBatches(s, 'n2', ['MSET a 1 b 2', 'SET a 3', 'MGET a b', 'GET b']);
  equal(replies.join(' '), 'OK OK 3,2 2');
});

test('nothing takes effect behind a command that is dropped with its connection', async () => {
  const subscriber = await s.connect('n2', 'SUBSCRIBE left');
  const client = s.cluster.connect('n2');
  const id = await s.send(client, 'CLIENT', 'ID');
  s.world.network.setQuality({ delayMsMin: 20 });
  const script = "EVAL redis.call('PUBLISH','left',1) 0";
  const commands = ['MGET a b', 'INCR left1', 'MSET left2 1 left3 1', script];
  void client.sendTogether(commands.map((each) => each.split(' ')));
  await s.world.runFor(10);
  equal(await s.run('n2', `CLIENT KILL ID ${id}`), 1);
  s.world.network.setQuality({});
  await s.world.runFor(200);
  deepEqual([await s.run('n2', 'MGET left1 left2'), subscriber.pushes], [[null, null], []]);
  subscriber.close();
});

test('MGET without a read quorum fails as a whole', async () => {
  for (const name of ['n1', 'n3']) s.cluster.crash(name);
  match(JSON.stringify(await s.run('n2', 'MGET a b')), /CLUSTERDOWN/);
});
