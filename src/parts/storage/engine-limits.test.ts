import { deepEqual, equal, ok, rejects, throws } from 'node:assert/strict';
import { test } from 'node:test';
import {
  at,
  OWNER,
  put,
  scanAll,
  TestServer,
  textAt,
} from '../../../test/support/storage/test-engine.ts';
import { hasCode } from '../../base/errors.ts';
import { chargedHeapBytes } from '../../base/host/heap-governor.ts';
import { ChangeView, type Engine, KeySpan, StoredSpan } from './engine.ts';
import { segmentName } from './log/log-format.ts';
import { type EngineOptions, openEngine } from './open-engine.ts';
import { tableName } from './table-entry.ts';
import { DELAY_MS_MAX, pressureOf } from './write-pressure.ts';

/** With these options, a memtable holds five of the writes that these tests make. */
const TINY: EngineOptions = { memtableBytesMax: 600, tableBytesTarget: 2_000, verifies: 'all' };
const VALUE = 'v'.repeat(80);

async function write(server: TestServer, engine: Engine, from: number, to: number) {
  for (let n = from; n <= to; n++) {
    await server.settle(engine.write([put(`k${n}`, `${n} ${VALUE}`)]).durable);
  }
}

async function checkAll(server: TestServer, engine: Engine, to: number) {
  for (let n = 1; n <= to; n++) {
    equal(await server.settle(textAt(engine, `k${n}`)), `${n} ${VALUE}`, `k${n}`);
  }
}

test('a full disk rejects writes, still serves reads and recovers automatically', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  await write(server, engine, 1, 20);
  const { directory } = server.machine;
  // Wait until nothing is left to compact, because compaction would free space.
  await server.world.runFor(5_000);
  const free = directory.usedBytes() + 450;
  directory.setCapacity(free);
  let accepted = 20;
  let rejection: unknown;
  while (rejection === undefined) {
    try {
      await server.settle(
        engine.write([put(`k${accepted + 1}`, `${accepted + 1} ${VALUE}`)]).durable,
      );
      accepted += 1;
      await server.world.runFor(50);
    } catch (error) {
      rejection = error;
    }
  }
  ok(hasCode(rejection, 'DISK_FULL'), String(rejection));
  equal(engine.stats().state, 'disk-full');
  await checkAll(server, engine, accepted);
  await server.world.runFor(10_000);
  equal(engine.stats().state, 'disk-full');
  throws(
    () => engine.write([put('no', 'x')]),
    (error) => hasCode(error, 'DISK_FULL'),
  );
  directory.setCapacity(undefined);
  await server.world.runUntil(() => engine.stats().state === 'open', 5_000);
  await write(server, engine, accepted + 1, accepted + 30);
  await checkAll(server, engine, accepted + 30);
  await checkAll(server, await server.restart(TINY), accepted + 30);
});

test('writes that outpace flushing are delayed, then rejected', async () => {
  const server = new TestServer();
  const engine = await server.restart({ ...TINY, sealedMax: 2 });
  server.machine.directory.setPace({ syncMs: 100 });
  let accepted = 0;
  for (;;) {
    try {
      engine.write([put(`k${accepted + 1}`, `${accepted + 1} ${VALUE}`)]);
      accepted += 1;
    } catch (error) {
      ok(hasCode(error, 'OVERLOADED'), String(error));
      // All rejected writes share one error object, so that a rejection costs less than a write.
      throws(
        () => engine.write([put('no', VALUE)]),
        (again) => again === error,
      );
      break;
    }
  }
  const { writesDelayed, writesRefused } = engine.stats();
  ok(writesDelayed > 3 && writesRefused === 2, `${writesDelayed} delayed`);
  ok(
    accepted >= 15 && accepted <= 20,
    `${accepted} writes accepted; expected three memtables' worth`,
  );
  await server.world.runUntil(() => engine.stats().sealedMemtables === 0);
  await write(server, engine, accepted + 1, accepted + 3);
  await checkAll(server, engine, accepted + 3);
});

test('backpressure grows from no delay to the maximum delay, then rejects writes', () => {
  let before = 0;
  for (let fill = 0; fill <= 4; fill += 0.01) {
    const sealed = Math.min(3, Math.floor(fill));
    const pressure = pressureOf({ sealed, sealedMax: 3, activeFill: fill - sealed });
    const delayMs = pressure.kind === 'slow' ? pressure.delayMs : 0;
    ok(delayMs >= before && delayMs <= DELAY_MS_MAX, `${fill}: ${delayMs}`);
    if (fill < 2) equal(pressure.kind, 'none');
    before = delayMs;
  }
  equal(pressureOf({ sealed: 3, sealedMax: 3, activeFill: 1 }).kind, 'refuse');
});

test('a snapshot pins its tables across compactions until it is released', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  await write(server, engine, 1, 30);
  const snapshot = engine.snapshot();
  const before = (await server.settle(scanAll(snapshot))).length;
  for (let round = 0; round < 5; round++) await write(server, engine, 1, 40);
  await server.world.runFor(1_000);
  ok(engine.stats().compactions > 3);
  const entries = await server.settle(scanAll(snapshot, 7));
  equal(entries.length, before);
  ok(entries.every(({ sequence }) => sequence <= 30));
  const tableFiles = () => server.machine.directory.names().filter((n) => n.startsWith('table-'));
  const live = () => engine.stats().tablesPerLevel.reduce((sum, count) => sum + count, 0);
  ok(tableFiles().length > live(), 'pinned tables stay on disk');
  snapshot.release();
  await server.world.runFor(100);
  equal(tableFiles().length, live());
});

test('memtables and the block cache stay within their shares of one memory budget', async () => {
  const server = new TestServer();
  const memoryBytes = 12 * 600;
  const engine = await server.restart({ memoryBytes, tableBytesTarget: 2_000, verifies: 'all' });
  let wasCompacting = false;
  for (let n = 1; n <= 300; n++) {
    await write(server, engine, n, n);
    wasCompacting ||= engine.stats().compactionsRunning === 1;
  }
  ok(wasCompacting);
  await server.world.runFor(1_000);
  await checkAll(server, engine, 300);
  const stats = engine.stats();
  ok(stats.flushes >= 300 / 12, `${stats.flushes} flushes of memtables of a sixth of the budget`);
  ok(stats.blockCacheMisses > 0 && stats.blockCacheBytes <= memoryBytes / 3 + 1);
  ok(stats.tableMemoryBytes > 300, 'a filter takes more than one byte per key');
  equal(stats.compactionsRunning, 0);
});

test('filters and other indexes take their memory from the block cache', async () => {
  const server = new TestServer();
  const memoryBytes = 1024 * 1024;
  const engine = await server.restart({ memoryBytes });
  const keys = Array.from({ length: 300 }, (_, n) => put(`key ${n}`, String(n).padEnd(4_000)));
  for (let from = 0; from < keys.length; from += 25) {
    await server.settle(engine.write(keys.slice(from, from + 25)).durable);
    await server.world.runFor(200);
  }
  const readAll = async () => {
    for (const key of keys) {
      deepEqual((await server.settle(Promise.resolve(engine.get(key))))?.value, key.value);
    }
    const parts = engine.stats().memoryByPart;
    ok(Object.values(parts).reduce((sum, bytes) => sum + bytes) <= memoryBytes);
    return parts as Record<'tables' | 'block-cache', number>;
  };
  const before = await readAll();
  ok(before.tables > 300 && before['block-cache'] > memoryBytes / 5, JSON.stringify(before));
  engine.memory.setUsage('expiries', memoryBytes / 8);
  ok((await readAll())['block-cache'] <= before['block-cache'] - memoryBytes / 8);
  engine.memory.setUsage('expiries', 0);
  equal((await readAll())['block-cache'], before['block-cache']);
});

test('search indexes take their memory from the memtables and the block cache', async (t) => {
  const server = new TestServer();
  const release = t.mock.fn();
  const host = server.machine.boot();
  host.jobs.releaseSharedMemory = release;
  const memoryBytes = 1024 * 1024;
  const engine = await server.settle(openEngine(host, OWNER, { memoryBytes }));
  const keys = Array.from({ length: 300 }, (_, n) => put(`key ${n}`, ''));
  const sumOfParts = () => Object.values(engine.memory.usage()).reduce((sum, each) => sum + each);
  let round = 0;
  const readAll = async () => {
    for (const key of keys) {
      const stored = await server.settle(Promise.resolve(engine.get(key)));
      equal(stored?.value.toString(), String(round).padEnd(4_000));
    }
    ok(sumOfParts() <= memoryBytes, JSON.stringify(engine.memory.usage()));
  };
  const countFlushesOfRound = async () => {
    const before = engine.stats().flushes;
    const value = Buffer.from(String(++round).padEnd(4_000));
    for (const key of keys) await server.settle(engine.write([{ ...key, value }]).durable);
    await server.world.runFor(2_000);
    await readAll();
    return engine.stats().flushes - before;
  };
  const flushes = await countFlushesOfRound();
  const { memtables } = engine.memory.usage();

  engine.memory.setSearchUsage(memoryBytes / 20);
  equal(engine.memory.usage().memtables, memtables, 'a small index takes only from the cache');
  equal(release.mock.callCount(), 0);
  engine.memory.setSearchUsage(engine.memory.searchBytesMax);
  ok(release.mock.callCount() >= 3, 'the flushed memtables are freed without a further write');
  await readAll();
  ok((await countFlushesOfRound()) > 1.5 * flushes);

  const shrunk = engine.memory.usage().memtables;
  engine.memory.setSearchUsage(0.3 * memoryBytes);
  equal(engine.memory.usage().memtables, shrunk, 'a small change does not resize the memtables');
  engine.memory.setSearchUsage(2 * memoryBytes);
  equal(engine.memory.usage().memtables, shrunk, 'the memtables have a minimum size');

  engine.memory.setSearchUsage(0);
  ok((await countFlushesOfRound()) <= flushes + 1);
  equal(engine.memory.usage().memtables, memtables);
});

test('dropping a search index keeps the block cache, and causes no warning', async () => {
  const server = new TestServer();
  const engine = await server.restart({ memoryBytes: 1024 * 1024 });
  engine.memory.setSearchUsage(engine.memory.searchBytesMax);
  const keys = Array.from({ length: 300 }, (_, n) => put(`key ${n}`, String(n).padEnd(4_000)));
  for (const key of keys) await server.settle(engine.write([key]).durable);
  await server.world.runFor(2_000);
  for (const key of keys) await server.settle(Promise.resolve(engine.get(key)));
  const cachedBytes = engine.stats().blockCacheBytes;
  ok(cachedBytes > engine.memory.totalBytes / 8, `${cachedBytes} bytes are cached`);
  engine.memory.setSearchUsage(0);
  const isWarned = server.world.logLines().some(({ event }) => event === 'memory-too-small');
  deepEqual([engine.stats().blockCacheBytes, isWarned], [cachedBytes, false]);
});

test('the job thread counts against the budget, unless the budget is small', async () => {
  const MIB = 1024 * 1024;
  const reservedMib: number[] = [];
  for (const memoryBytes of [32 * MIB, 128 * MIB, 384 * MIB]) {
    const engine = await new TestServer().restart({ memoryBytes, jobThreadBytes: 28 * MIB });
    reservedMib.push(Number(engine.stats().memoryByPart.jobs) / MIB);
  }
  deepEqual(reservedMib, [0, 16, 28]);
});

test('the heap and the hot pages grow with the budget, and stay inside it', async () => {
  const MIB = 1024 * 1024;
  const sizesMib: number[][] = [];
  for (const memoryBytes of [128 * MIB, 384 * MIB, 1024 * MIB]) {
    const heapBytes = chargedHeapBytes(memoryBytes);
    const { memory } = await new TestServer().restart({
      memoryBytes,
      heapBytes,
      jobThreadBytes: 28 * MIB,
    });
    memory.setUsage('page-cache', memory.hotPagesBytesMax);
    const { heap, memtables } = memory.usage();
    sizesMib.push(
      [memtables, heap, memory.hotPagesBytesMax].map((bytes) => Math.round(Number(bytes) / MIB)),
    );
    memory.setUsage('tables', memoryBytes / 3);
    equal(memory.hotPagesBytesMax, memoryBytes / 64);
  }
  deepEqual(sizesMib, [
    [85, 0, 2],
    [204, 52, 34],
    [527, 156, 141],
  ]);
});

test('the memory for a write larger than a memtable is freed by its flush', async () => {
  const server = new TestServer();
  const engine = await server.restart({ ...TINY, sealedMax: 3 });
  const flush = async () => {
    engine.snapshot().release();
    await server.world.runUntil(() => engine.stats().sealedMemtables === 0);
  };
  const readsTables = async (key: string, text: string) => {
    const before = engine.stats().filterChecks;
    equal(await server.settle(textAt(engine, key)), text);
    return engine.stats().filterChecks > before;
  };
  engine.write([put('a', 'first')]);
  await flush();
  equal(await readsTables('a', 'first'), false);
  engine.write([put('a', 'second'), put('b', VALUE.repeat(20))]);
  await flush();
  equal(await readsTables('a', 'second'), true);
});

test('put declines whatever write would reject', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  const change = new ChangeView().of(put('a', 'x'));
  equal(engine.put(change, 0), 1);
  await server.settle(engine.whenDurable(1));
  server.machine.directory.failNextSync(segmentName(1));
  equal(engine.put(change, 0), 2);
  await rejects(server.settle(engine.whenDurable(2)), (error) => hasCode(error, 'LOG_POISONED'));
  equal(engine.put(change, 0), 0);
  const again = await server.restart();
  const closing = again.close();
  equal(again.put(change, 0), 0);
  await server.settle(closing);
});

test('peek defers a corrupt block to get, which reports the corruption', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  await server.fill(engine, ['a', 'b']);
  engine.snapshot().release();
  await server.world.runUntil(() => engine.stats().flushes === 1);
  await server.settle(engine.close());
  const name = tableName(1);
  const bytes = Buffer.from(server.bytesOf(name));
  bytes[8] = (bytes[8] as number) ^ 1;
  await server.replace(name, bytes);
  const again = await server.restart();
  const found = new StoredSpan();
  equal(again.peek(new KeySpan().of(at('a')), found), 'on-disk');
  await rejects(
    async () => server.settle(Promise.resolve(again.get(at('a')))),
    (error) => hasCode(error, 'CORRUPTION'),
  );
});

test('a loaded key can be peeked, also behind a false positive of a newer table', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  const keys = Array.from({ length: 3_000 }, (_, n) => `k${n}`);
  for (const table of [0, 1, 2]) {
    const changes = keys.filter((_, n) => n % 3 === table).map((key) => put(key, key + VALUE));
    await server.settle(engine.write(changes).durable);
    engine.snapshot().release();
    await server.world.runUntil(() => engine.stats().flushes === table + 1);
  }
  await server.settle(engine.close());
  const again = await server.restart();
  const { directory } = server.machine;
  directory.setPace({ memoryShare: 0 });
  const [found, values] = [new StoredSpan(), new Map<string, string>()];
  const readsBefore = directory.readsOf('table');
  for (const key of keys) {
    const span = new KeySpan().of(at(key));
    const peek = () => values.set(key, `${again.peek(span, found)} ${found.view()}`);
    ok(again.load(span, peek));
  }
  equal(values.size, 0);
  await server.world.runUntil(() => values.size === keys.length);
  for (const key of keys) equal(values.get(key), `found ${key}${VALUE}`);
  ok(again.stats().filterFalsePositives > 0);
  // About 45 keys share the read of a block. A compaction adds a few reads of its own.
  const reads = directory.readsOf('table') - readsBefore;
  ok(reads <= keys.length / 30, `${reads} reads`);
  const isLoading = again.load(new KeySpan().of(at('k1')), () => undefined);
  equal(isLoading, false);
});
