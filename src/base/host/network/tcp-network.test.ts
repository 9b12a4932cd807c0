import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import {
  eventually,
  Listener,
  networkContract,
} from '../../../../test/support/host/network.contract.ts';
import { hasCode } from '../../errors.ts';
import { type Address, joinAddress, splitAddress } from '../../ids.ts';
import { type Clock, type Endpoint, type LogFields, type Receiver, sleep } from '../host.ts';
import { nodeClock } from '../node-clock.ts';
import { silentLog } from '../node-log.ts';
import { frameOf, preambleOf } from './frame-stream.ts';
import { QUEUED_BYTES_MAX } from './outgoing-connection.ts';
import { READ_SLICE_MS, type TcpOptions, tcpNetwork } from './tcp-network.ts';

const LOOPBACK = '127.0.0.1:0' as Address;

async function withClock(body: (clock: Clock) => Promise<void>): Promise<void> {
  const awake = setInterval(() => undefined, 1000);
  await body(nodeClock()).finally(() => clearInterval(awake));
}

networkContract('tcp network', (body) =>
  withClock((clock) => {
    const network = tcpNetwork({ log: silentLog });
    const addresses = { hereAddress: LOOPBACK, thereAddress: LOOPBACK };
    return body({ here: network, there: network, ...addresses, clock });
  }),
);

test('listening on a non-local address fails with BAD_OPTION', async () => {
  // No machine can have either address, and no DNS query is sent: 100::/64 is the discard prefix
  // (RFC 6666), and a DNS label has at most 63 characters.
  for (const address of ['[100::1]:7001', `${'x'.repeat(64)}.invalid:7001`]) {
    const opened = tcpNetwork({ log: silentLog }).open(address as Address, new Listener());
    await rejects(opened, (error) => hasCode(error, 'BAD_OPTION'));
  }
});

test('behind NAT a node advertises its public address, not its listen address', () =>
  withClock(async (clock) => {
    const heard = new Listener();
    const gateway = createServer((outside) => {
      const inside = connect({ port: boundPort, host: '127.0.0.1' });
      outside.on('error', () => inside.destroy()).pipe(inside);
      inside.on('error', () => outside.destroy()).pipe(outside);
    });
    const { address, endpoint: other, heard: heardByOther } = await openServerAndEndpoint(gateway);
    const free = await tcpNetwork({ log: silentLog }).open(LOOPBACK, heard);
    await free.close();
    const boundPort = splitAddress(free.address).port;
    const node = await tcpNetwork({ log: silentLog }).open(address, heard, free.address);
    equal(node.address, address);
    other.send(address, Buffer.from('through the gateway'));
    await eventually(clock, () => heard.frames.length === 1);
    const direct = connect({ port: boundPort, host: '127.0.0.1' });
    direct.write(preambleOf(other.address));
    const [answer] = await once(direct, 'data');
    deepEqual(answer, preambleOf(address));
    direct.destroy();
    node.send(other.address, Buffer.from('and back'));
    await eventually(clock, () => heardByOther.frames.length === 1);
    await Promise.all([node.close(), other.close()]);
    gateway.close();
  }));

const damaged = frameOf(Buffer.from('payload'));
damaged[damaged.length - 1] = 0;

const unknownPeers = [
  { who: 'a web browser', says: Buffer.from('GET / HTTP/1.1\r\n\r\n') },
  { who: 'a caller without a preamble', says: frameOf(Buffer.from('hello')) },
  {
    who: 'a caller with a corrupt frame',
    says: Buffer.concat([preambleOf(LOOPBACK), damaged]),
  },
];

/** The node may reset the connection, and once() would reject on that error. */
function waitForClose(socket: Socket): Promise<unknown> {
  return new Promise((resolve) => socket.resume().on('close', resolve));
}

for (const { who, says } of unknownPeers) {
  test(`${who} is logged and disconnected; other peers are still served`, () =>
    withClock(async (clock) => {
      const warnings: [string, LogFields | undefined][] = [];
      const log = { ...silentLog, warn: (...line: (typeof warnings)[0]) => warnings.push(line) };
      const heard = new Listener();
      const server = await tcpNetwork({ log }).open(LOOPBACK, heard);
      const socket = connect({ ...splitAddress(server.address) });
      socket.on('error', () => undefined).end(says);
      await waitForClose(socket);
      await eventually(clock, () => warnings.length > 0);
      equal(warnings[0]?.[0], 'connection-refused');
      const friend = await tcpNetwork({ log }).open(LOOPBACK, new Listener());
      friend.send(server.address, Buffer.from('still there?'));
      await eventually(clock, () => heard.frames.length === 1);
      await Promise.all([server.close(), friend.close()]);
    }));
}

test('a caller that announces a huge frame before its preamble is disconnected', () =>
  withClock(async () => {
    const server = await tcpNetwork({ log: silentLog }).open(LOOPBACK, new Listener());
    const socket = connect({ ...splitAddress(server.address) });
    const header = Buffer.alloc(8);
    header.writeUInt32BE(1024 * 1024);
    socket.on('error', () => undefined).write(header);
    await waitForClose(socket);
    await server.close();
  }));

test('a thousand idle connections do not lock out a real node', () =>
  withClock(async (clock) => {
    const heard = new Listener();
    const server = await tcpNetwork({ log: silentLog }).open(LOOPBACK, heard);
    let closed = 0;
    const mute = Array.from({ length: 1_000 }, () => {
      const socket = connect({ ...splitAddress(server.address) });
      return socket.on('error', () => undefined).on('close', () => closed++);
    });
    for (const socket of mute) socket.resume();
    await eventually(clock, () => closed >= 700);
    const friend = await tcpNetwork({ log: silentLog }).open(LOOPBACK, new Listener());
    friend.send(server.address, Buffer.from('still there?'));
    await eventually(clock, () => heard.frames.length === 1);
    for (const socket of mute) socket.destroy();
    await Promise.all([server.close(), friend.close()]);
  }));

test("a different service on a peer's port is reported as a lost peer", () =>
  withClock(async (clock) => {
    const service = createServer((socket) => {
      socket.on('error', () => undefined).write('220 mail.example ESMTP');
    });
    const { address, endpoint, heard } = await openServerAndEndpoint(service);
    endpoint.send(address, Buffer.from('hello'));
    await eventually(clock, () => heard.lost.length > 0);
    deepEqual([heard.lost[0], heard.frames], [address, []]);
    await endpoint.close();
    service.close();
  }));

test('a peer that reads nothing is lost when the queue is full, and memory stays bounded', () =>
  withClock(async (clock) => {
    const service = createServer({ pauseOnConnect: true });
    const { address, endpoint, heard } = await openServerAndEndpoint(service);
    const accepted = once(service, 'connection');
    const frame = Buffer.alloc(1024 * 1024);
    endpoint.send(address, frame);
    const [socket] = await accepted;
    // The kernel buffers a few MiB on both sides, so twice the limit is certainly too much.
    for (let sent = 0; sent < 2 * QUEUED_BYTES_MAX; sent += frame.length) {
      endpoint.send(address, frame);
    }
    equal(heard.lost.length, 0, 'not within send');
    await eventually(clock, () => heard.lost.length > 0);
    deepEqual(heard.lost, [address]);
    await endpoint.close();
    socket.destroy();
    service.close();
  }));

test('the connections and buffers of a frozen peer are released', () =>
  withClock(async (clock) => {
    const service = createServer({ pauseOnConnect: true });
    const accepted: Socket[] = [];
    service.on('connection', (socket) => accepted.push(socket.on('error', () => undefined)));
    const {
      address,
      endpoint: node,
      heard,
    } = await openServerAndEndpoint(service, { quietMsMax: 20 });
    const dialed = ['frozen', 'talking'].map((who) => {
      const socket = connect(splitAddress(node.address)).on('error', () => undefined);
      socket.write(preambleOf(who === 'frozen' ? address : LOOPBACK));
      socket.write(frameOf(Buffer.from(who)));
      return socket.resume();
    }) as [Socket, Socket];
    await eventually(clock, () => heard.frames.length === 2);
    // Send more data than the kernel buffers on both sides.
    for (let n = 0; n < 32; n++) node.send(address, Buffer.alloc(1024 * 1024));
    await eventually(clock, () => node.reconnect(address, 'data', 0));
    await eventually(clock, () => {
      node.reconnect(address, 'data', 60_000);
      return dialed[0].closed;
    });
    equal(dialed[1].closed, false, 'other peers stay connected');
    node.send(address, Buffer.from('again'));
    await eventually(clock, () => accepted.length === 2);
    const [first, second] = accepted as [Socket, Socket];
    first.resume();
    await eventually(clock, () => first.closed);
    const [preamble] = await once(second.resume(), 'data');
    ok(preamble.includes('KVRM'));
    deepEqual(heard.lost, []);
    dialed[1].destroy();
    await node.close();
    service.close();
  }));

test('reconnects back off when a peer closes the connection immediately', () =>
  withClock(async (clock) => {
    let dials = 0;
    const service = createServer((socket) => {
      dials += 1;
      socket.destroy();
    });
    const { address, endpoint, heard } = await openServerAndEndpoint(service);
    const startMs = clock.monotonicMs();
    while (dials < 4) {
      endpoint.send(address, Buffer.from('hello'));
      await sleep(clock, 1);
    }
    // The back-off is 50, 100 and 200 ms. A slow machine can only make it longer.
    const elapsedMs = clock.monotonicMs() - startMs;
    ok(elapsedMs > 300, `${dials} dials in ${elapsedMs} ms`);
    ok(heard.lost.length > dials, 'sends during a pause are lost as well');
    await endpoint.close();
    service.close();
  }));

test('a peer that connects after an outage ends the back-off', () =>
  withClock(async (clock) => {
    const network = tcpNetwork({ log: silentLog });
    const [heard, heardByPeer] = [new Listener(), new Listener()];
    const node = await network.open(LOOPBACK, heard);
    const gone = await network.open(LOOPBACK, heardByPeer);
    await gone.close();
    // Fail repeatedly until the back-off reaches its maximum.
    for (const backOffMs of [0, 50, 100, 200, 400, 800]) {
      await sleep(clock, backOffMs + 5);
      const losses = heard.lost.length;
      node.send(gone.address, Buffer.from('anybody there?'));
      await eventually(clock, () => heard.lost.length > losses);
    }
    const peer = await network.open(gone.address, heardByPeer);
    peer.send(node.address, Buffer.from('back again'));
    await eventually(clock, () => heard.frames.length === 1);
    node.send(peer.address, Buffer.from('welcome'));
    await eventually(clock, () => heardByPeer.frames.length === 1);
    await Promise.all([node.close(), peer.close()]);
  }));

interface ServerAndEndpoint {
  readonly address: Address;
  readonly endpoint: Endpoint;
  readonly heard: Listener;
}

async function openServerAndEndpoint(
  service: ReturnType<typeof createServer>,
  options: Omit<TcpOptions, 'log'> = {},
): Promise<ServerAndEndpoint> {
  await once(service.listen(0, '127.0.0.1'), 'listening');
  const { port } = service.address() as AddressInfo;
  ok(port > 0);
  const heard = new Listener();
  const endpoint = await tcpNetwork({ log: silentLog, ...options }).open(LOOPBACK, heard);
  return { address: joinAddress('127.0.0.1', port), endpoint, heard };
}

test('a backlog of slow messages is handled over several ticks, completely and in order', () =>
  withClock(async (clock) => {
    const frames = Array.from({ length: 12 }, (_, index) => Buffer.alloc(64 * 1024, index));
    // The kernel enlarges the receive buffer only after a connection has carried much data.
    const warmUp = new Array<Buffer>(16).fill(frameOf(Buffer.alloc(1024 * 1024)));
    const heard = new Listener();
    const allHeard = Promise.withResolvers<void>();
    let [inTick, inTickMax] = [0, 0];
    const receiver: Receiver = {
      onFrame(frame, from) {
        if (frame.length > 64 * 1024) return;
        heard.onFrame(frame, from);
        clock.atTickEnd(() => {
          inTick = 0;
        });
        inTickMax = Math.max(inTickMax, ++inTick);
        // Each message blocks the event loop for longer than a slice.
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, READ_SLICE_MS + 1);
        if (heard.frames.length === frames.length) allHeard.resolve();
      },
      onLost: () => undefined,
    };
    const endpoint = await tcpNetwork({ log: silentLog }).open(LOOPBACK, receiver);
    const peer = connect(splitAddress(endpoint.address)).on('error', allHeard.reject);
    peer.write(preambleOf('127.0.0.1:1' as Address));
    peer.write(Buffer.concat([...warmUp, ...frames.map(frameOf)]));
    await allHeard.promise;
    peer.destroy();
    await endpoint.close();
    deepEqual(heard.frames, frames);
    ok(inTickMax <= 2, `${inTickMax} messages in one tick`);
  }));

test('a caller that trickles its preamble is closed at the deadline', async (t) => {
  const reasons: unknown[] = [];
  const log = { ...silentLog, warn: (_: string, fields?: LogFields) => reasons.push(fields?.why) };
  const server = await tcpNetwork({ log }).open(LOOPBACK, new Listener());
  t.after(() => server.close());
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const socket = connect({ ...splitAddress(server.address) }).on('error', () => undefined);
  const preamble = preambleOf(LOOPBACK);
  // One byte a second, but never the last byte.
  for (let at = 0; at < preamble.length - 1 && reasons.length === 0; at++) {
    await new Promise((resolve) => socket.write(preamble.subarray(at, at + 1), resolve));
    await new Promise((resolve) => setImmediate(resolve));
    t.mock.timers.tick(1_000);
  }
  deepEqual(reasons, ['it did not identify itself as a node in 5000 ms']);
  socket.destroy();
});

test('a connection can be opened without a frame, and its end is reported to the acceptor', () =>
  withClock(async (clock) => {
    const hangUps: Address[] = [];
    const onHangUp = (peer: Address) => void hangUps.push(peer);
    const { promise: connected, resolve } = Promise.withResolvers<void>();
    const log = { ...silentLog, info: (event: string) => event === 'peer-connected' && resolve() };
    const receiver = Object.assign(new Listener(), { onHangUp });
    const holder = await tcpNetwork({ log: silentLog }).open(LOOPBACK, receiver);
    const grantor = await tcpNetwork({ log }).open(LOOPBACK, new Listener());
    grantor.connect(holder.address, 'revocation');
    await connected;
    deepEqual(hangUps, []);
    await grantor.close();
    await eventually(clock, () => hangUps.length > 0).finally(() => holder.close());
    deepEqual(hangUps, [grantor.address]);
  }));
