// What commands share when they use the same collection, within a batch and between batches.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../src/base/ids.ts';
import { ItemReader } from '../../../../../src/dynamo/protocol/messages/batch-items.ts';
import { isPageSpan } from '../../../../../src/dynamo/protocol/page-keys.ts';
import { BatchReads } from '../../../../../src/log/leader/execution/batch-reads.ts';
import { BatchPages } from '../../../../../src/log/leader/write-set/batch-pages.ts';
import { WriteSet } from '../../../../../src/log/leader/write-set/write-set.ts';
import { HeadCache } from '../../../../../src/parts/datatypes/head-cache.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { membersFrom, PageScenario } from '../../../../scenarios/test-page-scenario.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start();

test('a batch decodes a head once, and logs the head and a page once', async (t) => {
  const fields = Array.from({ length: 200 }, (_, at) => [`f${at}`, 'v'.repeat(20)]);
  await s.send('n1', 'HSET', 'hash', 'n', '0', ...fields.flat());
  const client = await s.connect('n1', 'PING');
  const commands = Array.from({ length: 100 }, () => ['HINCRBY', 'hash', 'n', '1']);
  // A new connection runs only a few commands at once.
  await s.world.settle(client.sendTogether(commands));
  const lookUps = t.mock.method(HeadCache.prototype, 'get').mock;
  const reads = t.mock.method(BatchReads.prototype, 'read').mock;
  const entries = t.mock.method(WriteSet.prototype, 'encode').mock;
  equal((await s.world.settle(client.sendTogether(commands))).at(-1), 200);
  client.close();

  const logged = { heads: 0, pages: 0 };
  for (const { result } of entries.calls) {
    for (const items = new ItemReader(0 as KeyspaceNumber, result!.items); items.next();) {
      logged[isPageSpan(items.key) ? 'pages' : 'heads'] += 1;
    }
  }
  const decoded = {
    heads: lookUps.calls.filter(({ result }) => result === undefined).length,
    pages: reads.calls.filter(({ arguments: [record] }) => record.isPage).length,
  };
  const batches = entries.callCount();
  ok(batches > 0 && batches <= 10, `${batches} batches`);
  deepEqual(decoded, { heads: batches, pages: 0 });
  deepEqual(logged, { heads: batches, pages: batches });
});

test('a command does not see a head that its batch has undone or replaced', async () => {
  // A cyclic reply aborts the script after its write.
  const aborted = "EVAL redis.call('RPUSH',KEYS[1],'x')local\tt={}t[1]=t;return(t) 1 list";
  const replies = await s.pipeline(
    'n1',
    ...['RPUSH list a', aborted, 'RPUSH list b'],
    ...['LRANGE list 0 -1', 'SET list text XX', 'LLEN list', 'DEL list', 'RPUSH list c'],
  );
  ok(replies[1] instanceof ReplyError && replies[1].text.includes('VALUE_TOO_LARGE'));
  equal(String(replies[3]), 'a,b');
  ok(replies[5] instanceof ReplyError && replies[5].text.includes('WRONGTYPE'));
  equal(replies[7], 1);
});

test('commands in separate batches take hot pages from the cache', async (t) => {
  const members = membersFrom(0, 100);
  await s.send('n1', 'HSET', 'h', ...members.flatMap((member) => [member, 0]));
  await s.send('n1', 'ZADD', 'z', ...members.flatMap((member) => [0, member]));
  await s.send('n1', 'RPUSH', 'l', ...members);
  await s.send('n1', 'XADD', 'x', '*', 'field', 'v'.repeat(3_000));
  const uses = t.mock.method(BatchPages.prototype, 'read').mock;
  const reads = t.mock.method(BatchReads.prototype, 'read').mock;
  for (const member of members.slice(0, 3)) {
    for (const command of [
      `HSET h ${member} 1`,
      `EVAL return(redis.call('HGET',KEYS[1],ARGV[1])) 1 h ${member}`,
      `ZADD z 1 ${member}`,
      `LPUSH l ${member}`,
      'RPOP l',
      `XADD x * field ${member}`,
      "EVAL return(redis.call('ZPOPMIN',KEYS[1])) 1 z",
    ]) {
      const before = uses.callCount();
      ok(!((await s.run('n2', command)) instanceof ReplyError));
      ok(uses.callCount() > before, `${command} uses no page`);
    }
  }
  equal(reads.calls.filter(({ arguments: [record] }) => record.isPage).length, 0);
});

const READ_ON_LEADER = "return redis.call('LINDEX', KEYS[1], 50)";

test('the pages of an aborted script do not reach the cache', async () => {
  const members = membersFrom(0, 100);
  await s.send('n1', 'RPUSH', 'paged', ...members);
  const script = "redis.call('LSET',KEYS[1],50,'x') local t={} t[1]=t return t";
  ok((await s.send('n1', 'EVAL', script, 1, 'paged')) instanceof ReplyError);
  equal(String(await s.send('n1', 'EVAL', READ_ON_LEADER, 1, 'paged')), members[50]);
});

test('a node that leads again does not use the pages of its former leadership', async () => {
  const scenario = await PageScenario.begin();
  const { cluster, world } = scenario;
  const leads = (name: string) => cluster.node(name)?.metrics().groupsLed === 1;
  equal(await scenario.send('n1', 'RPUSH', 'list', ...membersFrom(0, 100)), 100);
  ok(leads('n1'));
  world.network.isolate('n1');
  await world.runFor(5_000);
  equal(await scenario.send('n2', 'LSET', 'list', 50, 'newer'), 'OK');
  world.network.rejoin('n1');
  await scenario.waitForMembers();
  await world.runFor(1_000);
  for (const name of ['n2', 'n3'].filter(leads)) await scenario.crash(name);
  equal(await scenario.send('n1', 'EVAL', READ_ON_LEADER, 1, 'list'), 'newer');
  ok(leads('n1'));
});
