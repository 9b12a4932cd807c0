// Counts the reads from the device that lookups cost, when the data is 100 times the memory.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { DirectTables } from '../../../test/support/storage/direct-tables.ts';
import { at, put, TestServer } from '../../../test/support/storage/test-engine.ts';
import { hasCode } from '../../base/errors.ts';
import { SLOT_COUNT } from '../../base/ids.ts';
import { PLAN_DEFAULTS } from './compaction/compaction-plan.ts';
import { type Engine, KeySpan, StoredSpan } from './engine.ts';
import type { EngineKey, Put } from './engine-key.ts';

const MEMORY_BYTES = 1_600_000;
/** The bytes of an entry in a table, apart from its value. */
const ENTRY_BYTES = 20;
const LAST_TABLES = 8;

class LargeStore {
  readonly server = new TestServer();
  readonly #keyCount: number;
  readonly #valueBytes: number;
  engine!: Engine;
  #state = 1;

  constructor(dataBytes: number, valueBytes: number) {
    this.#keyCount = Math.round(dataBytes / (valueBytes + ENTRY_BYTES));
    this.#valueBytes = valueBytes;
  }

  /** Fills the last level, and overwrites a tenth of its keys in two runs above it. */
  async open(): Promise<this> {
    const { server } = this;
    await server.settle((await server.restart()).close());
    server.machine.crash();
    const direct = new DirectTables(server.machine.boot().disk);
    const { lastLevel } = PLAN_DEFAULTS;
    const slots = SLOT_COUNT / LAST_TABLES;
    for (let from = 0; from < SLOT_COUNT; from += slots) {
      const puts = this.#putsOf(from, from + slots, () => true);
      await server.settle(direct.add(lastLevel, puts, this.#keyCount / LAST_TABLES));
    }
    for (const run of [1, 2]) {
      const puts = this.#putsOf(0, SLOT_COUNT, (id) => id % 20 === run);
      await server.settle(direct.add(lastLevel - run, puts, this.#keyCount / 20));
    }
    await server.settle(direct.finish());
    const scrubPeriodMs = Number.POSITIVE_INFINITY;
    this.engine = await server.restart({ memoryBytes: MEMORY_BYTES, scrubPeriodMs });
    this.disk.setPace({ memoryShare: 0 });
    return this;
  }

  get disk() {
    return this.server.machine.directory;
  }

  /** Returns random ids. An id beyond the number of keys is absent. */
  draw(count: number, absentShare = 0): number[] {
    return Array.from({ length: count }, (_, index) => {
      this.#state = (this.#state * 48_271) % 2_147_483_647;
      const id = this.#state % this.#keyCount;
      return (index % 10) / 10 < absentShare ? id + this.#keyCount : id;
    });
  }

  keyOf(id: number): EngineKey {
    // The keys of a slot are far apart, as they are when a hash chooses the slot.
    return at(`key:${String(id).padStart(9, '0')}`, id % SLOT_COUNT);
  }

  /** Loads the keys together, as the fast path does for a pipeline. */
  async load(ids: readonly number[]): Promise<void> {
    const loads = ids.map((id) => {
      return new Promise<void>((resolve) => {
        const key = new KeySpan().of(this.keyOf(id));
        const isOnDisk = this.engine.peek(key, new StoredSpan()) === 'on-disk';
        if (!isOnDisk || !this.engine.load(key, resolve)) resolve();
      });
    });
    await this.server.settle(Promise.all(loads));
  }

  peek(id: number): string {
    const found = new StoredSpan();
    const result = this.engine.peek(new KeySpan().of(this.keyOf(id)), found);
    return result === 'found' ? `${found.view().readUInt32BE(found.length - 4)}` : result;
  }

  /** Looks up the keys, and returns the mean number of reads. */
  async countReads(ids: readonly number[]): Promise<number> {
    const before = this.disk.readsOf('table');
    for (let from = 0; from < ids.length; from += 50) {
      const batch = ids.slice(from, from + 50);
      await this.load(batch);
      const expected = batch.map((id) => (id < this.#keyCount ? `${id}` : 'absent'));
      deepEqual(
        batch.map((id) => this.peek(id)),
        expected,
      );
    }
    return (this.disk.readsOf('table') - before) / ids.length;
  }

  *#putsOf(fromSlot: number, toSlot: number, isWritten: (id: number) => boolean): Iterable<Put> {
    const value = Buffer.alloc(this.#valueBytes);
    for (let slot = fromSlot; slot < toSlot; slot++) {
      for (let id = slot; id < this.#keyCount; id += SLOT_COUNT) {
        if (!isWritten(id)) continue;
        value.writeUInt32BE(id, value.length - 4);
        const { keyspace, key } = this.keyOf(id);
        yield { keyspace, slot: slot as Put['slot'], key, kind: 'put', value, growth: 0 };
      }
    }
  }
}

for (const valueBytes of [100, 1_000]) {
  test(`a lookup among values of ${valueBytes} bytes reads one block`, async (t) => {
    const store = await new LargeStore(100 * MEMORY_BYTES, valueBytes).open();
    await store.countReads(store.draw(3_000));
    for (const absentShare of [0, 0.5, 1, 0]) {
      await store.countReads(store.draw(500, absentShare));
      const reads = await store.countReads(store.draw(1_000, absentShare));
      t.diagnostic(`${reads} reads with ${100 * absentShare} % of absent keys`);
      ok(reads < 1.05, `${reads} reads with ${100 * absentShare} % of absent keys`);
    }
    ok(store.engine.stats().blockCacheBytes <= MEMORY_BYTES / 3);
  });
}

test('a loaded entry outlasts its block and its table set, but not a write or a drop', async () => {
  const store = await new LargeStore(10 * MEMORY_BYTES, 100).open();
  const { disk, engine, server } = store;
  const ids = [...new Set(store.draw(600))];
  const [written, dropped] = ids.splice(0, 2) as [number, number];
  const { keyspace, slot } = store.keyOf(dropped);
  await store.load([written, dropped, ...ids]);
  ok(600 * 4_096 > 4 * engine.stats().blockCacheBytes, 'the blocks do not fit into the cache');
  const value = Buffer.alloc(4, 0xff);
  engine.write([{ ...store.keyOf(written), kind: 'put', value, growth: 0 }]);
  engine.drop({ keyspace, fromSlot: slot, toSlot: slot });
  for (let index = 0; engine.stats().flushes < 5; index++) {
    await server.settle(engine.write([put(`filler:${index}`, 'v'.repeat(10_000))]).durable);
  }
  disk.setPace({ memoryShare: 0, readMs: 1e9 });
  const kept = ids.filter((id) => store.peek(id) === `${id}`);
  // A false positive of a filter has to be read again.
  ok(kept.length > 0.95 * ids.length, `${kept.length} of ${ids.length} entries are kept`);
  disk.setPace({ memoryShare: 1, readMs: 0.1 });
  deepEqual([store.peek(written), store.peek(dropped)], [`${2 ** 32 - 1}`, 'absent']);
});

test('a failed read of any piece is an error, and never an absent key', async () => {
  const store = await new LargeStore(2 * MEMORY_BYTES, 100).open();
  const { disk, engine, server } = store;
  for (const id of store.draw(60)) {
    disk.setFault('failing');
    await store.load([id]);
    const peeked = store.peek(id);
    if (peeked === 'on-disk') {
      const reading = server.settle(Promise.resolve(engine.get(store.keyOf(id))));
      await rejects(reading, (error) => hasCode(error, 'IO_ERROR'));
    } else equal(peeked, `${id}`);
    disk.setFault(undefined);
    await store.countReads([id]);
  }
});
