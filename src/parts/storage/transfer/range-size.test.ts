import { equal, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { at, TestServer } from '../../../../test/support/storage/test-engine.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { Engine, SlotRange } from '../engine.ts';

const KIB = 1024;
const MIB = 1024 * KIB;

/** Values of one size, in the slots `fromSlot`, `fromSlot + step` and so on. */
interface Values {
  readonly keyspace: number;
  readonly count: number;
  readonly bytes: number;
  readonly fromSlot?: number;
  readonly step: number;
}

function rangeOf(keyspace: number, fromSlot = 0, toSlot = SLOT_COUNT - 1): SlotRange {
  return {
    keyspace: keyspace as KeyspaceNumber,
    fromSlot: fromSlot as Slot,
    toSlot: toSlot as Slot,
  };
}

class Store {
  readonly server = new TestServer();
  engine!: Engine;
  /** The true size of each key and its value. */
  readonly #sizes = new Map<string, { keyspace: number; slot: number; bytes: number }>();

  static async open(...all: Values[]): Promise<Store> {
    const store = new Store();
    store.engine = await store.server.restart({ memtableBytesMax: 32 * MIB });
    for (const values of all) await store.write(values);
    return store;
  }

  async write({ keyspace, count, bytes, fromSlot = 0, step }: Values): Promise<void> {
    const puts = Array.from({ length: count }, (_, index) => {
      const name = `${keyspace} ${bytes} ${index}`;
      const slot = fromSlot + index * step;
      const value = createHash('shake256', { outputLength: bytes }).update(name).digest();
      this.#sizes.set(name, { keyspace, slot, bytes: name.length + bytes });
      return { ...at(name, slot, keyspace), kind: 'put', value, growth: 0 } as const;
    });
    await this.server.settle(this.engine.write(puts).durable);
  }

  async flush(): Promise<void> {
    const sequence = this.engine.lastSequence();
    await this.server.world.pollUntil(() => this.engine.transfers.flushUpTo(sequence), 60_000);
  }

  measure(range: SlotRange): Promise<number> {
    return this.server.settle(this.engine.transfers.measureBytes(range));
  }

  async assertTrue(...ranges: SlotRange[]): Promise<void> {
    for (const range of ranges) {
      const expected = [...this.#sizes.values()]
        .filter(({ keyspace }) => keyspace === range.keyspace)
        .filter(({ slot }) => slot >= range.fromSlot && slot <= range.toSlot)
        .reduce((sum, { bytes }) => sum + bytes, 0);
      const bytes = await this.measure(range);
      const message = `${bytes} instead of ${expected} bytes in ${JSON.stringify(range)}`;
      ok(bytes >= 0.75 * expected && bytes <= 1.25 * expected, message);
    }
  }
}

const SMALL = { keyspace: 0, count: 8_000, bytes: 100, step: 2 };

test('large values count in their own range, before and after a flush', async () => {
  const store = await Store.open(SMALL, { keyspace: 2, count: 60, bytes: 190 * KIB, step: 270 });
  const ranges = [0, 2].flatMap((keyspace) => [rangeOf(keyspace), rangeOf(keyspace, 4_000, 6_000)]);
  await store.assertTrue(...ranges, rangeOf(1));
  await store.flush();
  equal(store.engine.stats().valueFiles, 1);
  await store.assertTrue(...ranges, rangeOf(1));
});

test('a single value among many small values counts only where it is', async () => {
  const large = { keyspace: 0, count: 1, bytes: 4 * MIB, fromSlot: 5_001, step: 1 };
  const store = await Store.open({ ...SMALL, bytes: 500 }, large);
  await store.flush();
  const ends = [
    [0, 5_000],
    [5_001, 5_001],
    [3_000, 9_000],
    [5_002, 5_400],
    [5_002, 16_383],
  ];
  await store.assertTrue(...ends.map(([from, to]) => rangeOf(0, from, to)));
});

test('replaced values and dropped slots do not count', async () => {
  const large = { keyspace: 0, count: 60, bytes: 100 * KIB, step: 270 };
  const store = await Store.open(large);
  await store.flush();
  await store.write({ ...large, count: 25 });
  await store.flush();
  await store.server.world.runFor(3_000);
  await store.assertTrue(rangeOf(0));
  await store.write({ ...large, bytes: 90 * KIB, count: 10 });
  store.engine.drop(rangeOf(0, 0, 11_999));
  equal(await store.measure(rangeOf(0, 0, 11_999)), 0);
  equal(await store.measure(rangeOf(0)), await store.measure(rangeOf(0, 12_000)));
});
