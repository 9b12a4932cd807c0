// What the commands of one batch share when they use the same collection.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../src/base/ids.ts';
import { HeadCache } from '../../src/datatypes/head-cache.ts';
import { ItemReader } from '../../src/protocol/batch-items.ts';
import { isPage, isPageSpan } from '../../src/protocol/page-keys.ts';
import { BatchReads } from '../../src/replication/leader/batch-reads.ts';
import { WriteSet } from '../../src/replication/leader/write-set.ts';
import { ReplyError } from './redis-client.ts';
import { QueueScenario } from './test-queue-scenario.ts';

const s = await QueueScenario.start();

test('a batch decodes and logs the head and each page of a collection once', async (t) => {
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
    for (const items = new ItemReader(0 as KeyspaceNumber, result as Buffer); items.next(); ) {
      logged[isPageSpan(items.key) ? 'pages' : 'heads'] += 1;
    }
  }
  const decoded = {
    heads: lookUps.calls.filter(({ result }) => result === undefined).length,
    pages: reads.calls.filter(({ arguments: [, slot, key] }) => isPage({ slot, key })).length,
  };
  const batches = entries.callCount();
  ok(batches > 0 && batches <= 10, `${batches} batches`);
  deepEqual(decoded, { heads: batches, pages: batches });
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
