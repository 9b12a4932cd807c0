// Tests that the engine frees dropped slots by itself, and counts the bytes that this rewrites.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimRandom } from '../../../../sim/world/sim-random.ts';
import { at, EVERYTHING, TestServer } from '../../../../test/support/storage/test-engine.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { Engine, SlotRange } from '../engine.ts';
import type { Put } from '../engine-key.ts';
import type { EngineOptions } from '../open-engine.ts';

const KIB = 1024;
const DATA_BYTES = 1_024 * KIB;
const RESERVED_BYTES = 256 * KIB;
const OPTIONS: EngineOptions = {
  memtableBytesMax: 64 * KIB,
  segmentBytesMax: 32 * KIB,
  tableBytesTarget: 16 * KIB,
  largeValueBytes: KIB,
  reserve: { kind: 'bytes', bytes: RESERVED_BYTES },
};

/** The length of each value, and the number of slots that have keys. */
const SHAPES = {
  'small values': { lengthOf: () => 500, slots: 2_048 },
  'large values': { lengthOf: () => 2_000, slots: 2_048 },
  'mixed values': { lengthOf: (key: number) => (key % 5 === 0 ? 2_000 : 500), slots: 2_048 },
  'a few large slots': { lengthOf: () => 500, slots: 40 },
};
type Shape = (typeof SHAPES)[keyof typeof SHAPES];

class Store {
  readonly server = new TestServer();
  engine!: Engine;
  #puts: Put[] = [];
  /** The bytes that compactions have written since the store was filled, up to the last start. */
  #rewrittenBefore = 0;

  static async filled(shape: Shape): Promise<Store> {
    const store = new Store();
    store.engine = await store.server.restart(OPTIONS);
    await store.#fill(shape);
    return store;
  }

  get fileBytes(): number {
    return this.engine.condition().dataBytes;
  }

  get rewrittenBytes(): number {
    return this.#rewrittenBefore + this.engine.stats().compactionBytesWritten;
  }

  async restart(): Promise<void> {
    this.#rewrittenBefore = this.rewrittenBytes;
    this.engine = await this.server.restart(OPTIONS);
  }

  putsIn(fromShare: number, toShare: number): Put[] {
    return this.#puts.filter(({ slot }) => {
      return slot >= fromShare * SLOT_COUNT && slot < toShare * SLOT_COUNT;
    });
  }

  async write(puts: readonly Put[]): Promise<void> {
    this.#puts.push(...puts);
    await this.server.settle(this.engine.write(puts).durable);
  }

  /** Gives up the used slots in a part of the ring, and returns their share of the data. */
  async giveUp(fromShare: number, toShare: number): Promise<number> {
    const released = this.putsIn(fromShare, toShare);
    this.#puts = this.#puts.filter((put) => !released.includes(put));
    const slots = [...new Set(released.map(({ slot }) => slot))];
    const ranges = slots.map(
      (slot): SlotRange => ({ ...EVERYTHING, fromSlot: slot, toSlot: slot }),
    );
    await this.server.settle(this.engine.giveUp(...ranges).durable);
    return released.reduce((sum, { value }) => sum + value.length, 0) / DATA_BYTES;
  }

  leaveFree(bytes: number): void {
    const { directory } = this.server.machine;
    directory.setCapacity(directory.usedBytes() + bytes);
  }

  runFor(ms: number): Promise<void> {
    return this.server.world.runFor(ms);
  }

  async expectFreed(keptBytes: number): Promise<void> {
    ok(this.fileBytes < 1.05 * keptBytes, `${this.fileBytes} bytes instead of ${keptBytes}`);
    const { deadBytes, backgroundFailures } = this.engine.stats();
    ok(deadBytes < 0.05 * keptBytes, `${deadBytes} dead bytes`);
    equal(backgroundFailures, 0);
    for (const put of this.#puts) {
      const stored = await this.server.settle(Promise.resolve(this.engine.get(put)));
      deepEqual(stored?.value, put.value);
    }
  }

  async #fill({ lengthOf, slots }: Shape): Promise<void> {
    const random = new SimRandom('values');
    for (let key = 0, bytes = 0; bytes < DATA_BYTES; bytes += lengthOf(key++)) {
      const slot = Math.floor((((key * 797) % slots) * SLOT_COUNT) / slots) as Slot;
      const value = random.bytes(lengthOf(key));
      this.#puts.push({ ...at(`key ${key}`, slot), kind: 'put', value, growth: 1 });
    }
    for (let from = 0; from < this.#puts.length; from += 8) {
      await this.server.settle(this.engine.write(this.#puts.slice(from, from + 8)).durable);
      await this.runFor(20);
    }
    await this.runFor(40_000);
    equal(this.engine.stats().memtableEntries, 0);
    this.#rewrittenBefore = -this.engine.stats().compactionBytesWritten;
  }
}

for (const [name, shape] of Object.entries(SHAPES)) {
  for (const part of [1 / 4, 1 / 10]) {
    test(`an idle engine reports ${part} of ${name} as dead, and frees it`, async () => {
      const store = await Store.filled(shape);
      const before = store.fileBytes;
      const share = await store.giveUp(0.3, 0.3 + part);
      await store.runFor(3_000);
      const { deadBytes, droppedBytes } = store.engine.stats();
      for (const bytes of [deadBytes, droppedBytes]) {
        ok(Math.abs(bytes / before - share) < 0.02, `${bytes} of ${before} bytes`);
      }
      await store.runFor(20_000);
      await store.expectFreed((1 - share) * before);
      const costMax = { 'large values': 1.1, 'mixed values': 1.3 }[name] ?? 0.4;
      ok(store.rewrittenBytes < costMax * before, `${store.rewrittenBytes} of ${before} bytes`);
    });
  }

  test(`a disk with half of its reserve frees ${name}, also during a migration`, async () => {
    const store = await Store.filled(shape);
    const before = store.fileBytes;
    store.leaveFree(RESERVED_BYTES / 2);
    await store.runFor(5_000);
    equal(store.engine.state, 'disk-full');
    store.engine.expectReleases(true);
    const share = await store.giveUp(0.3, 0.55);
    await store.runFor(20_000);
    await store.expectFreed((1 - share) * before);
    equal(store.engine.state, 'open');
  });
}

test('the tranches of a migration cost one rewrite, after the last of them', async () => {
  const store = await Store.filled(SHAPES['large values']);
  const before = store.fileBytes;
  store.engine.expectReleases(true);
  let share = 0;
  for (const from of [0, 0.1, 0.2, 0.3]) {
    await store.runFor(30_000);
    share += await store.giveUp(from, from + 0.1);
  }
  equal(store.engine.stats().valueBytesMoved, 0);
  store.engine.expectReleases(false);
  await store.runFor(20_000);
  await store.expectFreed((1 - share) * before);
  ok(store.rewrittenBytes < 0.8 * before, `${store.rewrittenBytes} of ${before} bytes`);
});

test('a restart before or during the evacuation of value files does not end it', async () => {
  const store = await Store.filled(SHAPES['large values']);
  const before = store.fileBytes;
  const share = await store.giveUp(0.3, 0.55);
  await store.restart();
  await store.server.world.runUntil(() => store.engine.stats().valueBytesMoved > 0, 20_000);
  await store.restart();
  const { droppedBytes, liveDrops } = store.engine.stats();
  ok(liveDrops === 0 && droppedBytes > 0.1 * before, 'only the value files have dropped bytes');
  await store.runFor(20_000);
  await store.expectFreed((1 - share) * before);
  ok(store.rewrittenBytes < before, `${store.rewrittenBytes} of ${before} bytes`);
});

test('a hundredth of the value files is worth their rewrite only on a full disk', async () => {
  const store = await Store.filled(SHAPES['large values']);
  await store.giveUp(0.3, 0.31);
  await store.runFor(30_000);
  const { droppedBytes, valueBytesMoved } = store.engine.stats();
  ok(droppedBytes > 0, `${droppedBytes} bytes are dropped`);
  equal(valueBytesMoved, 0);
  store.leaveFree(0.9 * RESERVED_BYTES);
  await store.runFor(10_000);
  const left = store.engine.stats().droppedBytes;
  ok(left < droppedBytes / 4, `${left} of ${droppedBytes} bytes are left`);
});

test('a snapshot that keeps the replaced files does not let rewrites fill the disk', async () => {
  const store = await Store.filled(SHAPES['large values']);
  const before = store.fileBytes;
  store.leaveFree(2 * RESERVED_BYTES);
  const snapshot = store.engine.snapshot();
  const share = await store.giveUp(0.3, 0.55);
  await store.runFor(30_000);
  equal(store.engine.state, 'open');
  snapshot.release();
  await store.runFor(10_000);
  await store.expectFreed((1 - share) * before);
});

test('slots that return while their files are rewritten have only their new values', async () => {
  for (const compactions of [0, 1, 3, 8]) {
    const store = await Store.filled(SHAPES['mixed values']);
    const before = store.fileBytes;
    const started = store.engine.stats().compactions;
    const released = store.putsIn(0.3, 0.55);
    await store.giveUp(0.3, 0.55);
    await store.server.world.runUntil(() => {
      const stats = store.engine.stats();
      return stats.compactions >= started + compactions && stats.compactionsRunning > 0;
    }, 20_000);
    equal(store.engine.stats().compactionsRunning, 1);
    const returned = released.slice(0, 100);
    const gone = released.slice(100);
    await store.write(returned.map((put) => ({ ...put, value: Buffer.from(put.value).reverse() })));
    if (compactions % 2 === 1) await store.restart();
    await store.runFor(40_000);
    await store.expectFreed(0.85 * before);
    for (const put of gone) {
      equal(await store.server.settle(Promise.resolve(store.engine.get(put))), undefined);
    }
  }
});

test('small tables are freed with less room than any other compaction may use', async () => {
  const store = await Store.filled(SHAPES['small values']);
  const before = store.fileBytes;
  store.leaveFree(RESERVED_BYTES / 8);
  await store.runFor(5_000);
  const share = await store.giveUp(0.3, 0.55);
  await store.runFor(20_000);
  await store.expectFreed((1 - share) * before);
});
