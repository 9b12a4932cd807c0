import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import type { Side } from '../../../../test/support/replication/test-sides.ts';
import {
  KEYSPACE,
  keyAt,
  TransferScenario,
  WHOLE_KEYSPACE,
  WRITER,
} from '../../../../test/support/replication/transfer-scenario.ts';
import { SlotSet, type SlotSpan } from '../../../base/slot-set.ts';
import { BackgroundBudget } from '../../admission/background-budget.ts';
import { SlotTransfer } from './slot-transfer.ts';

const SMALL_TABLES = { tableBytesTarget: 64 * 1024 };

async function assertEqualSides(scenario: TransferScenario): Promise<void> {
  deepEqual(await scenario.contents(scenario.receiver), await scenario.contents(scenario.sender));
}

/** Runs `act` once, when the receiver begins to read its first table. */
function duringFirstTable(scenario: TransferScenario, act: () => unknown): void {
  let acting: unknown;
  scenario.beforeRequest(({ kind }) => {
    if (kind === 'transfer-read') return (acting ??= act() ?? true);
  });
}

function listTables({ engine }: Side): number[] {
  return engine.stats().tablesPerLevel.filter((count) => count > 0);
}

test('all kinds of entries arrive in tables, without a log write or a compaction', async () => {
  const scenario = await TransferScenario.open(SMALL_TABLES);
  const { receiver, sender, world } = scenario;
  await scenario.putMany(sender, 'key', 1_500);
  await scenario.flush(sender);
  await scenario.putMany(sender, 'key', 300, { counter: 2 });
  await scenario.putMany(sender, '{tag}', 500, { bytes: 50 });
  await scenario.put(sender, '', { bytes: 0 });
  await scenario.put(sender, 'deleted', { isTombstone: true });
  await scenario.put(sender, 'expiring', { expiresAt: world.nowMs + 1e13 });
  await scenario.put(sender, 'large', { bytes: 1_500_000 });
  await scenario.put(sender, 'jobs', { page: 1, bytes: 20_000 });
  const { logBytesWritten } = receiver.engine.stats();
  await scenario.run();
  await world.runFor(5_000);
  await assertEqualSides(scenario);
  const stats = receiver.engine.stats();
  const logged = stats.logBytesWritten - logBytesWritten;
  ok(logged < stats.tableBytes / 50, `${logged} bytes were logged`);
  equal(stats.compactionBytesWritten, 0);
  ok(stats.valueFiles > 0);
  equal(scenario.transfer.counters.keys, 2_003);
  equal(scenario.transfer.progress.bytesLeft, 0);
  equal(receiver.context.dead.at(keyAt('deleted'))?.deadFromMs, 0);
  ok(receiver.context.dead.at(keyAt('expiring')) !== undefined);
  const leftovers = world
    .node('n1')
    .directory.names()
    .filter((name) => name.startsWith('table'));
  equal(
    leftovers.length,
    listTables(sender).reduce((sum, count) => sum + count),
  );
  await scenario.restartReceiver();
  await assertEqualSides(scenario);
  ok(scenario.receiver.replica.time >= 209, 'later writes get later times');
});

test('a key that is written before or during the transfer is merged with its copy', async () => {
  const scenario = await TransferScenario.open();
  const { receiver, sender } = scenario;
  await scenario.putMany(sender, 'key', 100, { counter: 2 });
  const writeAll = async (first: number) => {
    await scenario.merge(receiver, `key-${first}`, { counter: 1 });
    await scenario.merge(receiver, `key-${first + 1}`, { counter: 3, bytes: 7 });
    await scenario.merge(receiver, `key-${first + 2}`, { counter: 3, isTombstone: true });
    await scenario.merge(receiver, `key-${first + 3}`, { counter: 5, node: 8, bytes: 7 });
  };
  await scenario.world.settle(writeAll(0));
  await scenario.flush(receiver);
  duringFirstTable(scenario, () => writeAll(4));
  await scenario.run();
  const expected = ['2 100', '3 7', '3 0', '5+2 7'];
  const assertMerged = async () => {
    const contents = await scenario.contents(scenario.receiver);
    const written = Array.from({ length: 8 }, (_, n) => contents[`key-${n}`]);
    deepEqual(written, [...expected, ...expected]);
    equal(Object.keys(contents).length, 100);
  };
  await assertMerged();
  // A compaction decides by sequences, and a look-up by levels.
  await scenario.flush(receiver);
  await scenario.world.runFor(5_000);
  await scenario.restartReceiver();
  await assertMerged();
});

test('the keys that the sender has removed or dropped stay away', async () => {
  const scenario = await TransferScenario.open();
  const { sender } = scenario;
  await scenario.putMany(sender, 'key', 100);
  await scenario.putMany(sender, '{dropped}', 5);
  await scenario.flush(sender);
  const [first] = await scenario.entries(sender);
  scenario.erase(sender, first!);
  const { slot } = keyAt('{dropped}');
  let isDropped = false;
  scenario.beforeRequest(({ kind }) => {
    if (kind !== 'transfer-write' || isDropped) return;
    isDropped = true;
    sender.engine.drop({ keyspace: KEYSPACE.number, fromSlot: slot, toSlot: slot });
  });
  await scenario.run();
  equal((await scenario.entries(scenario.receiver)).length, 99);
  await assertEqualSides(scenario);
});

for (const moment of ['before', 'during'] as const) {
  test(`a watermark that rises ${moment} the transfer keeps its keys out`, async () => {
    const scenario = await TransferScenario.open();
    const { receiver, sender, world } = scenario;
    await scenario.putMany(sender, '{a}-old', 20, { counter: 1 });
    await scenario.put(sender, '{a}-new', { counter: 3 });
    await scenario.put(sender, '{a}-concurrent', { counter: 1, node: 8 });
    const raised = [{ slot: keyAt('{a}').slot, watermark: [{ actor: WRITER, counter: 2 }] }];
    const raise = () => receiver.context.watermarks.raise(KEYSPACE.number, raised, 1);
    if (moment === 'before') await world.settle(raise());
    else duringFirstTable(scenario, raise);
    await scenario.run();
    deepEqual(await scenario.contents(receiver), {
      '{a}-new': '3 100',
      '{a}-concurrent': '1+2 100',
    });
  });
}

test('a slot that returns to a node is not hidden by the entries that it has dropped', async () => {
  const scenario = await TransferScenario.open();
  const { receiver, sender } = scenario;
  await scenario.putMany(sender, 'key', 60, { counter: 2, expiresAt: 1e15 });
  await scenario.putMany(receiver, 'key', 40);
  await scenario.flush(receiver);
  await scenario.putMany(receiver, 'key', 5, { counter: 3 });
  // The drop leaves most of each table, so no compaction applies it.
  const [dropped] = await scenario.entries(receiver);
  const { slot } = dropped!;
  receiver.engine.giveUp({ keyspace: KEYSPACE.number, fromSlot: slot, toSlot: slot });
  await scenario.putMany(sender, 'other', 200);
  await scenario.run();
  equal((await scenario.contents(receiver))[dropped!.key.toString()], '2 100');
  await scenario.restartReceiver();
  equal((await scenario.contents(scenario.receiver))[dropped!.key.toString()], '2 100');
});

test('a dropped entry that a compaction has kept does not hide a received table', async () => {
  const scenario = await TransferScenario.open();
  const { receiver, sender, world } = scenario;
  const returning = { fromSlot: 0, toSlot: 800 } as SlotSpan;
  const rebuildOnly = (span: SlotSpan) => {
    receiver.context.rebuild.slotsIn = () => SlotSet.ofSpans([span]);
    return scenario.run();
  };
  await scenario.putMany(sender, 'key', 600, { counter: 2 });
  const keys = (await scenario.entries(sender)).map(({ key }) => key.toString());
  const [dropped = ''] = keys;
  for (const key of [dropped, ...keys.slice(50, 290)]) await scenario.put(receiver, key);
  await scenario.flush(receiver);
  // The drop is not flushed yet when a compaction merges that table with a received one.
  receiver.engine.giveUp({ keyspace: KEYSPACE.number, ...returning });
  await rebuildOnly({ fromSlot: 8_192, toSlot: 16_383 } as SlotSpan);
  await world.runFor(90_000);
  await rebuildOnly(returning);
  await scenario.put(receiver, dropped, { counter: 1 });
  equal((await scenario.contents(receiver))[dropped], '2 100');
});

test('large values move in a table although the receiver has most of the keys', async () => {
  const scenario = await TransferScenario.open();
  for (const side of [scenario.sender, scenario.receiver]) await scenario.putMany(side, 'hot', 200);
  await scenario.putMany(scenario.sender, 'large', 20, { bytes: 200_000 });
  await scenario.flush(scenario.receiver);
  await scenario.run();
  await assertEqualSides(scenario);
});

test('a table is ordered again if its slots are dropped meanwhile', async () => {
  const scenario = await TransferScenario.open();
  await scenario.putMany(scenario.sender, 'key', 100);
  const { engine } = scenario.receiver;
  duringFirstTable(scenario, () => {
    engine.transfers.flushUpTo(engine.drop(WHOLE_KEYSPACE).sequence);
    return scenario.world.sleep(1_000);
  });
  await scenario.run();
  ok(scenario.transfer.counters.bytes > 1.5 * engine.stats().tableBytes);
  await assertEqualSides(scenario);
});

test('a removal on the receiver does not hide the key, even after its compaction', async () => {
  const scenario = await TransferScenario.open();
  const { receiver, sender } = scenario;
  await scenario.putMany(sender, 'key', 100, { counter: 2 });
  const removeAll = async () => {
    for (const entry of await scenario.entries(receiver)) scenario.erase(receiver, entry);
  };
  await scenario.putMany(receiver, 'key', 5);
  await removeAll();
  await scenario.flush(receiver);
  await scenario.world.runFor(1_000);
  await scenario.put(receiver, 'key-50');
  await removeAll();
  await scenario.run();
  await assertEqualSides(scenario);
});

test('the tables of the last level make way for a received table', async () => {
  const scenario = await TransferScenario.open();
  const { receiver, sender } = scenario;
  await scenario.putMany(sender, 'key', 2_000);
  for (const prefix of ['own', 'more']) {
    await scenario.putMany(receiver, prefix, 20);
    await scenario.flush(receiver);
  }
  await scenario.world.runFor(1_000);
  const { compactions, tablesPerLevel } = receiver.engine.stats();
  deepEqual(tablesPerLevel.slice(-2), [0, 1]);
  await scenario.run();
  await scenario.world.runFor(1_000);
  deepEqual(receiver.engine.stats().tablesPerLevel.slice(-2), [1, 1]);
  equal(receiver.engine.stats().compactions, compactions);
  await scenario.restartReceiver();
  equal(Object.keys(await scenario.contents(scenario.receiver)).length, 2_040);
});

test('a flush or compaction for which a transfer waits does not give way to clients', async () => {
  const scenario = await TransferScenario.open();
  const { receiver, sender, world } = scenario;
  await scenario.putMany(sender, 'key', 2_000);
  await scenario.putMany(receiver, 'own', 100, { bytes: 2_000 });
  await scenario.flush(receiver);
  scenario.isBusy = true;
  await scenario.putMany(receiver, 'more', 100, { bytes: 2_000 });
  await world.runFor(3_000);
  await scenario.flush(receiver);
  await world.runFor(500);
  equal(receiver.engine.stats().compactionsRunning, 1);
  await world.settle(scenario.transfer.run(), 3_000);
  equal(scenario.transfer.counters.keys, 2_000);
});

test('a reader of changes finds a table whose sequence it has passed', async () => {
  const scenario = await TransferScenario.open();
  const { engine } = scenario.receiver;
  await scenario.putMany(scenario.sender, 'key', 100);
  let since = 0;
  duringFirstTable(scenario, () => {
    since = engine.lastSequence();
    engine.recentKeys(WHOLE_KEYSPACE, since);
  });
  await scenario.run();
  const countChanges = async (position: number) => {
    const changedSince = engine.transfers.rewind(position);
    const limits = { entriesMax: 1_000, bytesMax: 1e6, changedSince };
    return (await scenario.world.settle(engine.scan(WHOLE_KEYSPACE, limits))).entries.length;
  };
  equal(engine.recentKeys(WHOLE_KEYSPACE, since), undefined);
  equal(await countChanges(since), 100);
  equal(await countChanges(engine.lastSequence()), 0);
});

for (const prefix of ['key', '{tag}']) {
  test(`a restarted receiver fetches only the missing tables of ${prefix}-*`, async () => {
    const scenario = await TransferScenario.open({ tableBytesTarget: 8 * 1024 });
    await scenario.putMany(scenario.sender, prefix, 6_000, { bytes: 20 });
    await scenario.flush(scenario.sender);
    await scenario.putMany(scenario.sender, prefix, 10, { counter: 2 });
    await scenario.flush(scenario.sender);
    await scenario.world.runFor(2_000);
    const first = scenario.transfer;
    void first.run();
    await scenario.world.runUntil(() => first.counters.keys >= 3_000);
    ok(first.progress.bytesLeft > 0);
    await scenario.restartReceiver();
    const kept = Object.keys(await scenario.contents(scenario.receiver)).length;
    ok(kept >= 3_000 && kept < 6_000, `${kept} keys`);
    await scenario.run();
    await assertEqualSides(scenario);
    equal(scenario.transfer.counters.keys, 6_000 - kept);
  });
}

test('a table that is damaged on its way is not added', async () => {
  const scenario = await TransferScenario.open();
  const { receiver, sender } = scenario;
  await scenario.putMany(sender, 'key', 100);
  await scenario.put(sender, 'large', { bytes: 100_000 });
  for (const damaged of ['table', 'values']) {
    const { peers } = receiver.context;
    const send = peers.sendRequest;
    peers.sendRequest = (members, { onResponse, ...call }) => {
      send(members, {
        ...call,
        onResponse(member, reply) {
          const isDamaged = 'file' in call.request && call.request.file === damaged;
          if (isDamaged && reply.kind === 'transfer-bytes') reply.bytes[20]! ^= 1;
          onResponse(member, reply);
        },
      });
    };
    await scenario.run();
    peers.sendRequest = send;
    deepEqual(await scenario.contents(receiver), {});
    const names = scenario.world.node('n0').directory.names();
    deepEqual(
      names.filter((name) => /^(table|values)/.test(name)),
      [],
    );
  }
  await scenario.run();
  await assertEqualSides(scenario);
});

test('writes to the slots fail while a manifest with the table may be on the disk', async () => {
  const scenario = await TransferScenario.open();
  const { receiver, sender, world } = scenario;
  const { directory } = world.node('n0');
  await scenario.putMany(sender, 'key', 100);
  const rename = directory.change.bind(directory);
  directory.change = (change) => {
    rename(change);
    if (change.kind === 'rename' && change.to === 'manifest') directory.failNextSync('.');
  };
  const running = scenario.transfer.run();
  await world.runFor(3_000);
  await rejects(scenario.put(receiver, 'key-1', { counter: 2 }), { code: 'IO_ERROR' });
  directory.change = rename;
  await world.settle(running, 60_000);
  await assertEqualSides(scenario);
});

test('a few keys are left to the comparison, and cost the sender no flush', async () => {
  const scenario = await TransferScenario.open();
  const { receiver, sender } = scenario;
  await scenario.putMany(sender, 'key', 100);
  const transfer = new SlotTransfer(receiver.context);
  for (let pass = 0; pass < 2; pass++) await scenario.world.settle(transfer.run());
  equal(receiver.traffic.messages, 2);
  equal(sender.engine.stats().flushes, 0);
});

test('the limit on the rate holds for tables and single keys, but not for repairs', async () => {
  const count = 500;
  const bytes = 10_000;
  const bytesPerSecond = 1_000_000;
  const limitedMs = (1_000 * count * bytes) / bytesPerSecond;
  for (const usesTables of [true, false]) {
    const scenario = await TransferScenario.open();
    const { receiver, sender, world } = scenario;
    const budget = new BackgroundBudget(receiver.context.clock, bytesPerSecond);
    Object.assign(receiver.context, { budget });
    const copyKeys = async (prefix: string) => {
      await scenario.putMany(sender, prefix, count, { bytes });
      const sinceMs = world.nowMs;
      if (usesTables) await scenario.run();
      const compared = { ...WHOLE_KEYSPACE, keyspace: KEYSPACE, member: 1 };
      await world.settle(receiver.comparison.run(compared));
      const elapsedMs = world.nowMs - sinceMs;
      await assertEqualSides(scenario);
      return elapsedMs;
    };
    // A rebuild ends only when no request from before the start can be under way.
    await world.runFor(3 * receiver.context.requestMs);
    const rebuildMs = await copyKeys('lost');
    equal(receiver.context.rebuild.slotsIn(KEYSPACE.number).size, 0);
    equal(scenario.transfer.counters.tables > 0, usesTables);
    ok(rebuildMs > 0.8 * limitedMs, `the rebuild took ${rebuildMs} ms of virtual time`);
    const repairMs = await copyKeys('missed');
    ok(repairMs < 0.4 * limitedMs, `the repair took ${repairMs} ms of virtual time`);
  }
});

test('a node fetches and stores no further keys of the slots that it has given up', async (t) => {
  const scenario = await TransferScenario.open();
  const { receiver, sender, world } = scenario;
  await scenario.putMany(sender, 'key', 500);
  let fetchCount = 0;
  let storedCount = 0;
  scenario.beforeRequest(({ kind }) => {
    if (kind !== 'read-object' || ++fetchCount !== 100) return;
    t.mock.method(receiver.context.view, 'replicas', () => [1]);
    storedCount = receiver.engine.countIn(WHOLE_KEYSPACE);
  });
  await world.settle(receiver.comparison.run({ ...WHOLE_KEYSPACE, keyspace: KEYSPACE, member: 1 }));
  equal(fetchCount, 100);
  equal(receiver.engine.countIn(WHOLE_KEYSPACE), storedCount);
});
