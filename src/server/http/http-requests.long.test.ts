// Tests the HTTP server in-process over an in-memory store: the request formats of Upstash's REST
// API, and the limits on the work and memory of a request.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import {
  expectInternalError,
  watchLog,
} from '../../../test/support/internal-errors/internal-errors.ts';
import { testAccess } from '../../../test/support/server/test-access.ts';
import { startTestServer } from '../../../test/support/server/test-resp-server.ts';
import { TestStore } from '../../../test/support/server/test-store.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { silentLog } from '../../base/host/node-log.ts';
import { type Address, splitAddress } from '../../base/ids.ts';
import { adoptCommandLimits, commandLimits } from '../../parts/datatypes/command-memory.ts';
import { createKeyspaceFormat } from '../../tools/config/keyspace-options.ts';
import { RequestSpool } from '../read-ahead/request-spool.ts';
import type { RespServer } from '../resp/resp-server.ts';
import { type HttpServer, startHttpServer } from './http-server.ts';
import { RUNNING_MAX, WAITING_MAX } from './pipelined-requests.ts';
import { FREE_CHUNKS } from './request-memory.ts';

const MIB = 1024 * 1024;
const RESP2 = { 'upstash-response-format': 'resp2' };
const access = testAccess({ clock: nodeClock() });
let resp: RespServer;
let http: HttpServer;
const loggedErrors: unknown[] = [];

before(async () => {
  const store = new TestStore();
  // The clock advances only with commands, by one millisecond per hundred commands.
  const clock = { ...nodeClock(), monotonicMs: () => (resp?.info.counters.commands ?? 0) / 100 };
  resp = await startTestServer({ store, access, clock });
  const connections = { tls: 0, plain: 0, refused: 0 };
  const view = {
    name: 'n1',
    store,
    resp,
    stage: () => 'serving' as const,
    running: () => undefined,
    clusterName: 'test',
    events: { list: () => [] },
    backups: { records: [], add() {} },
    keyspaceFormat: createKeyspaceFormat([]),
    security: { certificateEndsMs: undefined, connections },
    logLines: () => ({ written: 0, dropped: 0, repeated: 0, waiting: 0 }),
  };
  const address = '127.0.0.1:0' as Address;
  const log = { ...silentLog, error: (...line: unknown[]) => void loggedErrors.push(line) };
  http = await startHttpServer({ address, names: [], view, log: watchLog('n1', log) });
});
after(() => Promise.all([http.close(), resp.close()]));

function request(path: string, body?: unknown, init: RequestInit = {}): Promise<Response> {
  const isRaw = typeof body === 'string' || Buffer.isBuffer(body);
  return fetch(`http://${http.address}/redis${path}`, {
    method: 'POST',
    body: isRaw ? body : JSON.stringify(body),
    ...init,
    headers: { authorization: 'Bearer any', ...init.headers },
  });
}

/** Sends a request and returns the response's status and body. */
async function fetchText(...args: Parameters<typeof request>): Promise<string> {
  const response = await request(...args);
  return `${response.status} ${await response.text()}`;
}

/** Sends text over a new connection and does not read the response. */
async function sendRaw(text: string): Promise<Socket> {
  const socket = connect(splitAddress(http.address));
  await once(socket, 'connect');
  // The server may close the connection before it has read everything.
  socket.on('error', () => undefined);
  await new Promise((resolve) => socket.write(text, resolve));
  return socket;
}

test('PUT is POST, and HEAD is GET without a body', async () => {
  const put = { method: 'PUT' };
  equal(await fetchText('/set/a?EX=60', 'one', put), '200 {"result":"OK"}');
  equal(await fetchText('', ['GET', 'a'], put), '200 {"result":"one"}');
  equal(await fetchText('/pipeline', [['GET', 'a']], put), '200 [{"result":"one"}]');
  equal(await fetchText('/multi-exec', [['TTL', 'none']], put), '200 [{"result":-2}]');
  equal(await fetchText('/get/a', undefined, { method: 'HEAD' }), '200 ');
  match(await fetchText('/get/a', undefined, { method: 'DELETE' }), /^405 \{"error":/);
});

test('an empty body counts as an empty value if the command needs a value', async () => {
  equal(await fetchText('/set/empty?NX', ''), '200 {"result":"OK"}');
  equal(await fetchText('/get/empty', ''), '200 {"result":""}');
  match(await fetchText('', ''), /^400 \{"error":"ERR expected a command at byte 0/);
  equal(await fetchText('/pipeline', []), '200 []');
});

test('path segments and the query token are treated as bytes', async () => {
  equal(await fetchText('/set/%ff%C3%A9/%FE'), '200 {"result":"OK"}');
  const headers = { 'upstash-encoding': 'base64' };
  equal(await fetchText('/get/%FF%c3%a9', undefined, { headers }), '200 {"result":"/g=="}');
  equal(await fetchText('/keys/%ff*', undefined, { headers }), '200 {"result":["/8Op"]}');
  const token = 'voilà+1';
  const digest = hash('sha256', token);
  await fetchText('', ['ACL', 'SETUSER', 'ann', 'on', `#${digest}`, '+@all']);
  const response = await fetch(`http://${http.address}/redis/acl/whoami?_token=${token}`);
  deepEqual(await response.json(), { result: 'ann' });
});

test('Upstash-Response-Format: resp2 returns raw RESP2 replies', async () => {
  const bytes = Buffer.from([0, 255, 13, 10]);
  equal(await fetchText('/set/bytes', bytes, { headers: RESP2 }), '200 +OK\r\n');
  const read = await request('/get/bytes', undefined, { headers: RESP2 });
  equal(read.headers.get('content-type'), 'application/octet-stream');
  equal(Buffer.from(await read.arrayBuffer()).toString('latin1'), '$4\r\n\x00\xff\r\n\r\n');
  const list = [['PING'], ['INCR', 'bytes'], ['MGET', 'none']];
  const piped = await fetchText('/pipeline', list, { headers: RESP2 });
  equal(piped, '200 +PONG\r\n-ERR value is not an integer or out of range\r\n*1\r\n$-1\r\n');
  equal(await fetchText('/multi-exec', [['PING']], { headers: RESP2 }), '200 [{"result":"PONG"}]');
  match(await fetchText('/incr/bytes', undefined, { headers: RESP2 }), /^400 -ERR value is not/);
  const wrong = [{ 'upstash-response-format': 'xml' }, { ...RESP2, 'upstash-encoding': 'base64' }];
  for (const headers of wrong)
    match(await fetchText('/set/unset/1', '', { headers }), /^400 \{"error":/);
  equal(await fetchText('/exists/unset'), '200 {"result":0}');
});

test('doubles and booleans of scripts are shown as in RESP2', async () => {
  const script = 'redis.setresp(3); return {{double=3.5}, true, false, {map={a=1}}}';
  equal(await fetchText('', ['EVAL', script, 0]), '200 {"result":["3.5",1,0,["a",1]]}');
});

test('a malformed pipeline and a discarded transaction run no command', async () => {
  const set = ['SET', 'never', 1];
  match(await fetchText('/pipeline', [set, ['GET', null]]), /^400 /);
  match(await fetchText('/multi-exec', [set, ['NOSUCH']]), /^400 \{"error":"EXECABORT .*NOSUCH/);
  for (const name of ['EXEC', 'DISCARD', 'RESET']) {
    match(
      await fetchText('/multi-exec', [set, [name], set]),
      /^400 .*does not belong in a transaction/,
    );
  }
  const rules = ['on', '>secret', '~*', '+set'];
  equal(await fetchText('', ['ACL', 'SETUSER', 'plain', ...rules]), '200 {"result":"OK"}');
  const headers = { authorization: `Bearer ${btoa('plain:secret')}` };
  match(await fetchText('/multi-exec', [set], { headers }), /^403 \{"error":"NOPERM/);
  equal(await fetchText('/exists/never'), '200 {"result":0}');
});

test('long pipelines share one time slice per tick and finish before the response', async () => {
  const { counters } = resp.info;
  const first = counters.commands;
  const body = JSON.stringify(Array(20_000).fill(['PING']));
  let isDone = false;
  const responses = Promise.all([1, 2, 3].map(() => request('/pipeline', body))).finally(() => {
    isDone = true;
  });
  let maximum = 0;
  while (!isDone) {
    const earlier = counters.commands;
    await new Promise(setImmediate);
    maximum = Math.max(maximum, counters.commands - earlier);
  }
  equal(counters.commands - first, 60_000);
  ok(maximum <= 1_000, `${maximum} commands in one tick`);
  for (const each of await responses) {
    deepEqual(await each.json(), Array(20_000).fill({ result: 'PONG' }));
  }
});

test('commands have the same limits as on the Redis port', async () => {
  const { argumentsMax, bulkBytesMax } = resp.info.limits;
  match(await fetchText('', `["DEL"${',1'.repeat(argumentsMax)}]`), /^413 .*VALUE_TOO_LARGE/);
  match(await fetchText('/echo', Buffer.alloc(bulkBytesMax + 1)), /^413 .*VALUE_TOO_LARGE/);
  match(await fetchText('/pipeline', '['.repeat(MIB)), /^400 .*at byte 2 of the body/);
});

test('a reply of any size is produced only as fast as the client reads it', async () => {
  await fetchText('/set/large', Buffer.alloc(MIB, 'x'));
  const count = 100;
  const commands = [...Array(count).fill(['GET', 'large']), ['SET', 'last', 1]];
  const response = await request('/pipeline', commands);
  equal(await fetchText('/exists/last'), '200 {"result":0}');
  let length = 0;
  for await (const chunk of response.body ?? []) length += chunk.length;
  equal(length, count * (MIB + '{"result":""},'.length) + '[{"result":"OK"}]'.length);
  equal(await fetchText('/exists/last'), '200 {"result":1}');
});

test('bodies that are announced and never sent hold no memory', async () => {
  const head = 'POST /redis HTTP/1.1\r\nHost: n1\r\nAuthorization: Bearer any\r\n';
  const announce = () => sendRaw(`${head}Content-Length: ${64 * MIB}\r\n\r\n[`);
  const sockets = await Promise.all(Array.from({ length: 20 }, announce));
  equal(await fetchText('/set/fits', Buffer.alloc(MIB)), '200 {"result":"OK"}');
  for (const socket of sockets) socket.destroy();
});

test('a short body may arrive byte by byte, but a long body may not', async () => {
  const head = 'POST /redis/set/bytewise HTTP/1.1\r\nHost: n1\r\nAuthorization: Bearer any\r\n';
  const send = async (count: number) => {
    const chunked = 'Connection: close\r\nTransfer-Encoding: chunked\r\n\r\n';
    const socket = (await sendRaw(head + chunked)).setNoDelay();
    const closed = new Promise((resolve) => socket.on('close', resolve).resume());
    // Node.js joins the chunks that it reads at once, so each chunk gets a turn of the event loop.
    for (let sent = 0; sent < count && socket.writable; sent++) {
      socket.write('1\r\nx\r\n');
      await nextTurn();
    }
    if (socket.writable) socket.write('0\r\n\r\n');
    await closed;
  };
  await send(1_000);
  await send(2 * FREE_CHUNKS);
  equal(await fetchText('/strlen/bytewise'), '200 {"result":1000}');
});

test('pipelined HTTP requests are answered, and a flood of them is cut off', async () => {
  const head = 'HTTP/1.1\r\nHost: n1\r\nAuthorization: Bearer any\r\n';
  const ping = `GET /redis/ping ${head}\r\n`;
  const last = `GET /redis/ping ${head}Connection: close\r\n\r\n`;
  const responses = await text(await sendRaw(ping.repeat(200) + last));
  equal(responses.match(/PONG/g)?.length, 201);
  // The response to the first request never ends, so all later requests wait.
  const { counters } = resp.info;
  const before = counters.commands;
  const flood = await sendRaw(`GET /redis/subscribe/a ${head}\r\n${ping.repeat(2 * WAITING_MAX)}`);
  await new Promise((resolve) => flood.on('close', resolve).resume());
  ok(counters.commands - before <= 1 + RUNNING_MAX);
});

test('the node reads ahead only for a client that has logged in', async (t) => {
  const push = t.mock.method(RequestSpool.prototype, 'push').mock;
  const sendUnread = async (user: string) => {
    const head = `HTTP/1.1\r\nHost: n1\r\nAuthorization: Basic ${btoa(`${user}:any`)}\r\n`;
    const socket = await sendRaw(
      `GET /v1/keyspaces/default/count ${head}\r\n` +
        `GET /v1/openapi.json ${head}\r\n`.repeat(300) +
        `POST /redis/echo ${head}Content-Length: ${12 * MIB}\r\n\r\n`,
    );
    t.after(() => socket.destroy());
    return {
      written: new Promise((resolve) => socket.write(Buffer.alloc(12 * MIB, user), resolve)),
    };
  };
  await sendUnread('stranger');
  const { written } = await sendUnread('default');
  await written;
  const isSpooled = (user: string) => push.calls.some((call) => call.arguments[0].includes(user));
  equal(isSpooled('default'), true);
  equal(isSpooled('stranger'), false);
});

test('unread values fill the budget, small requests pass, and closing frees it', async () => {
  const keys = `http://${http.address}/v1/keyspaces/default/keys`;
  const statusOf = async (key: string, init?: RequestInit) => {
    const response = await fetch(`${keys}/${key}`, init);
    await response.body?.cancel();
    return response.status;
  };
  const largest = { method: 'PUT', body: Buffer.alloc(16 * MIB) };
  equal(await statusOf('largest', largest), 204);
  // All responses but the first are queued behind another response.
  const get = 'GET /v1/keyspaces/default/keys/largest HTTP/1.1\r\nHost: n1\r\n\r\n';
  const untilStatus = async (status: number) => {
    for (let tries = 1; (await statusOf('largest', { method: 'HEAD' })) !== status; tries++) {
      ok(tries < 1_000, `the status never became ${status}`);
    }
  };
  for (let round = 0; round < 2; round++) {
    const socket = await sendRaw(get.repeat(20));
    await untilStatus(503);
    equal(await statusOf('other', largest), 503);
    equal(await statusOf('small', { method: 'PUT', body: 'x' }), 204);
    socket.destroy();
    await untilStatus(200);
  }
  const all = await Promise.all([1, 2, 3].map(() => statusOf('other', largest)));
  deepEqual(all, [204, 204, 204]);
});

test('the log line of a failed request contains neither its token nor its arguments', async (t) => {
  const bug = new Error('a bug');
  expectInternalError(t, /a bug/);
  t.mock.method(resp, 'openHttpSession', () => {
    throw bug;
  });
  loggedErrors.length = 0;
  match(await fetchText('/auth/secret?_token=secret', ''), /^500 /);
  deepEqual(loggedErrors, [
    ['request failed', { path: '/redis/*', why: 'a bug', stack: bug.stack }],
  ]);
});

const ANN = { authorization: `Bearer ${Buffer.from('ann:any').toString('base64')}` };
const ALL_RIGHTS = ['reset', 'on', 'nopass', '~*', '&*', '+@all'];

test('an event stream ends when its user loses the channel', async () => {
  await access.setUser('ann', ALL_RIGHTS);
  const response = await request('/subscribe/news', '', { headers: ANN });
  await access.setUser('ann', ['resetchannels']);
  equal(await response.text(), 'data: subscribe,news,1\n\n');
});

test('a long reply has no values that are read after its user has lost the keys', async (t) => {
  // MGET is streamed only beyond the limit of a reply.
  const limits = commandLimits();
  adoptCommandLimits({ ...limits, replyBytesMax: 8 * MIB });
  t.after(() => adoptCommandLimits(limits));
  await access.setUser('ann', ALL_RIGHTS);
  await fetchText('/set/large', Buffer.alloc(MIB, 'x'));
  const response = await request('', ['MGET', ...Array(60).fill('large')], { headers: ANN });
  await access.setUser('ann', ['resetkeys']);
  match((await response.text()).slice(-200), /NOPERM/);
});

test('a request is refused if its user loses the right while the body arrives', async (t) => {
  await access.setUser('ann', ALL_RIGHTS);
  const admitted = new Promise((resolve) => t.mock.method(access, 'logAdminAction', resolve));
  const socket = await sendRaw(
    'POST /v1/keyspaces/default/copies?extent=all&time=1 HTTP/1.1\r\nHost: n1\r\n' +
      `Authorization: ${ANN.authorization}\r\nConnection: close\r\nContent-Length: 1\r\n\r\n`,
  );
  await admitted;
  await access.setUser('ann', ['-@admin']);
  socket.write('x');
  match(await text(socket), /^HTTP\/1.1 403 /);
});
