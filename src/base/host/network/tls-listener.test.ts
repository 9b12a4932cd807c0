import { deepEqual, equal } from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { after, type TestContext, test } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { TestAuthority } from '../../../../test/support/host/test-certificates.ts';
import { ConnectionBudget } from './connection-budget.ts';
import { addTlsListener, HANDSHAKE_MS_MAX, type TlsListenerOptions } from './tls-listener.ts';

const authority = new TestAuthority();
after(() => authority.remove());
const issued = authority.issue('n1');
const content = { cert: readFileSync(issued.cert), key: readFileSync(issued.key) };
const credentials = {
  content,
  onChange: () => undefined,
} as unknown as TlsListenerOptions['credentials'];

/**
 * Starts an echo server behind the TLS listener, with mocked timers so that the test controls the
 * handshake deadline.
 */
async function startServer(
  t: TestContext,
  plainRefusal: string | undefined,
  options: Partial<TlsListenerOptions> = {},
) {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const refusals: string[] = [];
  const server = createServer((socket) => socket.on('error', () => undefined).pipe(socket));
  const onRefused = (_: string, why: string) => refusals.push(why);
  addTlsListener(server, { credentials, plainRefusal, onRefused, pendingMax: 100, ...options });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo;
  const open = async () => {
    const client = connect(port, '127.0.0.1').on('error', () => undefined);
    t.after(() => client.destroy());
    const [accepted] = (await once(server, 'connection')) as [Socket];
    return { client, accepted };
  };
  return { open, refusals };
}

async function echo(socket: Socket): Promise<string> {
  socket.write('hello');
  return String((await once(socket, 'data'))[0]);
}

test('the deadline closes silent and trickling connections, and no others', async (t) => {
  const { open, refusals } = await startServer(t, 'TLS, please');
  const [silent, trickling] = [await open(), await open()];
  const established = connectTls({ socket: (await open()).client, rejectUnauthorized: false });
  equal(await echo(established), 'hello');
  t.mock.timers.tick(HANDSHAKE_MS_MAX - 1);
  trickling.client.write(Buffer.from([0x16, 3, 1]));
  await once(trickling.accepted, 'data');
  t.mock.timers.tick(1);
  await Promise.all([silent, trickling].map(({ client }) => once(client.resume(), 'close')));
  deepEqual(refusals, Array(2).fill('it did not complete a TLS handshake in 60000 ms'));
  equal(await echo(established), 'hello');
});

test('with optional TLS, a silent connection is plaintext at the deadline', async (t) => {
  const { open, refusals } = await startServer(t, undefined);
  const { client } = await open();
  t.mock.timers.tick(HANDSHAKE_MS_MAX);
  equal(await echo(client), 'hello');
  deepEqual(refusals, []);
});

test('unfinished handshakes count towards the connection budget', async (t) => {
  const budget = new ConnectionBudget();
  budget.resize(5);
  const { open } = await startServer(t, 'TLS, please', { budget });
  const connections = [];
  for (let count = 0; count < 7; count++) connections.push(await open());
  const closed = connections.map(({ accepted }) => accepted.destroyed);
  deepEqual(closed, [true, true, false, false, false, false, false]);
});

test('idle connections give way to a client', async (t) => {
  const { open } = await startServer(t, 'TLS, please', { pendingMax: 2 });
  const idle = [await open(), await open()];
  const client = connectTls({ socket: (await open()).client, rejectUnauthorized: false });
  equal(await echo(client), 'hello');
  deepEqual(
    idle.map(({ accepted }) => accepted.destroyed),
    [true, false],
  );
});

test('the limit holds for connections that are accepted in one tick', async (t) => {
  const server = createServer();
  const options = { credentials, plainRefusal: 'TLS, please', onRefused() {}, pendingMax: 2 };
  addTlsListener(server, options);
  const plain = createServer();
  await once(plain.listen(0, '127.0.0.1'), 'listening');
  t.after(() => plain.close());
  const accepted: Socket[] = [];
  while (accepted.length < 5) {
    const client = connect((plain.address() as AddressInfo).port, '127.0.0.1');
    t.after(() => client.destroy());
    accepted.push((await once(plain, 'connection'))[0]);
  }
  for (const socket of accepted) server.emit('connection', socket);
  deepEqual(
    accepted.map(({ destroyed }) => destroyed),
    [true, true, true, false, false],
  );
});

test('a plaintext probe gets its response, and is no refused client', async (t) => {
  const answerProbe = (request: Buffer) => (String(request) === 'ready?' ? 'yes' : undefined);
  const { open, refusals } = await startServer(t, 'TLS, please', { answerProbe });
  const { client } = await open();
  client.write('ready?');
  equal(String(await once(client, 'data')), 'yes');
  deepEqual(refusals, []);
  equal(await echo((await open()).client), 'TLS, please');
  equal(refusals.length, 1);
});
