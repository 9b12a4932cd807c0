// Counts the reads from the device that lookups cost, when the data is far larger than the memory.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import {
  checkOneReadPerLookup,
  LargeStore,
  MEMORY_BYTES,
} from '../../../test/support/storage/large-store.ts';
import { put } from '../../../test/support/storage/test-engine.ts';
import { hasCode } from '../../base/errors.ts';

test('a lookup among values of 1 KB reads one block', () => checkOneReadPerLookup(1_000));

test('a loaded entry outlasts its block and its table set, but not a write or a drop', async () => {
  const store = await new LargeStore(4 * MEMORY_BYTES, 100).open();
  const { disk, engine, server } = store;
  const ids = [...new Set(store.draw(600))];
  const [written, dropped] = ids.splice(0, 2) as [number, number];
  const { keyspace, slot } = store.keyOf(dropped);
  await store.load([written, dropped, ...ids]);
  ok(600 * 4_096 > 4 * engine.stats().blockCacheBytes, 'the blocks do not fit into the cache');
  const value = Buffer.alloc(4, 0xff);
  engine.write([{ ...store.keyOf(written), kind: 'put', value, growth: 0 }]);
  engine.drop({ keyspace, fromSlot: slot, toSlot: slot });
  for (let index = 0; engine.stats().flushes < 1; index++) {
    await server.settle(engine.write([put(`filler:${index}`, 'v'.repeat(10_000))]).durable);
  }
  disk.setPace({ memoryShare: 0, readMs: 1e9 });
  const kept = ids.filter((id) => store.peek(id) === `${id}`);
  // A false positive of a filter has to be read again.
  ok(kept.length > 0.95 * ids.length, `${kept.length} of ${ids.length} entries are kept`);
  disk.setPace({ memoryShare: 1, readMs: 0.1 });
  deepEqual([store.peek(written), store.peek(dropped)], [`${2 ** 32 - 1}`, 'absent']);
});

test('hot entries stay in memory when metadata leaves no room for their blocks', async () => {
  const store = await new LargeStore(8 * MEMORY_BYTES, 20).open(10);
  const { disk, engine } = store;
  const hot = store.draw(100);
  /** Looks up the hot keys and then other keys, and returns the reads for a hot key. */
  const countHotReads = async () => {
    const reads = await store.countReads(hot);
    await store.countReads(store.draw(200));
    return reads;
  };
  for (const memoryShare of [1, 0]) {
    disk.setPace({ memoryShare });
    await store.countReads(store.draw(3_000));
    for (let round = 0; round < 3; round++) await countHotReads();
    for (let round = 0; round < 20; round++) {
      const reads = await countHotReads();
      ok(reads < 0.5, `${reads} reads in round ${round} with a page cache of ${memoryShare}`);
    }
  }
  const [written, dropped] = hot as [number, number];
  const { keyspace, slot } = store.keyOf(dropped);
  engine.write([{ ...store.keyOf(written), kind: 'put', value: Buffer.alloc(4), growth: 0 }]);
  engine.drop({ keyspace, fromSlot: slot, toSlot: slot });
  for (let index = 0; engine.stats().flushes < 1; index++) {
    await store.server.settle(engine.write([put(`filler:${index}`, 'v'.repeat(10_000))]).durable);
  }
  disk.setPace({ memoryShare: 1 });
  deepEqual(await store.load([written, dropped]), ['0', 'absent']);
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
