// The commands of Redis 8 on three nodes: what depends on time, or on several nodes.
// test/differential/newer-commands.long.test.ts compares their replies with real servers.

import { deepEqual, equal, match, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Value } from '../../../cluster/redis-client.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start();
const { world } = s;
const show = (reply: unknown) => JSON.stringify(reply);

test('concurrent calls of INCREX through all nodes grant exactly the limit', async () => {
  const calls = Array.from({ length: 10 }, () => 'INCREX tokens UBOUND 12 PX 2000 ENX');
  const pipelines = s.cluster.names.map((name) => s.startPipeline(name, ...calls));
  const replies = (await world.settle(Promise.all(pipelines))).flat() as Value[][];
  equal(replies.filter(([, added]) => added === 1).length, 12);
  await world.runFor(2_000);
  deepEqual(await s.run('n3', calls[0] as string), [1, 1]);
});

test('a waiting XREADGROUP claims an entry when it is released, or has become idle', async () => {
  const read = (options: string) => `XREADGROUP GROUP g ${options} STREAMS jobs >`;
  const delivered = (reply: Value | undefined) => (reply as Value[][][][])[0]?.[1]?.[0] as Value[];
  await s.pipeline('n1', 'XGROUP CREATE jobs g 0 MKSTREAM', 'XADD jobs 1 f v', read('ann'));
  const plain = await s.block('n3', read('cy BLOCK 8000'));
  const idle = await s.block('n2', read('bob BLOCK 0 CLAIM 3000'));
  const [id, , idleMs, deliveries] = delivered((await s.repliesOf([idle]))[0]);
  deepEqual([id, deliveries], ['1-0', 1]);
  ok((idleMs as number) >= 3_000, `claimed after ${idleMs} ms`);

  const released = await s.block('n2', read('ann BLOCK 0 CLAIM 60000'));
  equal(await s.run('n3', 'XNACK jobs g SILENT IDS 1 1'), 1);
  equal(delivered((await s.repliesOf([released]))[0])[3], 1);
  equal(await s.run('n2', read('ann BLOCK 2500 CLAIM 60000')), null);
  deepEqual(await s.repliesOf([plain]), [null]);
});

test('XREADGROUP does not wait while its search for idle entries is unfinished', async () => {
  const add = "for id = 1, 10200 do redis.call('XADD', KEYS[1], id, 'f', 'v') end";
  await s.send('n1', 'EVAL', add, '1', 'long');
  await s.pipeline('n1', 'XGROUP CREATE long g 0', 'XREADGROUP GROUP g ann STREAMS long >');
  await s.run('n1', 'XTRIM long MAXLEN 1');
  const claim = () => s.run('n1', 'XREADGROUP GROUP g bob BLOCK 0 CLAIM 0 STREAMS long >');
  equal(await claim(), null);
  match(show(await claim()), /10200-0/);
});

test('a stream forgets the messages of its producers after their duration', async () => {
  const add = (producer: string) => s.run('n2', `XADD events IDMP ${producer} m * f v`);
  const first = await add('p');
  await add('q');
  await world.runFor(500);
  equal(await add('p'), first);
  await s.run('n1', 'XCFGSET events IDMP-DURATION 2');
  const [second] = [await add('p'), await add('q')];
  await world.runFor(1_500);
  equal(await add('p'), second);
  await world.runFor(1_000);
  notEqual(await add('p'), second);
  match(String(await s.run('n3', 'XINFO STREAM events')), /pids-tracked,1,iids-tracked,1,/);
});

test('the messages of producers survive DUMP and RESTORE', async () => {
  const add = (key: string) => s.run('n2', `XADD ${key} IDMPAUTO p * f v`);
  const id = await add('original');
  await s.run('n1', 'XTRIM original MAXLEN 0');
  const copy = "return redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]))";
  equal(await s.send('n2', 'EVAL', copy, '2', 'original', 'copy'), 'OK');
  equal(await add('copy'), id);
  equal(await s.run('n3', `XIDMPRECORD copy q m ${id}`), 'OK');
  equal(await s.run('n3', 'XADD copy IDMP q m * f v'), id);
});

test('a released entry survives DUMP and RESTORE as an entry that can be claimed', async () => {
  await s.pipeline('n1', 'XADD from 1 f v', 'XGROUP CREATE from g 0');
  equal(await s.run('n1', 'XNACK from g FATAL IDS 1 1 FORCE'), 1);
  const copy = "return redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]))";
  equal(await s.send('n2', 'EVAL', copy, '2', 'from', 'to'), 'OK');
  deepEqual(await s.run('n3', 'XCLAIM to g ann 60000 1 JUSTID'), ['1-0']);
});
