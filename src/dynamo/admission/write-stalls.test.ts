import { deepEqual, equal, rejects, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { OWNER, put, TestServer } from '../../../test/support/storage/test-engine.ts';
import { openEngine } from '../../parts/storage/open-engine.ts';
import { ITEMS_IN_PROGRESS_MAX, STALLED_BYTES_MAX, WriteStalls } from './write-stalls.ts';

const OVERLOADED = { code: 'OVERLOADED' };

/** Returns an engine whose memtables are full, on a disk whose syncs take `syncMs`. */
async function startStalled(syncMs: number) {
  const server = new TestServer();
  const host = server.machine.boot();
  const options = { memtableBytesMax: 600, sealedMax: 2 };
  const engine = await server.settle(openEngine(host, OWNER, options));
  server.machine.directory.setPace({ syncMs });
  const write = (key: string) => engine.write([put(key, 'v'.repeat(80))]).sequence;
  throws(() => {
    for (;;) write('filler');
  }, OVERLOADED);
  const stalls = new WriteStalls({ clock: host.clock, engine, requestMs: 3_000 });
  return { server, stalls, write };
}

test('stalled writes succeed in order, across several flushes', async () => {
  const { server, stalls, write } = await startStalled(10);
  const writes = Array.from({ length: 30 }, (_, n) => stalls.run(80, () => write(`k${n}`)));
  const sequences = await server.settle(Promise.all(writes));
  deepEqual(
    sequences,
    sequences.toSorted((one, other) => one - other),
  );
  equal(new Set(sequences).size, 30);
  equal(stalls.refused, 0);
});

test('the wait for a hung disk is bounded in bytes and in time', async () => {
  const { server, stalls, write } = await startStalled(1e9);
  const stalled = Promise.resolve(stalls.run(STALLED_BYTES_MAX, () => write('large')));
  throws(() => stalls.run(1, () => write('small')), OVERLOADED);
  await server.world.settle(rejects(stalled, OVERLOADED), 3_000);
  equal(stalls.refused, 2);
});

test('a batch waits as a whole, behind stalled writes and many items in progress', async () => {
  const { server, stalls, write } = await startStalled(10);
  const items = Promise.withResolvers<void>();
  stalls.countItems(ITEMS_IN_PROGRESS_MAX, items.promise);
  equal(stalls.holdsBatches, true);
  let attempts = 0;
  const batch = stalls.stallBatch(80, () => ++attempts);
  await server.settle(Promise.resolve(stalls.run(80, () => write('item'))));
  equal(attempts, 0);
  items.resolve();
  equal(await server.settle(batch), 1);
  equal(stalls.holdsBatches, false);
});

test('a batch that finds no room in time is rejected without an attempt', async () => {
  const { server, stalls } = await startStalled(1e9);
  stalls.countItems(ITEMS_IN_PROGRESS_MAX, new Promise(() => undefined));
  const batch = stalls.stallBatch(80, () => 'written');
  await server.world.settle(rejects(batch, OVERLOADED), 3_000);
  equal(stalls.refused, 1);
});
