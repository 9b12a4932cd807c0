import { deepEqual, equal } from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { startTestServer } from '../../../test/support/server/test-resp-server.ts';
import { TestStore } from '../../../test/support/server/test-store.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { silentLog } from '../../base/host/node-log.ts';
import { type Address, splitAddress } from '../../base/ids.ts';
import type { WriteRequest } from '../../dynamo/protocol/request.ts';
import { PauseDetector } from '../../dynamo/replication/load/pause-detector.ts';
import { createKeyspaceFormat } from '../../tools/config/keyspace-options.ts';
import { startHttpServer } from './http-server.ts';

const HEADERS = 'HTTP/1.1\r\nHost: n1\r\nAuthorization: Bearer any\r\nConnection: close\r\n';
const PUT = `PUT /v1/keyspaces/default/keys/k ${HEADERS}Content-Length: 3\r\n`;
const REQUESTS = [`${PUT}\r\nold`, `GET /redis/set/k/old ${HEADERS}\r\n`];

/** Starts a server whose monotonic clock advances only in freeze(). */
async function startServer(t: TestContext) {
  let nowMs = 0;
  const clock = { ...nodeClock(), monotonicMs: () => nowMs };
  const pauses = new PauseDetector(clock);
  for (let tick = 0; tick < 20; tick++) pauses.recordTick(nowMs, { hasPeers: true });
  const store = new TestStore();
  Object.defineProperty(store.gate, 'resumption', { get: () => pauses.resumption });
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
  const freeze = () => {
    nowMs += 1_100;
  };
  return { store, send, freeze };
}

test('after a pause, only the write of a client that still waits is executed', async (t) => {
  for (const request of REQUESTS) {
    const { freeze, send, store } = await startServer(t);
    const write = t.mock.method(store, 'write');
    freeze();
    await once(send(request).end(), 'close');
    await once(send(request.replace('old', 'new')), 'close');
    const values = write.mock.calls.map(({ arguments: [{ change }] }) => {
      return change.kind === 'put' && String(change.value);
    });
    deepEqual(values, ['new'], request);
  }
});

test('a write is dropped if its body arrives during a pause, and its client leaves', async (t) => {
  const { freeze, send, store } = await startServer(t);
  const write = t.mock.method(store, 'write');
  const socket = send(`${PUT}Expect: 100-continue\r\n\r\n`);
  await once(socket, 'data');
  freeze();
  await once(socket.end('old'), 'close');
  await once(send(`GET /healthz ${HEADERS}\r\n`), 'close');
  equal(write.mock.callCount(), 0);
});

test('a running write learns that its client has left after a long wait', async (t) => {
  for (const request of REQUESTS) {
    const { freeze, send, store } = await startServer(t);
    const started = Promise.withResolvers<WriteRequest>();
    t.mock.method(store, 'write', (write: WriteRequest) => {
      started.resolve(write);
      return new Promise(() => undefined);
    });
    const socket = send(request);
    const { client } = await started.promise;
    freeze();
    equal(client?.hasGivenUp, false, request);
    await once(socket.end(), 'close');
    await once(send(`GET /healthz ${HEADERS}\r\n`), 'close');
    equal(client?.hasGivenUp, true, request);
  }
});
