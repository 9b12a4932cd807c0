// The order of a connection and the atomicity of MSET on five nodes, whose keys have different
// leaders, and what becomes of both where the log cannot serve a command.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../src/dynamo/ring/slot.ts';
import { Leaders } from '../../../../src/log/leader/routing/leaders.ts';
import {
  adoptCommandLimits,
  commandLimits,
} from '../../../../src/parts/datatypes/command-memory.ts';
import type { Value } from '../../../cluster/redis-client.ts';
import {
  BY_KEY,
  countBatches,
  defineKeyspace,
  findAnomalies,
  repeat,
} from '../../../scenarios/test-order-scenario.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const LINEARIZABLE = defineKeyspace(3, { isLinearizable: true, isSloppy: false });
const SIBLINGS = defineKeyspace(4, { conflictRule: 'siblings' });
const WEAK = defineKeyspace(5, { r: 1, w: 1 });
const s = await QueueScenario.start(5, {
  keyspaces: [{ ...DEFAULT_KEYSPACE, partition: 'slots' }, BY_KEY, LINEARIZABLE, SIBLINGS, WEAK],
});
const { cluster, world } = s;

const tags = Array.from({ length: 30 }, (_, at) => `{${at}}`);
const holdersOf = (tag: string) => cluster.holders(`0/${tag}`);
/** n1 has no copy of `far`. It leads the group of `near`, in which the leader of `far` is not. */
const far = tags.find((tag) => !holdersOf(tag).includes('n1')) as string;
const farLeader = holdersOf(far)[0] as string;
const near = tags.find((tag) => {
  return holdersOf(tag).includes('n1') && !holdersOf(tag).includes(farLeader);
}) as string;
const observer = holdersOf(near).find((name) => name !== 'n1') as string;
for (const { number } of [DEFAULT_KEYSPACE, LINEARIZABLE]) {
  await s.pipeline(farLeader, `SELECT ${number}`, `INCR ${far}first`);
  await s.pipeline('n1', `SELECT ${number}`, `INCR ${near}first`, `INCR ${far}first`);
}

test('reads that need a leader keep their order across groups', async () => {
  for (const [database, read, write] of [
    [0, 'LLEN', 'RPUSH'],
    [LINEARIZABLE.number, 'STRLEN', 'SET'],
  ]) {
    const select = `SELECT ${database}`;
    await s.pipeline('n1', select, `INCR ${far}first`);
    world.network.setLink('n1', farLeader, { delayMsMin: 300 });
    // The reads go to the leaders together with the command behind them.
    const commands = [select, `${read} ${far}flag`, `${read} ${near}data`, `LPOP ${near}none`];
    const reading = cluster.connect('n1').sendTogether(commands.map((each) => each.split(' ')));
    await world.runFor(30);
    await s.pipeline(observer, select, `${write} ${near}data x`);
    await s.pipeline(farLeader, select, `${write} ${far}flag x`);
    deepEqual(await world.settle(reading), ['OK', 1, 1, null]);
    world.network.healAll();
  }
});

test('commands on several keys are atomic and in order across groups', async () => {
  for (const { number } of [DEFAULT_KEYSPACE, LINEARIZABLE, SIBLINGS]) {
    deepEqual(await findAnomalies(s, number), []);
  }
});

test('MGET across groups needs no leader while its keys do not change', async () => {
  await s.run('n1', `MSET ${far}a 1 ${near}a 2`);
  await world.runFor(2_000);
  const { batches, replies } = await countBatches(s, 'n1', [`MGET ${far}a ${near}a ${far}none`]);
  deepEqual([batches, String(replies)], [0, '1,2,']);
});

test('a SET without a leader is served after a later SET of another key', async (t) => {
  const { find } = Leaders.prototype;
  const farSlot = slotOf(Buffer.from(far));
  t.mock.method(
    Leaders.prototype,
    'find',
    function (this: Leaders, ...args: Parameters<typeof find>) {
      return args[1] === farSlot ? undefined : find.apply(this, args);
    },
  );
  const commands = [`DEL ${near}none`, `SET ${far}a 3`, `SET ${near}a 4`, `GET ${far}a`];
  deepEqual((await countBatches(s, observer, commands)).replies, [0, 'OK', 'OK', '3']);
});

test('with order = "key", pipelines go to all groups at once, and EXEC is atomic', async () => {
  const select = `SELECT ${BY_KEY.number}`;
  const increments = repeat(30, () => [`INCR ${far}n`, `INCR ${near}n`]);
  const run = await countBatches(s, 'n1', [select, ...increments, `MSET ${far}a 1 ${near}a 2`]);
  deepEqual(
    run.replies.slice(1, -1),
    increments.map((_, at) => 1 + (at >> 1)),
  );
  equal(run.commits, 0);
  ok(run.batches <= 8, `${run.batches} batches`);
  equal((await countBatches(s, 'n1', [select, 'MULTI', ...increments, 'EXEC'])).commits, 1);
});

test('an MGET beyond the size of a transaction is served in its turn', async (t) => {
  const limits = commandLimits();
  t.after(() => adoptCommandLimits(limits));
  adoptCommandLimits({ ...limits, replyBytesMax: 1_000_000 });
  const key = `${far}large`;
  await s.send('n1', 'SET', key, 'x'.repeat(600_000));
  const commands = [`INCR ${far}first`, `MGET ${key} ${key} ${key}`, `DEL ${key}`];
  const [, values, deleted] = (await countBatches(s, 'n1', commands)).replies;
  ok(Array.isArray(values), JSON.stringify(values));
  deepEqual([...values.map((value: Value) => String(value).length), deleted], [6e5, 6e5, 6e5, 1]);
});

test('every node suggests order = "key" for a keyspace that pays for order', async () => {
  const listAdvice = () => {
    return cluster
      .running()
      .flatMap((node) => node.conditions().filter(({ kind }) => kind === 'order'));
  };
  deepEqual(listAdvice(), []);
  for (const each of cluster.running()) each.partitionPolicy.start();
  const increments = repeat(600, () => [`INCR ${far}n`, `INCR ${near}n`]);
  for (let round = 0; round < 3 && listAdvice().length === 0; round++) {
    await countBatches(s, 'n1', increments);
    await world.runFor(2_500);
  }
  equal(listAdvice().length, 5);
  match(listAdvice()[0]?.advice ?? '', /cluster client, or .* alter default --order key$/);
  const node = cluster.node('n1');
  ok(node);
  await world.settle(node.keyspaceChanges.alter('default', (old) => ({ ...old, order: 'key' })));
  await world.runFor(1_000);
  deepEqual(listAdvice(), []);
  equal((await countBatches(s, 'n1', increments.slice(0, 20))).commits, 0);
});

test('MSET replaces an acknowledged SET that its leader has missed', async () => {
  const select = `SELECT ${WEAK.number}`;
  await s.pipeline('n1', select, `MSET ${near}a 0 ${near}b 0`);
  await world.runFor(100);
  for (const name of cluster.names) world.network.setLink(observer, name, { delayMsMin: 500 });
  await s.pipeline(observer, select, `SET ${near}a 1`);
  await world.runFor(20);
  await s.pipeline('n1', select, `MSET ${near}a 2 ${near}b 2`);
  world.network.healAll();
  await world.runFor(1_500);
  equal(String(await s.pipeline('n1', select, `MGET ${near}a ${near}b`)), 'OK,2,2');
});

test('without a majority, commands on strings are served in their order', async () => {
  for (const name of holdersOf(near)) if (name !== 'n1') cluster.crash(name);
  await world.runFor(5_000);
  const commands = ['MSET ?a 1 ?b 2', 'INCR ?a', 'SET ?b 4', 'BITOP OR ?c ?a ?b', 'MGET ?a ?b ?c'];
  const all = [`SELECT ${WEAK.number}`, ...commands, 'DEL ?a ?b', 'EXISTS ?a ?c', 'GET ?c'];
  const replies = await s.pipeline('n1', ...all.map((each) => each.replaceAll('?', near)));
  equal(replies.join(' '), 'OK OK 2 OK 1 2,4,6 2 1 6');
});
