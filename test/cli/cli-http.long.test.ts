// Tests the HTTP port of a real node: health, readiness, metrics in valid Prometheus format, and
// clear errors for all other requests.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { once } from 'node:events';
import { appendFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';

const SAMPLE = /^([a-z_][a-z0-9_]*)(?:\{([a-z_]+="[^"\\]*",?)*\})? (-?[\d.e+-]+|NaN|[+-]Inf)$/;

async function sendHttp(node: RunningNode, path: string, init: RequestInit = {}) {
  const response = await fetch(`${node.httpUrl}${path}`, init);
  return { status: response.status, headers: response.headers, body: await response.text() };
}

/**
 * Parses a metrics page into a map from sample name (with labels) to value. Asserts that every line
 * is valid for Prometheus.
 */
function parseSamples(page: string): Map<string, number> {
  const samples = new Map<string, number>();
  const types = new Map<string, string>();
  for (const line of page.split('\n')) {
    const [, kind, name = '', rest = ''] = /^# (HELP|TYPE) (\S+) (.+)$/.exec(line) ?? [];
    if (kind === 'TYPE') types.set(name, rest);
    if (kind !== undefined || line === '') continue;
    match(line, SAMPLE);
    const space = line.lastIndexOf(' ');
    const sample = line.slice(0, space);
    const family = (sample.split('{')[0] as string).replace(/_(bucket|sum|count)$/, '');
    ok(types.has(family) || types.has(sample.split('{')[0] as string), `no TYPE for ${line}`);
    ok(!samples.has(sample), `twice: ${line}`);
    samples.set(sample, Number(line.slice(space + 1)));
  }
  return samples;
}

test('the HTTP port', async (t) => {
  const cluster = await startCluster({ nodes: 1, owner: t });
  const [node] = cluster.nodes as [RunningNode];

  await t.test('healthz and readyz', async () => {
    equal((await sendHttp(node, '/healthz')).status, 200);
    const { status, body } = await sendHttp(node, '/readyz');
    equal(status, 200);
    const all = { reads: 'all', writes: 'all' };
    deepEqual(JSON.parse(body), { isReady: true, stage: 'serving', hasQuorum: true, ...all });
    equal((await sendHttp(node, '/readyz?for=reads')).status, 200);
    equal((await sendHttp(node, '/readyz?for=deletes')).status, 400);
  });

  await t.test('metrics count client requests', async () => {
    const before = parseSamples((await sendHttp(node, '/metrics')).body);
    const redis = await cluster.connect(0);
    for (const key of ['a', 'b', 'c']) await redis.send('SET', key, 'x');
    await redis.send('GET', 'a');
    await redis.send('GET', 'missing');
    await redis.send('NOSUCHCOMMAND');
    await redis.close();
    const { headers, body } = await sendHttp(node, '/metrics');
    match(headers.get('content-type') ?? '', /^text\/plain; version=0\.0\.4/);
    const after = parseSamples(body);
    const increaseOf = (name: string) => (after.get(name) ?? 0) - (before.get(name) ?? 0);
    equal(increaseOf('kvorum_writes_total{outcome="ok"}'), 3);
    equal(increaseOf('kvorum_reads_total{outcome="found"}'), 1);
    equal(increaseOf('kvorum_reads_total{outcome="missing"}'), 1);
    equal(increaseOf('kvorum_write_duration_seconds_count'), 3);
    equal(increaseOf('kvorum_write_duration_seconds_bucket{le="+Inf"}'), 3);
    equal(increaseOf('kvorum_resp_commands_total'), 6);
    equal(increaseOf('kvorum_resp_error_replies_total'), 1);
    equal(increaseOf('kvorum_engine_entries'), 3);
    equal(after.get('kvorum_members_alive'), 1);
    ok((after.get('process_resident_memory_bytes') ?? 0) > 1e6);
    ok(after.has('nodejs_eventloop_lag_p99_seconds'));
    equal((body.match(/^# TYPE kvorum_/gm) ?? []).length, kvorumFamilies(body).size);
  });

  await t.test('unknown paths get a JSON error', async () => {
    const cases = [
      ['GET', '/nothing', undefined, 404, 'NO_SUCH_PATH'],
      ['POST', '/metrics', undefined, 405, 'METHOD_NOT_ALLOWED'],
      ['DELETE', '/v1/status', undefined, 405, 'METHOD_NOT_ALLOWED'],
      ['POST', '/v1/status', 'x'.repeat(70_000), 413, 'BODY_TOO_LARGE'],
    ] as const;
    for (const [method, path, body, status, code] of cases) {
      const headers = body === undefined ? undefined : { 'content-type': 'text/plain' };
      const result = await sendHttp(node, path, { method, body: body ?? null, headers });
      equal(result.status, status, `${method} ${path}: ${result.body}`);
      const problem = JSON.parse(result.body);
      equal(problem.code, code);
      ok(problem.message && problem.fix && problem.docs.startsWith('docs/reference/errors.md#'));
      equal(result.headers.get('access-control-allow-origin'), null);
    }
    equal((await sendHttp(node, '/metrics', { method: 'POST' })).headers.get('allow'), 'GET, HEAD');
  });

  await t.test('garbage and incomplete requests close only their own connection', async () => {
    const garbage = connect(node.httpPort, '127.0.0.1');
    garbage.end('\x16\x03\x01 garbage\r\n\r\n');
    match(await text(garbage), /^HTTP\/1\.1 400 [\s\S]*"code":"BAD_REQUEST"/);
    // This request starts before the next request and outlives it. That proves that the next
    // request hits the header timeout, not the longer timeout for whole requests.
    const older = connect(node.httpPort, '127.0.0.1');
    const headers = 'Host: localhost\r\nConnection: close\r\nExpect: 100-continue\r\n';
    older.write(`PUT /v1/keyspaces/default/keys/k HTTP/1.1\r\n${headers}Content-Length: 1\r\n\r\n`);
    await once(older, 'readable');
    const half = connect(node.httpPort, '127.0.0.1');
    half.write('GET /healthz HTTP/1.1\r\nHost: x\r\n');
    match(await text(half), /^HTTP\/1\.1 408 [\s\S]*"code":"REQUEST_TIMEOUT"/);
    older.write('v');
    match(await text(older), /^HTTP\/1\.1 100 Continue\r\n\r\nHTTP\/1\.1 20\d /);
    equal((await sendHttp(node, '/healthz')).status, 200);
  });

  await t.test('in-flight uploads use a bounded amount of memory', async () => {
    const url = `/v1/keyspaces/default/keys/k`;
    const length = `Content-Length: ${16 * 1024 ** 2}`;
    const head = `PUT ${url} HTTP/1.1\r\nHost: localhost\r\n${length}\r\n\r\n`;
    const unfinished = Buffer.alloc(16 * 1024 ** 2 - 1);
    const slow = Array.from({ length: 17 }, () => {
      const socket = connect(node.httpPort, '127.0.0.1');
      socket.write(head);
      socket.write(unfinished);
      return socket;
    });
    const refused = slow.map((socket) => once(socket, 'data'));
    match(String(await Promise.race(refused)), /^HTTP\/1\.1 503 [\s\S]*"code":"OVERLOADED"/);
    for (const socket of slow) socket.destroy();
    await until('an upload is accepted again', async () => {
      return (await sendHttp(node, url, { method: 'PUT', body: unfinished })).status !== 503;
    });
  });
});

test('one node of three serves nothing and reports that from startup', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  await Promise.all([0, 1, 2].map((index) => cluster.kill(index)));
  // The restarted node has no running peers, so it first waits for a quorum.
  const restarting = cluster.restart(0);
  const [node] = cluster.nodes as [RunningNode];
  let result = await waitForResponse(node);
  equal(result.status, 503);
  deepEqual(JSON.parse(result.body).reason, 'this node is starting');
  const redis = await cluster.connect(0);
  const reply = await redis.send('DBSIZE');
  match(String((reply as { text?: string }).text), /^LOADING /);
  await redis.close();
  equal((await sendHttp(node, '/healthz')).status, 200);
  await restarting;
  result = await sendHttp(node, '/readyz');
  equal(result.status, 503);
  const reason = 'reads and writes are refused: too few nodes are alive';
  const nothing = { reads: 'none', writes: 'none', hasQuorum: false, reason };
  deepEqual(JSON.parse(result.body), { isReady: false, stage: 'serving', ...nothing });
  match((await sendHttp(node, '/metrics')).body, /^kvorum_serving 0$/m);
  const status = await runKvorum(['status', '--url', node.httpUrl]);
  equal(status.code, 3, status.stderr);
  match(status.stdout, /^Unhealthy: 1 of 3 nodes up, reads and writes are refused$/m);
  for (const words of [
    ['get', 'a'],
    ['put', 'a', 'b'],
  ]) {
    const { code, stderr } = await runKvorum([...words, '--url', node.url]);
    equal(code, 3, stderr);
  }

  const ledger = '[[keyspaces]]\nnumber = 2\nname = "ledger"\n';
  await appendFile(join(cluster.directory, 'kvorum.toml'), ledger);
  await cluster.restart(1);
  await until('two of three serve everything', async () => {
    return (await sendHttp(node, '/readyz')).status === 200;
  });
  await until('status reports the configuration mismatch', async () => {
    const { code, stdout } = await runKvorum(['status', '--url', node.httpUrl]);
    equal(code, 0);
    return /^ {2}keyspace 2 is not the same on n1 as on n2: /m.test(stdout);
  });
});

function waitForResponse(node: RunningNode) {
  return until('the node responds', () => sendHttp(node, '/readyz').catch(() => undefined), {
    everyMs: 10,
  });
}

function kvorumFamilies(page: string): Set<string> {
  return new Set([...page.matchAll(/^# HELP (kvorum_\S+) \S/gm)].map(([, name]) => name as string));
}
