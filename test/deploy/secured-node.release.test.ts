// Tests what a container runs beside a node that requires TLS, a password and client certificates:
// the health check, the preStop guard and the scrape. Also tests which clients get in.

import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { promisify } from 'node:util';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { type Issued, TestAuthority } from '../support/host/test-certificates.ts';
import { ROOT } from '../tidy/source-file.ts';

const authority = new TestAuthority();
after(() => authority.remove());
const ca = readFileSync(authority.ca);
const issuer = authority.issue('issuer', { isAuthority: true });
const [own, client] = [authority.issue('n1', {}, issuer), authority.issue('shop', {}, issuer)];
const PASSWORD = 'secret';

const read = ({ cert, key }: Issued) => ({ cert: readFileSync(cert), key: readFileSync(key) });

/** Sends text over TLS, and returns the response and a session that a client may resume. */
async function exchange(port: number, request: string, options: ConnectionOptions = {}) {
  const socket = connectTls({ host: '127.0.0.1', port, rejectUnauthorized: false, ...options });
  const sessions: Buffer[] = [];
  socket.on('session', (session) => sessions.push(session));
  socket.write(request);
  const [response] = await once(socket, 'data', { signal: AbortSignal.timeout(60_000) });
  const result = {
    text: String(response),
    session: sessions.at(-1),
    isResumed: socket.isSessionReused(),
  };
  socket.destroy();
  return result;
}

test('a node that requires TLS, a password and client certificates', async (t) => {
  const metrics = `127.0.0.1:${await freePorts(1)}`;
  const env = {
    ...{ KVORUM_TLS_CERT: own.cert, KVORUM_TLS_KEY: own.key, KVORUM_TLS_CA: issuer.cert },
    ...{ KVORUM_TLS_CLIENT_CA: issuer.cert, KVORUM_PASSWORD: PASSWORD },
  };
  const cluster = await startCluster({
    nodes: 1,
    owner: t,
    env,
    flags: ['--metrics-listen', metrics],
  });
  const [node] = cluster.nodes as [RunningNode];
  node.tls = { ca };
  const get = (path: string) =>
    `GET ${path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${PASSWORD}\r\n\r\n`;
  const requests = [
    [node.port, `AUTH ${PASSWORD}\r\n`],
    [node.httpPort, get('/v1/status')],
    [node.httpPort, 'CONNECT redis:0 HTTP/1.1\r\nHost: localhost\r\n\r\n'],
  ] as const;

  await t.test('only clients with a certificate of the authority get in', async () => {
    const outsider = read(authority.issue('outsider'));
    const server = read(authority.issue('server', { usages: 'serverAuth' }, issuer));
    for (const [port, request] of requests) {
      match((await exchange(port, request, read(client))).text, /^(\+OK|HTTP\/1.1 200)/);
      match((await exchange(port, request, outsider)).text, /not signed by a trusted authority/);
      match((await exchange(port, request, server)).text, /lacks the extended key usage/);
      match(
        (await exchange(port, request)).text,
        /requires a client certificate.*it has no certificate/,
      );
    }
  });

  await t.test('the session of a probe does not replace a certificate', async () => {
    const { text, session } = await exchange(node.httpPort, get('/readyz'));
    match(text, /^HTTP\/1.1 200/);
    const resumed = await exchange(node.httpPort, get('/v1/status'), { session });
    deepEqual([resumed.isResumed, resumed.text.slice(0, 12)], [true, 'HTTP/1.1 403']);
  });

  await t.test('the TypeScript client and the command line present a certificate', async () => {
    const options = { nodes: [node.url], password: PASSWORD, timeoutMs: 60_000 };
    const trusted = { ca: readFileSync(issuer.cert) };
    const kv = await connect({ ...options, tls: { ...trusted, ...read(client) } });
    await kv.put('greeting', 'hello').finally(() => kv.close());
    const login = { user: 'default', password: PASSWORD };
    await rejects(node.connect({ tls: trusted, login }), {
      message: /requires a client certificate/,
      fix: /--cert /,
    });
    const flags = ['--ca', issuer.cert, '--cert', client.cert, '--cert-key', client.key];
    const input = { env: { KVORUM_PASSWORD: PASSWORD } };
    const { stdout, stderr } = await runKvorum(
      ['get', 'greeting', '--url', node.url, ...flags],
      input,
    );
    match(stdout, /^hello/, stderr);
  });

  await t.test(
    'the health check, the guard and the scrape need no settings of their own',
    async () => {
      const container = { ...env, KVORUM_HTTP: `[::]:${node.httpPort}` };
      const check = () => {
        return promisify(execFile)(process.execPath, [join(ROOT, 'deploy/healthcheck.js')], {
          env: container,
        });
      };
      match((await check()).stdout, /"isReady":true/);
      const guard = await runKvorum(['safe-to-stop', 'n1', '--timeout', '60s'], { env: container });
      match(guard.stdout, /^n1 must stay/, guard.stderr);
      match(await (await fetch(`http://${metrics}/metrics`)).text(), /^kvorum_serving 1$/m);
      equal((await fetch(`http://${metrics}/v1/status`)).status, 404);
      await cluster.kill(0);
      await rejects(check(), /ECONNREFUSED/);
    },
  );
});
