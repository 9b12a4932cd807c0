// What commands for keys of any type do with collections, where redis-server cannot be the oracle.

import { deepEqual, equal, match, notEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../../test/support/server/test-node-store.ts';
import { finish } from '../../../parts/datatypes/steps.ts';
import { dumpOfCollection } from '../../../parts/rdb/dump.ts';

const client = new TestConnection(new NodeStore());
const run = async (line: string) => shown(await client.run(line));
const runWords = async (...words: (string | Buffer)[]) =>
  shown(await client.runWords(words.map((word) => Buffer.from(word))));
const LONG = Array.from({ length: 60 }, (_, n) => `${n} ${n}${'x'.repeat(70)}`).join(' ');
const KEYS = ['list', 'set', 'hash', 'zset', 'stream'];

async function fill(): Promise<void> {
  const lines = [
    ...['SELECT 0', 'FLUSHALL', 'SET text v', `RPUSH list ${LONG}`, `SADD set ${LONG}`],
    ...[`HSET hash ${LONG}`, `ZADD zset ${LONG}`, `XADD stream 1-1 ${LONG}`, 'XADD stream 2-1 a b'],
    ...['XGROUP CREATE stream g 0', 'XREADGROUP GROUP g ann STREAMS stream >', 'XDEL stream 2-1'],
  ];
  for (const line of lines) await run(line);
}

test('DUMP and RESTORE keep the content, the encoding and the groups', async () => {
  await fill();
  for (const key of KEYS) {
    const dump = (await client.run(`DUMP ${key}`)) as Buffer;
    match(String(await runWords('RESTORE', key, '0', dump)), /^-BUSYKEY/);
    equal(await runWords('RESTORE', 'copy', '5000', dump, 'REPLACE'), '+OK');
    const [original, copy] = (await run(`DEBUG DIGEST-VALUE ${key} copy`)) as string[];
    equal(copy, original);
    equal(await run('OBJECT ENCODING copy'), await run(`OBJECT ENCODING ${key}`));
    equal(await run('PTTL copy'), 5000);
  }
  deepEqual(await run('XINFO STREAM copy FULL'), await run('XINFO STREAM stream FULL'));
  const before = await run('DEBUG DIGEST');
  await run('XACK copy g 1-1');
  notEqual(await run('DEBUG DIGEST'), before);
});

test('a small set keeps its order through DUMP and RESTORE', async () => {
  for (const line of ['DEL s', 'SADD s z 9 1 y', 'SREM s z']) await run(line);
  await runWords('RESTORE', 'copy', '0', (await client.run('DUMP s')) as Buffer, 'REPLACE');
  deepEqual(await run('SMEMBERS copy'), await run('SMEMBERS s'));
  deepEqual(await run('SSCAN copy 0'), ['0', ['9', '1', 'y']]);
});

test('RESTORE rejects what no server can have dumped, and leaves the key alone', async () => {
  await fill();
  const element = { kind: 'element', value: Buffer.from('a') } as const;
  const entry = { kind: 'entry', id: 5n, fields: [element.value, element.value] } as const;
  const state = { kind: 'state', lastId: 5n, maxDeletedId: 0n, entriesAdded: 2n } as const;
  const dumps = [
    finish(dumpOfCollection('list', [])),
    finish(dumpOfCollection('set', [element, element])),
    finish(
      dumpOfCollection('zset', [{ kind: 'member', member: element.value, score: Number.NaN }]),
    ),
    finish(dumpOfCollection('stream', [entry, entry, state])),
    finish(dumpOfCollection('stream', [entry, { ...state, lastId: 4n }])),
  ];
  for (const dump of dumps)
    equal(await runWords('RESTORE', 'text', '0', dump, 'REPLACE'), '-ERR Bad data format');
  equal(await run('GET text'), 'v');
  equal(
    await runWords(
      'RESTORE',
      'text',
      '1',
      finish(dumpOfCollection('set', [element])),
      'REPLACE',
      'ABSTTL',
    ),
    '+OK',
  );
  equal(await run('EXISTS text'), 0);
});

test('MOVE and COPY take any type to another keyspace, with its expiry', async () => {
  await fill();
  const digests = await run(`DEBUG DIGEST-VALUE text ${KEYS.join(' ')}`);
  await run('PEXPIRE zset 9000');
  deepEqual([await run('COPY set set DB 1'), await run('COPY set set DB 1')], [1, 0]);
  for (const key of ['text', ...KEYS]) equal(await run(`MOVE ${key} 1`), key === 'set' ? 0 : 1);
  deepEqual(await run('KEYS *'), ['set']);
  await run('SELECT 1');
  deepEqual(await run(`DEBUG DIGEST-VALUE text ${KEYS.join(' ')}`), digests);
  equal(await run('PTTL zset'), 9000);
});

test('DEBUG DIGEST covers the values of all keyspaces, whichever is selected', async () => {
  for (const line of ['FLUSHALL', 'SELECT 1', 'SET text a', 'SADD set a']) await run(line);
  const digests = new Set([await run('DEBUG DIGEST')]);
  await run('SELECT 0');
  deepEqual(new Set([await run('DEBUG DIGEST')]), digests);
  for (const change of ['SET text b', 'SADD set b']) {
    for (const line of ['SELECT 1', change, 'SELECT 0']) await run(line);
    digests.add(await run('DEBUG DIGEST'));
  }
  equal(digests.size, 3);
});

test('SCAN selects by type, and MEMORY USAGE counts pages', async () => {
  await fill();
  for (const key of KEYS) deepEqual(await run(`SCAN 0 COUNT 100 TYPE ${key}`), ['0', [key]]);
  deepEqual(await run('SCAN 0 COUNT 100 TYPE string'), ['0', ['text']]);
  equal(Number(await run('MEMORY USAGE list')) > 60 * 70, true);
  match(String(await run('KV.GET list')), /^-WRONGTYPE/);
});

test('KEYS and SCAN in a script see the writes of that script', async () => {
  await fill();
  for (const [n, list] of [
    "redis.call('KEYS', 's*')",
    "redis.call('SCAN', 0, 'MATCH', 's*', 'COUNT', 99)[2]",
  ].entries()) {
    const script = `redis.call('DEL', 'set', 's0') redis.call('SADD', 's${n}', 1) return ${list}`;
    deepEqual(((await runWords('EVAL', script, '0')) as string[]).sort(), [`s${n}`, 'stream']);
  }
  equal(
    await runWords('EVAL', "return redis.call('DEL', unpack(redis.call('KEYS', '*')))", '0'),
    6,
  );
  equal(await run('DBSIZE'), 0);
});

test('SORT needs the rights to read all keys for a pattern, and to write its target', async () => {
  await fill();
  await run('ACL SETUSER narrow on nopass ~list %R~?* +@all');
  await run('ACL SETUSER wide on nopass ~list %R~* +@all');
  await run('AUTH narrow x');
  match(String(await run('SORT list BY w*')), /BY option of SORT denied due to insufficient ACL/);
  match(String(await run('SORT list ALPHA GET w*')), /GET option of SORT denied/);
  await run('AUTH wide x');
  deepEqual(await run('SORT list BY nosort GET w* LIMIT 0 1'), [null]);
  match(String(await run('SORT list ALPHA STORE out')), /^-NOPERM/);
  match(String(await run('GEORADIUS list 0 0 1 m STOREDIST out')), /^-NOPERM/);
  await run('AUTH default x');
});
