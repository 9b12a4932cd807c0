// Tests the HTTP API against three real nodes: values, contexts, siblings, conditions, listings,
// and actionable errors.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { RespValue } from '../../../src/tools/client/reply-parser.ts';
import { RawSocket } from '../../support/clients/raw-socket.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../../support/cluster-fixture.ts';
import { type ApiDocument, assertDocumented } from '../../support/documented-responses.ts';
import { until } from '../../support/until.ts';

interface RequestOptions {
  readonly node?: number;
  readonly method?: string;
  readonly headers?: Record<string, string>;
  readonly body?: string | Buffer;
}

type RedisResponse = { readonly result?: unknown; readonly error?: string };

class Api {
  readonly #cluster: RunningCluster;
  readonly #document: ApiDocument;

  static async open(cluster: RunningCluster): Promise<Api> {
    const { httpUrl } = cluster.nodes[0] as RunningNode;
    const response = await fetch(`${httpUrl}/v1/openapi.json`);
    return new Api(cluster, (await response.json()) as ApiDocument);
  }

  private constructor(cluster: RunningCluster, document: ApiDocument) {
    this.#cluster = cluster;
    this.#document = document;
  }

  get document(): ApiDocument {
    return this.#document;
  }

  /** Sends a request, and validates the response against the OpenAPI document. */
  async request(path: string, { node = 0, body, ...init }: RequestOptions = {}) {
    const { httpUrl } = this.#cluster.nodes[node] as RunningNode;
    const response = await fetch(`${httpUrl}/v1/keyspaces/${path}`, {
      ...init,
      body: body ?? null,
    });
    await assertDocumented(this.#document, init.method ?? 'GET', response.clone());
    const bytes = Buffer.from(await response.arrayBuffer());
    const { status, headers } = response;
    const context = headers.get('x-kvorum-context') ?? '';
    return { status, headers, context, bytes, text: bytes.toString() };
  }

  put(path: string, body: string | Buffer, headers: Record<string, string> = {}, node = 0) {
    return this.request(path, { method: 'PUT', body, headers, node });
  }
}

test('the HTTP API', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const api = await Api.open(cluster);

  await t.test('binary values can be written and read through any node', async () => {
    const value = Buffer.from(Uint8Array.from({ length: 70_000 }, (_, n) => n * 7));
    const written = await api.put('default/keys/a%2Fb', value);
    equal(written.status, 204);
    const receipt = JSON.parse(written.headers.get('x-kvorum-receipt') ?? '');
    ok(receipt.nodes.length >= 2 && receipt.durability === 'fsync', JSON.stringify(receipt));
    const read = await api.request('default/keys/a%2Fb', { node: 2 });
    deepEqual(read.bytes, value);
    equal(read.headers.get('content-type'), 'application/octet-stream');
    equal(read.context, written.context);
    equal(read.headers.get('etag'), `"${read.context}"`);
    const head = await api.request('default/keys/a%2Fb', { node: 1, method: 'HEAD' });
    equal(head.headers.get('content-length'), '70000');
    const part = await api.request('default/keys/a%2Fb', { headers: { range: 'bytes=69990-' } });
    equal(`${part.status} ${part.headers.get('content-range')}`, '206 bytes 69990-69999/70000');
    deepEqual(part.bytes, value.subarray(69_990));
    const beyond = await api.request('default/keys/a%2Fb', { headers: { range: 'bytes=70000-' } });
    equal(`${beyond.status} ${beyond.headers.get('content-range')}`, '416 bytes */70000');
    const redis = await cluster.connect(1);
    deepEqual(await redis.send('GET', 'a/b'), value);
    await redis.close();
    equal((await api.request('0/keys/a%2Fb', { method: 'DELETE', node: 1 })).status, 204);
    equal((await api.request('0/keys/a%2Fb', { method: 'DELETE' })).status, 404);
    equal((await api.request('default/keys/a%2Fb', { node: 2 })).status, 404);
  });

  await t.test('a node accepts its own name as Host and rejects other names', async () => {
    const { httpPort, name } = cluster.nodes[0] as RunningNode;
    const firstLine = async (request: string) => {
      const socket = await RawSocket.open(httpPort);
      const line = await socket.send(`${request}\r\n\r\n`).line();
      socket.close();
      return line;
    };
    const scrape = 'GET /metrics HTTP/1.1\r\nHost:';
    equal(await firstLine(`${scrape} ${name}:${httpPort}`), 'HTTP/1.1 200 OK');
    equal(await firstLine('GET /healthz HTTP/1.0'), 'HTTP/1.1 200 OK');
    const refused = await firstLine(`${scrape} evil.example:${httpPort}`);
    equal(refused, 'HTTP/1.1 421 Misdirected Request');
  });

  await t.test('keys may contain any bytes, and values may be empty', async () => {
    equal((await api.put('default/keys/__8A?encoding=base64url', '')).status, 204);
    const read = await api.request('default/keys/__8A?encoding=base64url', { node: 1 });
    deepEqual([read.status, read.text], [200, '']);
  });

  await t.test('siblings are returned together, and a context resolves them', async () => {
    const { context: nothing } = await api.request('siblings/keys/cart');
    await api.put('siblings/keys/cart', 'milk', { 'x-kvorum-context': nothing });
    await api.put('siblings/keys/cart', 'eggs', { 'x-kvorum-context': nothing }, 1);
    const both = await api.request('siblings/keys/cart', { node: 2 });
    equal(both.status, 300);
    const { context, siblings } = JSON.parse(both.text);
    equal(context, both.context);
    deepEqual(siblings.map(({ value }: { value: string }) => value).sort(), ['eggs', 'milk']);
    const accept = { accept: 'multipart/mixed' };
    const parts = await api.request('siblings/keys/cart', { headers: accept });
    match(parts.headers.get('content-type') ?? '', /^multipart\/mixed; boundary=/);
    ok(parts.text.includes('\r\n\r\nmilk\r\n') && parts.text.includes('\r\n\r\neggs\r\n'));
    await api.put('siblings/keys/cart', 'milk, eggs', { 'x-kvorum-context': context }, 2);
    const merged = await api.request('siblings/keys/cart');
    deepEqual([merged.status, merged.text], [200, 'milk, eggs']);
  });

  await t.test('siblings also work over the Redis protocol and in explain', async () => {
    const redis = await cluster.connect(0);
    await redis.send('SELECT', '1');
    const read = fields(await redis.send('KV.GET', 'cart'));
    equal(String((read.values as Buffer[])[0]), 'milk, eggs');
    const { context } = await api.request('siblings/keys/none');
    await redis.send('KV.PUT', 'cart', 'tea', 'CONTEXT', context);
    const both = fields(await redis.send('KV.GET', 'cart', 'R', '3'));
    deepEqual((both.values as Buffer[]).map(String).sort(), ['milk, eggs', 'tea']);
    const text = String(await redis.send('KV.EXPLAIN', 'cart'));
    match(text, /^slot \d+, keyspace siblings \(rule siblings\)\n/);
    equal(text.match(/returned by reads/g)?.length, 2, text);
    const written = fields(
      await redis.send('KV.PUT', 'cart', 'all', 'CONTEXT', both.context as Buffer),
    );
    ok((written.nodes as Buffer[]).length >= 2);
    equal((await api.request('siblings/keys/cart', { node: 2 })).text, 'all');
    equal(fields(await redis.send('KV.DEL', 'cart')).applied, 1);
    deepEqual(fields(await redis.send('KV.GET', 'cart')).values, []);
    await redis.close();
    const gone = await api.request('siblings/keys/cart/explanation', { node: 1 });
    const { replicas, writes } = JSON.parse(gone.text);
    equal(replicas.length, 3);
    ok(
      writes.some(({ fate }: { fate: string }) => fate === 'deleted'),
      gone.text,
    );
    const { code, stdout } = await runKvorum([
      'explain',
      'cart',
      '--keyspace',
      'siblings',
      '--url',
      (cluster.nodes[0] as RunningNode).httpUrl,
    ]);
    equal(code, 0);
    match(stdout, /a delete: reads return nothing/);
    const unknown = await runKvorum([
      'explain',
      'cart',
      '--keyspace',
      'nowhere',
      '--url',
      (cluster.nodes[0] as RunningNode).httpUrl,
    ]);
    equal(unknown.code, 2);
    match(unknown.stderr, /there is no keyspace "nowhere"/);
  });

  await t.test('conditional writes apply only if the condition holds', async () => {
    const path = 'default/keys/account';
    equal((await api.put(path, '1', { 'if-match': '*' })).status, 412);
    const first = await api.put(path, '1', { 'if-none-match': '*' });
    equal(first.status, 204);
    equal((await api.put(path, '2', { 'if-none-match': '*' }, 1)).status, 412);
    const tag = first.headers.get('etag') ?? '';
    equal((await api.put(path, '2', { 'if-match': tag }, 1)).status, 204);
    const stale = await api.put(path, '3', { 'if-match': tag }, 2);
    equal(stale.status, 412);
    equal(JSON.parse(stale.text).code, 'CONDITION_FAILED');
    const read = await api.request(path);
    equal(read.text, '2');
    const known = { 'if-none-match': read.headers.get('etag') ?? '' };
    equal((await api.request(path, { headers: known, node: 1 })).status, 304);
    const gone = await api.request(path, { method: 'DELETE', headers: { 'if-match': tag } });
    equal(gone.status, 412);
  });

  await t.test('If-Match fails after the key has expired', async () => {
    const path = 'default/keys/lease';
    const tag = (await api.put(`${path}?ttl=1`, 'ann')).headers.get('etag') ?? '';
    await until('the key has expired', async () => (await api.request(path)).status === 404);
    equal((await api.put(path, 'ann', { 'if-match': tag })).status, 412);
    const absent = (await api.request(path)).headers.get('etag') ?? '';
    equal((await api.put(path, 'bob', { 'if-match': absent })).status, 204);
  });

  await t.test("conditional and range reads follow the standard's precedence", async () => {
    const path = 'default/keys/parts';
    // Any content type is accepted, even an invalid one.
    const old = (await api.put(path, 'first', { 'content-type': 'foo' })).headers.get('etag') ?? '';
    const tag = (await api.put(path, 'second')).headers.get('etag') ?? '';
    const cases: [Record<string, string>, number, string][] = [
      [{ 'if-match': old, range: 'bytes=0-1' }, 412, ''],
      [{ 'if-match': old, 'if-none-match': tag }, 412, ''],
      [{ 'if-match': tag, range: 'bytes=0-1' }, 206, 'se'],
      [{ 'if-range': old, range: 'bytes=0-1' }, 200, 'second'],
      [{ 'if-none-match': '*', range: 'bytes=99-' }, 304, ''],
      [{ 'if-none-match': old }, 200, 'second'],
    ];
    for (const [headers, status, text] of cases) {
      const response = await api.request(path, { headers, node: 1 });
      equal(response.status, status, JSON.stringify(headers));
      if (status < 300) equal(response.text, text);
      equal(response.headers.get('etag'), tag);
      equal(response.headers.get('cache-control'), 'no-cache');
    }
    const head = await api.request(path, { method: 'HEAD', headers: { 'if-none-match': tag } });
    deepEqual([head.status, head.headers.get('content-length')], [304, null]);
    const missing = { headers: { 'if-match': tag } };
    equal((await api.request('default/keys/no-parts', missing)).status, 404);
  });

  await t.test('Redis commands work as @upstash/redis sends them', async () => {
    const request = async (path: string, body: unknown, headers = {}, node = 0) => {
      const { httpUrl } = cluster.nodes[node] as RunningNode;
      const requestHeaders = { authorization: 'Bearer any', ...headers };
      const sent = { method: 'POST', headers: requestHeaders, body: JSON.stringify(body) };
      const response = await fetch(`${httpUrl}/redis${path}`, sent);
      await assertDocumented(api.document, 'POST', response.clone());
      return [response.status, (await response.json()) as RedisResponse] as const;
    };
    deepEqual(await request('', ['SET', 'up', 'hällo', 'EX', 60]), [200, { result: 'OK' }]);
    deepEqual(await request('/', ['GET', 'up'], {}, 1), [200, { result: 'hällo' }]);
    const encoded = await request('', ['GET', 'up'], { 'upstash-encoding': 'base64' }, 2);
    deepEqual(encoded, [200, { result: 'aMOkbGxv' }]);
    const [status, failure] = await request('', ['ARSET', 'up', 'x']);
    equal(status, 400);
    match(failure.error ?? '', /^ERR unknown command 'ARSET'.*Kvorum has no arrays/);
    const list = [
      ['SET', 'n', 1],
      ['INCR', 'n'],
      ['INCR', 'up'],
      ['MGET', 'n', 'none'],
    ];
    const notNumber = { error: 'ERR value is not an integer or out of range' };
    const results = [{ result: 'OK' }, { result: 2 }, notNumber, { result: ['2', null] }];
    deepEqual(await request('/pipeline', list), [200, results]);
    const both = await request('/multi-exec', [
      ['SET', '{t}a', 1],
      ['INCR', '{t}a'],
    ]);
    deepEqual(both, [200, [{ result: 'OK' }, { result: 2 }]]);
    const [refused, { error }] = await request('/multi-exec', [['SET', '{t}a', 7], ['INCR']]);
    equal(refused, 400);
    match(
      error ?? '',
      /^EXECABORT .* because of: ERR wrong number of arguments for 'incr' command$/,
    );
    deepEqual(await request('/get/%7Bt%7Da', undefined, {}, 2), [200, { result: '2' }]);
    equal((await request('', ['GET', 'up'], { authorization: '' }))[0], 401);
    const byUrl = await request('?_token=any', ['GET', 'up'], { authorization: 'Basic eDp4' });
    equal(byUrl[0], 401);
    match(byUrl[1].error ?? '', /_token works only for a user with a password/);
    equal((await request('', 'x'.repeat(64 * 1024 * 1024)))[0], 413);
    const { httpUrl } = cluster.nodes[0] as RunningNode;
    for (const [method, path, code] of [
      ['GET', '/get/%zz', 400],
      ['PATCH', '/get/up', 405],
      ['DELETE', '', 405],
    ] as const) {
      const response = await fetch(`${httpUrl}/redis${path}`, { method });
      equal(response.status, code, path);
      match(((await response.json()) as RedisResponse).error ?? '', /^ERR ./, path);
    }
  });

  await t.test('an event stream delivers messages published on another node', async () => {
    const { httpUrl } = cluster.nodes[0] as RunningNode;
    const headers = { authorization: 'Bearer any' };
    const { body } = await fetch(`${httpUrl}/redis/psubscribe/ne*`, { headers });
    const events = (body as ReadableStream<Uint8Array>).values();
    const next = async () => String(Buffer.from((await events.next()).value ?? []));
    equal(await next(), 'data: psubscribe,ne*,1\n\n');
    const redis = await cluster.connect(2);
    equal(await redis.send('PUBLISH', 'news', '{"a":1}'), 1);
    equal(await next(), 'data: pmessage,ne*,news,{"a":1}\n\n');
    await events.return?.();
    await redis.close();
  });

  await t.test('every path lists its methods', async () => {
    const { httpUrl } = cluster.nodes[0] as RunningNode;
    const cases: [string, string, number, string | null][] = [
      ['OPTIONS', '/', 204, 'GET, HEAD'],
      ['OPTIONS', '/v1/keyspaces/0/keys/a', 204, 'GET, HEAD, PUT, DELETE'],
      ['PATCH', '/v1/keyspaces/0/keys/a', 405, 'GET, HEAD, PUT, DELETE'],
      ['GET', '/v1/repairs', 405, 'POST'],
      ['POST', '/healthz', 405, 'GET, HEAD'],
      ['PROPFIND', '/healthz', 501, null],
    ];
    for (const [method, path, status, allowed] of cases) {
      const response = await fetch(httpUrl + path, { method });
      const { headers } = response;
      deepEqual([response.status, headers.get('allow')], [status, allowed], `${method} ${path}`);
      equal(headers.get('access-control-allow-origin'), null);
    }
  });

  await t.test('a value with a TTL reports its expiry time', async () => {
    await api.put('default/keys/session?ttl=60000', 'x');
    const expires = Number(
      (await api.request('default/keys/session')).headers.get('x-kvorum-expires'),
    );
    ok(Math.abs(expires - Date.now() - 60_000) < 30_000, String(expires));
  });

  await t.test('a collection is explained and deleted like a value, but not read', async () => {
    const redis = await cluster.connect(1);
    await redis.send('HSET', 'profile', 'name', 'Ann', 'city', 'Oslo');
    const { status, text } = await api.request('default/keys/profile');
    deepEqual([status, JSON.parse(text).code], [409, 'WRONG_TYPE']);
    await until('the queried node has the hash', async () => {
      const { collection } = JSON.parse(
        (await api.request('default/keys/profile/explanation')).text,
      );
      return collection?.type === 'hash' && collection.elements === 2;
    });
    equal((await api.request('default/keys/profile', { method: 'DELETE' })).status, 204);
    equal(await redis.send('HLEN', 'profile'), 0);
    await redis.close();
  });

  await t.test('keys can be listed page by page, by slot or by pattern', async () => {
    const wanted = Array.from({ length: 50 }, (_, n) => `list:${n}`);
    for (const key of wanted) await api.put(`siblings/keys/${key}`, 'x');
    const listKeys = async (query: string) => {
      const listed: { key: string; slot: number }[] = [];
      for (let cursor: string | null = ''; cursor !== null;) {
        const from: string = cursor === '' ? '' : `&cursor=${cursor}`;
        const page = JSON.parse(
          (await api.request(`siblings/keys?${query}${from}`, { node: 1 })).text,
        );
        listed.push(...page.keys);
        cursor = page.next;
      }
      return listed;
    };
    const listed = await listKeys('count=7');
    const keys = listed.map(({ key }) => key);
    equal(new Set(keys).size, keys.length);
    equal(JSON.parse((await api.request('siblings/count')).text).keys, keys.length);
    deepEqual(keys.filter((key) => key.startsWith('list:')).sort(), wanted.sort());
    const { slot, key } = listed[9] as { slot: number; key: string };
    const ofSlot = JSON.parse((await api.request(`siblings/keys?slot=${slot}`)).text);
    ok(ofSlot.keys.some((each: { key: string }) => each.key === key));
    ok(ofSlot.keys.every((each: { slot: number }) => each.slot === slot));
    const some = await listKeys('match=list:1%3F');
    const tens = wanted.filter((each) => /^list:1.$/.test(each));
    deepEqual(some.map((each) => each.key).sort(), tens);
    // Pages end within this slot, so their cursors contain keys of almost the maximum length.
    const tagged = Array.from({ length: 70 }, (_, n) => `{list}${'x'.repeat(16_000)}${n}`);
    for (const each of tagged) await api.put(`siblings/keys/${encodeURIComponent(each)}`, 'x');
    const ofTag = await listKeys('match=%7Blist%7D*');
    deepEqual(ofTag.map((each) => each.key).sort(), tagged.sort());
  });

  await t.test('bad input is rejected with a suggested fix, and changes nothing', async () => {
    const elsewhere = (await api.request('siblings/keys/cart')).context;
    const cases: [string, RequestOptions, number, string][] = [
      ['nowhere/keys/a', {}, 404, 'NO_SUCH_KEYSPACE'],
      ['default/keys/a?r=9', {}, 400, 'BAD_OPTION'],
      ['default/keys/a?r=0', {}, 400, 'BAD_REQUEST'],
      ['default/keys/a?colour=red', {}, 400, 'BAD_REQUEST'],
      ['default/keys/%ff', {}, 400, 'BAD_REQUEST'],
      ['default/keys/+++?encoding=base64url', {}, 400, 'BAD_REQUEST'],
      [`default/keys/${'k'.repeat(16_385)}`, {}, 414, 'KEY_TOO_LONG'],
      ['default/keys?cursor=9-zz', {}, 400, 'BAD_REQUEST'],
      ['default/keys?slot=16384', {}, 400, 'BAD_REQUEST'],
      ['default/keys/bad', { method: 'POST' }, 405, 'METHOD_NOT_ALLOWED'],
      ['default/keys/bad', put({ 'x-kvorum-context': 'junk' }), 400, 'BAD_CONTEXT'],
      ['default/keys/bad', put({ 'x-kvorum-context': elsewhere }), 400, 'BAD_CONTEXT'],
      ['default/keys/bad', put({ 'if-match': 'junk' }), 400, 'BAD_REQUEST'],
      ['default/keys/bad?ttl=-1', put({}), 400, 'BAD_REQUEST'],
      ['default/keys/bad?ttl=1&keepTtl=true', put({}), 400, 'BAD_REQUEST'],
      [
        'default/keys/bad',
        { ...put({}), body: Buffer.alloc(16 * 1024 * 1024 + 1) },
        413,
        'VALUE_TOO_LARGE',
      ],
    ];
    for (const [path, request, status, code] of cases) {
      const response = await api.request(path, request);
      const about = `${request.method ?? 'GET'} ${path.slice(0, 60)}: ${response.text}`;
      equal(response.status, status, about);
      const problem = JSON.parse(response.text);
      equal(problem.code, code, about);
      ok(
        problem.message && problem.fix && problem.docs.startsWith('docs/reference/errors.md#'),
        about,
      );
    }
    equal((await api.request('default/keys/bad')).status, 404);
    const fixes: [path: string, method: string, fix: RegExp][] = [
      ['default/keys/a?colour=red', 'GET', /^Valid names: r, encoding\.$/],
      ['default/keys/a?ttl=5s', 'PUT', /^Milliseconds until the value expires/],
      ['default/keys/a/b/c', 'GET', /as %2F: \/v1\/keyspaces\/default\/keys\/a%2Fb%2Fc$/],
    ];
    for (const [path, method, fix] of fixes) {
      const response = await fetch(`${cluster.nodes[0]?.httpUrl}/v1/keyspaces/${path}`, { method });
      match(((await response.json()) as { fix: string }).fix, fix);
    }
    const { text } = await api.request('default/keys/a?encoding=hex');
    equal(JSON.parse(text).message, 'encoding must be one of utf8, base64url');
    const plan = { method: 'POST', body: '{"capacity":{"n1":1e300}}' };
    equal((await fetch(`${cluster.nodes[0]?.httpUrl}/v1/plan`, plan)).status, 400);
  });

  await t.test('the API serves an OpenAPI document that describes it', async () => {
    const { httpUrl } = cluster.nodes[0] as RunningNode;
    const { document } = api;
    equal(document.openapi, '3.1.0');
    const page = await (await fetch(`${httpUrl}/v1/docs`)).text();
    for (const [path, operations] of Object.entries(document.paths)) {
      ok(page.includes(path), path);
      const url = httpUrl + path.replace('{keyspace}', 'default').replace('{id}', '1');
      const allowed = (await fetch(url, { method: 'OPTIONS' })).headers.get('allow')?.split(', ');
      const methods = Object.keys(operations).map((method) => method.toUpperCase());
      deepEqual(methods.sort(), allowed?.filter((each) => each !== 'HEAD').sort(), path);
      if (!methods.includes('GET')) continue;
      await assertDocumented(document, 'GET', await fetch(url));
    }
    const { put } = document.paths['/v1/keyspaces/{keyspace}/keys/{key}'] ?? {};
    ok(put && 'requestBody' in put);
  });

  await t.test('without a quorum, a write reports that it is safe to retry', async () => {
    await Promise.all([cluster.kill(1), cluster.kill(2)]);
    await cluster.nodes[0]?.sees(1);
    const refused = await api.put('default/keys/late', 'x');
    equal(refused.status, 503, refused.text);
    equal(JSON.parse(refused.text).code, 'NOT_ENOUGH_REPLICAS');
    equal(refused.headers.get('retry-after'), '1');
    const read = await api.request('default/keys/late');
    deepEqual([read.status, JSON.parse(read.text).code], [503, 'NO_ANSWER']);
    equal((await api.put('default/keys/late?w=1', 'x')).status, 204);
    equal((await api.request('default/keys/late?r=1')).text, 'x');
  });
});

/** Converts a RESP2 reply of alternating names and values into an object. */
function fields(reply: RespValue): Record<string, RespValue> {
  ok(Array.isArray(reply), String(reply));
  const pairs = Array.from({ length: reply.length / 2 }, (_, n) => {
    return [String(reply[2 * n]), reply[2 * n + 1]] as [string, RespValue];
  });
  return Object.fromEntries(pairs);
}

function put(headers: Record<string, string>): RequestOptions {
  return { method: 'PUT', body: 'x', headers };
}
