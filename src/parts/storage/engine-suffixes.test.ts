// Puts that end with the bytes of a stored value, as an object with a new expiry does.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { at, put, removal, TestServer, textAt } from '../../../test/support/storage/test-engine.ts';
import type { Engine } from './engine.ts';
import { CommonSuffix, type Put, SUFFIX_BYTES_MIN } from './engine-key.ts';

const LARGE = ''.padEnd(SUFFIX_BYTES_MIN + 10, 'abcdefg');

function putFrom(source: string, key: string, prefix: string, suffix = LARGE): Put {
  return { ...put(key, prefix + suffix), excerpt: new CommonSuffix(at(source), prefix.length) };
}

function sync(server: TestServer, engine: Engine): Promise<void> {
  return server.settle(engine.whenDurable(engine.lastSequence()));
}

test('a common suffix is stored once, also at the start of a segment and in a replay', async () => {
  const server = new TestServer();
  const engine = await server.restart({ segmentBytesMax: 2 * LARGE.length });
  await server.settle(engine.write([put('filler', LARGE + LARGE)]).durable);
  await server.settle(engine.write([put('k', `first${LARGE}`)]).durable);
  const before = engine.stats();
  for (let version = 0; version < 100; version++) {
    engine.write([putFrom('k', 'copy', '')]);
    engine.write([putFrom('copy', 'k', `version ${version}`), removal('copy')]);
  }
  await sync(server, engine);
  const { logBytes, memoryBytes } = engine.stats();
  ok(logBytes - before.logBytes < 100 * 70);
  ok(memoryBytes - before.memoryBytes < LARGE.length + 100 * 70);
  const restarted = await server.restart();
  equal(restarted.stats().memoryBytes, memoryBytes);
  ok((await textAt(restarted, 'k')) === `version 99${LARGE}`);
});

/** Returns the number of flushes that the renewals of a value of 140 KB cause. */
async function countFlushesOfRenewals(count: number): Promise<number> {
  const server = new TestServer();
  const engine = await server.restart({ memtableBytesMax: 256 * 1024 });
  const suffix = ''.padEnd(140_000, 'abcdefg');
  for (let version = 0; version < count; version++) {
    engine.write([putFrom('k', 'copy', '', suffix)]);
    engine.write([putFrom('copy', 'k', `version ${version}`, suffix), removal('copy')]);
    await server.world.runFor(100);
  }
  const { flushes } = engine.stats();
  const restarted = await server.restart();
  ok((await server.settle(textAt(restarted, 'k'))) === `version ${count - 1}${suffix}`);
  return flushes;
}

test('a suffix of more than half a memtable is shared too', async () => {
  equal(await countFlushesOfRenewals(20), 0);
});

test('shared suffixes fill a memtable in the end, which bounds the size of a replay', async () => {
  equal(await countFlushesOfRenewals(40), 1);
});

test('right and wrong suffixes survive rotations, flushes and restarts', async () => {
  const server = new TestServer();
  const { random } = server.world;
  const keys = ['a', 'b', 'c'];
  const suffixes = [LARGE, LARGE, LARGE, LARGE, LARGE.toUpperCase(), LARGE.slice(5), 'short'];
  const model = new Map<string, string>();
  const compare = async (engine: Engine) => {
    for (const key of keys) ok((await server.settle(textAt(engine, key))) === model.get(key), key);
  };
  const createPut = () => {
    const prefix = ''.padEnd(random.pick([0, 0, 10, 20, 400]), String(random.u32()));
    const change = putFrom(random.pick(keys), random.pick(keys), prefix, random.pick(suffixes));
    model.set(String(change.key), String(change.value));
    return random.u32() % 5 === 0 ? { ...change, excerpt: undefined } : change;
  };
  for (let run = 0; run < 60; run++) {
    const memtableBytesMax = random.pick([65_536, 1_048_576]);
    const sizes = { memtableBytesMax, segmentBytesMax: 100_000, batchBytesTarget: 20_000 };
    const engine = await server.restart(sizes);
    await compare(engine);
    for (let step = 0; step < 25; step++) {
      if (engine.isBacklogged) await server.world.runUntil(() => !engine.isBacklogged);
      engine.write(Array.from({ length: random.pick([1, 2]) }, createPut));
      if (random.u32() % 2 === 0) await sync(server, engine);
      if (random.u32() % 40 === 0 && !engine.isBacklogged) engine.snapshot().release();
      await compare(engine);
    }
    await sync(server, engine);
  }
});
