// An unreadable disk sector is corruption, just like a wrong checksum. Handling it must not wait
// for the next scrub pass, which comes a week later.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimJobs } from '../../../sim/world/sim-jobs.ts';
import { OWNER, put, TestServer, textAt } from '../../../test/support/storage/test-engine.ts';
import { hasCode } from '../../base/errors.ts';
import { diskError } from '../../base/host/disk/node-disk-file.ts';
import type { Disk, DiskFile } from '../../base/host/host.ts';
import { runJob as compaction } from './compaction/compaction-job.ts';
import type { Engine } from './engine.ts';
import { runJob as flush } from './flush-job.ts';
import { type EngineOptions, openEngine } from './open-engine.ts';
import { runJob as scrub } from './scrub/scrub-job.ts';
import { isCorruption } from './storage-errors.ts';

/** With these options, a memtable holds five of the writes that these tests make. */
const TINY: EngineOptions = { memtableBytesMax: 600, tableBytesTarget: 2_000, sealedMax: 1 };
const VALUE = 'v'.repeat(80);

/**
 * Wraps a disk so that reads fail at the start of the files in `bad`, and anywhere in the files in
 * `lost`.
 */
function withBadSectors(disk: Disk, bad: ReadonlySet<string>, lost: ReadonlySet<string>): Disk {
  const check = (name: string, offset: number) => {
    const cause = Object.assign(new Error('i/o error, read'), { code: 'EIO' });
    if (lost.has(name) || (offset < 16 && bad.has(name))) throw diskError(name, cause);
  };
  const wrapped = (file: DiskFile): DiskFile => ({
    name: file.name,
    size: () => file.size(),
    append: (bytes) => file.append(bytes),
    read: async (offset, length) => {
      check(file.name, offset);
      return file.read(offset, length);
    },
    readNow: (into, offset) => {
      check(file.name, offset);
      return file.readNow(into, offset);
    },
    readBlocking: (into, offset) => file.readBlocking(into, offset),
    readLater(offset, length, listener) {
      this.read(offset, length).then(listener, listener);
    },
    sync: () => file.sync(),
    writeThrough: (bytes, offset) => file.writeThrough(bytes, offset),
    truncate: (length) => file.truncate(length),
    close: () => file.close(),
  });
  return {
    create: async (name) => wrapped(await disk.create(name)),
    open: async (name) => wrapped(await disk.open(name)),
    list: () => disk.list(),
    rename: (from, to) => disk.rename(from, to),
    remove: (name) => disk.remove(name),
    syncDirectory: () => disk.syncDirectory(),
    space: () => disk.space(),
    lock: () => disk.lock(),
  };
}

class Sectors extends TestServer {
  readonly bad = new Set<string>();
  readonly lost = new Set<string>();

  async open(options: EngineOptions): Promise<Engine> {
    const host = this.machine.boot();
    const disk = withBadSectors(host.disk, this.bad, this.lost);
    const jobs = new SimJobs(disk, host.clock, { flush, scrub, compaction });
    return this.settle(openEngine({ ...host, disk, jobs }, OWNER, options));
  }

  /** Returns an engine with a table that has an unreadable sector, and the name of that table. */
  async withBadTable(): Promise<{ engine: Engine; name: string }> {
    const engine = await this.open({ ...TINY, blockCacheBytes: 0 });
    await this.write(engine, 0, 20);
    await this.world.runFor(5_000);
    const [name = ''] = this.namesOf('.kvtable');
    this.bad.add(name);
    return { engine, name };
  }

  async write(engine: Engine, from: number, to: number): Promise<void> {
    for (let n = from; n < to; n++) {
      await this.settle(engine.write([put(`k${n}`, `${n} ${VALUE}`, 100 * n)]).durable);
      await this.world.runFor(100);
    }
  }

  namesOf(ending: string): string[] {
    return this.machine.directory.names().filter((name) => name.endsWith(ending));
  }
}

test('compaction continues without a table that has an unreadable sector', async () => {
  const server = new Sectors();
  const { engine, name } = await server.withBadTable();
  await server.write(engine, 20, 120);
  await server.world.runFor(20_000);
  const { damaged, tablesPerLevel } = engine.stats();
  ok((tablesPerLevel[0] ?? 0) < 4, `${tablesPerLevel[0]} tables of level 0`);
  deepEqual(
    damaged.map(({ file }) => file),
    [name],
  );
});

test('compaction relocates all values of a file except one in an unreadable sector', async () => {
  const server = new Sectors();
  const engine = await server.open({ ...TINY, largeValueBytes: 50 });
  await server.write(engine, 0, 20);
  const [name = ''] = server.namesOf('.kvvalues');
  server.bad.add(name);
  // Every fifth value stays live, including the first value in the file.
  for (let n = 0; n < 60; n += 5) await server.write(engine, (n % 20) + 1, (n % 20) + 5);
  await server.world.runFor(20_000);
  const { backgroundFailures, damaged } = engine.stats();
  equal(backgroundFailures, 0);
  equal(damaged[0]?.file, name);
});

test('a read that hits an unreadable sector triggers a check of the file', async () => {
  const server = new Sectors();
  const { engine, name } = await server.withBadTable();
  const error: unknown = await server.settle(textAt(engine, 'k0', 0)).catch((reason) => reason);
  ok(hasCode(error, 'IO_ERROR'), String(error));
  await server.world.runFor(1_000);
  equal(engine.stats().damaged[0]?.file, name);
});

test('the engine opens although the disk cannot read a table and a value file', async () => {
  const server = new Sectors();
  const options = { ...TINY, largeValueBytes: 100 };
  const engine = await server.open(options);
  await server.write(engine, 0, 20);
  const large = put('large', 'v'.repeat(200), 9_000);
  await server.settle(engine.write([large]).durable);
  await server.write(engine, 20, 40);
  await server.world.runFor(5_000);
  await server.settle(engine.close());
  server.machine.crash();
  const [table = ''] = server.namesOf('.kvtable');
  const [values = ''] = server.namesOf('.kvvalues');
  server.lost.add(table).add(values);
  const again = await server.open(options);
  for (const [key, slot] of [
    ['k0', 0],
    ['large', 9_000],
  ] as const) {
    const read: unknown = await server.settle(
      Promise.resolve(textAt(again, key, slot)).catch((error) => error),
    );
    ok(isCorruption(read), `${key}: ${read}`);
  }
  await server.world.runFor(1_000);
  const damaged = again.stats().damaged.map(({ file }) => file);
  deepEqual(damaged.sort(), [table, values].sort());
});

test('a table is readable again after the disk has failed to open it for a while', async () => {
  const server = new Sectors();
  const engine = await server.open(TINY);
  await server.write(engine, 0, 20);
  await server.world.runFor(5_000);
  await server.settle(engine.close());
  server.machine.crash();
  for (const name of server.namesOf('.kvtable')) server.lost.add(name);
  const again = await server.open(TINY);
  const read = () => server.settle(textAt(again, 'k0', 0).catch((error) => error));
  for (let n = 0; n < 3; n++) ok(hasCode(await read(), 'IO_ERROR'));
  await server.world.runFor(2_000);
  equal(again.condition().diskFault, 'failing');
  ok(again.condition().isDamaged);
  server.lost.clear();
  equal(await read(), `0 ${VALUE}`);
});
