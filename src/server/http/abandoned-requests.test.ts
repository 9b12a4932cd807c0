import { equal, ok } from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { startTestServer } from '../../../test/support/server/test-resp-server.ts';
import { TestStore } from '../../../test/support/server/test-store.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { silentLog } from '../../base/host/node-log.ts';
import { type Address, splitAddress } from '../../base/ids.ts';
import { PauseDetector } from '../../dynamo/admission/pause-detector.ts';
import type { IssuedWrite } from '../../dynamo/protocol/request.ts';
import { createKeyspaceFormat } from '../../tools/config/keyspace-options.ts';
import { startHttpServer } from './http-server.ts';

const HEADERS = 'HTTP/1.1\r\nHost: n1\r\nAuthorization: Bearer any\r\nConnection: close\r\n';
const PUT = `PUT /v1/keyspaces/default/keys/k ${HEADERS}Content-Length: 3\r\n`;
const REQUESTS = [`${PUT}\r\nold`, `GET /redis/set/k/old ${HEADERS}\r\n`];

/** Starts a server whose monotonic clock advances only in freeze() and wait(). */
async function startServer(t: TestContext) {
  let nowMs = 0;
  const clock = { ...nodeClock(), monotonicMs: () => nowMs };
  const pauses = new PauseDetector(clock);
  for (let tick = 0; tick < 20; tick++) pauses.recordTick(nowMs, { hasPeers: true });
  const store = new TestStore();
  Object.defineProperty(store.gate, 'resumption', { get: () => pauses.resumption });
  Object.defineProperty(store.gate, 'pausedMs', { get: () => pauses.pausedMs });
  const resp = await startTestServer({ store, clock });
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
    security: { certificateEndsMs: undefined, connections: { tls: 0, plain: 0, refused: 0 } },
    logLines: () => ({ written: 0, dropped: 0, repeated: 0, waiting: 0 }),
  };
  const address = '127.0.0.1:0' as Address;
  const http = await startHttpServer({ address, names: [], view, log: silentLog });
  t.after(() => Promise.all([http.close(), resp.close()]));
  const send = (text: string): Socket => {
    const socket = connect(splitAddress(http.address));
    socket.write(text);
    return socket.resume();
  };
  const freeze = (ms = 1_100) => {
    nowMs += ms;
  };
  /** Lets the same time pass while the process keeps running. */
  const wait = () => {
    for (let tick = 0; tick < 11; tick++) pauses.recordTick((nowMs += 100), { hasPeers: true });
  };
  const catchWrite = () => {
    const started = Promise.withResolvers<IssuedWrite>();
    t.mock.method(store, 'write', (write: IssuedWrite) => {
      started.resolve(write);
      return new Promise(() => undefined);
    });
    return started.promise;
  };
  return {
    catchWrite,
    clock,
    resp,
    send,
    freeze,
    store,
    wait,
    whenResumed: () => pauses.resumption,
  };
}

test('after a pause, only the write of a client that has left gets a cutoff', async (t) => {
  for (const request of REQUESTS) {
    for (const hasLeft of [true, false]) {
      const { catchWrite, freeze, send } = await startServer(t);
      const writing = catchWrite();
      freeze();
      const socket = send(request);
      if (hasLeft) socket.end();
      const { issuer } = await writing;
      equal(issuer.cutoff !== undefined, hasLeft, request);
      socket.destroy();
    }
  }
});

test('after a long pause, only a write that has waited gets a cutoff', async (t) => {
  for (const request of REQUESTS) {
    const { catchWrite, freeze, send, whenResumed } = await startServer(t);
    freeze(4_000);
    for (const hasWaited of [true, false]) {
      const writing = catchWrite();
      const socket = send(request);
      equal((await writing).issuer.cutoff !== undefined, hasWaited, request);
      socket.destroy();
      await whenResumed();
    }
  }
});

test('a write gets a cutoff if its body and its end arrive during a pause', async (t) => {
  const { catchWrite, freeze, send } = await startServer(t);
  const writing = catchWrite();
  const socket = send(`${PUT}Expect: 100-continue\r\n\r\n`);
  await once(socket, 'data');
  freeze();
  socket.end('old');
  ok((await writing).issuer.cutoff !== undefined);
});

test('a running write gets a cutoff only if its client leaves after a long wait', async (t) => {
  for (const request of REQUESTS) {
    for (const isLong of [true, false]) {
      const { catchWrite, send, wait } = await startServer(t);
      const writing = catchWrite();
      const socket = send(request);
      const { issuer } = await writing;
      if (isLong) wait();
      equal(issuer.cutoff, undefined, request);
      await once(socket.end(), 'close');
      await once(send(`GET /healthz ${HEADERS}\r\n`), 'close');
      equal(issuer.cutoff !== undefined, isLong, request);
    }
  }
});

test('the time in which a request is held for a clock inquiry counts as a wait', async (t) => {
  for (const request of REQUESTS) {
    const { catchWrite, send, store, wait } = await startServer(t);
    const writing = catchWrite();
    const held = Promise.withResolvers<void>();
    const inquiry = Promise.withResolvers<void>();
    const get = () => {
      held.resolve();
      return inquiry.promise;
    };
    Object.defineProperty(store, 'clockInquiry', { get });
    const socket = send(request);
    await held.promise;
    wait();
    inquiry.resolve();
    const { issuer } = await writing;
    await once(socket.end(), 'close');
    ok(issuer.cutoff !== undefined, request);
  }
});

test('a request to the holder of a lease starts only after another poll', async (t) => {
  const { catchWrite, clock, resp, send } = await startServer(t);
  Object.defineProperty(resp, 'holdsLease', { value: true });
  const polls = t.mock.method(clock, 'afterNextPoll').mock;
  for (const [index, request] of REQUESTS.entries()) {
    const started = catchWrite();
    const socket = send(request);
    await started.finally(() => socket.destroy());
    equal(polls.callCount(), index + 1);
  }
});
