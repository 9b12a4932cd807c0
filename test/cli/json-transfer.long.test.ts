// JSON documents on their ways into and out of a real cluster. No redis-server that the tests can
// install has the JSON commands, so the files of such a server are built here.

import { deepEqual, equal, match } from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { encodeString } from '../../src/parts/rdb/rdb-string.ts';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import { encodeCommand } from '../../src/tools/client/resp-connection.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { call } from '../support/sample-collections.ts';

const SMALL = '{"2":9007199254740993,"1":[1.0,"é"]}';
/** It is too large for the path that an import takes for small collections. */
const LARGE = `[${'"0123456789",'.repeat(100_000)}1e21]`;
const LATER = 4_102_444_800_000;

function encodeStrings(...texts: string[]): Buffer[] {
  return texts.flatMap((text) => encodeString(Buffer.from(text)));
}

/** Returns the RDB file of a Redis version. It has no checksum. */
function encodeRdb(version: string, documents: Readonly<Record<string, string>>): Buffer {
  const records = Object.entries(documents).flatMap(([key, text]) => [
    Buffer.of(7),
    ...encodeStrings(key),
    Buffer.from('8145e25238df912c0305', 'hex'),
    ...encodeStrings(text),
    Buffer.of(0),
  ]);
  const header = [Buffer.from('REDIS0012\xfa', 'latin1'), ...encodeStrings('redis-ver', version)];
  return Buffer.concat([...header, ...records, Buffer.of(0xff), Buffer.alloc(8)]);
}

function encodeCommands(...lines: string[]): Buffer {
  return Buffer.concat(lines.map((line) => Buffer.from(encodeCommand(line.split(' ')))));
}

test('JSON documents enter and leave a cluster unchanged', { timeout: 600_000 }, async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const redis = await cluster.connect(1);
  t.after(() => redis.close());
  const pathOf = (name: string) => join(cluster.directory, name);
  const kvorum = async (...args: string[]) => {
    const { code, stderr, stdout } = await runKvorum([...args, '--url', node.url]);
    equal(code, 0, stdout + stderr);
  };
  const read = async (key: string) => ((await redis.send('JSON.GET', key)) as Buffer)?.toString();
  const expectDocuments = async () => {
    equal(await read('small'), SMALL);
    equal((await read('large')) === LARGE, true);
    equal(await call(redis, 'PEXPIRETIME', 'small'), LATER);
  };

  await t.test('from an append-only file with a snapshot', async () => {
    const snapshot = encodeRdb('8.0.0', { small: '{"2": 9007199254740992}', large: LARGE });
    const commands = encodeCommands(
      'JSON.NUMINCRBY small $.2 1',
      'JSON.MSET small $.1 [1.0] gone $ [1]',
      'JSON.ARRAPPEND small .1 "é"',
      'JSON.DEL gone $[0]',
      `PEXPIREAT small ${LATER}`,
    );
    await writeFile(pathOf('data.aof'), Buffer.concat([snapshot, commands]));
    await kvorum('import', pathOf('data.aof'));
    await expectDocuments();
    equal(await call(redis, 'DBSIZE'), 2);
    await kvorum('import', pathOf('data.aof'), '--check');
  });

  await t.test('through the change feed', async () => {
    await using kv = await connect({ nodes: [node.httpUrl], timeoutMs: 60_000 });
    const found: string[] = [];
    for await (const change of kv.changes('documents', { prefix: 's', untilCaughtUp: true })) {
      if (change.kind === 'json') found.push(`${change.key} ${change.items}`);
    }
    deepEqual(found, [`small ${SMALL}`]);
  });

  await t.test('through an export', async () => {
    await kvorum('export', pathOf('keys.jsonl'));
    match(await readFile(pathOf('keys.jsonl'), 'utf8'), /"key":"small","type":"json"/);
    await call(redis, 'DEL', 'small', 'large');
    await kvorum('import', pathOf('keys.jsonl'));
    await expectDocuments();
  });

  await t.test('through a backup', async () => {
    await kvorum('backup', pathOf('backup'));
    await call(redis, 'DEL', 'small', 'large');
    await kvorum('restore', pathOf('backup'), '--replace');
    await expectDocuments();
  });

  await t.test('a check ignores the order of keys, which Redis changes', async () => {
    await call(redis, 'JSON.SET', 'order', '$', '{"a":{"x":1,"y":2},"b":1}');
    const check = async (text: string) => {
      await writeFile(pathOf('order.rdb'), encodeRdb('8.0.0', { order: text }));
      const args = ['import', pathOf('order.rdb'), '--check', '--url', node.url];
      return (await runKvorum(args)).code;
    };
    await call(redis, 'DEL', 'small', 'large');
    equal(await check('{"b":1,"a":{"y":2,"x":1}}'), 0);
    equal(await check('{"b":1,"a":{"y":1,"x":2}}'), 6);
  });

  await t.test('from a server before Redis 8, an emptied document stays', async () => {
    const commands = encodeCommands('JSON.DEL old $.a', 'JSON.SET old $.b 2');
    const snapshot = encodeRdb('7.4.2', { old: '{"a":1}' });
    await writeFile(pathOf('old.aof'), Buffer.concat([snapshot, commands]));
    await kvorum('import', pathOf('old.aof'));
    equal(await read('old'), '{"b":2}');
  });

  await t.test('an invalid document is reported, and not stored', async () => {
    await writeFile(pathOf('bad.rdb'), encodeRdb('8.0.0', { bad: '['.repeat(200) }));
    const { code, stderr } = await runKvorum(['import', pathOf('bad.rdb'), '--url', node.url]);
    match(stderr, /json value that is invalid or beyond a limit/);
    deepEqual([code === 0, await read('bad')], [false, undefined]);
  });
});
