// What a query sees: every acknowledged write, and no key that is gone.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { CUT_RELEASE } from '../../../../../src/dynamo/protocol/messages/feed-messages.ts';
import { createFields, type SourceKey } from '../../../../cluster/load-batches.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { LoadScenario } from '../../../../scenarios/test-load-scenario.ts';
import {
  beginSearch,
  CREATE,
  keysOf,
  queryOf,
} from '../../../../scenarios/test-search-scenario.ts';

test('a query through any node sees every acknowledged write, also with a node down', async () => {
  const { scenario, find, countDocuments } = await beginSearch();
  for (const name of ['n1', 'n2', 'n3']) deepEqual(await find(name), ['doc:1', 'doc:2']);
  await scenario.send('n2', 'HSET', 'doc:2', 'color', 'red');
  deepEqual(await find('n3', '@color:{red}'), ['doc:1', 'doc:2']);
  await scenario.crash('n3');
  await scenario.send('n1', 'DEL', 'doc:1');
  await scenario.send('n1', 'HSET', 'doc:3', 'color', 'red', 'padding', '.'.repeat(50_000));
  deepEqual(await find('n2', '@color:{red}'), ['doc:2', 'doc:3']);
  await scenario.send('n1', 'HSET', 'doc:3', 'color', 'blue');
  await scenario.send('n1', 'SET', 'doc:2', 'a string');
  await scenario.send('n1', 'HSET', 'other', 'color', 'blue');
  deepEqual(await find('n2', '@color:{blue}'), ['doc:3']);
  await scenario.start('n3');
  deepEqual(await find('n3'), ['doc:3']);
  equal(await countDocuments('n3'), 1);
});

test('a query fails while a slot has no majority, and succeeds again afterwards', async () => {
  const { scenario, find } = await beginSearch();
  await find('n1');
  await scenario.crash('n2');
  await scenario.crash('n3');
  match(await scenario.errorOf('n1', ...queryOf('*')), /^CLUSTERDOWN .*majority.*\[NO_ANSWER\]$/);
  await scenario.start('n2');
  deepEqual(await find('n1'), ['doc:1', 'doc:2']);
});

test('a query sees the keys that an import has loaded as tables', async () => {
  const { scenario, find } = await beginSearch();
  await find('n2');
  const load = new LoadScenario(scenario);
  await load.begin();
  const small: SourceKey = { key: 'doc:small', fields: [['color', 'red']] };
  const large: SourceKey = { key: 'doc:large', fields: [['color', 'red'], ...createFields(40)] };
  deepEqual(await load.load([small, large]), {});
  deepEqual(await find('n2', '@color:{red}'), ['doc:1', 'doc:large', 'doc:small']);
});

test('concurrent queries share a pass', async () => {
  const { cluster, world, figuresOf, find } = await beginSearch();
  await find('n1');
  const { passes } = figuresOf('n1');
  const queries = Array.from({ length: 50 }, () => cluster.connect('n1').send(...queryOf('*')));
  for (const reply of await world.settle(Promise.all(queries))) equal(keysOf(reply).length, 2);
  ok(figuresOf('n1').passes - passes <= 5, `${figuresOf('n1').passes - passes} passes`);
});

test('the pipelined queries of one connection share passes', async () => {
  const { cluster, world, figuresOf, find } = await beginSearch();
  await find('n1');
  const { passes } = figuresOf('n1');
  const queries = Array.from({ length: 50 }, (_, at) => queryOf(`@size:[0 ${at % 3}]`));
  const replies = await world.settle(cluster.connect('n1').sendTogether(queries));
  for (const [at, reply] of replies.entries()) equal(keysOf(reply).length, at % 3);
  ok(figuresOf('n1').passes - passes <= 10, `${figuresOf('n1').passes - passes} passes`);
});

test('a query follows every way in which a key comes and goes', async () => {
  const { scenario, find } = await beginSearch();
  equal(await scenario.send('n1', 'COPY', 'doc:1', 'other'), 1);
  const steps: [command: string, keys: string][] = [
    ['RENAME doc:1 doc:3', 'doc:2 doc:3'],
    ['RENAME other doc:4', 'doc:2 doc:3 doc:4'],
    ['RENAME doc:4 other', 'doc:2 doc:3'],
    ['COPY other doc:5', 'doc:2 doc:3 doc:5'],
    ['MOVE doc:5 1', 'doc:2 doc:3'],
    ['SWAPDB 0 1', 'doc:5'],
    ['SWAPDB 0 1', 'doc:2 doc:3'],
    ['JSON.SET json $ {}', 'doc:2 doc:3'],
    ['RENAME json doc:3', 'doc:2'],
    ['COPY other doc:3 REPLACE', 'doc:2 doc:3'],
    ['HDEL doc:3 color size', 'doc:2'],
    ['COPY other doc:6', 'doc:2 doc:6'],
    ['PEXPIREAT doc:2 1', 'doc:6'],
  ];
  for (const [command, keys] of steps) {
    const reply = await scenario.send('n1', ...command.split(' '));
    ok(!(reply instanceof ReplyError), `${command}: ${JSON.stringify(reply)}`);
    for (const name of ['n2', 'n3']) deepEqual(await find(name), keys.split(' '), command);
  }
});

test('a query finds no evicted key', async () => {
  const { scenario, world, find, fill } = await beginSearch();
  await fill(40, 3_000);
  equal((await find('n2')).length, 42);
  await scenario.send(
    'n1',
    'CONFIG',
    'SET',
    'maxmemory',
    60_000,
    'maxmemory-policy',
    'allkeys-lru',
  );
  await world.runFor(3_000);
  const kept = [await scenario.send('n1', 'KEYS', '*')].flat().sort();
  ok(kept.length > 0 && kept.length < 42, `${kept.length} keys`);
  deepEqual(await find('n2'), kept);
});

test('FT.INFO names the last document that could not be indexed', async () => {
  const { scenario } = await beginSearch();
  await scenario.send('n1', 'HSET', 'doc:bad', 'size', 'large');
  match(String(await scenario.send('n2', 'FT.INFO', 'docs')), /indexing error key,doc:bad/);
});

test('keys and fields leave the results at their expiry, before the feed reports it', async () => {
  const { scenario, world, find, countDocuments } = await beginSearch();
  // With a primary down, the feed reports no expired key.
  await scenario.crash('n3');
  await scenario.send('n1', 'HSET', 'doc:3', 'color', 'red');
  await scenario.send('n1', 'PEXPIRE', 'doc:1', 1_000);
  await scenario.send('n1', 'HPEXPIRE', 'doc:2', 1_000, 'FIELDS', 1, 'color');
  await scenario.send('n1', 'HPEXPIRE', 'doc:3', 1_000, 'FIELDS', 1, 'color');
  const leftMs = Number([await scenario.send('n2', 'HPTTL', 'doc:3', 'FIELDS', 1, 'color')].flat());
  const sinceMs = world.nowMs;
  deepEqual(await find('n2', '@color:{red|blue}'), ['doc:1', 'doc:2', 'doc:3']);
  await world.runFor(sinceMs + leftMs + 1 - world.nowMs);
  deepEqual(await find('n2', '@color:{red|blue}'), []);
  deepEqual(await find('n2'), ['doc:2']);
  equal(await countDocuments('n2'), 1);
});

test('without cuts, a document that changes after the pass is tested again', async (t) => {
  const { scenario, cluster, nodeOf } = await beginSearch(3, { release: CUT_RELEASE - 1 });
  await scenario.send('n1', 'HSET', 'doc:2', 'color', 'red');
  const { feed } = nodeOf('n2');
  const readKeys = feed.readKeys.bind(feed);
  const { mock } = t.mock.method(
    feed,
    'readKeys',
    async function* (...args: Parameters<typeof readKeys>) {
      await cluster.connect('n1').send('HSET', 'doc:1', 'color', 'blue');
      yield* readKeys(...args);
    },
  );
  const query = 'FT.SEARCH docs @color:{red} RETURN 2 size unindexed';
  const reply = await scenario.send('n2', ...query.split(' '));
  deepEqual(reply, [1, 'doc:2', ['size', '2']]);
  equal(mock.callCount(), 1);
});

test('a query in a pipeline sees the writes before it, and none after it', async () => {
  const { cluster, world } = await beginSearch();
  const replies = await world.settle(
    cluster
      .connect('n2')
      .sendTogether([
        ['HSET', 'doc:3', 'color', 'red'],
        ['SET', 'doc:1', 'a string'],
        queryOf('*'),
        ['DEL', 'doc:3'],
        queryOf('*'),
      ]),
  );
  deepEqual(keysOf(replies[2]!), ['doc:2', 'doc:3']);
  deepEqual(keysOf(replies[4]!), ['doc:2']);
});

test('a query precedes or follows the writes of MULTI, and no script can query', async () => {
  const { scenario } = await beginSearch();
  const exec = (...commands: (string | number | Buffer)[][]) => {
    return scenario.sendAll('n2', [['MULTI'], ...commands, ['EXEC']]);
  };
  const write = ['HSET', 'doc:3', 'color', 'green'];
  const green = queryOf('@color:{green}');
  deepEqual(await exec(green, write, green), [[0], 1, [1, 'doc:3']]);
  const create = CREATE.with(1, 'second');
  deepEqual(await exec(create, queryOf('@color:{green}', 'second')), ['OK', [1, 'doc:3']]);
  ok((await exec(write, green, ['DEL', 'doc:3'])) instanceof ReplyError);
  const script = "return redis.call('FT.SEARCH', 'docs', '*')";
  match(await scenario.errorOf('n2', 'EVAL', script, 0), /script/);
});
