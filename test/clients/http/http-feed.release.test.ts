// Tests the routes of the change feed on a real node: their lines, rights and errors.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type {
  ChangeLine,
  ChangesRequest,
  ConsumersResponse,
  CursorLine,
} from '../../../src/server/api/feed.ts';
import { type RunningNode, runKvorum, startCluster } from '../../support/cluster-fixture.ts';

test('the change feed over HTTP', async (t) => {
  const cluster = await startCluster({ nodes: 1, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const redis = await node.connect();
  t.after(() => redis.close());
  const send = (
    method: string,
    path: string,
    { body, user }: { body?: object; user?: string } = {},
  ) => {
    const headers =
      user === undefined ? undefined : { authorization: `Basic ${btoa(`${user}:secret`)}` };
    return fetch(node.httpUrl + path, { method, headers, body: JSON.stringify(body) });
  };
  const post = (body: object, user?: string) =>
    send('POST', '/v1/keyspaces/0/changes', { body, user });
  const read = async (body: ChangesRequest, user?: string) => {
    const response = await post(body, user);
    const text = await response.text();
    equal(response.status, 200, text.slice(0, 500));
    const lines: ChangeLine[] = text
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line));
    return { ...(lines.pop() as CursorLine), lines };
  };
  const keyspace = 'default';
  await redis.send('SET', 'app:1', Buffer.of(0xff), 'PXAT', 4e12);
  await redis.send('HSET', 'other', 'field', 'value');

  await t.test('a consumer gets its prefix, and waits for a change', async () => {
    const request = { consumer: 'index', prefix: 'app:' };
    const { lines, cursor, caughtUp } = await read(request);
    const entry = { keyspace, key: 'app:1', value: { base64: '/w==' }, expiresAt: 4e12 };
    deepEqual(lines, [{ keyspace, reset: 'start' }, entry]);
    ok(caughtUp);
    const waiting = read({ ...request, cursor, waitMs: 30_000 });
    await redis.send('DEL', 'app:1');
    deepEqual((await waiting).lines, [{ keyspace, key: 'app:1', deleted: true }]);
  });

  await t.test('a user sees only the keys and values that it may read', async () => {
    await redis.send('SET', 'app:2', 'hidden');
    await redis.send('ACL', 'SETUSER', 'reader', 'on', '>secret', '+@read', '~oth*', '%W~app:*');
    await redis.send('ACL', 'SETUSER', 'lister', 'on', '>secret', '+scan', '+get', '~oth*');
    const hash = { keyspace, key: 'other', type: 'hash' };
    const { lines, cursor } = await read({ consumer: 'reader' }, 'reader');
    deepEqual(lines.slice(1), [{ ...hash, items: [['field', 'value']] }]);
    equal((await post({ consumer: 'lister' }, 'lister')).status, 403);
    deepEqual((await read({ consumer: 'lister', values: false }, 'lister')).lines.slice(1), [hash]);
    equal((await post({ consumer: 'reader', values: false, cursor }, 'lister')).status, 403);
    equal((await send('DELETE', '/v1/consumers/reader', { user: 'lister' })).status, 403);
    equal((await send('DELETE', '/v1/consumers/reader', { user: 'reader' })).status, 200);
    equal((await post({ consumer: 'reader', cursor }, 'reader')).status, 410);
    equal((await send('DELETE', '/v1/consumers/reader')).status, 404);
    equal((await send('DELETE', '/v1/consumers/lister')).status, 200);
  });

  await t.test('a user without JSON.GET is refused a document, but not its key', async () => {
    await redis.send('JSON.SET', 'doc', '$', '{"pin":1}');
    await redis.send('ACL', 'SETUSER', 'indexer', 'on', '>secret', '+@read', '~doc');
    const readKeys = async (values = true) => {
      return (await read({ consumer: 'documents', values }, 'indexer')).lines.slice(1);
    };
    const document = { keyspace, key: 'doc', type: 'json' };
    deepEqual(await readKeys(), [{ ...document, items: ['{"pin":1}'] }]);
    await redis.send('ACL', 'SETUSER', 'indexer', '-@json');
    const refusal = await post({ consumer: 'documents' }, 'indexer');
    equal(refusal.status, 403);
    match(await refusal.text(), /no permission for json.get.*doc.*ACL SETUSER/);
    deepEqual(await readKeys(false), [document]);
    equal((await send('DELETE', '/v1/consumers/documents')).status, 200);
  });

  await t.test('a key is refused if only the commands of other types may read it', async () => {
    const rules = ['+@read', '~doc', '(+get ~other)'];
    await redis.send('ACL', 'SETUSER', 'selective', 'on', '>secret', ...rules);
    const refusal = await post({ consumer: 'selective', prefix: 'other' }, 'selective');
    match(await refusal.text(), /no permission for hgetall.*hash key.*other/);
    equal((await send('DELETE', '/v1/consumers/selective')).status, 200);
  });

  await t.test('the list, the status and the metrics show the lag', async () => {
    const { consumers } = (await (await send('GET', '/v1/consumers')).json()) as ConsumersResponse;
    const expected = { name: 'index', keyspace, user: 'default', retentionSeconds: 86_400 };
    deepEqual(consumers, [{ ...expected, lagSeconds: consumers[0]?.lagSeconds }]);
    match(
      await (await send('GET', '/metrics')).text(),
      /^kvorum_consumer_lag_seconds\{consumer="index"\} \d/m,
    );
    const { stdout } = await runKvorum(['status', '--url', node.httpUrl]);
    match(stdout, /^Consumer index of keyspace default: .+ behind$/m);
  });

  await t.test('the consumer of a backup shows its location', async () => {
    const location = await mkdtemp(join(tmpdir(), 'kvorum-backup-'));
    t.after(() => rm(location, { recursive: true }));
    equal((await runKvorum(['backup', location, '--url', node.httpUrl])).code, 0);
    for (const command of [['consumer', 'list'], ['status']]) {
      const { stdout } = await runKvorum([...command, '--url', node.httpUrl]);
      ok(stdout.includes(location), stdout);
    }
  });

  await t.test('each backup location has its metrics, until its schedule is ended', async () => {
    const point = { number: 1, keys: 1, bytes: 1, tookMs: 1, everyMs: 60_000 };
    for (const location of ['/first', 's3://key:secret@second']) {
      equal((await send('POST', '/v1/backups', { body: { ...point, location } })).status, 200);
    }
    equal((await send('DELETE', '/v1/backups/schedule?location=/first')).status, 200);
    equal((await send('DELETE', '/v1/backups/schedule?location=/third')).status, 400);
    const metrics = await (await send('GET', '/metrics')).text();
    match(metrics, /^kvorum_backup_location_timestamp_seconds\{location="\/first"\} \d{10}/m);
    match(metrics, /^kvorum_backup_location_interval_seconds\{location="\/first"\} 0$/m);
    match(metrics, /^kvorum_backup_location_interval_seconds\{location="s3:\/\/second"\} 60$/m);
  });

  await t.test('a wrong request says what is wrong', async () => {
    const { cursor, lines } = await read({ consumer: 'index', from: 'now' });
    deepEqual(lines, []);
    const cases: [object, RegExp][] = [
      [{ cursor: cursor.slice(0, -2) }, /not a cursor/],
      [{ cursor, prefix: 'a' }, /another prefix/],
      [{ cursor, consumer: 'second' }, /belongs to the consumer/],
      [{ prefix: { base64: '!' } }, /prefix is malformed/],
      [{ consumer: 'two words' }, /consumer/],
      [{ wait: 1 }, /wait/],
    ];
    for (const [body, message] of cases) {
      const response = await post({ consumer: 'index', ...body });
      equal(response.status, 400);
      match(await response.text(), message);
    }
  });

  await t.test('a collection that is buffered on disk arrives whole and in order', async () => {
    const elements = Array.from({ length: 5_000 }, (_, number) => `${number}`.padEnd(800, '.'));
    await redis.send('RPUSH', 'large', ...elements);
    const { lines } = await read({ consumer: 'index', prefix: 'large' });
    ok(lines.flatMap((line) => ('items' in line ? line.items : [])).join() === elements.join());
  });

  await t.test('SWAPDB does not wait for a waiting consumer', async () => {
    const request = { consumer: 'index', prefix: 'none' };
    const waiting = read({ ...request, cursor: (await read(request)).cursor, waitMs: 30_000 });
    await send('GET', '/v1/status');
    equal(String(await redis.send('SWAPDB', 0, 2)), 'OK');
    deepEqual((await waiting).lines, [{ keyspace, reset: 'swap' }]);
  });
});
