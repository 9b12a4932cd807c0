import { deepEqual, equal, rejects, throws } from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type TestContext, test } from 'node:test';
import { until } from '../../../test/support/until.ts';
import { chooseReadyNode, fetchJson, sendJson } from './http-request.ts';
import { listNodeUrls } from './node-choice.ts';

const DOWN = 'http://127.0.0.1:1';

/** A server that is `dying` drops the connection of every request that is not a probe. */
async function serve(t: TestContext, state: 'ready' | 'starting' | 'frozen' | 'dying') {
  const requests: string[] = [];
  let closed = 0;
  const server = createServer(({ method, socket, url = '' }, response) => {
    const isProbe = url.endsWith('z');
    if (!isProbe) requests.push(`${method} ${url}`);
    socket.on('close', () => closed++);
    if (state === 'dying' && !isProbe) socket.destroy();
    else if (state !== 'frozen') response.writeHead(state === 'starting' ? 503 : 200).end('1');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { url, requests, countClosed: () => closed };
}

test('the other addresses apply only to a URL of their own cluster', () => {
  deepEqual(listNodeUrls('rediss://u:p@b:7001/carts', 'a:7001,b:7001, [::1]:7002'), [
    'rediss://u:p@b:7001/carts',
    'rediss://u:p@a:7001/carts',
    'rediss://u:p@[::1]:7002/carts',
  ]);
  deepEqual(listNodeUrls('rediss://staging:7001', 'a:7001,b:7001'), ['rediss://staging:7001']);
  throws(() => listNodeUrls('rediss://a:7001', 'a:7001,b'), /KVORUM_ADDRESSES/);
});

test('a ready node is chosen, or else one that answers', async (t) => {
  const frozen = await serve(t, 'frozen');
  const starting = await serve(t, 'starting');
  const ready = await serve(t, 'ready');
  equal(await chooseReadyNode([DOWN, frozen.url, starting.url, ready.url], '1m'), ready.url);
  await until('no connection keeps the process alive', () => frozen.countClosed() === 1);
  equal(await chooseReadyNode([DOWN, starting.url], '1m'), starting.url);
  equal(await chooseReadyNode([DOWN], '1m'), undefined);
});

test('a read moves on to another node, but a change is never repeated', async (t) => {
  const dying = await serve(t, 'dying');
  const ready = await serve(t, 'ready');
  const flags = { url: dying.url, nodeUrls: [dying.url, ready.url], timeout: '1m' };
  await rejects(sendJson(flags, 'POST', '/change'), { code: 'UNREACHABLE' });
  equal(await fetchJson(flags, '/read'), 1);
  await sendJson(flags, 'POST', '/next');
  deepEqual(dying.requests, ['POST /change', 'GET /read']);
  deepEqual(ready.requests, ['GET /read', 'POST /next']);
});
