import { deepEqual, equal, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import {
  EVERYTHING,
  put,
  scanAll,
  TestServer,
} from '../../../../test/support/storage/test-engine.ts';
import type { Engine } from '../engine.ts';
import type { EngineOptions } from '../open-engine.ts';

const OPTIONS: EngineOptions = {
  memtableBytesMax: 4_000,
  largeValueBytes: 200,
  blockCacheBytes: 0,
  scrubPeriodMs: Number.POSITIVE_INFINITY,
};

/** Writes small and large values, and flushes them. */
async function writeTable(server: TestServer, engine: Engine, round: number): Promise<void> {
  const changes = Array.from({ length: 10 }, (_, index) => {
    return put(`key ${index}`, `${round} ${index} `.repeat(index === 5 ? 60 : 5));
  });
  await server.settle(engine.write(changes).durable);
  engine.snapshot().release();
  await server.world.runFor(100);
}

/** Returns an engine with one table and one value file, and the name of one of these. */
async function start(ending: string) {
  const server = new TestServer();
  await writeTable(server, await server.restart(OPTIONS), 0);
  const engine = await server.restart(OPTIONS);
  const { directory } = server.machine;
  const file = directory.names().find((name) => name.endsWith(ending)) as string;
  return { server, engine, directory, file };
}

function assertOneFinding(server: TestServer, engine: Engine, file: string, foundBy: string): void {
  const lines = server.world.logLines().filter(({ event }) => event === 'damage-found');
  const logged = lines.map(({ fields }) => [fields.file, fields.foundBy]);
  deepEqual(logged, [[file, foundBy]]);
  const { damageFound, isDamaged } = engine.condition();
  deepEqual({ damageFound, isDamaged }, { damageFound: 1, isDamaged: true });
  equal(engine.stats().scrub.damageFound, 1);
}

for (const ending of ['.kvtable', '.kvvalues']) {
  test(`a start reports a missing ${ending} file`, async () => {
    const { server, file } = await start(ending);
    await server.remove(file);
    assertOneFinding(server, await server.restart(OPTIONS), file, 'open');
  });

  test(`reads report a damaged ${ending} file once, also after a shortage`, async () => {
    const { server, engine, directory, file } = await start(ending);
    // This read opens the files, which the shortage would prevent.
    await server.settle(scanAll(engine));
    directory.flipBit(file, 10);
    directory.setFault('no-descriptors');
    await rejects(server.settle(scanAll(engine)), { code: 'CORRUPTION' });
    await server.world.runFor(3_000);
    directory.setFault(undefined);
    await server.world.runFor(3_000);
    assertOneFinding(server, engine, file, 'read');
    await rejects(server.settle(scanAll(engine)), { code: 'CORRUPTION' });
    await server.world.runFor(3_000);
    assertOneFinding(server, engine, file, 'read');
  });
}

test('a scan of a snapshot reports the damaged value that it skips', async () => {
  const { server, engine, directory, file } = await start('.kvvalues');
  directory.flipBit(file, 10);
  const limits = { entriesMax: 100, bytesMax: 1e6, skipsCorrupt: true };
  const { entries } = await server.settle(
    Promise.resolve(engine.snapshot().scan(EVERYTHING, limits)),
  );
  equal(entries.length, 9);
  await server.world.runFor(1_000);
  assertOneFinding(server, engine, file, 'read');
});

test('a compaction reports a damaged table, and so does the next start', async () => {
  const { server, engine, directory, file } = await start('.kvtable');
  directory.flipBit(file, 10);
  for (let round = 1; round < 8; round++) await writeTable(server, engine, round);
  assertOneFinding(server, engine, file, 'compaction');
  equal((await server.restart(OPTIONS)).condition().damageFound, 1);
});

test('damage is reported although the disk has no room to record it', async () => {
  const { server, engine, directory, file } = await start('.kvtable');
  directory.flipBit(file, 10);
  directory.setCapacity(directory.usedBytes());
  await rejects(server.settle(scanAll(engine)), { code: 'CORRUPTION' });
  await server.world.runFor(5_000);
  equal(engine.condition().damageFound, 1);
  directory.setCapacity(undefined);
  await server.world.runFor(5_000);
  assertOneFinding(server, engine, file, 'read');
});
