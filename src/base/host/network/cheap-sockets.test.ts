import { deepEqual, equal, notEqual, ok } from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { withCheapReads, writeAtOnce } from './cheap-sockets.ts';

async function connected() {
  const server = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [accepted] = (await once(server, 'connection')) as [Socket];
  return { server, client, accepted, socket: withCheapReads(accepted) };
}

/** Resolves with all chunks as soon as `bytes` bytes have arrived. */
function received(socket: Socket, bytes: number): Promise<Buffer[]> {
  const chunks: Buffer[] = [];
  return new Promise((resolve) => {
    socket.on('data', (chunk: Buffer) => {
      chunks.push(chunk);
      if (Buffer.concat(chunks).length >= bytes) resolve(chunks);
    });
  });
}

test('a chunk is not overwritten by later chunks', async () => {
  const { server, client, accepted, socket } = await connected();
  notEqual(socket, accepted);
  equal(socket.remotePort, client.localPort);
  const first = received(socket, 5);
  client.write('first');
  const [chunk] = await first;
  const second = received(socket, 300_000);
  client.write(Buffer.alloc(300_000, 'x'));
  deepEqual(Buffer.concat(await second), Buffer.alloc(300_000, 'x'));
  equal(String(chunk), 'first');
  client.destroy();
  socket.destroy();
  server.close();
  await once(server, 'close');
});

test('nothing is read during a pause, and everything afterwards', async () => {
  const { server, client, socket } = await connected();
  const all = received(socket, 4);
  socket.pause();
  client.write('late');
  await new Promise((resolve) => setTimeout(resolve, 50));
  equal(socket.bytesRead, 0);
  socket.resume();
  equal(String(Buffer.concat(await all)), 'late');
  client.destroy();
  socket.destroy();
  server.close();
  await once(server, 'close');
});

test('a half-closed client still gets a response, and then the server can close', async () => {
  const { server, client, socket } = await connected();
  socket.on('data', () => undefined);
  client.end('bye');
  await once(socket, 'end');
  const response = received(client, 4);
  socket.end('good');
  equal(String(Buffer.concat(await response)), 'good');
  server.close();
  await once(server, 'close');
});

test('direct writes never overtake buffered writes, however late the peer reads', async () => {
  const { server, client, socket } = await connected();
  const parts = Array.from({ length: 200 }, (_, i) => Buffer.alloc(100_003, i));
  const sentCounts: number[] = [];
  const chunks: Buffer[] = [];
  for (const [i, part] of parts.entries()) {
    const sent = writeAtOnce(socket, part, part.length);
    sentCounts.push(sent);
    if (sent < part.length) socket.write(part.subarray(sent));
    if (i === 150) client.on('data', (chunk: Buffer) => chunks.push(chunk));
    await new Promise(setImmediate);
  }
  socket.end();
  equal(writeAtOnce(socket, Buffer.from('late'), 4), 0);
  await once(client, 'end');
  ok(Buffer.concat(chunks).equals(Buffer.concat(parts)));
  ok(sentCounts.includes(0), 'the kernel buffer was full');
  equal(sentCounts[0] !== 0, process.platform !== 'win32');
  socket.destroy();
  server.close();
  await once(server, 'close');
});
