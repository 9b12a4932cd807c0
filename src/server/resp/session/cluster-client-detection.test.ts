import { deepEqual, equal, match } from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { type TestContext, test } from 'node:test';
import type { Slot } from '../../../base/ids.ts';
import { splitAddress } from '../../../base/ids.ts';
import { nodeClock } from '../../../host/node-clock.ts';
import { slotOf } from '../../../ring/slot.ts';
import { startTestServer } from '../test-resp-server.ts';
import { TEST_MEMBERS, TestStore } from '../test-store.ts';
import { OwnSlots, SlotHabit } from './cluster-client-detection.ts';

/** Slots up to 5460 are here, a third of all. */
const OWN_KEYS = Array.from({ length: 3_000 }, (_, i) => `k${i}`).filter((key) => {
  return slotOf(Buffer.from(key)) <= 5_460;
});

/** What a habit is after these slots and a move. */
function isTakenForClusterClient(store: TestStore, slots: readonly number[]): boolean {
  const habit = new SlotHabit();
  const own = new OwnSlots(store);
  for (const slot of slots) habit.note(slot as Slot, own);
  habit.afterMove();
  return habit.mayBeOutdated;
}

test('who asks for many slots, all of them here, routes by slots', () => {
  const store = new TestStore();
  const hundred = Array.from({ length: 100 }, (_, i) => i);
  equal(isTakenForClusterClient(store, hundred), true);
  equal(isTakenForClusterClient(store, hundred.slice(0, 30)), false, 'too few');
  equal(isTakenForClusterClient(store, new Array(100).fill(7)), false, 'one key');
  equal(isTakenForClusterClient(store, [9_000, ...hundred]), false, 'one is elsewhere');
  store.owners = [{ from: 0 as Slot, to: 16_383 as Slot, owner: TEST_MEMBERS[0]!.id }];
  equal(isTakenForClusterClient(store, hundred), false, 'there is one node');
});

test('a client that routes by slots hears of a move by a command of its own', async (t) => {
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
  equal(await say(`SET ${first} 3`), '+OK', 'it insists');
  pause();
  match(await say(`INCR ${second}`), moved);
  store.owners = new TestStore().owners;
  pause();
  equal(await say(`INCR ${OWN_KEYS[2]}`), ':1');
});

test('a client that routes by slots is not told in a transaction', async (t) => {
  const { say, move, pause } = await clusterClient(t);
  move();
  for (const line of ['MULTI', `SET ${OWN_KEYS[0]} 1`, 'EXEC']) {
    pause();
    match(await say(line), /^(\+OK|\+QUEUED|\*1\r\n\+OK)$/);
  }
});

/** A connection that has sent enough keys of this node. `move` gives its slots to another one. */
async function clusterClient(t: TestContext) {
  const store = new TestStore();
  // The server tells pipelines from single commands by pauses, so only the test moves its clock.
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
    for (const { habit } of server.info.sessions()) habit.afterMove();
  };
  const pause = () => {
    nowMs += 20;
  };
  return { say, store, move, pause };
}
