// Tables arrive at a replica with a random history, while it takes writes, flushes, compacts, drops
// slots and loses power. Its counts, digests, look-ups and scans must agree at all times, and no
// write may be lost.

import { deepEqual, fail, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { TINY_STORAGE } from '../../../../sim/cluster/cluster.ts';
import type { SimRandom } from '../../../../sim/world/sim-random.ts';
import { timesOf } from '../../../../test/support/inputs/test-repeats.ts';
import type { Side } from '../../../../test/support/replication/test-sides.ts';
import {
  KEYSPACE,
  TransferScenario,
  WHOLE_KEYSPACE,
  type Written,
} from '../../../../test/support/replication/transfer-scenario.ts';
import type { Slot } from '../../../base/ids.ts';

const SEEDS = timesOf(60);
const KEYS = 150;
const COMPARISONS_MAX = 3;

function nameOf(n: number): string {
  return n % 3 === 0 ? `{tag}-${n}` : `key-${n}`;
}

/** A write is determined by its key and its counter, so that equal contexts have equal values. */
function writeOf(n: number, counter: number): Written {
  const kind = (7 * n + counter) % 10;
  return { counter, bytes: 4 * kind, isTombstone: kind === 0, expiresAt: kind === 1 ? 1e15 : 0 };
}

async function giveHistory(scenario: TransferScenario, random: SimRandom): Promise<void> {
  const { receiver, world } = scenario;
  for (let step = random.between(0, 6); step > 0; step--) {
    for (let count = random.between(1, 12); count > 0; count--) {
      const n = random.between(0, KEYS - 1);
      await scenario.put(receiver, nameOf(n), writeOf(n, random.between(1, 3)));
    }
    for (const entry of await scenario.entries(receiver)) {
      if (random.chance(0.2)) scenario.erase(receiver, entry);
    }
    const fromSlot = random.between(0, 12_000) as Slot;
    const toSlot = (fromSlot + random.between(0, 4_000)) as Slot;
    if (random.chance(0.4)) receiver.engine.giveUp({ keyspace: KEYSPACE.number, fromSlot, toSlot });
    if (random.chance(0.5)) await scenario.flush(receiver);
    await world.runFor(random.between(0, 20));
  }
}

/** Keys for which the tiny memtables have no room are left to the next comparison. */
async function repair({ receiver, world }: TransferScenario): Promise<void> {
  const scope = { ...WHOLE_KEYSPACE, keyspace: KEYSPACE, member: 1 };
  for (let runs = 0; runs < COMPARISONS_MAX; runs++) {
    if ((await world.settle(receiver.comparison.run(scope)))?.outOfSync.size === 0) return;
  }
  fail(`slots are out of sync after ${COMPARISONS_MAX} comparisons`);
}

async function play(seed: number): Promise<number> {
  const memtableBytesMax = [1_024, 1_000_000][seed % 2];
  const storage = { ...TINY_STORAGE, memtableBytesMax, segmentBytesMax: 16_384 };
  const scenario = await TransferScenario.open(storage, seed);
  const { sender, world } = scenario;
  const random = world.random.fork('test');
  /** The highest counter of each key that is durable on a side. */
  const counters = new Map<number, number>();
  for (let n = 0; n < KEYS; n++) {
    counters.set(n, 2);
    await scenario.put(sender, nameOf(n), writeOf(n, 2));
  }
  await giveHistory(scenario, random);
  const write = async (side: Side, n: number, counter: number) => {
    await scenario.merge(side, nameOf(n), writeOf(n, counter));
    await side.engine.whenDurable(side.engine.lastSequence());
    counters.set(n, Math.max(counter, counters.get(n) as number));
  };
  let tables = 0;
  let lastCounter = 3;
  for (let crashesLeft = random.between(0, 3); crashesLeft >= 0; crashesLeft--) {
    const { receiver, transfer } = scenario;
    let isDone = false;
    void transfer.run().then(() => (isDone = true));
    const crashMs =
      crashesLeft > 0 ? world.nowMs + random.between(1, 40) : Number.POSITIVE_INFINITY;
    while (world.nowMs < crashMs && (crashesLeft > 0 || !isDone)) {
      if (lastCounter < 40) void write(receiver, random.between(0, KEYS - 1), ++lastCounter);
      await world.runFor(lastCounter < 40 ? random.exponential(1) : 5);
    }
    tables += transfer.counters.tables;
    if (crashesLeft === 0) await world.runFor(100);
    if (crashesLeft === 0) await scenario.contents(receiver);
    await scenario.restartReceiver();
    await scenario.contents(scenario.receiver);
  }
  const { receiver } = scenario;
  await repair(scenario);
  const contents = await scenario.contents(receiver);
  deepEqual(contents, await scenario.contents(sender));
  for (const [n, counter] of counters) {
    ok(Number.parseInt(contents[nameOf(n)] ?? '0', 10) >= counter, `${nameOf(n)} lost ${counter}`);
  }
  return tables;
}

test('a replica stays consistent while tables arrive beside writes and power cuts', async () => {
  let tables = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    tables += await play(seed).catch((cause) => {
      throw new Error(`seed ${seed}`, { cause });
    });
  }
  ok(tables > 2 * SEEDS, `${tables} tables`);
});
