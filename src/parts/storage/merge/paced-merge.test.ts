import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { SimRandom } from '../../../../sim/world/sim-random.ts';
import { encodeEarlierTable } from '../../../../test/support/storage/earlier-table.ts';
import { drain, drainSource, START } from '../../../../test/support/storage/test-table.ts';
import { TestValues } from '../../../../test/support/storage/test-values.ts';
import { trackOpenFiles } from '../../../../test/support/storage/track-open-files.ts';
import { hasCode } from '../../../base/errors.ts';
import type { JobPace } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import {
  type CompactionDone,
  type CompactionJob,
  runCompaction,
} from '../compaction/compaction-job.ts';
import { keyAt } from '../compaction/key-region.ts';
import { type ExpiryFilter, NEVER, NO_EXPIRY } from '../expiry-filter.ts';
import { JOB_BUFFER_BYTES } from '../files/job-buffers.ts';
import { BYTES_PER_PACE_CHECK } from '../paced-job.ts';
import { decodeSample } from '../sstable/table-sample.ts';
import {
  POINTER,
  REMOVAL,
  type TableEntry,
  type TableInfo,
  tableName,
  VALUE,
} from '../table-entry.ts';
import { writeOutgoingTable } from '../transfer/transfer-job.ts';
import { LargeValueReader } from '../values/large-value-reader.ts';
import { toPointerEntry } from '../values/value-pointer.ts';
import { EntryMerge } from './entry-merge.ts';
import { TableSources } from './table-source.ts';

const UNTHROTTLED: JobPace = { spend: () => Promise.resolve(), isCancelled: false };
const SLOTS = 8;
const HORIZON_MS = 5;
const MARK = 1;

/** The first byte of a value is its expiry, or 0. Values that expire are marked. */
const FILTER: ExpiryFilter = {
  expiryOf: (_, { bytes, from, length }) => (length > 1 && bytes[from]) || NEVER,
  strip: (_, value) => value.subarray(0, 1),
  prefixLengthOf: () => 1,
  marksOf: (_, { bytes, from, length }) => (length > 0 && bytes[from] !== 0 ? MARK : 0),
};

function randomKey(random: SimRandom): Buffer {
  const start = 'k'.repeat(random.pick([0, 0, 0, 5, 70, 300]));
  return Buffer.concat([
    keyAt(random.between(0, SLOTS - 1)),
    Buffer.from(start + random.between(0, 20)),
  ]);
}

function randomEntry(random: SimRandom, key: Buffer, sequence: number): TableEntry {
  if (random.between(0, 9) === 0) return { key, kind: REMOVAL, sequence, value: Buffer.alloc(0) };
  const isHuge = random.between(0, 999) === 0;
  const length = isHuge ? JOB_BUFFER_BYTES : random.pick([0, 1, 20, 20, 100, 1000, 5000]);
  const value = random.pick([true, false])
    ? Buffer.alloc(length, `${sequence}`)
    : random.bytes(length);
  value[0] = random.pick([0, 0, 0, 0, 0, 0, 0, 0, HORIZON_MS, HORIZON_MS + 1]);
  return { key, kind: VALUE, sequence, value };
}

/** Tables on a simulated disk, and the newest entry of each key with its whole value. */
class ModelledTables extends TestValues {
  readonly tables: TableInfo[] = [];
  readonly valueFiles: number[] = [];
  readonly #newest = new Map<string, TableEntry>();
  #number = 0;
  #sequence = 0;

  get newest(): TableEntry[] {
    return [...this.#newest.values()].sort((one, other) => one.key.compare(other.key));
  }

  /** Adds a run that is newer than all others, in one of three forms. */
  async addRun(random: SimRandom, level: number): Promise<void> {
    const keys = Array.from({ length: random.between(1, 300) }, () => randomKey(random));
    const entries = keys
      .sort(Buffer.compare)
      .filter((key, at) => keys[at - 1]?.equals(key) !== true)
      .map((key) => randomEntry(random, key, ++this.#sequence));
    for (const entry of entries) this.#newest.set(entry.key.toString('hex'), entry);
    const form = random.pick(['earlier', 'inline', 'separated'] as const);
    const stored = form === 'separated' ? await this.#separate(entries) : entries;
    const cut = level === 0 ? 0 : random.between(0, stored.length);
    for (const part of [stored.slice(0, cut), stored.slice(cut)].filter(
      ({ length }) => length > 0,
    )) {
      const number = ++this.#number;
      if (form === 'earlier')
        await this.replace(tableName(number), encodeEarlierTable(part, number, 5));
      else await this.write(number, part, { compression: random.pick([true, false]) });
      const table = await this.open(number);
      this.tables.push({ ...table.info, level, droppedUpTo: 0 });
      await table.close();
    }
  }

  /** Returns the entries of tables, with the values of pointers. Checks marks and samples. */
  async readBack(tables: readonly TableInfo[]): Promise<TableEntry[]> {
    const largeValues = new LargeValueReader(this.disk);
    const all: TableEntry[] = [];
    for (const { number } of tables) {
      const table = await this.open(number);
      const entries = await drain(table.cursor(START, undefined));
      const found = [
        ...(await drain(table.cursor(START, undefined, { marks: MARK }))),
        ...(await drain(table.cursor(START, undefined, { marks: MARK, readsCopies: true }))),
      ];
      for (const entry of entries) {
        const isLarge = entry.kind === POINTER;
        const value = isLarge ? await largeValues.read(entry.value) : entry.value;
        all.push(isLarge ? { ...entry, kind: VALUE, value } : entry);
        ok(!value[0] || found.some(({ key }) => key.equals(entry.key)), 'a scan finds the mark');
      }
      for (const point of decodeSample(await table.readSample())) {
        ok(
          entries.some(({ key }) => key.equals(point.key)),
          'the sample has keys of the table',
        );
      }
      await table.close();
    }
    await largeValues.close();
    return all;
  }

  async #separate(entries: readonly TableEntry[]): Promise<TableEntry[]> {
    const large = entries.filter(({ value }) => value.length >= 1000);
    this.valueFiles.push(++this.#number);
    const pointers = await this.writeValues(
      this.#number,
      large.map(({ value }) => value),
    );
    return entries.map((entry) => {
      const pointer = pointers[large.indexOf(entry)];
      const metadata = { expiresAt: entry.value[0] || NEVER, prefix: entry.value.subarray(0, 1) };
      return pointer === undefined ? entry : toPointerEntry(entry, pointer, metadata);
    });
  }
}

function jobOf(inputs: readonly TableInfo[]): CompactionJob {
  return {
    inputs,
    masks: [],
    outputs: [{ from: keyAt(0), level: 20, isBottom: false }],
    tableBytesMax: 1e9,
    numbersFrom: 100,
    numbersCount: 10,
    moves: {
      from: [],
      numbersFrom: 200,
      numbersCount: 10,
      fileBytesMax: 1e5,
      largeValueBytes: 1000,
    },
    horizonMs: 0,
    compressedFromLevel: 20,
    verifies: 'all',
    drops: [],
    droppedUpTo: 0,
  };
}

async function fillRandomly(random: SimRandom): Promise<ModelledTables> {
  const model = new ModelledTables();
  const levels = [20, 19, 18, 0, 0, 0, 0].slice(0, random.between(1, 7));
  for (const level of levels) await model.run(() => model.addRun(random, level));
  return model;
}

test('a compaction of random tables agrees with a model', async () => {
  for (let seed = 0; seed < 12; seed++) {
    const random = new SimRandom(seed);
    const model = await fillRandomly(random);
    const masks = model.tables.slice(-1).filter(({ level }) => level === 0);
    const slot = random.between(0, SLOTS - 1) as Slot;
    const sequence = random.between(0, 600) + 0.5;
    const firstBottomSlot = random.between(1, SLOTS);
    const base = jobOf(model.tables.filter((table) => !masks.includes(table)));
    const job: CompactionJob = {
      ...base,
      masks,
      drops: [{ keyspace: 0 as KeyspaceNumber, fromSlot: slot, toSlot: slot, sequence }],
      outputs: [
        { from: keyAt(0), level: 19, isBottom: false },
        { from: keyAt(firstBottomSlot), level: 20, isBottom: true },
      ],
      tableBytesMax: 100_000,
      moves: { ...base.moves, from: model.valueFiles.slice(0, 1) },
      horizonMs: HORIZON_MS,
    };
    const expected = model.newest
      .filter((entry) => entry.sequence < (masks[0]?.sequenceMin ?? NEVER))
      .filter((entry) => entry.key[2] !== slot || entry.sequence > sequence)
      .filter((entry) => entry.kind !== REMOVAL || entry.key[2]! < firstBottomSlot)
      .map((entry) =>
        entry.value[0] === HORIZON_MS ? { ...entry, value: Buffer.of(HORIZON_MS) } : entry,
      );
    await model.run(async () => {
      const done = (await runCompaction(model.disk, job, UNTHROTTLED, FILTER)) as CompactionDone;
      deepEqual(await model.readBack(done.tables), expected, `seed ${seed}`);
      const used = done.tables.flatMap(({ values }) => values.map(({ file }) => file));
      ok(!used.includes(job.moves.from[0] as number), 'the evacuated file is unused');
    });
  }
});

test('a merge within bounds agrees with a model', async () => {
  for (let seed = 0; seed < 4; seed++) {
    const random = new SimRandom(seed);
    const model = await fillRandomly(random);
    for (let round = 0; round < 20; round++) {
      const [from, to] = [randomKey(random), randomKey(random)].sort(Buffer.compare) as [
        Buffer,
        Buffer,
      ];
      const tables = new TableSources(model.disk);
      const merge = new EntryMerge(tables.open(model.tables, { from, to }));
      const merged = await model.run(() =>
        drainSource(merge).finally(() => tables[Symbol.asyncDispose]()),
      );
      const expected = model.newest.filter(
        ({ key }) => key.compare(from) >= 0 && key.compare(to) < 0,
      );
      deepEqual(
        merged.map(({ sequence }) => sequence),
        expected.map(({ sequence }) => sequence),
      );
    }
  }
});

const VALUE_BYTES = 1000;
const RUN_ENTRIES = 1000;

/** Writes four overlapping tables of a megabyte each, whose values do not compress. */
async function writeFourRuns(tests: TestValues): Promise<TableInfo[]> {
  const random = new SimRandom(1);
  const tables: TableInfo[] = [];
  for (let number = 1; number <= 4; number++) {
    const entries = Array.from({ length: RUN_ENTRIES }, (_, slot): TableEntry => {
      const key = Buffer.concat([keyAt(slot), Buffer.from(`key ${number}`)]);
      return { key, kind: VALUE, sequence: number, value: random.bytes(VALUE_BYTES) };
    });
    tables.push({
      ...(await tests.run(() => tests.write(number, entries))),
      level: 0,
      droppedUpTo: 0,
    });
  }
  return tables;
}

test('a merge reads each byte once and in large steps, and yields to its pace', async (t) => {
  const tests = new TestValues();
  const job = {
    ...jobOf(await writeFourRuns(tests)),
    verifies: 'sample',
    numbersFrom: 101,
  } as const;
  const spend = t.mock.fn((_bytes: number) => Promise.resolve());
  const done = await tests.run(() => runCompaction(tests.disk, job, { spend, isCancelled: false }));
  const { bytesRead, bytesWritten } = done as CompactionDone;
  const { directory } = tests.machine;
  ok(directory.bytesReadOf('table') < 1.005 * bytesRead);
  ok(bytesWritten < 1.03 * 4 * RUN_ENTRIES * VALUE_BYTES);
  // Each input has a footer, properties, a directory, and two indexes whose blocks take two reads.
  equal(directory.readsOf('table'), 4 * (3 + 2 * 3) + 2);
  const spent = spend.mock.calls.map((call) => call.arguments[0]);
  ok(Math.max(...spent) < BYTES_PER_PACE_CHECK + 2 * VALUE_BYTES);
  ok(spent.reduce((sum, bytes) => sum + bytes) > 0.95 * bytesRead);
});

test('a read error fails a merge, which leaves no files and can be repeated', async () => {
  const tests = new TestValues();
  const job = jobOf(await writeFourRuns(tests));
  const { directory } = tests.machine;
  const names = directory.names();
  for (const failingStep of [1, 15, 30, 45]) {
    let steps = 0;
    const spend = async () => {
      if (++steps === failingStep) directory.failNextRead();
    };
    const failing = tests.run(() => runCompaction(tests.disk, job, { spend, isCancelled: false }));
    await rejects(failing, (error) => hasCode(error, 'IO_ERROR'));
    deepEqual(directory.names(), names);
  }
  const done = await tests.run(() => runCompaction(tests.disk, job, UNTHROTTLED, NO_EXPIRY));
  equal((done as CompactionDone).tables[0]?.entries, 4 * RUN_ENTRIES);
});

test('a transfer closes its inputs even if its output cannot be closed', async (t) => {
  const tests = new TestValues();
  const { disk } = tests;
  const inputs = await writeFourRuns(tests);
  const openNames = trackOpenFiles(t, disk);
  const create = disk.create.bind(disk);
  t.mock.method(disk, 'create', async (name: string) => {
    const file = await create(name);
    t.mock.method(file, 'close', () => Promise.reject(new Error('a fault')));
    return file;
  });
  const job = {
    number: 101,
    ownNumber: 101,
    sequence: 9,
    bytesMax: 1,
    inputs,
    bounds: { from: keyAt(0), to: keyAt(RUN_ENTRIES) },
    drops: [],
    expectedEntries: 1,
    largeValueBytes: 2 * VALUE_BYTES,
    horizonMs: 0,
    rules: undefined,
  } as const;
  const rules = { filter: NO_EXPIRY, select: () => true };
  await rejects(
    tests.run(() => writeOutgoingTable(disk, job, UNTHROTTLED, rules)),
    /a fault/,
  );
  deepEqual(openNames, []);
});
