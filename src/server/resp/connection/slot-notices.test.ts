import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { TestConnection } from '../../../../test/support/server/test-connection.ts';
import { TEST_MEMBERS, TestStore } from '../../../../test/support/server/test-store.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { MemberStatus, OwnedRange } from '../../../cluster/node/status.ts';
import type { Reply } from '../../../redis/commands/replies/reply.ts';
import { OwnSlots } from '../../../redis/sessions/cluster-client-detection.ts';
import { SlotNotices } from './slot-notices.ts';

/** Opens a connection, sends `line`, and collects the notices that the connection receives. */
async function listener(store: TestStore, line: string) {
  const connection = new TestConnection(store);
  const { session } = connection;
  const heard: (readonly Reply[])[] = [];
  session.protocol = 3;
  session.push = (message) => heard.push(message);
  await connection.run(line);
  return { session, heard, connection };
}

const ON = 'CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip';
const WAITING = 'CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type none';
const [self, next, last] = TEST_MEMBERS.map(({ clientAddress }) => clientAddress);

test('subscribed clients are notified of the slots that moved and their new owner', async () => {
  const store = new TestStore();
  const notices = new SlotNotices(store);
  const { session, heard } = await listener(store, ON);
  const silent = await listener(store, 'PING');
  equal(notices.detectMovedSlots(), false, 'no slots have moved since startup');
  const own = store.owners.find(({ owner }) => owner === TEST_MEMBERS[0]?.id) as OwnedRange;
  const target = TEST_MEMBERS[1]?.id as OwnedRange['owner'];
  store.owners = store.owners.map((range) => (range === own ? { ...own, owner: target } : range));
  equal(notices.detectMovedSlots(), true);
  for (const each of [session, silent.session]) notices.notifyOfMove(each);
  deepEqual(heard[0]?.[2], [[self, next, `${own.from}-${own.to}`]]);
  deepEqual(silent.heard, []);
  equal(notices.detectMovedSlots(), false, 'a move is reported once');
});

test('a cluster client is either notified or redirected', async () => {
  const store = new TestStore();
  const notices = new SlotNotices(store);
  const own = new OwnSlots(store);
  const clients = [await listener(store, ON), await listener(store, 'PING')];
  ok(notices.prepareDepartureNotice());
  const outcomes = clients.map(({ heard, session }) => {
    for (let index = 0; index < 100; index++) {
      // The slots are scattered over the third that the node owns.
      session.clientDetector.record((54 * ((index * 37) % 100)) as Slot, own, false);
    }
    notices.notifyOrRedirect(session);
    return { isNotified: heard.length > 0, isRedirected: session.clientDetector.mayBeOutdated };
  });
  deepEqual(outcomes, [
    { isNotified: true, isRedirected: false },
    { isNotified: false, isRedirected: true },
  ]);
});

test('a stopping node gives up all slots, with unique notice numbers', async () => {
  const store = new TestStore();
  const notices = new SlotNotices(store);
  const { session, heard } = await listener(store, ON);
  ok(notices.prepareDepartureNotice());
  notices.notifyOfMove(session);
  store.nowMs += 1;
  ok(notices.prepareDepartureNotice());
  notices.notifyOfMove(session);
  const [[name, number, moves] = [], [, second] = []] = heard;
  equal(name, 'SMIGRATED');
  ok(Number(second) > Number(number) && Number.isSafeInteger(second));
  const texts = (moves as string[][]).map(([from, to, slots]) => {
    equal(from, self);
    ok(to === next || to === last);
    return slots?.split(',') ?? [];
  });
  const counts = texts.flat().map((text) => {
    const [from = 0, to = from] = text.split('-').map(Number);
    return to - from + 1;
  });
  equal(
    counts.reduce((sum, count) => sum + count, 0),
    SLOT_COUNT,
  );
  store.members = TEST_MEMBERS.slice(0, 1);
  equal(notices.prepareDepartureNotice(), false, 'there is no other node');
});

test('a node that was removed from the cluster still names itself in its notices', async (t) => {
  const store = new TestStore();
  const notices = new SlotNotices(store);
  const { session, heard } = await listener(store, ON);
  notices.detectMovedSlots();
  const newOwner = TEST_MEMBERS[1] as MemberStatus;
  store.owners = store.owners.map((range) => ({ ...range, owner: newOwner.id }));
  const status = { ...store.cluster.status(), members: TEST_MEMBERS.slice(1) };
  t.mock.method(store.cluster, 'status', () => status);
  ok(notices.detectMovedSlots());
  notices.notifyOfMove(session);
  ok(notices.prepareDepartureNotice());
  notices.notifyOfMove(session);
  const sources = heard.map(([, , moves]) => (moves as string[][])[0]?.[0]);
  deepEqual(sources, [self, self]);
});

test('exactly one live node reports a dead node, once', async () => {
  const store = new TestStore();
  const notices = new SlotNotices(store);
  const { session, heard } = await listener(store, ON);
  deepEqual(notices.detectDeadNodes(), []);
  const [first, second, dead] = TEST_MEMBERS as [MemberStatus, MemberStatus, MemberStatus];
  const down = { ...dead, isAlive: false, health: { ...dead.health, state: 'down' as const } };
  store.members = [first, second, down];
  store.owners = store.owners.map((range) => {
    return range.owner === dead.id ? { ...range, owner: second.id } : range;
  });
  const another = new SlotNotices(store);
  deepEqual(another.detectDeadNodes(), [], 'the node was already dead');
  deepEqual(notices.detectDeadNodes(), [dead.id]);
  ok(notices.giveUpSlotsOf(dead.id));
  notices.notifyOfMove(session);
  const [[, , moves] = []] = heard;
  const addressPairs = (moves as string[][]).map(([from, to]) => [from, to]);
  deepEqual(addressPairs, [
    [last, self],
    [last, next],
  ]);
  deepEqual(notices.detectDeadNodes(), []);
});

test('a client is asked to reconnect unless its connection state would be lost', async () => {
  const store = new TestStore();
  const notices = new SlotNotices(store);
  const plain = await listener(store, WAITING);
  const moved = await listener(store, WAITING);
  moved.session.database = 1;
  const watching = await listener(store, WAITING);
  await watching.connection.run('WATCH a');
  for (const { session } of [plain, moved, watching]) notices.notifyToReconnect(session);
  deepEqual(plain.heard[0]?.slice(2), [0, null]);
  deepEqual([...moved.heard, ...watching.heard], []);
});

test('a node announces its stop half a turn away from the notices of all nodes', () => {
  const store = new TestStore();
  const notices = new SlotNotices(store);
  for (let step = 0; step < 50; step++) {
    store.nowMs += 130;
    const waitMs = notices.untilLeaveMs();
    ok(waitMs >= 0 && waitMs < 1_000);
    equal(Math.abs(notices.untilTurnMs() - waitMs) % 1_000, 500);
  }
});
