// Puts that refer to a part of an earlier value, as the applied objects of a replicated log do.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  put,
  removal,
  scanAll,
  TestServer,
  textAt,
} from '../../../test/support/storage/test-engine.ts';
import type { Engine } from './engine.ts';
import { type Put, SharedValue } from './engine-key.ts';
import { WINDOW_VALUES } from './log/shared-window.ts';

const LARGE = 'v'.repeat(10_000);

/** Writes a shared value that contains a key and its value, and returns the put of that key. */
function share(engine: Engine, key: string, value: string): Put {
  const shared = new SharedValue();
  engine.write([{ ...put('source', `<${key}${value}>`), shared }]);
  return { ...put(key, value), excerpt: { source: shared, offset: 1 } };
}

function sync(server: TestServer, engine: Engine): Promise<void> {
  return server.settle(engine.whenDurable(engine.lastSequence()));
}

test('an excerpt takes a few bytes of log and memtable, also after a power cut', async () => {
  const server = new TestServer();
  let engine = await server.restart();
  const excerpt = share(engine, 'a', LARGE);
  await sync(server, engine);
  const before = engine.stats();
  await server.settle(engine.write([excerpt]).durable);
  const { logBytes, memoryBytes } = engine.stats();
  deepEqual([logBytes - before.logBytes, memoryBytes - before.memoryBytes], [35, 36]);
  engine = await server.restart();
  equal(engine.stats().memoryBytes, memoryBytes);
  equal(await textAt(engine, 'a'), LARGE);
});

test('an excerpt outlives the key of its source, and the window of the log', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  const keys = Array.from({ length: WINDOW_VALUES + 2 }, (_, n) => `key ${1_000 + n}`);
  engine.write(keys.map((key) => share(engine, key, `value of ${key}`)));
  await server.settle(engine.write([removal('source')]).durable);
  for (const key of keys) equal(await textAt(engine, key), `value of ${key}`);
  const restarted = await server.restart();
  for (const key of keys) equal(await textAt(restarted, key), `value of ${key}`);
});

test('a long excerpt and a short value of the same record size replace each other', async () => {
  const engine = await new TestServer().restart();
  const excerpt = share(engine, 'a', LARGE);
  engine.write([put('a', 'twelve bytes'), put('b', 'the neighbor')]);
  engine.write([excerpt]);
  deepEqual([await textAt(engine, 'a'), await textAt(engine, 'b')], [LARGE, 'the neighbor']);
  engine.write([put('a', 'twelve bytes')]);
  equal(await textAt(engine, 'a'), 'twelve bytes');
});

test('segments end although every batch refers to the batch before it', async () => {
  const server = new TestServer();
  const engine = await server.restart({ segmentBytesMax: 5 * LARGE.length });
  let excerpt = share(engine, 'a', LARGE);
  for (let batch = 0; batch < 30; batch++) {
    await sync(server, engine);
    engine.write([excerpt]);
    excerpt = share(engine, 'a', LARGE);
  }
  ok(engine.stats().logSegments >= 5);
  equal(await textAt(await server.restart(), 'a'), LARGE);
});

test('excerpts survive rotations, flushes, snapshots and restarts with other memory', async () => {
  const server = new TestServer();
  const { random } = server.world;
  const model = new Map<string, string>();
  const compare = async (engine: Engine) => {
    const entries = await server.settle(scanAll(engine));
    const found = new Map(entries.map(({ key, value }) => [String(key), String(value)]));
    found.delete('source');
    deepEqual(found, model);
  };
  for (let run = 0; run < 20; run++) {
    const memtableBytesMax = random.pick([16_384, 262_144]);
    const sizes = { memtableBytesMax, segmentBytesMax: 8_192, batchBytesTarget: 2_048 };
    const engine = await server.restart(sizes);
    await compare(engine);
    const pending: Put[] = [];
    for (let step = 0; step < 100; step++) {
      if (engine.isBacklogged) await server.world.runUntil(() => !engine.isBacklogged);
      const value = `${run}.${step}`.padEnd(random.pick([0, 12, 300, 2_500]), '.');
      pending.push(share(engine, `key ${random.u32() % 200}`, value));
      if (random.u32() % 2 === 0) await sync(server, engine);
      for (const change of pending.splice(0, random.u32() % 4)) {
        engine.write([change]);
        model.set(String(change.key), String(change.value));
      }
      if (random.u32() % 80 === 0 && !engine.isBacklogged) engine.snapshot().release();
    }
    await sync(server, engine);
    await compare(engine);
  }
});
