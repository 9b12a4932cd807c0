// Scans by prefix and long scans: their results under writes and faults, and what they read.

import { deepEqual, equal, notDeepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimRandom } from '../../../sim/world/sim-random.ts';
import { seedsFrom } from '../../../test/support/inputs/test-repeats.ts';
import { DiskCounts } from '../../../test/support/storage/counting-disk.ts';
import { DirectTables } from '../../../test/support/storage/direct-tables.ts';
import {
  EVERYTHING,
  OWNER,
  put,
  removal,
  TestServer,
} from '../../../test/support/storage/test-engine.ts';
import { hasCode } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import type { Engine, Entry, Reader, ScanLimits, ScanPortion, ScanRange } from './engine.ts';
import type { Change } from './engine-key.ts';
import { openEngine } from './open-engine.ts';
import { tableKeyOf, tableName } from './table-entry.ts';

const SLOTS = 400;

function keyOf(index: number): string {
  return `key:${String(index).padStart(5, '0')}`;
}

function slotOf(index: number): number {
  return (index * 7_919) % SLOTS;
}

function limitsFor(prefix: string, entriesMax = 1_000): ScanLimits {
  return { entriesMax, bytesMax: 1e9, prefix: Buffer.from(prefix), copiesLazily: true };
}

async function* listPortions(reader: Reader, limits: ScanLimits) {
  for (let range: ScanRange | undefined = EVERYTHING; range !== undefined;) {
    const portion: ScanPortion = await reader.scan(range, limits);
    notDeepEqual(portion.next, range);
    yield portion.entries;
    range = portion.next;
  }
}

/** An engine with 4 runs and 8,000 values of 1 KB, whose reads are counted. */
async function openFilled() {
  const server = new TestServer();
  await server.settle((await server.restart()).close());
  server.machine.crash();
  const host = server.machine.boot();
  const tables = new DirectTables(host.disk);
  for (let run = 0; run < 4; run++) {
    const puts = Array.from({ length: 2_000 }, (_, at) => {
      return put(keyOf(2_000 * run + at), 'v'.repeat(1_000), slotOf(at));
    });
    puts.sort((one, other) => tableKeyOf(one).compare(tableKeyOf(other)));
    await server.settle(tables.add(20 - 4 * run, puts, puts.length));
  }
  await server.settle(tables.finish());
  const counts = new DiskCounts();
  const options = { blockCacheBytes: 64 * 1024 };
  const engine = await server.settle(
    openEngine({ ...host, disk: counts.wrap(host.disk) }, OWNER, options),
  );
  const measure = async (reader: Reader, limits: ScanLimits) => {
    const before = counts.bytesRead;
    const portions = await server.settle(Array.fromAsync(listPortions(reader, limits)));
    return { keys: portions.flat().length, bytesRead: counts.bytesRead - before };
  };
  return { server, engine, measure };
}

test('a scan in small portions reads each block once', async () => {
  const { engine, measure } = await openFilled();
  const { tableBytes } = engine.stats();
  for (const [reader, isSinglePass] of [
    [engine, false],
    [engine.snapshot(), true],
  ] as const) {
    const { keys, bytesRead } = await measure(reader, { ...limitsFor('', 10), isSinglePass });
    equal(keys, 8_000);
    ok(bytesRead <= 1.01 * tableBytes, `${bytesRead} of ${tableBytes} bytes`);
  }
});

test('a scan by prefix reads about a block for each key and for each table', async () => {
  const { engine, measure } = await openFilled();
  for (const [prefix, expected] of [
    ['other', 0],
    ['key:0123', 10],
    ['key:045', 100],
  ] as const) {
    const { keys, bytesRead } = await measure(engine, limitsFor(prefix));
    equal(keys, expected);
    ok(bytesRead <= (1.3 * keys + 4 * 3) * 4_200, `${bytesRead} bytes for ${keys} keys`);
  }
});

test('a scan by prefix survives the damage of a prefix index, after one failure', async () => {
  const { server, engine, measure } = await openFilled();
  const table = server.bytesOf(tableName(1));
  const filtersOffset = table.readUIntBE(table.length - 34, 6);
  server.machine.directory.flipBit(tableName(1), filtersOffset - 10, 0);
  const limits = limitsFor('key:0123');
  ok(hasCode(await measure(engine, limits).catch((error) => error), 'CORRUPTION'));
  await server.world.runFor(1_000);
  equal((await measure(engine, limits)).keys, 10);
});

test('a portion ends after a bounded search, even if no key has the prefix', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  engine.write(Array.from({ length: 80_000 }, (_, at) => put(keyOf(at), '', at % 16_384)));
  const portions = await server.settle(Array.fromAsync(listPortions(engine, limitsFor('other'))));
  deepEqual(portions, [[], [], []]);
});

/** Random writes and drops, with scans by prefix whose portions lie between them. */
class Run {
  readonly #server: TestServer;
  readonly #random: SimRandom;
  readonly #engine: Engine;
  readonly #model = new Map<number, string>();
  failures = 0;

  constructor(server: TestServer, engine: Engine, seed: number) {
    this.#server = server;
    this.#engine = engine;
    this.#random = new SimRandom(`scans ${seed}`);
  }

  async change(count: number): Promise<void> {
    const random = this.#random;
    const changes = Array.from({ length: count }, (): Change => {
      const index = random.between(0, 2_999);
      if (random.chance(0.3)) {
        this.#model.delete(index);
        return removal(keyOf(index), slotOf(index));
      }
      const value = `${random.u32()} `.repeat(random.between(1, 40));
      this.#model.set(index, value);
      return put(keyOf(index), value, slotOf(index));
    });
    await this.#server.settle(this.#engine.write(changes).durable);
    if (random.chance(0.03)) this.#drop(random.between(0, SLOTS) as Slot);
    await this.#server.world.runFor(random.pick([0, 0, 30]));
  }

  #drop(fromSlot: Slot): void {
    const toSlot = (fromSlot + 30) as Slot;
    this.#engine.drop({ ...EVERYTHING, fromSlot, toSlot });
    for (const index of this.#model.keys()) {
      if (slotOf(index) < fromSlot || slotOf(index) > toSlot) continue;
      this.#model.delete(index);
    }
  }

  /** Each portion must have exactly the model's keys between its start and its end. */
  async scan(): Promise<void> {
    const random = this.#random;
    const prefix = keyOf(random.between(0, 3_200)).slice(0, random.pick([0, 4, 6, 7, 7, 8, 9]));
    const limits = limitsFor(prefix, random.pick(prefix.length < 7 ? [90, 400] : [1, 4, 30]));
    for (let range: ScanRange | undefined = EVERYTHING; range !== undefined;) {
      const { entries, next }: ScanPortion = await this.#readPortion(range, limits);
      const end = next === undefined ? '~' : nameStart(next);
      const start = nameStart(range);
      const expected = [...this.#model]
        .filter(([index]) => keyOf(index).startsWith(prefix))
        .map(([index, value]) => [name(slotOf(index), keyOf(index)), value] as const)
        .filter(([each]) => each > start && each <= end)
        .sort(([one], [other]) => (one < other ? -1 : 1));
      deepEqual(entries.map(describe), expected);
      range = next;
      if (random.chance(0.2)) await this.change(random.pick([1, 1, 30]));
    }
  }

  async #readPortion(range: ScanRange, limits: ScanLimits): Promise<ScanPortion> {
    const { directory } = this.#server.machine;
    const read = async () => await this.#engine.scan(range, limits);
    if (this.#random.chance(0.1)) directory.failNextRead();
    try {
      return await this.#server.settle(read());
    } catch (error) {
      ok(hasCode(error, 'IO_ERROR') || hasCode(error, 'CORRUPTION'), String(error));
      this.failures += 1;
      return await this.#server.settle(read());
    } finally {
      directory.clearFaults();
    }
  }
}

function name(slot: number, key: string): string {
  return `${String(slot).padStart(5, '0')} ${key}`;
}

function nameStart({ fromSlot, after }: ScanRange): string {
  return name(fromSlot, after?.toString() ?? '');
}

function describe({ slot, key, value }: Entry): [string, string] {
  return [name(slot, key.toString()), value.toString()];
}

for (const seed of seedsFrom(1, 1)) {
  test(`scans agree with a model across flushes, drops and faults, seed ${seed}`, async () => {
    const server = new TestServer(seed);
    const engine = await server.restart({
      memtableBytesMax: 48 * 1024,
      tableBytesTarget: 64 * 1024,
      blockCacheBytes: 20 * 1024,
    });
    const run = new Run(server, engine, seed);
    for (let round = 0; round < 60; round++) {
      for (let batch = 0; batch < 4; batch++) await run.change(30);
      await run.scan();
    }
    const { compactions, flushes } = engine.stats();
    ok(
      flushes > 20 && compactions > 3 && run.failures > 2,
      `${[flushes, compactions, run.failures]}`,
    );
  });
}
