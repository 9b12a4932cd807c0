import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { type ErrorCode, hasCode } from '../../base/errors.ts';
import { type Address, joinAddress } from '../../base/ids.ts';
import { ReplyError } from './reply-parser.ts';
import { encodeCommand, RespConnection } from './resp-connection.ts';

/** A timeout far longer than an in-process round trip on a busy machine. */
const TIMEOUT_MS = 500;

/** Starts a server that handles each connection with `serve` and is closed after the test. */
async function startServer(t: TestContext, serve: (socket: Socket) => void): Promise<Address> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => socket.destroy());
    serve(socket);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const bound = server.address();
  return joinAddress('127.0.0.1', bound !== null && typeof bound === 'object' ? bound.port : 0);
}

/** Returns the address of a server that has stopped. */
async function unusedAddress(): Promise<Address> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  server.close();
  await once(server, 'close');
  return joinAddress('127.0.0.1', port);
}

function failsWith(code: ErrorCode) {
  return (error: unknown) => hasCode(error, code);
}

test('a command is encoded as an array of byte strings', () => {
  const bytes = encodeCommand(['SET', 'clé', Buffer.from([255]), 7]);
  const text = '*4\r\n$3\r\nSET\r\n$4\r\ncl\u00c3\u00a9\r\n$1\r\n\u00ff\r\n$1\r\n7\r\n';
  deepEqual(bytes, Buffer.from(text, 'latin1'));
});

test('replies come back in the order of the commands', async (t) => {
  const address = await startServer(t, (socket) => {
    socket.once('data', () => {
      socket.write('+one\r\n-ERR two\r\n');
      setTimeout(() => socket.write(':3\r\n'), 20);
    });
  });
  const connection = await RespConnection.open(address);
  const replies = await Promise.all([1, 2, 3].map((n) => connection.send('ECHO', n)));
  deepEqual(replies, ['one', new ReplyError('ERR two'), 3]);
  await connection.close();
  await rejects(connection.send('PING'), failsWith('CLOSED'));
});

test('a refused or closed connection gives UNREACHABLE', async (t) => {
  const closed = await startServer(t, (socket) => socket.destroy());
  await rejects(RespConnection.open(await unusedAddress()), failsWith('UNREACHABLE'));
  const connection = await RespConnection.open(closed);
  await rejects(connection.send('PING'), failsWith('UNREACHABLE'));
});

test('a silent server gives NO_ANSWER for pending and later commands', async (t) => {
  const address = await startServer(t, () => {});
  const connection = await RespConnection.open(address, { timeoutMs: TIMEOUT_MS });
  const both = [connection.send('PING'), connection.send('PING')];
  for (const reply of both) await rejects(reply, failsWith('NO_ANSWER'));
  await rejects(connection.send('PING'), failsWith('NO_ANSWER'));
});

test('a silent server gives NO_ANSWER even if the client keeps sending', async (t) => {
  const address = await startServer(t, (socket) => socket.resume());
  const connection = await RespConnection.open(address, { timeoutMs: TIMEOUT_MS });
  const failures: unknown[] = [];
  for (let sent = 0; sent < 1_000 && failures.length === 0; sent++) {
    connection.send('PING').catch((error) => failures.push(error));
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  ok(failures.length > 0 && failures.every(failsWith('NO_ANSWER')));
  await connection.close();
});

test('an idle connection does not time out', async (t) => {
  const address = await startServer(t, (socket) =>
    socket.on('data', () => socket.write('+OK\r\n')),
  );
  const connection = await RespConnection.open(address, { timeoutMs: TIMEOUT_MS });
  equal(await connection.send('PING'), 'OK');
  await new Promise((resolve) => setTimeout(resolve, TIMEOUT_MS + 50));
  equal(await connection.send('PING'), 'OK');
  await connection.close();
});

test('another protocol or a surplus reply gives UNREACHABLE', async (t) => {
  const http = await startServer(t, (socket) =>
    socket.on('data', () => socket.write('HTTP/1.1\r\n')),
  );
  const connection = await RespConnection.open(http);
  await rejects(connection.send('PING'), failsWith('UNREACHABLE'));
  const chatty = await startServer(t, (socket) => {
    socket.once('data', () => socket.write('+one\r\n+too many\r\n'));
  });
  const second = await RespConnection.open(chatty);
  equal(await second.send('PING'), 'one');
  await rejects(second.send('PING'), failsWith('UNREACHABLE'));
});
