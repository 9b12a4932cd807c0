// JSON documents on their ways into and out of a real cluster. No redis-server that the tests can
// install has the JSON commands, so the files and the replication stream of such a server are built
// here.

import { deepEqual, equal, match } from 'node:assert/strict';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { withFooter } from '../../src/parts/rdb/dump.ts';
import { encodeString } from '../../src/parts/rdb/rdb-string.ts';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import { ReplyParser } from '../../src/tools/client/reply-parser.ts';
import { encodeCommand } from '../../src/tools/client/resp-connection.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { call } from '../support/sample-collections.ts';
import { ImporterProcess } from '../support/transfer/test-importer.ts';
import { until } from '../support/until.ts';

const SMALL = '{"2":9007199254740993,"1":[1.0,"é"]}';
/** It is too large for the path that an import takes for small collections. */
const LARGE = `[${'"0123456789",'.repeat(100_000)}1e21]`;
/** `{"v":[0.1,1.0]}`, whose array has floats of 32 bits. */
const CBOR = Buffer.from('a16176d85548cdcccc3d0000803f', 'hex');
const LATER = 4_102_444_800_000;

function encodeStrings(...texts: string[]): Buffer[] {
  return texts.flatMap((text) => encodeString(Buffer.from(text)));
}

/** A text gets the encoding 3, and CBOR gets the encoding 4 of Redis 8.8. */
function encodeDocument(document: string | Buffer): Buffer[] {
  const version = typeof document === 'string' ? '03' : '04';
  const id = Buffer.from(`8145e25238df912c${version}05`, 'hex');
  return [id, ...encodeString(Buffer.from(document)), Buffer.of(0)];
}

/** Returns the RDB file of a Redis version. It has no checksum. */
function encodeRdb(version: string, documents: Readonly<Record<string, string | Buffer>>): Buffer {
  const records = Object.entries(documents).flatMap(([key, document]) => [
    Buffer.of(7),
    ...encodeStrings(key),
    ...encodeDocument(document),
  ]);
  const header = [Buffer.from('REDIS0012\xfa', 'latin1'), ...encodeStrings('redis-ver', version)];
  return Buffer.concat([...header, ...records, Buffer.of(0xff), Buffer.alloc(8)]);
}

function encodeCommands(...lines: string[]): Buffer {
  return Buffer.concat(lines.map((line) => Buffer.from(encodeCommand(line.split(' ')))));
}

/** What Redis 8.8 logs and replicates after a snapshot with the document `packed`. */
function encodeLaterWrites(): Buffer {
  const dump = withFooter(Buffer.concat([Buffer.of(7), ...encodeDocument(CBOR)]));
  return Buffer.concat([
    encodeCommands('SELECT 0', 'JSON.SET packed $.half [3.14159,1] FPHA FP16'),
    encodeCommands('JSON.MSET packed $.no.place 1 packed $.n 1'),
    Buffer.from(encodeCommand(['RESTORE', 'restored', 0, dump])),
  ]);
}

/** Starts a primary that sends one snapshot and one stream to its replica. Returns its URL. */
async function startPrimary(t: TestContext, snapshot: Buffer, stream: Buffer): Promise<string> {
  const id = 'a'.repeat(40);
  const info =
    'redis_version:8.8.0\r\nrole:master\r\n' +
    `master_replid:${id}\r\nmaster_repl_offset:${stream.length}\r\n`;
  const server = createServer((socket) => {
    const parser = new ReplyParser((words) => {
      const line = String(words);
      if (line.startsWith('INFO')) socket.write(`$${info.length}\r\n${info}\r\n`);
      else if (line.startsWith('PSYNC')) {
        socket.write(`+FULLRESYNC ${id} 0\r\n$${snapshot.length}\r\n`);
        socket.write(Buffer.concat([snapshot, stream]));
      } else if (!line.startsWith('REPLCONF,ACK')) socket.write('+OK\r\n');
    });
    socket.on('data', (bytes: Buffer) => parser.push(bytes));
    socket.on('error', () => socket.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return `redis://127.0.0.1:${(server.address() as AddressInfo).port}`;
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
    await kvorum('import', pathOf('keys.jsonl'), '--missing');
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
    const documents = { text: '['.repeat(200), cbor: CBOR.subarray(0, -1) };
    await writeFile(pathOf('bad.rdb'), encodeRdb('8.8.0', documents));
    const { code, stderr } = await runKvorum(['import', pathOf('bad.rdb'), '--url', node.url]);
    match(stderr, /json value that is invalid or beyond a limit/);
    match(stderr, /text.*cbor|cbor.*text/);
    deepEqual([code === 0, await read('text'), await read('cbor')], [false, undefined, undefined]);
  });

  const snapshot = encodeRdb('8.8.0', { packed: CBOR });
  const expectLaterWrites = async () => {
    equal(await read('packed'), '{"v":[0.1,1.0],"half":[3.14,1.0],"n":1}');
    equal(await read('restored'), '{"v":[0.1,1.0]}');
  };

  await t.test('from an append-only file of Redis 8.8', async () => {
    await writeFile(pathOf('new.aof'), Buffer.concat([snapshot, encodeLaterWrites()]));
    await kvorum('import', pathOf('new.aof'));
    await expectLaterWrites();
  });

  await t.test('a check accepts all digits of a float that Redis 8.8 has packed', async () => {
    await call(redis, 'FLUSHALL');
    await writeFile(pathOf('new.rdb'), snapshot);
    const check = async (float: number) => {
      await call(redis, 'JSON.SET', 'packed', '$', `{"v":[${float},1.0]}`);
      return (await runKvorum(['import', pathOf('new.rdb'), '--check', '--url', node.url])).code;
    };
    equal(await check(Math.fround(0.1)), 0);
    equal(await check(0.100000001), 6);
  });

  await t.test('from a followed server of Redis 8.8', async (t) => {
    await call(redis, 'FLUSHALL');
    const source = await startPrimary(t, snapshot, encodeLaterWrites());
    const importer = new ImporterProcess([source, '--url', node.url]);
    t.after(() => importer.kill());
    await importer.untilPhase('following');
    await until('the last write is applied', async () => (await read('restored')) !== undefined);
    await expectLaterWrites();
  });
});
