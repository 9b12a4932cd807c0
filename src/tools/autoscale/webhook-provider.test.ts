import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { hasCode } from '../../base/errors.ts';
import { webhookProvider } from './webhook-provider.ts';

const NEVER = new AbortController().signal;
const FOUR = { nodes: 4, present: ['n1', 'n2', 'n3', 'n4'], gone: ['n5'] };

/** Starts a server that responds with `status` and records the requests. */
async function scaler(t: TestContext) {
  const state = { status: 204, isStuck: false, told: [] as unknown[] };
  const server = createServer(async (request, response) => {
    const { method, url, headers } = request;
    const { authorization } = headers;
    state.told.push({ method, url, authorization, body: JSON.parse(await text(request)) });
    if (!state.isStuck) response.writeHead(state.status, { location: '/other' }).end();
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  const { port } = server.address() as AddressInfo;
  return { state, url: new URL(`http://127.0.0.1:${port}/scale?key=secret`) };
}

test('a webhook gets the number and the names as JSON, with the token', async (t) => {
  const { state, url } = await scaler(t);
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-token-'));
  t.after(() => rm(directory, { recursive: true }));
  const tokenFile = join(directory, 'token');
  await writeFile(tokenFile, 'abc\n');
  await webhookProvider({ url, tokenFile }).provide(FOUR, NEVER);
  const authorization = 'Bearer abc';
  deepEqual(state.told, [{ method: 'POST', url: '/scale?key=secret', authorization, body: FOUR }]);
});

test('rejections, redirects and timeouts are errors that do not reveal the path', async (t) => {
  const { state, url } = await scaler(t);
  const fails = (expected: RegExp) => {
    return rejects(webhookProvider({ url, timeoutMs: 300 }).provide(FOUR, NEVER), (error) => {
      ok(hasCode(error, 'SCALING_FAILED'), String(error));
      match(`${error.message} (${error.fix})`, expected);
      ok(!error.message.includes('secret'));
      return true;
    });
  };
  state.status = 500;
  await fails(/answered 500/);
  state.status = 302;
  await fails(/answered 302: +\(Set scale-webhook to the final address/);
  equal(state.told.length, 2, 'the redirect was not followed');
  state.isStuck = true;
  await fails(/did not answer within 300 ms/);
});
