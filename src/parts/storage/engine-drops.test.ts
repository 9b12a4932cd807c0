import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  EVERYTHING,
  OWNER,
  put,
  removal,
  scanAll,
  TestServer,
  textAt,
} from '../../../test/support/storage/test-engine.ts';
import { hasCode } from '../../base/errors.ts';
import { asNodeId, type KeyspaceNumber, type Slot } from '../../base/ids.ts';
import { checkDirectory } from './directory-check.ts';
import type { Engine, Reader, ScanPortion, ScanRange, SlotRange } from './engine.ts';
import type { Change } from './engine-key.ts';
import type { EngineOptions } from './open-engine.ts';

/** With these options, a memtable holds five of the writes that these tests make. */
const TINY: EngineOptions = { memtableBytesMax: 600, tableBytesTarget: 2_000, verifies: 'all' };
const VALUE = 'v'.repeat(80);
const RESERVED = 100_000;

function slots(fromSlot: number, toSlot: number, keyspace = 0): SlotRange {
  const [from, to] = [fromSlot as Slot, toSlot as Slot];
  return { keyspace: keyspace as KeyspaceNumber, fromSlot: from, toSlot: to };
}

function tables(server: TestServer): string[] {
  return server.machine.directory.names().filter((name) => name.endsWith('.kvtable'));
}

/** Writes key n to slot 100 · n, and waits until all data is flushed and compacted. */
async function fill(server: TestServer, engine: Engine, count: number): Promise<void> {
  for (let n = 0; n < count; n++) {
    await server.settle(engine.write([put(`k${n}`, `${n} ${VALUE}`, 100 * n)]).durable);
  }
  await waitUntilIdle(server, engine);
}

async function waitUntilIdle(server: TestServer, engine: Engine): Promise<void> {
  await server.world.runUntil(() => engine.stats().sealedMemtables === 0);
  await server.world.runFor(5_000);
}

async function keysOf(server: TestServer, reader: Reader): Promise<string> {
  return (await server.settle(scanAll(reader))).map(({ key }) => String(key)).join(' ');
}

test("a drop removes its slots' keys, but not other slots or later writes", async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  await fill(server, engine, 20);
  await server.settle(engine.write([put('fresh', 'in memory', 500)]).durable);
  const snapshot = engine.snapshot();
  const before = await keysOf(server, snapshot);
  const { durable } = engine.drop(slots(300, 1_200));
  equal(await keysOf(server, engine), 'k0 k1 k2 k13 k14 k15 k16 k17 k18 k19');
  equal(await server.settle(textAt(engine, 'k5', 500)), undefined);
  equal(await server.settle(textAt(engine, 'fresh', 500)), undefined);
  await server.settle(durable);
  await server.settle(engine.write([put('k5', 'again', 500), removal('k6', 600)]).durable);
  const after = 'k0 k1 k2 k5 k13 k14 k15 k16 k17 k18 k19';
  equal(await keysOf(server, engine), after);
  equal(await keysOf(server, snapshot), before, 'a snapshot is unaffected by the drop');
  snapshot.release();
  for (const open of [() => server.restart(TINY), () => server.restart(TINY)]) {
    const again = await open();
    equal(await keysOf(server, again), after);
    equal(await server.settle(textAt(again, 'k5', 500)), 'again');
    await waitUntilIdle(server, again);
  }
});

test('dropping a keyspace deletes its tables without reading them', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  await fill(server, engine, 100);
  ok(tables(server).length > 2);
  const before = server.world.eventCount();
  await server.settle(engine.drop(EVERYTHING).durable);
  await server.world.runFor(3_000);
  deepEqual(tables(server), []);
  const events = server.world.traceLines().slice(before - server.world.eventCount());
  ok(events.some((event) => /removes table-/.test(event)));
  deepEqual(
    events.filter((event) => /(opens|read .*) table-/.test(event)),
    [],
  );
  equal(await keysOf(server, engine), '');
  // Dropped entries in memory are freed by the next flush.
  await fill(server, engine, 6);
  equal(engine.stats().liveDrops, 0);
  equal((await server.settle(scanAll(engine))).length, 6);
});

test('slots released in tranches share one flush, at a different time on each node', async () => {
  const freedMs = new Set<number>();
  for (const digit of ['1', '2', '3']) {
    const server = new TestServer();
    const engine = await server.restart(TINY, { ...OWNER, nodeId: asNodeId(digit.repeat(40)) });
    await fill(server, engine, 20);
    const before = tables(server);
    for (const tranche of [slots(0, 499), slots(500, 999), slots(1_000, 16_383)]) {
      await server.settle(engine.giveUp(tranche).durable);
      await server.world.runFor(2_000);
    }
    equal(await keysOf(server, engine), '');
    deepEqual(tables(server), before);
    let waitedMs = 6_000;
    for (; tables(server).length > 0 && waitedMs < 20_000; waitedMs += 100) {
      await server.world.runFor(100);
    }
    ok(waitedMs > 7_000 && waitedMs <= 13_000, `${waitedMs} ms`);
    freedMs.add(waitedMs);
  }
  equal(freedMs.size, 3);
});

test('released slots are flushed early after a drop or when disk space is low', async () => {
  const triggers: ((server: TestServer, engine: Engine) => unknown)[] = [
    (_, engine) => engine.drop(slots(0, 0, 1)),
    (server) => server.machine.directory.setCapacity(RESERVED),
  ];
  for (const trigger of triggers) {
    const server = new TestServer();
    const engine = await server.restart({ ...TINY, reserve: { kind: 'bytes', bytes: RESERVED } });
    await fill(server, engine, 20);
    await server.settle(engine.giveUp(EVERYTHING).durable);
    trigger(server, engine);
    await server.world.runFor(5_000);
    deepEqual(tables(server), []);
  }
});

test('a keyspace dropped between two other keyspaces is compacted away', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  const inKeyspace = (keyspace: number, n: number): Change => ({
    ...put(`k${n}`, VALUE, 100 * n),
    keyspace: keyspace as KeyspaceNumber,
  });
  for (let n = 0; n < 40; n++) {
    const changes = [inKeyspace(0, n), inKeyspace(1, n), inKeyspace(2, n)];
    await server.settle(engine.write(changes).durable);
  }
  await waitUntilIdle(server, engine);
  await server.settle(engine.drop(slots(0, 16_383, 1)).durable);
  await waitUntilIdle(server, engine);
  const { entries } = engine.stats();
  ok(entries < 80 + 20, `${entries} of 120 entries remain; most of a third should be gone`);
  const countOf = async (keyspace: number) => {
    const range = { ...EVERYTHING, keyspace: keyspace as KeyspaceNumber };
    const limits = { entriesMax: 100, bytesMax: 1e6 };
    return (await server.settle(Promise.resolve(engine.scan(range, limits)))).entries.length;
  };
  deepEqual([await countOf(0), await countOf(1), await countOf(2)], [40, 0, 40]);
});

test('a drop clears corruption in its own slots only', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  await fill(server, engine, 60);
  await server.settle(engine.close());
  const [missing = '', corruptTable = ''] = tables(server);
  await server.remove(missing);
  server.machine.directory.flipBit(corruptTable, 10);
  const corrupted = await server.restart(TINY);
  const [range] = corrupted.stats().damaged;
  ok(range !== undefined && range.fromSlot < range.toSlot);
  const readKey = async (key: number) => {
    const text: Promise<string | undefined | Error> = textAt(corrupted, `k${key}`, 100 * key);
    const found = await server.settle(text.catch((error) => error));
    if (found instanceof Error) ok(hasCode(found, 'CORRUPTION'), String(found));
    return found instanceof Error ? 'damaged' : found;
  };
  const [first, last] = [range.fromSlot / 100, range.toSlot / 100];
  equal(await readKey(first), 'damaged');
  await server.settle(corrupted.drop(slots(0, 100 * first)).durable);
  equal(await readKey(first), undefined, 'dropped slots are no longer reported as corrupt');
  equal(await readKey(last), 'damaged');
  const limits = { entriesMax: 100, bytesMax: 1e6 };
  const upTo = (slot: number): ScanRange => ({ ...EVERYTHING, toSlot: slot as Slot });
  const portion = await server.settle(Promise.resolve(corrupted.scan(upTo(100 * first), limits)));
  deepEqual(portion, { entries: [], next: undefined });
  await server.settle(corrupted.drop(EVERYTHING).durable);
  await server.world.runFor(3_000);
  equal(await readKey(last), undefined);
  equal(await keysOf(server, corrupted), '');
  deepEqual(corrupted.stats().damaged, []);
  deepEqual(tables(server), []);
  await fill(server, corrupted, 60);
  const again = await server.restart(TINY);
  equal((await server.settle(scanAll(again))).length, 60);
});

test('a drop that never became durable has no effect after a restart', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  await fill(server, engine, 40);
  const before = await keysOf(server, engine);
  server.machine.directory.setPace({ syncMs: 1_000 });
  // Two memtables are being flushed, and the drop comes after them.
  for (let n = 0; n < 10; n++) engine.write([put('later', VALUE, 7)]);
  const { durable } = engine.drop(EVERYTHING);
  durable.catch(() => 'the power was cut');
  equal(await keysOf(server, engine), '');
  await server.world.runFor(900);
  const again = await server.restart(TINY);
  const left = await keysOf(server, again);
  equal(left.replace(' later', ''), before, 'only writes before the drop may be durable');
});

test('a compaction before the drop is flushed resurrects nothing', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  for (let n = 0; n < 40; n++) {
    await server.settle(engine.write([put(`k${n}`, VALUE, 100 * n)]).durable);
  }
  engine.snapshot().release();
  await server.world.runUntil(() => engine.stats().sealedMemtables === 0);
  await server.settle(engine.close());
  // Startup triggers a compaction. No memtable has an entry that is older than the drop.
  const again = await server.restart(TINY);
  again.drop(EVERYTHING);
  await server.settle(again.write([put('later', VALUE)]).durable);
  await server.world.runUntil(() => again.stats().compactions > 0);
  equal(again.stats().flushes, 0);
  equal(await keysOf(server, again), 'later');
  equal(await server.settle(textAt(again, 'k5', 500)), undefined);
});

test('dropping slots in small ranges is equivalent to dropping them all at once', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  await fill(server, engine, 60);
  const dropped: Promise<void>[] = [];
  for (let slot = 0; slot < 16_384; slot += 50) {
    dropped.push(engine.drop(slots(slot, Math.min(slot + 49, 16_383))).durable);
  }
  equal(await keysOf(server, engine), '');
  ok(engine.stats().liveDrops > 300);
  await server.settle(Promise.all(dropped));
  await server.world.runFor(5_000);
  deepEqual(tables(server), []);
  await fill(server, engine, 6);
  equal(engine.stats().liveDrops, 0);
  equal((await server.settle(scanAll(engine))).length, 6);
});

test('dropping part of a table reclaims its space', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  await fill(server, engine, 80);
  await server.settle(engine.drop(slots(0, 3_999)).durable);
  await waitUntilIdle(server, engine);
  const { entries } = engine.stats();
  ok(entries < 40 + 10, `${entries} of 80 entries`);
  equal((await server.settle(scanAll(engine))).length, 40);
});

test('a scan portion skips many dropped keys, but only up to a limit', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  const changes = Array.from({ length: 10_000 }, (_, n) => put(`k${n}`, 'x', n));
  await server.settle(engine.write([...changes, put('last', 'x', 16_000)]).durable);
  await server.settle(engine.drop(slots(0, 10_000)).durable);
  const counts: number[] = [];
  for (let range: ScanRange | undefined = EVERYTHING; range !== undefined;) {
    const portion: ScanPortion = await server.settle(
      Promise.resolve(engine.scan(range, { entriesMax: 100_000, bytesMax: 1e9 })),
    );
    counts.push(portion.entries.length);
    range = portion.next;
  }
  deepEqual(counts, [0, 0, 1]);
});

test('a poisoned or closed engine rejects drops', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  await server.fill(engine, ['a']);
  await server.settle(engine.close());
  let error: unknown;
  try {
    engine.drop(EVERYTHING);
  } catch (thrown) {
    error = thrown;
  }
  ok(hasCode(error, 'CLOSED'));
  const again = await server.restart();
  equal(await textAt(again, 'a'), 'value of a');
});

test('doctor reports drops and does not read the tables that they hide', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  await fill(server, engine, 40);
  await server.settle(engine.drop(EVERYTHING).durable);
  // The tables have not been deleted yet.
  ok(tables(server).length > 0);
  const runDoctor = async () => {
    server.machine.crash();
    const host = server.machine.boot();
    return server.settle(checkDirectory({ disk: host.disk, log: host.log }));
  };
  const { findings, isSound } = await runDoctor();
  ok(isSound);
  for (const name of tables(server)) {
    const finding = findings.find(({ file }) => file === name);
    deepEqual([finding?.verdict, finding?.onStart], ['leftover', 'removes it']);
  }
  const again = await server.restart(TINY);
  await waitUntilIdle(server, again);
  deepEqual(tables(server), []);
  await fill(server, again, 40);
  await server.settle(again.drop(slots(100, 100)).durable);
  const { flushes } = again.stats();
  // The crash must come right after the flush, before a compaction has applied the drop.
  for (let n = 0; n < 6; n++) again.write([put('x', VALUE, 9)]).durable.catch(() => undefined);
  await server.world.runUntil(() => again.stats().flushes > flushes);
  const manifest = (await runDoctor()).findings.find(({ file }) => file === 'manifest');
  match(manifest?.what ?? '', /excluding data hidden by 1 drops/);
});

test('recently flushed keys are served from memory unless they were dropped', async () => {
  const server = new TestServer();
  const engine = await server.restart({ ...TINY, sealedMax: 3 });
  await fill(server, engine, 40);
  engine.snapshot().release();
  await waitUntilIdle(server, engine);
  equal(engine.stats().memtableEntries, 0, 'all entries are in tables');
  const readsTables = async (n: number) => {
    const before = engine.stats().filterChecks;
    equal(await server.settle(textAt(engine, `k${n}`, 100 * n)), `${n} ${VALUE}`);
    return engine.stats().filterChecks > before;
  };
  equal(await readsTables(39), false);
  equal(await readsTables(0), true, 'the oldest memtables were evicted');
  await server.settle(engine.drop(slots(3_800, 3_800), slots(0, 1_000)).durable);
  await server.world.runFor(5_000);
  equal(await server.settle(textAt(engine, 'k38', 3_800)), undefined);
  equal(await readsTables(39), false);
});

test('replace is atomic: a crash leaves either the old or the new contents', async () => {
  const found = new Set<string>();
  for (let seed = 0; seed < 20; seed++) {
    const server = new TestServer(seed);
    // Each write starts its own batch.
    const engine = await server.restart({ batchBytesTarget: 1 });
    await server.fill(engine, ['a', 'b']);
    const { durable } = engine.replace(EVERYTHING, [put('c', 'new'), put('b', 'new')]);
    equal(await keysOf(server, engine), 'b c');
    durable.catch(() => undefined);
    await server.world.runFor(seed / 10);
    found.add(await keysOf(server, await server.restart()));
  }
  deepEqual([...found].sort(), ['a b', 'b c']);
});
