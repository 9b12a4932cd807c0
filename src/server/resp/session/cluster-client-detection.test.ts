import { deepEqual, equal, match } from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { type TestContext, test } from 'node:test';
import { startTestServer } from '../../../../test/support/server/test-resp-server.ts';
import { TEST_MEMBERS, TestStore } from '../../../../test/support/server/test-store.ts';
import { type Slot, splitAddress } from '../../../base/ids.ts';
import { nodeClock } from '../../../host/node-clock.ts';
import { slotOf } from '../../../ring/slot.ts';
import { ClusterClientDetector, OwnSlots } from './cluster-client-detection.ts';

/** Keys in this node's slots: up to slot 5460, a third of the ring. */
const OWN_KEYS = Array.from({ length: 3_000 }, (_, i) => `k${i}`).filter((key) => {
  return slotOf(Buffer.from(key)) <= 5_460;
});

/** Whether a client that accessed these slots is treated as a cluster client after a migration. */
function isTakenForClusterClient(store: TestStore, slots: readonly number[]): boolean {
  const clientDetector = new ClusterClientDetector();
  const own = new OwnSlots(store);
  for (const slot of slots) clientDetector.record(slot as Slot, own);
  clientDetector.afterMove();
  return clientDetector.mayBeOutdated;
}

test('a client that uses many slots, all on this node, is a cluster client', () => {
  const store = new TestStore();
  const hundred = Array.from({ length: 100 }, (_, i) => i);
  equal(isTakenForClusterClient(store, hundred), true);
  equal(isTakenForClusterClient(store, hundred.slice(0, 30)), false, 'too few');
  equal(isTakenForClusterClient(store, new Array(100).fill(7)), false, 'one key');
  equal(isTakenForClusterClient(store, [9_000, ...hundred]), false, 'one is elsewhere');
  store.owners = [{ from: 0 as Slot, to: 16_383 as Slot, owner: TEST_MEMBERS[0]!.id }];
  equal(isTakenForClusterClient(store, hundred), false, 'there is one node');
});

test('a cluster client gets MOVED after a migration, on a non-pipelined command', async (t) => {
  const { say, store, move, pause } = await clusterClient(t);
  equal(await say('GET k0'), '$-1');
  move();
  pause();
  const moved = /^-MOVED \d+ 127.0.0.1:7002$/;
  const [first = '', second = ''] = OWN_KEYS;
  deepEqual((await say(`SET ${first} 1`, `SET ${second} 2`)).split('\r\n'), ['+OK', '+OK']);
  pause();
  match(await say(`SET ${first} 3`), moved);
  pause();
  equal(await say(`SET ${first} 3`), '+OK', 'the retry is forwarded');
  pause();
  match(await say(`INCR ${second}`), moved);
  store.owners = new TestStore().owners;
  pause();
  equal(await say(`INCR ${OWN_KEYS[2]}`), ':1');
});

test('a cluster client gets no MOVED inside a transaction', async (t) => {
  const { say, move, pause } = await clusterClient(t);
  move();
  for (const line of ['MULTI', `SET ${OWN_KEYS[0]} 1`, 'EXEC']) {
    pause();
    match(await say(line), /^(\+OK|\+QUEUED|\*1\r\n\+OK)$/);
  }
});

/** Opens a connection that is detected as a cluster client. `move` reassigns this node's slots. */
async function clusterClient(t: TestContext) {
  const store = new TestStore();
  // The server distinguishes pipelines from single commands by pauses, so the test owns the clock.
  let nowMs = 0;
  const server = await startTestServer({
    store,
    clock: { ...nodeClock(), monotonicMs: () => nowMs },
  });
  t.after(() => server.close());
  const { host, port } = splitAddress(server.address);
  const socket = connect({ host, port });
  t.after(() => socket.destroy());
  const say = async (...lines: readonly string[]) => {
    socket.write(lines.map((line) => `${line}\r\n`).join(''));
    let replies = '';
    while (replies.split('\r\n').length <= lines.length) replies += await once(socket, 'data');
    return replies.trimEnd();
  };
  for (const key of OWN_KEYS) await say(`GET ${key}`);
  const move = () => {
    store.owners = store.owners.map((range) => ({ ...range, owner: TEST_MEMBERS[1]!.id }));
    for (const { clientDetector } of server.info.sessions()) clientDetector.afterMove();
  };
  const pause = () => {
    nowMs += 20;
  };
  return { say, store, move, pause };
}
