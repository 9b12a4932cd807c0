// Counts what starts, lookups and scans for marks cost, in stores that differ by a factor of ten.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DiskCounts } from '../../../test/support/storage/counting-disk.ts';
import { DirectTables } from '../../../test/support/storage/direct-tables.ts';
import { at, EVERYTHING, OWNER, TestServer } from '../../../test/support/storage/test-engine.ts';
import type { Slot } from '../../base/ids.ts';
import { actorOf } from '../../dynamo/causality/dot.ts';
import { decodeObject, encodeObject } from '../../dynamo/causality/object-format.ts';
import { deadFrom, EMPTY_OBJECT, writeSibling } from '../../dynamo/causality/siblings.ts';
import { DYING_MARK, PAGE_MARK } from '../../dynamo/local-data/entry-marks.ts';
import { pageKey } from '../../dynamo/protocol/page-keys.ts';
import { PLAN_DEFAULTS } from './compaction/compaction-plan.ts';
import type { Engine, Entry, Reader, ScanRange } from './engine.ts';
import type { EngineKey, Put } from './engine-key.ts';
import { type EngineOptions, openEngine } from './open-engine.ts';

const KIB = 1024;
const FAR_MS = 2 ** 45;
const TABLE_KEYS = 64;
const SLOTS_PER_TABLE = 64;

type Life = 'lasting' | 'expiring' | 'deleted';

function putOf(key: EngineKey, life: Life, bytes: number): Put {
  const object = writeSibling(EMPTY_OBJECT, [], {
    dot: { actor: actorOf(1, 1), counter: 1 },
    time: 1,
    expiresAt: life === 'expiring' ? FAR_MS : 0,
    isTombstone: life === 'deleted',
    value: Buffer.alloc(life === 'deleted' ? 0 : bytes, 'v'),
  });
  return { ...key, kind: 'put', value: encodeObject(object), growth: 0 };
}

/** Each table has a lasting value of 4 KB in each of its slots, and what `others` adds. */
async function fill(
  server: TestServer,
  tables: number,
  others: (slot: number) => Put[] = () => [],
) {
  await server.settle((await server.restart()).close());
  server.machine.crash();
  const direct = new DirectTables(server.machine.boot().disk);
  for (let table = 0; table < tables; table++) {
    const puts = Array.from({ length: TABLE_KEYS }, (_, index) => {
      const slot = table * SLOTS_PER_TABLE + index;
      return [...others(slot), putOf(at('z', slot), 'lasting', 4000)];
    }).flat();
    await server.settle(direct.add(PLAN_DEFAULTS.lastLevel, puts, puts.length));
  }
  await server.settle(direct.finish());
}

async function openCounted(server: TestServer, options: EngineOptions = {}) {
  server.machine.crash();
  const host = server.machine.boot();
  const counts = new DiskCounts();
  const all = { scrubPeriodMs: Number.POSITIVE_INFINITY, tableBytesTarget: 256 * KIB, ...options };
  const opening = openEngine({ ...host, disk: counts.wrap(host.disk) }, OWNER, all);
  return { engine: await server.settle(opening), counts };
}

async function scanMarks(reader: Reader, marks: number | undefined): Promise<Entry[]> {
  const entries: Entry[] = [];
  for (let range: ScanRange | undefined = EVERYTHING; range !== undefined;) {
    const portion = await reader.scan(range, { entriesMax: 50, bytesMax: 1e9, marks });
    entries.push(...portion.entries);
    range = portion.next;
  }
  return entries;
}

function dyingOf(entries: readonly Entry[]): string[] {
  return entries
    .filter(({ value }) => deadFrom(decodeObject(value)) < Number.POSITIVE_INFINITY)
    .map(({ slot, key, sequence }) => `${slot} ${key} ${sequence}`);
}

async function readAll(reader: Reader, tables: number): Promise<void> {
  const reads = Array.from({ length: tables * TABLE_KEYS }, async (_, index) => {
    const slot = (index % tables) * SLOTS_PER_TABLE + Math.floor(index / tables);
    ok((await reader.get(at('z', slot))) !== undefined, `slot ${slot}`);
  });
  await Promise.all(reads);
}

for (const tables of [10, 100]) {
  test(`${tables} tables: a start and an idle minute open no table`, async () => {
    const server = new TestServer();
    await fill(server, tables, (slot) => [putOf(at('a', slot), 'expiring', 10)]);
    for (const stop of ['clean stop', 'crash']) {
      const { counts } = await openCounted(server);
      await server.world.runFor(60_000);
      equal(counts.opened, 0, `after a ${stop}`);
    }
  });

  test(`${tables} tables: reads stay within the cache and the descriptors`, async () => {
    const server = new TestServer();
    await fill(server, tables);
    const { counts, engine } = await openCounted(server, {
      openFilesMax: 4,
      blockCacheBytes: 128 * KIB,
    });
    await server.settle(readAll(engine, tables));
    equal((await server.settle(scanMarks(engine, undefined))).length, tables * TABLE_KEYS);
    const { memoryByPart, tableMemoryBytes } = engine.stats();
    equal(counts.openMax, 4);
    equal(memoryByPart['block-cache'], 128 * KIB);
    ok(tableMemoryBytes < 1700 * tables, `${tableMemoryBytes} bytes`);
    await server.settle(engine.close());
    equal(counts.open, 0);
  });

  test(`${tables} tables: a scan for marks reads little more than the marked entries`, async () => {
    const server = new TestServer();
    const page = (slot: number) => pageKey({ slot: slot as Slot, id: 1, page: 1 });
    // Every block has a dying key, and only the first table has a page.
    await fill(server, tables, (slot) => [
      ...(slot === 5 ? [putOf({ ...at('', slot), key: page(slot) }, 'lasting', 2000)] : []),
      putOf(at('a', slot), slot % 2 === 0 ? 'expiring' : 'deleted', 10),
    ]);
    const { counts, engine } = await openCounted(server);
    const pages = await server.settle(scanMarks(engine, PAGE_MARK));
    ok(pages.some(({ key }) => key.equals(page(5))));
    equal(counts.opened, 1);
    ok(counts.bytesRead < 12 * KIB, `${counts.bytesRead} bytes for one page`);
    equal(dyingOf(await server.settle(scanMarks(engine, DYING_MARK))).length, tables * TABLE_KEYS);
    const share = counts.bytesRead / engine.stats().tableBytes;
    ok(share < 0.02, `${share} of the tables was read`);
  });
}

test('absent keys cost no read once the filters are cached, even beside other reads', async () => {
  const server = new TestServer();
  await fill(server, 100);
  const { counts, engine } = await openCounted(server, { blockCacheBytes: 1024 * KIB });
  const missAll = async () => {
    for (let table = 0; table < 100; table++)
      await engine.get(at('b', table * SLOTS_PER_TABLE + 1));
  };
  await server.settle(missAll().then(missAll));
  // These blocks are five times the cache.
  await server.settle(readAll(engine, 20));
  const { bytesRead } = counts;
  await server.settle(missAll());
  ok(counts.bytesRead - bytesRead < 10 * KIB, `${counts.bytesRead - bytesRead} bytes`);
});

/** Writes and removes random keys of all kinds and sizes, and lets the background work run. */
async function churn(server: TestServer, engine: Engine, writes: number): Promise<void> {
  const { random } = server.world;
  for (let write = 0; write < writes; write++) {
    const key = at(`k${random.u32() % 20}`, random.u32() % 10);
    const life = (['expiring', 'deleted'] as const)[random.u32() % 6] ?? 'lasting';
    const bytes = [10, 10, 900, 2500, 5000][random.u32() % 5] as number;
    const isRemoval = random.u32() % 8 === 0;
    const change = isRemoval
      ? ({ ...key, kind: 'removal', growth: 0 } as const)
      : putOf(key, life, bytes);
    await server.settle(engine.write([change]).durable);
    if (write % 10 === 0) await server.world.runFor(50);
  }
}

for (const blockCacheBytes of [0, 64 * KIB]) {
  test(`scans find every dying key with ${blockCacheBytes} bytes of cache`, async () => {
    const server = new TestServer();
    const sizes = { memtableBytesMax: 32 * KIB, tableBytesTarget: 32 * KIB, largeValueBytes: 4000 };
    const { counts, engine } = await openCounted(server, {
      ...sizes,
      blockCacheBytes,
      openFilesMax: 2,
    });
    for (let round = 0; round < 8; round++) {
      await churn(server, engine, 100);
      const expected = dyingOf(await server.settle(scanMarks(engine, undefined)));
      deepEqual(dyingOf(await server.settle(scanMarks(engine, DYING_MARK))), expected);
      // The files of the snapshot lose their descriptors, and compaction replaces them.
      const snapshot = engine.snapshot();
      await churn(server, engine, 100);
      deepEqual(dyingOf(await server.settle(scanMarks(snapshot, DYING_MARK))), expected);
      snapshot.release();
    }
    ok(engine.stats().compactions > 8 && engine.stats().valueFiles > 2);
    equal(counts.openMax, 2);
  });
}
