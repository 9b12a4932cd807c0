// Tests the upgrade that finishes the transactions that build 967a4e78 left unfinished
// (node/intent-upgrade.ts). Such a transaction is stored as one value, its intent.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import { IntentUpgrade } from '../../../../src/cluster/node/intent-upgrade.ts';
import { FILLING } from '../../../../src/cluster/topology/topology.ts';
import { fromMillis } from '../../../../src/dynamo/causality/hybrid-clock.ts';
import { writeVector } from '../../../../src/dynamo/causality/vector-format.ts';
import type { VersionVector } from '../../../../src/dynamo/causality/version-vector.ts';
import { slotOf } from '../../../../src/dynamo/ring/slot.ts';
import { LogStore } from '../../../../src/log/leader/log/log-store.ts';
import { intentKeyOf } from '../../../../src/log/leader/maintenance/old-intents.ts';
import { LATEST } from '../../../cluster/cluster.ts';
import { started } from '../../../cluster/led-slot.ts';
import { transact } from '../../../cluster/test-transactions.ts';

interface Leftover {
  /** Whether the old leader wrote the first key before it died. */
  readonly hasWritten?: boolean;
  /** Whether a later leader marked the intent as begun. */
  readonly isMarked?: boolean;
  /** Whether a client has set the first key since. */
  readonly isOverwritten?: boolean;
}

const CASES: readonly (readonly [Leftover, expected: readonly string[]])[] = [
  [{}, ['new', 'new']],
  [{ hasWritten: true }, ['new', 'new']],
  [{ hasWritten: true, isOverwritten: true }, ['newer', 'new']],
  [{ isMarked: true, isOverwritten: true }, ['newer', 'new']],
  [{ isOverwritten: true }, ['newer', 'old']],
];

/** Encodes an intent that sets each key to `new`. */
function encodeIntent(time: number, reads: ReadonlyMap<string, VersionVector>, mark?: Buffer) {
  const w = new ByteWriter();
  w.u8(1);
  w.varint(time);
  w.varint(reads.size + (mark ? 1 : 0));
  for (const [key, context] of reads) {
    w.bytes(Buffer.from(key));
    writeVector(w, context);
    w.u8(1);
    w.varint(0);
    w.bytes(Buffer.from('new'));
  }
  if (mark) {
    w.bytes(mark);
    writeVector(w, []);
    w.u8(0);
  }
  return w.copy();
}

function keysOf(index: number) {
  return [`{${index}}a`, `{${index}}b`] as const;
}

/**
 * Returns a stopped cluster in which each leftover has a slot of its own, with the keys of
 * keysOf(). The node `absent` has missed all writes.
 */
async function storeLeftovers(t: TestContext, leftovers: readonly Leftover[], absent?: string) {
  // Without the search, the nodes leave intents untouched, as the releases after 967a4e78 did.
  const search = t.mock.method(IntentUpgrade.prototype, 'search', async () => undefined);
  // Purging would remove the intents.
  const { cluster, node, world } = await started({ purgePauseMs: 3_600_000 });
  await world.runFor(2_000);
  if (absent !== undefined) cluster.crash(absent);
  let writer = 'n1';
  const put = async (key: string | Buffer, value: string | Buffer, expiresAt = 0) => {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt } as const;
    const request = { keyspace: LATEST, key: Buffer.from(key), change };
    const outcome = await world.settle(node(writer).write(request));
    ok(outcome.kind === 'ok');
    return outcome.context;
  };
  for (const [index, { hasWritten, isMarked }] of leftovers.entries()) {
    const keys = keysOf(index);
    const reads = new Map<string, VersionVector>();
    for (const key of keys) reads.set(key, await put(key, 'old'));
    const intentKey = intentKeyOf(slotOf(Buffer.from(keys[0])));
    // No earlier write has the time of the transaction.
    await world.runFor(2);
    const time = fromMillis(node('n1').wallMs());
    await put(intentKey, encodeIntent(time, reads, isMarked ? intentKey : undefined), 1);
    if (hasWritten) await put(keys[0], 'new');
  }
  // The author of an intent never wrote again under the same actor.
  cluster.crash('n1');
  await world.settle(cluster.start('n1'));
  await world.runFor(3_000);
  // An overwrite by the author would close the key's context, which then counts as written.
  writer = 'n2';
  for (const [index, { isOverwritten }] of leftovers.entries()) {
    if (isOverwritten) await put(keysOf(index)[0], 'newer');
  }
  await world.settle(cluster.closeAll());
  search.mock.restore();
  const start = async (names = cluster.names) => {
    await world.settle(Promise.all(names.map((name) => cluster.start(name))));
    await world.runFor(3_000);
  };
  return { cluster, node, world, start };
}

/** Keeps starting nodes from finishing their intents. Returns a function that lets them begin. */
function delayUpgrade(t: TestContext): () => void {
  const { mock } = t.mock.method(IntentUpgrade.prototype, 'start', () => undefined);
  return () => {
    mock.restore();
    for (const call of mock.calls) (call.this as IntentUpgrade).start();
  };
}

test('an unfinished transaction of 967a4e78 is applied whole or not at all', async (t) => {
  const { cluster, node, world, start } = await storeLeftovers(
    t,
    CASES.map(([leftover]) => leftover),
  );
  await start();
  for (const [index, [leftover, expected]] of CASES.entries()) {
    const reads = keysOf(index).map((key) => [key] as const);
    const { seen } = await world.settle(transact(node('n2'), LATEST, reads));
    deepEqual(seen, expected, JSON.stringify(leftover));
  }
  equal(await world.settle(node('n3').countKeys(LATEST)), 2 * CASES.length, 'no intent is a key');
  const searches = t.mock.method(LogStore.prototype, 'noteFreeOfIntents');
  for (let restarts = 0; restarts < 2; restarts++) {
    await world.settle(cluster.closeAll());
    await start();
    equal(searches.mock.callCount(), 3, 'each node searches once more');
  }
});

test('no command sees half of such a transaction, also beside a large transaction', async (t) => {
  const { node, world, start } = await storeLeftovers(t, [{ hasWritten: true }]);
  const upgrade = delayUpgrade(t);
  await start();
  const large = transact(node('n2'), LATEST, [['{0}other'], 1_000]);
  const reads = [1, 2, 3].map(() => transact(node('n2'), LATEST, [['{0}a'], ['{0}b']]));
  await world.runFor(500);
  upgrade();
  for (const { seen } of await world.settle(Promise.all(reads))) deepEqual(seen, ['new', 'new']);
  equal((await world.settle(large)).kind, 'executed');
});

test('a transaction of another slot neither reads nor locks a key of an intent', async (t) => {
  const { node, world, start } = await storeLeftovers(t, [{ hasWritten: true }]);
  const upgrade = delayUpgrade(t);
  await start();
  const read = () => world.settle(transact(node('n2'), LATEST, [['{1}a'], ['{0}a'], ['{0}b']]));
  // A Redis server repeats the transaction after this error.
  await rejects(read(), { code: 'KEYSPACE_GATHERING' });
  const large = transact(node('n2'), LATEST, [['{1}other'], '{0}b', 1_000]);
  await world.runFor(500);
  upgrade();
  deepEqual((await world.settle(transact(node('n2'), LATEST, [['{0}a']]))).seen, ['new']);
  equal((await world.settle(large)).kind, 'executed');
  deepEqual((await read()).seen, ['missing', 'new', 'new']);
});

test('a leader that lacks an intent learns of it from a voter', async (t) => {
  const { node, world, start } = await storeLeftovers(t, [{ hasWritten: true }], 'n3');
  const upgrade = delayUpgrade(t);
  await start(['n2', 'n3']);
  const read = transact(node('n3'), LATEST, [['{0}a'], ['{0}b']]);
  await world.runFor(500);
  equal(node('n3').metrics().groupsLed, 1);
  upgrade();
  deepEqual((await world.settle(read)).seen, ['new', 'new']);
});

test('slots do not migrate before the intents are finished', async (t) => {
  const { cluster, world, start } = await storeLeftovers(t, [{ hasWritten: true }]);
  const upgrade = delayUpgrade(t);
  await start();
  ok(await world.settle(cluster.join('n4')));
  const hasSlots = () =>
    cluster.topology.placement.moving?.stages.some((stage) => stage > FILLING) === true;
  const endMs = world.nowMs + 15_000;
  await world.runUntil(() => hasSlots() || world.nowMs > endMs, 60_000);
  equal(hasSlots(), false);
  upgrade();
  await world.runUntil(hasSlots, 15_000);
});
