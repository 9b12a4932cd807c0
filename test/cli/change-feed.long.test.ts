// The consumers of the change feed against three real nodes: the client, the command line, the
// example, and the pipe that keeps Redis or a second cluster up to date.

import { deepEqual, doesNotMatch, equal, fail, match, ok, rejects } from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { channel } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { appendFileSync, readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { isDeepStrictEqual } from 'node:util';
import { type Change, type ChangesOptions, connect } from '../../src/tools/client/kvorum-client.ts';
import { PROGRAM, type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { call, writeSample } from '../support/sample-collections.ts';
import { requires } from '../support/tools.ts';
import { listServer, TestSource } from '../support/transfer/test-source-server.ts';
import { until } from '../support/until.ts';

const EXAMPLE = fileURLToPath(new URL('../../examples/sqlite-copy.ts', import.meta.url));
const LATER = 4_102_444_800_000;

function start(t: TestContext, args: readonly string[], input?: ChildProcess['stdout']) {
  const child = spawn(process.execPath, args, {
    env: {},
    stdio: [input ?? 'ignore', 'pipe', 'pipe'],
  });
  t.after(() => child.kill('SIGKILL'));
  const ended = Promise.all([once(child, 'exit'), text(child.stderr)]);
  return { child, result: ended.then(([[code], stderr]) => ({ code, stderr })) };
}

/** Runs `kvorum export --follow … | kvorum import --follow …`. */
function startPipe(t: TestContext, from: readonly string[], to: readonly string[]) {
  const exporter = start(t, [PROGRAM, 'export', '--follow', ...from]);
  const importer = start(t, [PROGRAM, 'import', '--follow', ...to], exporter.child.stdout);
  exporter.child.stdout.destroy();
  return { exporter, importer };
}

test('the consumers of the change feed', { ...requires('redis8'), timeout: 600_000 }, async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const [first, second] = cluster.nodes as [RunningNode, RunningNode];
  const source = await cluster.connect(0);
  const kv = await connect({ nodes: [first.httpUrl], timeoutMs: 60_000 });
  t.after(() => Promise.all([kv.close(), source.close()]));
  const run = async (...commands: string[]) => {
    for (const command of commands) await call(source, ...command.split(' '));
  };
  const kvorum = (...args: string[]) => runKvorum([...args, '--url', first.url]);
  const pathOf = (name: string) => join(cluster.directory, name);

  await t.test('the client decodes every type, and resumes from a cursor', async () => {
    await run(
      `SET t:string a PXAT ${LATER}`,
      'HSET t:hash a b',
      'RPUSH t:list a b',
      'SADD t:set a',
    );
    await run('ZADD t:zset -inf a', 'XADD t:stream 1-1 a b', 'SET other a');
    let cursor: string | undefined;
    const read = async (options: ChangesOptions = {}) => {
      const byKind = new Map<string, Change>();
      for await (const change of kv.changes('typed', {
        prefix: 't:',
        cursor,
        untilCaughtUp: true,
        ...options,
      })) {
        if (change.kind === 'cursor') cursor = change.cursor;
        else byKind.set(change.kind, change);
      }
      return byKind;
    };
    const a = Buffer.from('a');
    const b = Buffer.from('b');
    const copy = await read();
    const key = Buffer.from('t:string');
    deepEqual(copy.get('reset'), { kind: 'reset', reason: 'start' });
    deepEqual(copy.get('string'), { kind: 'string', key, value: a, values: [a], expiresAt: LATER });
    const expected = {
      hash: [{ field: a, value: b, expiresAt: undefined }],
      list: [a, b],
      set: [a],
      zset: [{ member: a, score: Number.NEGATIVE_INFINITY }],
      stream: [{ id: '1-1', fields: [a, b] }],
    };
    for (const [kind, items] of Object.entries(expected)) {
      const whole = { expiresAt: undefined, piece: 1, hasMore: false };
      deepEqual(copy.get(kind), { kind, key: Buffer.from(`t:${kind}`), items, ...whole });
    }
    await run('DEL t:string');
    const later = await read();
    deepEqual([later.get('reset'), later.get('deleted')], [undefined, { kind: 'deleted', key }]);
    const keys = await read({ cursor: undefined, prefix: 't:h', values: false });
    deepEqual(keys.get('key'), {
      kind: 'key',
      key: Buffer.from('t:hash'),
      type: 'hash',
      expiresAt: undefined,
    });
    deepEqual([await kv.removeConsumer('typed'), await kv.removeConsumer('typed')], [true, false]);
    await rejects(read({ prefix: 't:h' }), { code: 'CURSOR_EXPIRED' });
  });

  await t.test('an export resumes its file, and its consumer is listed and removed', async () => {
    const file = pathOf('changes');
    const options = [
      '--cursor',
      pathOf('cursor'),
      '--consumer',
      'log',
      '--prefix',
      'e:',
      '--keys-only',
    ];
    const follow = () => kvorum('export', file, '--follow', '--until-caught-up', ...options);
    await run('SET e:1 a');
    equal((await follow()).code, 0);
    appendFileSync(file, '{"keyspace":"defa');
    await run('SADD e:2 a');
    equal((await follow()).code, 0);
    const lines = readFileSync(file, 'utf8')
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line));
    equal(lines.filter(({ reset }) => reset).length, 1);
    const keys = lines.filter(({ key }) => key).map(({ key, type }) => `${key} ${type}`);
    deepEqual([...new Set(keys)], ['e:1 string', 'e:2 set']);
    match((await kvorum('consumer', 'list')).stdout, /^log +default +default +\d+ s +24 h/m);
    equal((await kvorum('consumer', 'remove', 'log')).code, 0);
    match((await follow()).stderr, /CURSOR_EXPIRED[\s\S]*Delete .*cursor/);
  });

  await t.test('the user of the guide gets only the keys that it may read', async () => {
    await run(
      'ACL SETUSER indexer on >secret ~e:1* +@read +@connection -@dangerous +info +cluster|slots',
    );
    const url = `redis://indexer:secret@${first.address}`;
    const { stdout, stderr } = await runKvorum([
      'export',
      '--follow',
      '--until-caught-up',
      '--url',
      url,
    ]);
    deepEqual([...new Set(stdout.match(/"key":"[^"]*"/g))], ['"key":"e:1"'], stderr);
    match(stderr, /may read only some keys of keyspace default/);
  });

  await t.test(
    'a document that the user may not read fails the feed, also late in a page',
    async () => {
      const options = { nodes: [`redis://indexer:secret@${first.address}/3`], timeoutMs: 60_000 };
      await run('ACL SETUSER indexer ~* -@json', 'SELECT 3');
      // Keys of one slot come in their order. So large a response is sent before it is complete.
      await call(source, 'SET', '{a}1', 'x'.repeat(2_000_000));
      await run('JSON.SET {a}2 $ 1', 'SELECT 0');
      const client = await connect(options);
      const changes: Change[] = [];
      let cursor: string | undefined;
      const read = async () => {
        const onRetry = (error: Error) => fail(error);
        for await (const change of client.changes('late', {
          cursor,
          untilCaughtUp: true,
          onRetry,
        })) {
          if (change.kind === 'cursor') cursor = change.cursor;
          else changes.push(change);
        }
      };
      try {
        await rejects(read(), { code: 'NOT_PERMITTED', message: /json.get.*"\{a\}2"/ });
        await run('ACL SETUSER indexer +json.get');
        await read();
        await client.removeConsumer('late');
      } finally {
        await client.close();
      }
      deepEqual(
        changes.map(({ kind }) => kind),
        ['reset', 'string', 'json'],
      );
    },
  );

  await t.test('an import does not overwrite its own source', async (t) => {
    const { importer, exporter } = startPipe(
      t,
      ['--url', first.url, '--until-caught-up'],
      ['--url', second.url, '--mirror'],
    );
    match((await importer.result).stderr, /would overwrite its own source/);
    await exporter.result;
    await until('the temporary consumers are removed', async () => {
      return (await kvorum('consumer', 'list', '--json')).stdout === '[]\n';
    });
  });

  await t.test('a mirror copies the indexes and their aliases', async (t) => {
    await run('SELECT 4', 'FT.CREATE bikes SCHEMA color TAG', 'FT.ALIASADD shop bikes');
    await run('HSET bike color red', 'SELECT 0');
    const from = ['--url', `${first.url}/4`, '--until-caught-up'];
    const { exporter, importer } = startPipe(t, from, ['--url', `${second.url}/5`]);
    for (const { code, stderr } of [await exporter.result, await importer.result]) {
      equal(code, 0, stderr);
      doesNotMatch(stderr, /warning/);
    }
    const copy = await second.connect();
    t.after(() => copy.close());
    await copy.send('SELECT', 5);
    equal(String(await copy.send('FT.SEARCH', 'shop', '@color:{red}', 'NOCONTENT')), '1,bike');
  });

  await t.test('the example keeps a SQLite table in step through a kill', async (t) => {
    const file = pathOf('products.db');
    const runUntil = async (greeting: RegExp, rows: string) => {
      const { child, result } = start(t, [
        '--conditions=kvorum-source',
        EXAMPLE,
        first.address,
        file,
      ]);
      match(String(await once(child.stdout, 'data')), greeting);
      using database = new DatabaseSync(file, { timeout: 60_000 });
      const query = database.prepare('SELECT group_concat(value ORDER BY key) AS v FROM products');
      await until(`the table has ${rows}`, () => query.get()?.v === rows);
      child.kill('SIGKILL');
      await result;
    };
    await run('MSET product:1 tea product:2 milk');
    await runUntil(/Copying/, 'tea,milk');
    await run('DEL product:1', 'MSET product:2 cream product:3 jam');
    await runUntil(/Resuming/, 'cream,jam');
  });

  await t.test(
    'Redis stays equal through kills of either command, a swap and a flush',
    async (t) => {
      const redis = await TestSource.start('redis8');
      t.after(() => redis.stop());
      await redis.run('SET', 'outdated', 'a');
      const from = ['--url', first.url, '--resume-from', pathOf('back')];
      const to = [
        '--url',
        `redis://${redis.connection.address}`,
        '--cursor',
        pathOf('back'),
        '--mirror',
      ];
      const untilEqual = async () => {
        const expected = await listServer(source, ['0']);
        await until('Redis equals the cluster', async () => {
          // A key may vanish while it is listed.
          return isDeepStrictEqual(
            await listServer(redis.connection, ['0']).catch(String),
            expected,
          );
        });
      };
      await writeSample(source, { key: 'large', type: 'list', size: 6_000 });
      const before = startPipe(t, from, to);
      await untilEqual();
      await redis.run('CLIENT', 'PAUSE', 600_000, 'WRITE');
      await run('SET unapplied a', 'DEL large', 'SET other b PXAT 1');
      await until('a write waits', async () =>
        /blocked_clients:[1-9]/.test(String(await redis.run('INFO'))),
      );
      before.importer.child.kill('SIGKILL');
      equal((await before.exporter.result).code, 141);
      await redis.run('CLIENT', 'UNPAUSE');
      equal(await redis.run('EXISTS', 'unapplied'), 0);

      const after = startPipe(t, from, to);
      await untilEqual();
      await run('SELECT 2', 'HSET swapped a b', 'SELECT 0', 'SWAPDB 0 2');
      await untilEqual();
      after.exporter.child.kill('SIGKILL');
      match((await after.importer.result).stderr, /the export has stopped/);

      await run('FLUSHDB', 'SET last a');
      const { importer } = startPipe(t, [...from, '--until-caught-up'], to);
      deepEqual(await importer.result, { code: 0, stderr: '' });
      deepEqual(await call(redis.connection, 'KEYS', '*'), ['last']);
    },
  );

  await t.test('a second cluster gets the same keyspace', async (t) => {
    const other = await startCluster({ nodes: 1, owner: t });
    const target = await other.connect(0);
    const from = [
      '--url',
      `${first.url}/2`,
      '--resume-from',
      pathOf('second'),
      '--until-caught-up',
    ];
    const to = ['--url', (other.nodes[0] as RunningNode).url, '--cursor', pathOf('second')];
    for (const changes of [[], ['SET t:hash a', 'DEL e:1 t:set', 'RPUSH e:1 a']]) {
      await run('SELECT 2', ...changes);
      deepEqual(await startPipe(t, from, to).importer.result, { code: 0, stderr: '' });
      deepEqual(await listServer(target, ['2']), await listServer(source, ['2']));
    }
  });

  await t.test('the iterator survives the death of its node', async (t) => {
    // A feed chooses its node at random, so the test observes where its responses come from.
    let nodeIndex = -1;
    const onResponse = (message: unknown) => {
      const { socket } = (message as { response: IncomingMessage }).response;
      nodeIndex = cluster.nodes.findIndex(({ port }) => port === socket.remotePort);
    };
    const responses = channel('http.client.response.finish');
    responses.subscribe(onResponse);
    t.after(() => responses.unsubscribe(onResponse));
    let retries = 0;
    const feed = kv.changes('reader', {
      from: 'now',
      prefix: 'after',
      onRetry: () => void retries++,
    });
    await feed.next();
    const readValue = async () => {
      for await (const change of feed) if (change.kind === 'string') return String(change.value);
      return undefined;
    };
    const reading = readValue();
    const survivor = await cluster.connect((nodeIndex + 1) % cluster.nodes.length);
    await cluster.kill(nodeIndex);
    await until(
      'a write succeeds',
      async () => (await survivor.send('SET', 'after', 'a')) === 'OK',
    );
    equal(await reading, 'a');
    ok(retries > 0);
  });
});
