// Tests that the engine reclaims dead bytes automatically. The simulated machine runs a node's real
// jobs, so the stored values must be encoded objects.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { encodeEarlierTable } from '../../../../test/support/storage/earlier-table.ts';
import { at, OWNER, TestServer } from '../../../../test/support/storage/test-engine.ts';
import { drain, START } from '../../../../test/support/storage/test-table.ts';
import { actorOf } from '../../../dynamo/causality/dot.ts';
import { decodeObject, encodeObject } from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT, writeSibling } from '../../../dynamo/causality/siblings.ts';
import { nodeIdOf } from '../../../tools/config/member-list.ts';
import type { Engine, Reader } from '../engine.ts';
import { runJob as flush } from '../flush-job.ts';
import { type EngineOptions, openEngine } from '../open-engine.ts';
import { BlockCache } from '../sstable/block-cache.ts';
import { openTable } from '../sstable/table-reader.ts';
import { hasEarlierFormat, tableName } from '../table-entry.ts';
import { decodeManifest, encodeManifest, MANIFEST_NAME } from '../tables/manifest.ts';
import { runJob as compaction } from './compaction-job.ts';

const KIB = 1024;
const OPTIONS: EngineOptions = {
  memtableBytesMax: 64 * KIB,
  segmentBytesMax: 64 * KIB,
  tableBytesTarget: 64 * KIB,
  largeValueBytes: 4 * KIB,
};
const [SMALL, LARGE] = [1_000, 5_000];
const DATA_BYTES = 400 * KIB;
const NEVER = 0;

/** Returns incompressible bytes that depend only on `seed`. */
function noise(seed: number, length: number): Buffer {
  const words = new Int32Array(length / 4);
  for (let i = 0, x = seed + 1; i < words.length; i++) {
    x = Math.imul(x ^ (x >>> 15), 0x2c1b3c6d) + i;
    words[i] = x;
  }
  return Buffer.from(words.buffer);
}

/** An engine whose expiry horizon is the simulated time. */
class Store {
  readonly server = new TestServer();
  engine!: Engine;
  isClockKnown = true;

  static async opened(): Promise<Store> {
    const store = new Store();
    await store.restart();
    return store;
  }

  get nowMs(): number {
    return 1_000 + Math.floor(this.server.world.nowMs);
  }

  get diskBytes(): number {
    return this.server.machine.directory.usedBytes();
  }

  async restart(options = OPTIONS): Promise<void> {
    this.engine = await this.server.restart(options);
    this.engine.setExpiryHorizon(() => (this.isClockKnown ? this.nowMs : 0));
  }

  /** Writes one sibling for each expiry, or a tombstone if `bytes` is 0. */
  async write(key: number, bytes: number, ...expiries: number[]): Promise<void> {
    const object = expiries.reduce((known, expiresAt, index) => {
      const facts = { dot: { actor: actorOf(index + 1, 1), counter: 1 }, time: 1, expiresAt };
      return writeSibling(known, [], {
        ...facts,
        isTombstone: bytes === 0,
        value: noise(key, bytes),
      });
    }, EMPTY_OBJECT);
    const put = {
      ...engineKeyOf(key),
      kind: 'put',
      value: encodeObject(object),
      growth: 0,
    } as const;
    await this.server.settle(this.engine.write([put]).durable);
  }

  /** Fills the engine and returns the keys written. Every twentieth value never expires. */
  async fill(bytes: number, expiresAt: number): Promise<number[]> {
    const keys = Array.from({ length: DATA_BYTES / bytes }, (_, key) => key);
    for (const key of keys) await this.write(key, bytes, isKept(key) ? NEVER : expiresAt);
    return keys;
  }

  async valuesOf(key: number, reader: Reader = this.engine): Promise<Buffer[]> {
    const stored = await this.server.settle(Promise.resolve(reader.get(engineKeyOf(key))));
    ok(stored !== undefined, 'the context of a key is kept');
    return decodeObject(stored.value).siblings.map(({ value }) => value);
  }

  async expectOnlyKept(keys: readonly number[], bytes: number): Promise<void> {
    ok(this.diskBytes < DATA_BYTES / 5, `${this.diskBytes} bytes remain on disk`);
    for (const key of keys.filter(isKept)) deepEqual(await this.valuesOf(key), [noise(key, bytes)]);
  }

  runFor(ms: number): Promise<void> {
    return this.server.world.runFor(ms);
  }
}

const isKept = (key: number) => key % 20 === 0;
const engineKeyOf = (key: number) => at(`key:${key}`, (key * 7_919) % 16_384);

for (const bytes of [SMALL, LARGE]) {
  test(`values of ${bytes} bytes expire on an idle engine after a restart`, async () => {
    const store = await Store.opened();
    const keys = await store.fill(bytes, store.nowMs + 60_000);
    await store.runFor(30_000);
    await store.restart();
    await store.runFor(20_000);
    ok(store.diskBytes > DATA_BYTES);
    deepEqual(await store.valuesOf(1), [noise(1, bytes)]);
    await store.runFor(20_000);
    await store.expectOnlyKept(keys, bytes);
    deepEqual(await store.valuesOf(1), [Buffer.alloc(0)]);
    ok(store.engine.stats().expiredBytesStripped > 0.9 * DATA_BYTES);
  });

  test(`tombstones free ${bytes}-byte values once no snapshot needs them`, async () => {
    const store = await Store.opened();
    const keys = await store.fill(bytes, NEVER);
    const snapshot = store.engine.snapshot();
    for (const key of keys) if (!isKept(key)) await store.write(key, 0, NEVER);
    await store.runFor(40_000);
    deepEqual(await store.valuesOf(1, snapshot), [noise(1, bytes)]);
    snapshot.release();
    await store.runFor(1_000);
    await store.restart();
    await store.expectOnlyKept(keys, bytes);
    for (const key of keys) if (!isKept(key)) equal((await store.valuesOf(key))[0]?.length, 0);
  });

  test(`${bytes}-byte sessions use at most three times their live size`, async () => {
    const store = await Store.opened();
    const [ttlMs, liveBytes] = [30_000, 200 * KIB];
    const pauseMs = (ttlMs * bytes) / liveBytes;
    let key = 0;
    for (const endMs = store.nowMs + 5 * ttlMs; store.nowMs < endMs; key++) {
      await store.write(key, bytes, store.nowMs + ttlMs);
      await store.runFor(pauseMs);
      const { tableBytes, valueFileBytes } = store.engine.stats();
      ok(tableBytes + valueFileBytes <= 3 * liveBytes, `${tableBytes} + ${valueFileBytes} bytes`);
    }
    const { compactionBytesWritten } = store.engine.stats();
    ok(compactionBytesWritten < 5 * key * bytes, `compactions wrote ${compactionBytesWritten}`);
  });
}

test('a small store of overwritten values never holds three copies of its data', async () => {
  const store = new Store();
  await store.restart({ ...OPTIONS, memtableBytesMax: 110 * KIB });
  const { directory } = store.server.machine;
  const keysCount = 110;
  let peakBytes = 0;
  const sample = () => {
    const tables = directory.durableFiles().filter(([name]) => name.endsWith('.kvtable'));
    peakBytes = Math.max(
      peakBytes,
      tables.reduce((sum, [, file]) => sum + file.length, 0),
    );
    return store.engine.stats().compactionsRunning === 0;
  };
  for (let write = 0; write < 5 * keysCount; write++) {
    await store.write(write % keysCount, SMALL, NEVER);
    await store.runFor(5);
    await store.server.world.runUntil(sample, 10_000);
  }
  const copies = peakBytes / (keysCount * SMALL);
  ok(copies > 1.5 && copies < 2.5, `${copies} copies`);
});

test('nothing expires or is rewritten while the expiry horizon is unknown', async () => {
  const store = await Store.opened();
  store.isClockKnown = false;
  await store.fill(SMALL, store.nowMs);
  await store.runFor(40_000);
  const { compactions, flushes } = store.engine.stats();
  await store.runFor(600_000);
  deepEqual(
    [store.engine.stats().compactions, store.engine.stats().flushes],
    [compactions, flushes],
  );
  deepEqual(await store.valuesOf(1), [noise(1, SMALL)]);
});

test('an idle engine frees its log, regardless of the memtable size limit', async () => {
  const store = new Store();
  await store.restart({
    ...OPTIONS,
    memtableBytesMax: 2 * DATA_BYTES,
    segmentBytesMax: 2 * DATA_BYTES,
  });
  const keys = await store.fill(LARGE, store.nowMs + 2_000);
  await store.runFor(30_000);
  const { logBytes, logSegments } = store.engine.stats();
  ok(logBytes < 100 && logSegments === 1, `${logBytes} bytes in ${logSegments} segments`);
  await store.restart();
  for (const key of keys.filter(isKept)) deepEqual(await store.valuesOf(key), [noise(key, LARGE)]);
});

test('steady writes are not flushed early, and stopped writes are', async () => {
  const store = new Store();
  await store.restart({ tableBytesTarget: 64 * KIB });
  for (let second = 0; second < 1_800; second++) {
    await store.write(second % 100, SMALL, NEVER);
    await store.runFor(1_000);
  }
  equal(store.engine.stats().flushes, 0);
  await store.runFor(30_000);
  equal(store.engine.stats().flushes, 1);
});

test('replicas that get the same steady writes flush at different times', async () => {
  const flushSeconds: number[] = [];
  for (const name of ['n1', 'n2', 'n3']) {
    const store = new Store();
    const owner = { ...OWNER, nodeId: nodeIdOf('kvorum', name) };
    store.engine = await store.server.restart({ memtableBytesMax: 512 * KIB }, owner);
    for (let second = 0; second < 1_000; second++) {
      const { flushes } = store.engine.stats();
      await store.write(second, SMALL, NEVER);
      await store.runFor(1_000);
      if (store.engine.stats().flushes > flushes) flushSeconds.push(second);
    }
    equal(store.engine.stats().flushes, 2);
  }
  equal(new Set(flushSeconds).size, 6, String(flushSeconds));
});

test('an idle engine frees the last few deleted values', async () => {
  const store = new Store();
  await store.restart({ tableBytesTarget: 1_024 * KIB });
  const keys = await store.fill(SMALL, NEVER);
  // The last quarter is below the eighth of a table that an early flush usually needs.
  for (const deleted of [keys.filter((key) => key % 4 > 0), keys.filter((key) => key % 4 === 0)]) {
    await store.runFor(40_000);
    for (const key of deleted) await store.write(key, 0, NEVER);
  }
  await store.runFor(600_000);
  const { tableBytes, flushes } = store.engine.stats();
  ok(tableBytes < DATA_BYTES / 16, `${tableBytes} bytes remain in tables`);
  equal(flushes, 3);
});

test('a store of many tables reads them for estimates only after many writes', async () => {
  const store = new Store();
  await store.restart({ ...OPTIONS, blockCacheBytes: 0 });
  const { directory } = store.server.machine;
  const keys = Array.from({ length: 2_000 }, (_, key) => key);
  for (const key of keys) await store.write(key, SMALL, NEVER);
  await store.runFor(120_000);
  const { tableBytes, tablesPerLevel } = store.engine.stats();
  ok(tablesPerLevel.reduce((sum, count) => sum + count) > 16, String(tablesPerLevel));
  const readsBefore = directory.readsOf('table');
  for (let write = 0; write < 30; write++) {
    await store.write(keys.length, 4, NEVER);
    await store.runFor(2_000);
  }
  const reads = directory.readsOf('table') - readsBefore;
  ok(reads < 100, `${reads} reads`);
  for (const key of keys) if (key % 2 === 0) await store.write(key, 0, NEVER);
  await store.runFor(300_000);
  const { tableBytes: bytesLeft } = store.engine.stats();
  ok(bytesLeft < 0.7 * tableBytes, `${bytesLeft} of ${tableBytes} bytes remain in tables`);
});

test('the siblings of a large object expire one at a time', async () => {
  const store = await Store.opened();
  const startMs = store.nowMs;
  for (let key = 0; key < 10; key++) {
    await store.write(key, LARGE, startMs + 40_000, startMs + 80_000, NEVER);
  }
  const lengths = async () => (await store.valuesOf(0)).map(({ length }) => length);
  await store.runFor(30_000);
  await store.restart();
  await store.runFor(30_000);
  deepEqual(await lengths(), [0, LARGE, LARGE]);
  await store.runFor(40_000);
  deepEqual(await lengths(), [0, 0, LARGE]);
});

test('a small disk accepts many times its capacity in expiring values', async () => {
  const store = new Store();
  store.server.machine.directory.setCapacity(1_024 * KIB);
  await store.restart({});
  for (let key = 0; key < 600; key++) {
    await store.write(key, LARGE, store.nowMs + 2_000);
    await store.runFor(250);
  }
});

/** Gives all tables of a closed engine an earlier format. */
async function convertTables(server: TestServer, format: 3 | 4 | 5): Promise<void> {
  const manifest = decodeManifest(server.bytesOf(MANIFEST_NAME));
  const tables = [];
  for (const { info } of manifest.tables) {
    server.machine.crash();
    const opening = openTable(server.machine.boot().disk, info.number, new BlockCache(0));
    const entries = await server.settle(
      opening.then((each) => drain(each.cursor(START, undefined))),
    );
    const bytes = encodeEarlierTable(entries, info.number, format);
    await server.replace(tableName(info.number), bytes);
    tables.push({ info: { ...info, bytes: bytes.length, marks: undefined }, isSuspect: false });
  }
  await server.replace(MANIFEST_NAME, encodeManifest({ ...manifest, tables }));
}

for (const format of [3, 4, 5] as const) {
  test(`format ${format} tables are read, and replaced without their dead bytes`, async () => {
    const store = new Store();
    const { server } = store;
    // Without the node's filter, samples and pointers contain no expiry times.
    const jobs = { flush, compaction };
    store.engine = await server.settle(openEngine(server.machine.boot(jobs), OWNER, OPTIONS));
    const keys = await store.fill(SMALL, store.nowMs + 1_000);
    await store.runFor(40_000);
    await server.settle(store.engine.close());
    await convertTables(server, format);
    await store.restart();
    deepEqual(await store.valuesOf(1), [noise(1, SMALL)]);
    await store.runFor(10_000);
    await store.expectOnlyKept(keys, SMALL);
    const after = decodeManifest(server.bytesOf(MANIFEST_NAME)).tables;
    ok(after.length > 0 && !after.some(({ info }) => hasEarlierFormat(info)));
  });
}

test('a nearly full disk converts earlier tables only while that costs little space', async () => {
  const store = await Store.opened();
  const { server } = store;
  const earlierTables = () => {
    const { tables } = decodeManifest(server.bytesOf(MANIFEST_NAME));
    return tables.filter(({ info }) => hasEarlierFormat(info)).length;
  };
  for (let key = 0; key < 3_000; key++) await store.write(key, SMALL, NEVER);
  await store.runFor(40_000);
  await server.settle(store.engine.close());
  await convertTables(server, 3);
  const bytesBefore = store.diskBytes;
  server.machine.directory.setCapacity(bytesBefore + 380 * KIB);
  await store.restart({ ...OPTIONS, reserve: { kind: 'bytes', bytes: 400 * KIB } });
  await store.runFor(120_000);
  ok(earlierTables() > 0, `${store.diskBytes - bytesBefore} more bytes are used`);
  server.machine.directory.setCapacity(undefined);
  await store.runFor(120_000);
  equal(earlierTables(), 0);
});
