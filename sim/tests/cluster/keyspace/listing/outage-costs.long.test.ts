// Counts what listings cost while a node is down and dead keys pile up, and after its return.

import { equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { KeyMarks } from '../../../../../src/dynamo/replication/replica/key-marks.ts';
import { Purge } from '../../../../../src/dynamo/replication/tombstone-gc/purge.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import {
  assertSameKeys,
  keysOf,
  ListingScenario,
} from '../../../../scenarios/test-listing-scenario.ts';

const PURGE_PAUSE_MS = 500;
const JOBS = 1_500;

const start = () => ListingScenario.start(3, { purgePauseMs: PURGE_PAUSE_MS });
const waitForIndex = (s: ListingScenario) => s.world.runFor(6 * PURGE_PAUSE_MS);

async function stopThirdNode(s: ListingScenario): Promise<void> {
  s.cluster.crash('n3');
  await s.world.runFor(1_000);
}

/** Asserts the results of all listings, and returns what they have cost. */
function measureListings(s: ListingScenario, node: string, expected: readonly string[]) {
  return s.measure(async () => {
    assertSameKeys(await s.send(node, 'KEYS', '*'), expected);
    assertSameKeys((await s.scan({ nodes: [node] })).keys, expected);
    ok(expected.includes(String(await s.send(node, 'RANDOMKEY'))));
  });
}

for (const [where, prefix] of [
  ['in all slots', ''],
  ['in one slot', '{q}'],
] as const) {
  test(`listings skip the deleted and expired keys of an outage ${where}`, async () => {
    const s = await start();
    const kept = [...keysOf(`${prefix}kept:`, 40), ...keysOf(`${prefix}job:`, 10)];
    await s.sendForEach(kept, 'SET', 'value');
    await stopThirdNode(s);
    const before = await measureListings(s, 'n1', kept);
    const assertSameCost = async () => {
      await waitForIndex(s);
      const { entries, keyReads, requests, sampledBlocks } = await measureListings(s, 'n1', kept);
      ok(entries <= 3 * before.entries, `${entries} entries instead of ${before.entries}`);
      ok(requests <= before.requests + 1, `${requests} requests instead of ${before.requests}`);
      ok(sampledBlocks <= 16, `${sampledBlocks} blocks`);
      equal(keyReads, 0);
    };
    const jobs = keysOf(`${prefix}job:`, JOBS).slice(10);
    await s.sendForEach(jobs, 'HSET', 'data', 'value');
    await s.sendForEach(jobs, 'DEL');
    await assertSameCost();
    const byPrefix = await s.measure(() => s.send('n1', 'KEYS', `${prefix}job:*`));
    assertSameKeys(byPrefix.result, keysOf(`${prefix}job:`, 10));
    ok(
      byPrefix.entries < JOBS,
      `${byPrefix.entries} entries for ${JOBS} deleted keys on two nodes`,
    );
    await s.sendForEach(keysOf(`${prefix}lock:`, JOBS), 'SET', 'token', 'PX', '500');
    await assertSameCost();
    equal(await s.send('n1', 'DBSIZE'), kept.length);
    await s.restart('n1');
    await assertSameCost();
  });
}

test('a key that is written among skipped keys is listed at once', async () => {
  const s = await start();
  await stopThirdNode(s);
  await s.sendForEach(keysOf('{q}', 100), 'SET', 'value', 'PX', '100');
  await waitForIndex(s);
  await s.send('n1', 'SET', '{q}1', 'value');
  await s.send('n1', 'INCR', '{q}2');
  await s.send('n1', 'HSETEX', '{q}3', 'EX', '100', 'FIELDS', '1', 'field', 'value');
  await s.send('n1', 'SET', '{q}4', 'value', 'PX', '500');
  await s.send('n1', 'PERSIST', '{q}4');
  const written = keysOf('{q}', 5).slice(1);
  equal((await measureListings(s, 'n2', written)).keyReads, 0);
  await waitForIndex(s);
  equal((await measureListings(s, 'n2', written)).keyReads, 0);
});

/** Returns n3 with keys that the other nodes have deleted, and without their new keys. */
async function returnStaleNode(t: TestContext, count: number) {
  const s = await start();
  const deleted = keysOf('{q}old:', count);
  const created = keysOf('{q}new:', count);
  await s.sendForEach(deleted, 'SET', 'value');
  await s.world.runFor(1_000);
  await stopThirdNode(s);
  await s.sendForEach(deleted, 'DEL');
  await s.sendForEach(created, 'HSET', 'data', 'value');
  await s.world.runFor(1_000);
  // The leader forgets the entries that it has kept for n3.
  for (const name of ['n1', 'n2']) await s.restart(name);
  // The purges are held back, because they would repair so few keys at once.
  const rounds = t.mock.method(Purge.prototype, 'run', async () => undefined);
  await s.world.settle(s.cluster.start('n3'));
  await waitForIndex(s);
  return { s, created, resumeRepair: () => rounds.mock.restore() };
}

test('listings read no single keys beside a stale node, and no deleted key returns', async (t) => {
  const { s, created, resumeRepair } = await returnStaleNode(t, 300);
  for (const node of s.cluster.names) equal((await measureListings(s, node, created)).keyReads, 0);
  resumeRepair();
  const isPurged = () => s.cluster.running().every((node) => node.metrics().purging.slots === 0);
  await s.world.pollUntil(isPurged, 60_000);
  for (const node of s.cluster.names) await measureListings(s, node, created);
});

test('a listing does not wait for a replica that has entries to apply', async (t) => {
  const s = await start();
  const kept = keysOf('kept:', 20);
  await s.sendForEach(kept, 'SET', 'value');
  const waits = t.mock.method(KeyMarks.prototype, 'whenListable').mock;
  // The first call is that of the client's node, and the second call that of its peer.
  for (const delayed of [0, 1]) {
    waits.mockImplementationOnce(() => s.world.sleep(60_000), waits.callCount() + delayed);
    assertSameKeys(await s.send('n1', 'KEYS', '*'), kept);
  }
});

test('a listing fails rather than show a deleted key that it cannot read', async (t) => {
  const { s } = await returnStaleNode(t, 3);
  loseRequests(s.world, ({ kind }) => kind === 'read-version' || kind === 'read-object');
  const reply = await s.send('n3', 'KEYS', '*old*');
  ok(reply instanceof ReplyError, JSON.stringify(reply));
});

test('a stale replica does not decide a listing if the third replica is down', async (t) => {
  const { s, created } = await returnStaleNode(t, 20);
  s.cluster.crash('n2');
  await s.world.runFor(1_000);
  assertSameKeys(await s.send('n1', 'KEYS', '*'), created);
});

test('nodes that restart during an outage keep hearing each other', async () => {
  const s = await start();
  await stopThirdNode(s);
  for (const name of ['n1', 'n2']) await s.restart(name);
  for (let seconds = 0; seconds < 10; seconds++) {
    await s.world.runFor(1_000);
    for (const node of s.cluster.running()) equal(node.membersAlive, 2);
  }
});
