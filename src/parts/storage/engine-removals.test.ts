import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  EVERYTHING,
  put,
  removal,
  scanAll,
  TestServer,
  textAt,
} from '../../../test/support/storage/test-engine.ts';
import { hasCode, type KvorumError } from '../../base/errors.ts';
import type { Engine, Reader } from './engine.ts';
import type { EngineOptions } from './open-engine.ts';

/** With these options, a memtable holds five of the writes that these tests make. */
const TINY: EngineOptions = { memtableBytesMax: 600, tableBytesTarget: 2_000, verifies: 'all' };
const VALUE = 'v'.repeat(80);

/** Writes other keys until all earlier writes are flushed and compacted. */
async function flushAndCompact(server: TestServer, engine: Engine, name: string): Promise<void> {
  for (let n = 0; n < 12; n++) await server.settle(engine.write([put(name + n, VALUE)]).durable);
  await server.world.runUntil(() => engine.stats().sealedMemtables === 0);
  await server.world.runFor(1_000);
}

async function keysOf(server: TestServer, engine: Engine): Promise<string> {
  return (await server.settle(scanAll(engine))).map(({ key }) => key.toString()).join(' ');
}

test('a removal hides a value in a memtable or table, and the key can be rewritten', async () => {
  for (const depth of ['memtable', 'tables'] as const) {
    const server = new TestServer();
    const engine = await server.restart(TINY);
    await server.fill(engine, ['a', 'b']);
    if (depth === 'tables') await flushAndCompact(server, engine, 'x');
    const snapshot = engine.snapshot();
    engine.write([removal('a'), removal('never there')]);
    equal(await server.settle(textAt(engine, 'a')), undefined);
    equal(await server.settle(textAt(engine, 'never there')), undefined);
    ok(!(await keysOf(server, engine)).startsWith('a'));
    equal(
      await server.settle(textAt(snapshot, 'a')),
      'value of a',
      'a snapshot is unaffected by the removal',
    );
    ok((await server.settle(scanAll(snapshot))).some(({ key }) => String(key) === 'a'));
    snapshot.release();
    await flushAndCompact(server, engine, 'y');
    equal(await server.settle(textAt(engine, 'a')), undefined);
    equal(await server.settle(textAt(engine, 'b')), 'value of b');
    await server.fill(engine, ['a']);
    equal(await server.settle(textAt(engine, 'a')), 'value of a');
  }
});

test('within one write, the last change to a key wins', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  await server.fill(engine, ['a', 'b']);
  const changes = [removal('a'), put('a', 'again'), put('b', 'again'), removal('b')];
  await server.settle(engine.write(changes).durable);
  for (const open of [async () => engine, () => server.restart()]) {
    const reader = await open();
    equal(await textAt(reader, 'a'), 'again');
    equal(await keysOf(server, reader), 'a');
  }
});

test('a restart at any moment never resurrects a durably removed key', async () => {
  for (let events = 0; events < 150; events += 3) {
    const server = new TestServer();
    const engine = await server.restart(TINY);
    await server.fill(engine, ['a']);
    await flushAndCompact(server, engine, 'x');
    await server.settle(engine.write([removal('a')]).durable);
    const before = server.world.eventCount();
    for (let n = 0; n < 12; n++) engine.write([put(`y${n}`, VALUE)]);
    await server.world.runUntil(() => server.world.eventCount() >= before + events);
    const again = await server.restart(TINY);
    equal(await server.settle(textAt(again, 'a')), undefined, `after event ${events}`);
    ok(!(await keysOf(server, again)).startsWith('a '));
  }
});

test('removing all keys leaves no table, but a missing log is still detected', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  const keys = Array.from({ length: 60 }, (_, n) => `k${n}`);
  for (const key of keys) await server.settle(engine.write([put(key, VALUE)]).durable);
  for (const key of [...keys, ...keys]) await server.settle(engine.write([removal(key)]).durable);
  await server.world.runFor(2_000);
  equal(engine.stats().tableBytes, 0);
  deepEqual(await keysOf(server, engine), '');
  const segments = server.machine.directory.names().filter((name) => name.endsWith('.kvlog'));
  for (const name of segments) await server.remove(name);
  const refused: KvorumError = await server.restart(TINY).catch((error) => error);
  match(refused.message, /missing, though the manifest names it/);
});

test('a removal is kept while a corrupt table may contain its key', async () => {
  const server = new TestServer();
  const engine = await server.restart({ ...TINY, memtableBytesMax: 9_000 });
  // The table has two blocks. The second block gets corrupted, and the first stays readable.
  await server.settle(engine.write([put('a', VALUE, 7), put('b', 'b'.repeat(8_500), 9)]).durable);
  await flushAndCompact(server, engine, 'x');
  await server.settle(engine.close());
  const file = server.machine.directory.names().find((name) => name.endsWith('.kvtable'));
  server.machine.directory.flipBit(file as string, 4_000);
  const corrupted = await server.restart(TINY);
  await server.settle(corrupted.write([removal('a', 7)]).durable);
  for (const name of ['y', 'z', 'w']) await flushAndCompact(server, corrupted, name);
  ok(corrupted.stats().compactions > 0);
  for (const open of [async () => corrupted, () => server.restart(TINY)]) {
    const engine = await open();
    equal(await server.settle(textAt(engine, 'a', 7)), undefined);
    const error = await server.settle(textAt(engine, 'b', 9)).catch((error) => error);
    ok(hasCode(error, 'CORRUPTION'), String(error));
    const limits = { entriesMax: 100, bytesMax: 1e9, skipsCorrupt: true };
    const { entries } = await server.settle(Promise.resolve(engine.scan(EVERYTHING, limits)));
    const names = entries.map(({ key }) => key.toString());
    ok(names.includes('w0') && !names.includes('b'), 'the scan returns intact entries only');
  }
});

test('while space is low, every removal is flushed, even one made during a flush', async () => {
  const server = new TestServer();
  const engine = await server.restart({ reserve: { kind: 'bytes', bytes: 80_000 } });
  const { directory } = server.machine;
  await server.fill(engine, ['a', 'b']);
  directory.setCapacity(directory.usedBytes() + 60_000);
  await server.world.runUntil(() => engine.stats().state === 'disk-full');
  const remove = (key: string) => server.settle(engine.write([removal(key)], 0, 'upkeep').durable);
  await remove('a');
  await server.world.runFor(1_900);
  // This flush is still running when the flush for the removal of `a` would begin.
  directory.setPace({ syncMs: 100 });
  engine.snapshot().release();
  await remove('b');
  await server.world.runFor(10_000);
  equal(engine.stats().memtableEntries, 0);
});

/** Returns the changed keys that have one letter. A removal has a minus sign. */
async function listChanges(server: TestServer, reader: Reader, changedSince: number) {
  const limits = { entriesMax: 1_000, bytesMax: 1e6, changedSince };
  const { entries } = await server.settle(Promise.resolve(reader.scan(EVERYTHING, limits)));
  const short = entries.filter(({ key }) => key.length === 1);
  return short.map(({ key, value }) => `${value.length === 0 ? '-' : ''}${key}`).sort();
}

test('a scan of changes has the later writes and the retained removals', async () => {
  const server = new TestServer();
  let engine = await server.restart(TINY);
  await server.fill(engine, ['a', 'b', 'c', 'd']);
  const since = engine.write([removal('d')]).sequence;
  const retention = { [EVERYTHING.keyspace]: since };
  engine.retainRemovals(retention);
  engine.write([removal('a'), put('b', 'new')]);
  deepEqual(await listChanges(server, engine, since), ['-a', 'b']);
  const snapshot = engine.snapshot();
  engine.write([put('e', 'later')]);
  deepEqual(await listChanges(server, snapshot, since), ['-a', 'b']);
  snapshot.release();
  await flushAndCompact(server, engine, 'x');
  engine = await server.restart({ ...TINY, retentionAtStart: () => retention });
  await flushAndCompact(server, engine, 'y');
  deepEqual(await listChanges(server, engine, since), ['-a', 'b', 'e']);
  deepEqual(await listChanges(server, engine, 0), ['-a', 'b', 'c', 'e']);
});

test('released removals are freed without a further write', async () => {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  engine.retainRemovals({ [EVERYTHING.keyspace]: 0 });
  engine.write([...'abcdefgh'].map((key) => removal(key)));
  engine.snapshot().release();
  await server.world.runFor(5_000);
  equal(engine.stats().entries, 8);
  engine.retainRemovals({});
  await server.world.runFor(5_000);
  equal(engine.stats().entries, 0);
});

test('the recent keys are complete or unknown, and are not recorded without a reader', async () => {
  const engine = await new TestServer().restart();
  const list = (since: number) => {
    const keys = engine.recentKeys(EVERYTHING, since);
    return keys && Array.from(keys, ({ key }) => String(key)).sort();
  };
  const writeMegabytes = (count: number) => {
    for (let n = 0; n < 100 * count; n++) engine.write([put('k'.repeat(10_000), '')]);
  };
  const first = engine.write([put('a', '1')]).sequence;
  equal(list(0), undefined);
  engine.write([put('c', '1'), removal('b'), put('c', '2')]);
  deepEqual(list(first), ['b', 'c']);
  writeMegabytes(5);
  equal(list(first), undefined);
  equal(list(engine.lastSequence() - 1)?.length, 1);
  writeMegabytes(5);
  equal(list(engine.lastSequence() - 1), undefined);
});
