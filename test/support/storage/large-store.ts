// An engine on a simulated disk without a page cache, whose data is far larger than its memory.

import { deepEqual, ok } from 'node:assert/strict';
import { SLOT_COUNT } from '../../../src/base/ids.ts';
import { PLAN_DEFAULTS } from '../../../src/parts/storage/compaction/compaction-plan.ts';
import { type Engine, KeySpan, StoredSpan } from '../../../src/parts/storage/engine.ts';
import type { EngineKey, Put } from '../../../src/parts/storage/engine-key.ts';
import { DirectTables } from './direct-tables.ts';
import { at, TestServer } from './test-engine.ts';

export const MEMORY_BYTES = 1_600_000;
/** The bytes of an entry in a table, apart from its value. */
const ENTRY_BYTES = 20;
const LAST_TABLES = 8;

export class LargeStore {
  readonly server = new TestServer();
  readonly #keyCount: number;
  readonly #valueBytes: number;
  engine!: Engine;
  #state = 1;

  constructor(dataBytes: number, valueBytes: number) {
    this.#keyCount = Math.round(dataBytes / (1.2 * (valueBytes + ENTRY_BYTES)));
    this.#valueBytes = valueBytes;
  }

  /** Fills the last level, and overwrites one key in `stride` in each of two runs above it. */
  async open(stride = 100): Promise<this> {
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
      const puts = this.#putsOf(0, SLOT_COUNT, (id) => id % stride === run);
      await server.settle(direct.add(lastLevel - run, puts, this.#keyCount / stride));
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

  /** Loads the keys together, and returns what peek() finds when each has arrived. */
  load(ids: readonly number[]): Promise<string[]> {
    const loads = ids.map((id) => {
      return new Promise<string>((resolve) => {
        const peeked = this.peek(id);
        const key = new KeySpan().of(this.keyOf(id));
        const onLoaded = () => resolve(this.peek(id));
        if (peeked !== 'on-disk' || !this.engine.load(key, onLoaded)) resolve(peeked);
      });
    });
    return this.server.settle(Promise.all(loads));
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
      const expected = batch.map((id) => (id < this.#keyCount ? `${id}` : 'absent'));
      deepEqual(await this.load(batch), expected);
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

/** Checks that a lookup reads one block at 100 times the memory, with any share of absent keys. */
export async function checkOneReadPerLookup(valueBytes: number): Promise<void> {
  const store = await new LargeStore(100 * MEMORY_BYTES, valueBytes).open(10);
  await store.countReads(store.draw(3_000));
  for (const absentShare of [0, 0.5, 1, 0]) {
    await store.countReads(store.draw(500, absentShare));
    const reads = await store.countReads(store.draw(1_000, absentShare));
    ok(reads < 1.05, `${reads} reads with ${100 * absentShare} % of absent keys`);
  }
  const usage = store.engine.memory.usage();
  const usedBytes = Object.values(usage).reduce((sum, bytes) => sum + bytes, 0);
  ok(usedBytes <= MEMORY_BYTES, JSON.stringify(usage));
}
