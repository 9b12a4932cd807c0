// Tests the TypeScript client where it can reach only one node, as behind a forwarded port.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { joinAddress } from '../../src/base/ids.ts';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import { freePorts } from '../support/free-ports.ts';
import { startTestServer } from '../support/server/test-resp-server.ts';
import { TestStore } from '../support/server/test-store.ts';

test('writes that are redirected to an unreachable node run once and in order', async (t) => {
  const store = new TestStore();
  const clientAddress = joinAddress('127.0.0.1', await freePorts(1));
  store.members = store.members.map((member) => ({ ...member, clientAddress }));
  const server = await startTestServer({ store });
  const kv = await connect({ nodes: [server.address], timeoutMs: 60_000 });
  t.after(() => kv.close().then(() => server.close()));

  // foo belongs to the third node.
  const counter = kv.counter('foo');
  deepEqual(await Promise.all([1, 10, 100].map((by) => counter.increment(by))), [1, 11, 111]);
  equal(server.info.counters.moved, 3);
});
