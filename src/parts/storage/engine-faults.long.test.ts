import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { SimDirectory } from '../../../sim/world/sim-directory.ts';
import { SimJobs } from '../../../sim/world/sim-jobs.ts';
import { SimRandom } from '../../../sim/world/sim-random.ts';
import { isThorough } from '../../../test/support/inputs/test-repeats.ts';
import {
  at,
  EVERYTHING,
  OWNER,
  put,
  TestServer as Server,
  scanAll,
  type TestServer,
} from '../../../test/support/storage/test-engine.ts';
import { type ErrorCode, hasCode, KvorumError } from '../../base/errors.ts';
import { diskError } from '../../base/host/disk/node-disk-file.ts';
import { type Disk, type DiskFile, type Host, sleep } from '../../base/host/host.ts';
import type { Slot } from '../../base/ids.ts';
import { runJob as compaction } from './compaction/compaction-job.ts';
import type { Engine, SlotRange } from './engine.ts';
import type { Change, EngineKey, Growth } from './engine-key.ts';
import { runJob as flush } from './flush-job.ts';
import { type EngineOptions, openEngine } from './open-engine.ts';
import { runJob as scrub } from './scrub/scrub-job.ts';

/**
 * A memtable holds six writes, so a run of 60 writes flushes ten times and compacts a few times.
 */
const TINY: EngineOptions = {
  memtableBytesMax: 500,
  segmentBytesMax: 400,
  scrubPeriodMs: 25,
  batchBytesTarget: 200,
  blockCacheBytes: 2_000,
  tableBytesTarget: 600,
  verifies: 'all',
};

/**
 * One write. Most writes put or remove one of a few keys in three slots; a few drop two of the
 * slots.
 */
type Operation = Change | SlotRange;

/** The writes of one run. */
interface Script {
  readonly options: EngineOptions;
  readonly writes: number;
  /** Number of initial writes whose keys are read back individually at the end. */
  readonly keys: number;
  /** Returns the key of write n. */
  keyOf(n: number): EngineKey;
  /** Returns the value of write n, or undefined for a removal. */
  textOf(n: number): string | undefined;
}

const SMALL_VALUES: Script = {
  options: TINY,
  writes: 60,
  keys: 9,
  keyOf: (n) => at(`key ${n % 9}`, (n % 9) % 3),
  textOf: (n) => (n % 4 === 3 ? undefined : `${n} `.repeat(12)),
};

/** Three keys are overwritten repeatedly. Every fourth value stays live, surrounded by garbage. */
const LARGE_VALUES: Script = {
  options: { ...TINY, memtableBytesMax: 2_000, largeValueBytes: 100 },
  writes: 36,
  keys: 8,
  keyOf: (n) => (n % 4 === 0 ? at(`stays ${n}`, 0) : at(`key ${n % 4}`, (n % 4) - 1)),
  textOf(n) {
    const bytes = n % 5 === 0 ? 20 : 200;
    return n === 21 ? undefined : new SimRandom(n).bytes(bytes).toString('hex');
  },
};

function operationFor(
  { keyOf, textOf }: Script,
  n: number,
  before: readonly Operation[],
): Operation {
  if (n % 20 === 17) return { ...EVERYTHING, fromSlot: 1 as Slot };
  const at = keyOf(n);
  const text = textOf(n);
  const isThere = stateAfter(before).has(String(at.key));
  const growth = (Number(text !== undefined) - Number(isThere)) as Growth;
  if (text === undefined) return { ...at, kind: 'removal', growth };
  return { ...at, kind: 'put', value: Buffer.from(text), growth };
}

/** The expected state of the engine: maps each key to its slot and value. */
type State = Map<string, { readonly slot: number; readonly value: string }>;

function stateAfter(writes: readonly Operation[]): State {
  let state: State = new Map();
  for (const operation of writes) {
    if ('fromSlot' in operation) {
      state = new Map([...state].filter(([, { slot }]) => slot < operation.fromSlot));
    } else if (operation.kind === 'removal') {
      state.delete(String(operation.key));
    } else {
      state.set(String(operation.key), { slot: operation.slot, value: String(operation.value) });
    }
  }
  return state;
}

/**
 * A client's view of the engine: the accepted writes, and how many of them were confirmed as
 * durable.
 */
class Trace {
  readonly accepted: Operation[] = [];
  confirmed = 0;
  readonly errors = new Set<ErrorCode>();
  readonly #script: Script;
  engine: Engine | undefined;

  constructor(script: Script) {
    this.#script = script;
  }

  async run(host: Host): Promise<void> {
    const { keys, options, writes } = this.#script;
    const engine = await openEngine(host, OWNER, options);
    this.engine = engine;
    for (let n = 1; n <= writes; n++) {
      const written = this.#write(engine, n);
      if (n % 5 === 0) await written;
      if (n % 7 === 0) await this.#read(engine, n);
      if (n === 30) engine.snapshot().release();
    }
    // The compactions of the last writes need this time.
    await sleep(host.clock, 20);
    for (let n = 1; n <= keys; n++) await this.#read(engine, n);
    await engine.close();
  }

  /**
   * Runs the script and records any error, because errors are permitted while faults are injected.
   */
  async runWithFaults(host: Host): Promise<void> {
    await this.run(host).catch((error) => this.#noteError(error));
  }

  async #write(engine: Engine, n: number): Promise<void> {
    const operation = operationFor(this.#script, n, this.accepted);
    try {
      const written = 'fromSlot' in operation ? engine.drop(operation) : engine.write([operation]);
      equal(this.accepted.push(operation), written.sequence);
      await written.durable;
      this.confirmed = Math.max(this.confirmed, written.sequence);
    } catch (error) {
      this.#noteError(error);
    }
  }

  /** A read must return the right value or reject. */
  async #read(engine: Engine, n: number): Promise<void> {
    const at = this.#script.keyOf(n);
    try {
      const expected = stateAfter(this.accepted).get(String(at.key))?.value;
      const found = await engine.get(at);
      equal(found?.value.toString(), expected, String(at.key));
    } catch (error) {
      this.#noteError(error);
    }
  }

  #noteError(error: unknown): void {
    if (!(error instanceof KvorumError)) throw error;
    this.errors.add(error.code);
  }

  /**
   * Restarts the engine and checks that its state matches a prefix of the accepted writes that
   * includes all confirmed writes.
   */
  async checkAfter(server: TestServer, where: string): Promise<void> {
    const { keyOf, keys, options } = this.#script;
    const engine = await server.restart(options);
    const durable = engine.durableSequence();
    ok(durable >= this.confirmed, `${durable} of ${this.confirmed} confirmed writes, ${where}`);
    const expected = stateAfter(this.accepted.slice(0, durable));
    const entries = await server.settle(scanAll(engine));
    const found = entries.map(({ key, slot, value }) => [String(key), { slot, value: `${value}` }]);
    deepEqual(found.sort(), [...expected].sort(), where);
    for (const slot of [0, 1, 2] as Slot[]) {
      const inSlot = entries.filter((entry) => entry.slot === slot);
      equal(engine.countOf(EVERYTHING.keyspace, slot), inSlot.length, where);
    }
    for (let n = 1; n <= keys; n++) {
      const stored = await server.settle(Promise.resolve(engine.get(keyOf(n))));
      equal(stored?.value.toString(), expected.get(String(keyOf(n).key))?.value, where);
    }
    equal(engine.stats().damaged.length, 0, where);
    await server.world.runUntil(() => engine.stats().sealedMemtables === 0);
    await server.settle(engine.write([put('later', 'x')]).durable);
  }
}

test('a run without faults flushes and compacts', async () => {
  const server = new Server();
  const trace = new Trace(SMALL_VALUES);
  await server.settle(trace.run(server.machine.boot()));
  const { flushes, compactions } = (trace.engine as Engine).stats();
  ok(flushes >= 6 && compactions >= 1, `${flushes} flushes, ${compactions} compactions`);
  await trace.checkAfter(server, 'after a clean close');
});

test('a run with large values relocates them', async () => {
  const server = new Server();
  const trace = new Trace(LARGE_VALUES);
  await server.settle(trace.run(server.machine.boot()));
  ok((trace.engine as Engine).stats().valueBytesMoved > 0);
  await trace.checkAfter(server, 'after a clean close');
});

/** The release suite tries every point of failure, and CI every third. */
const STRIDE = isThorough ? 1 : 3;

for (const [values, script, seed, step] of [
  ['small', SMALL_VALUES, 1, STRIDE],
  ['small', SMALL_VALUES, 2, 4 * STRIDE],
  ['small', SMALL_VALUES, 3, 4 * STRIDE],
  ['large', LARGE_VALUES, 4, 2 * STRIDE],
] as const) {
  test(`power cuts at any event lose no ${values} value, seed ${seed}, step ${step}`, async () => {
    let cuts = 0;
    for (let events = 1, isDone = false; !isDone; events += step) {
      const server = new Server(seed);
      const trace = new Trace(script);
      const running = trace.run(server.machine.boot()).then(() => {
        isDone = true;
      });
      await server.world.runUntil(() => isDone || server.world.eventCount() >= events);
      if (isDone) await running;
      await trace.checkAfter(server, `cut after event ${events}`);
      cuts += 1;
    }
    ok(cuts * step > 300, `${cuts} cuts`);
  });
}

const FAULTS = [
  { values: 'small', script: SMALL_VALUES, code: 'IO_ERROR', errno: 'EIO' },
  { values: 'small', script: SMALL_VALUES, code: 'DISK_FULL', errno: 'ENOSPC' },
  { values: 'large', script: LARGE_VALUES, code: 'IO_ERROR', errno: 'EIO' },
] as const;

for (const { values, script, code, errno } of FAULTS) {
  test(`${code} on any one disk operation loses no ${values} values`, async () => {
    const errors = new Set<ErrorCode>();
    let operations = 0;
    for (let k = 1, isPast = false; !isPast; k += STRIDE) {
      const server = new Server(k);
      const host = server.machine.boot();
      const faulty = new FaultyDisk(host.disk, server.machine.directory, k, errno);
      const jobs = new SimJobs(faulty, host.clock, { flush, scrub, compaction });
      const trace = new Trace(script);
      await server.settle(trace.runWithFaults({ ...host, disk: faulty, jobs }));
      for (const each of trace.errors) errors.add(each);
      isPast = faulty.operations < k;
      operations = faulty.operations;
      await trace.checkAfter(server, `operation ${k} failed`);
    }
    ok(operations > 100, `${operations} operations`);
    ok(errors.has(code), [...errors].join(' '));
  });
}

/** A disk on which exactly one operation fails. */
class FaultyDisk implements Disk {
  readonly #disk: Disk;
  readonly #directory: SimDirectory;
  readonly #failing: number;
  readonly #errno: string;
  operations = 0;

  constructor(disk: Disk, directory: SimDirectory, failing: number, errno: string) {
    this.#disk = disk;
    this.#directory = directory;
    this.#failing = failing;
    this.#errno = errno;
  }

  async create(name: string): Promise<DiskFile> {
    this.#count(name);
    return this.#faulty(await this.#disk.create(name));
  }

  async open(name: string): Promise<DiskFile> {
    this.#count(name);
    return this.#faulty(await this.#disk.open(name));
  }

  async list() {
    this.#count('list');
    return this.#disk.list();
  }

  async rename(from: string, to: string) {
    this.#count(from);
    return this.#disk.rename(from, to);
  }

  async remove(name: string) {
    this.#count(name);
    return this.#disk.remove(name);
  }

  async syncDirectory() {
    this.#count('directory');
    return this.#disk.syncDirectory();
  }

  async space() {
    this.#count('space');
    return this.#disk.space();
  }

  lock() {
    return this.#disk.lock();
  }

  #faulty(file: DiskFile): DiskFile {
    return {
      name: file.name,
      size: () => file.size(),
      append: async (bytes) => {
        if (!this.#shouldFail()) return file.append(bytes);
        // After a short write, some of the bytes may be in the file even though the write failed.
        await file.append(bytes.subarray(0, bytes.length >> 1));
        throw this.#fault(file.name);
      },
      read: async (offset, length) => {
        this.#count(file.name);
        return file.read(offset, length);
      },
      readNow: (into, offset) => {
        this.#count(file.name);
        return file.readNow(into, offset);
      },
      readBlocking: (into, offset) => file.readBlocking(into, offset),
      readLater(offset, length, listener) {
        this.read(offset, length).then(listener, listener);
      },
      sync: async () => {
        if (this.#shouldFail()) this.#directory.failNextSync(file.name);
        return file.sync();
      },
      writeThrough: async (bytes, offset) => {
        if (!this.#shouldFail()) return file.writeThrough(bytes, offset);
        await file.writeThrough(bytes.subarray(0, bytes.length >> 1), offset);
        throw this.#fault(file.name);
      },
      truncate: async (length) => {
        this.#count(file.name);
        return file.truncate(length);
      },
      close: () => file.close(),
    };
  }

  #count(name: string): void {
    if (this.#shouldFail()) throw this.#fault(name);
  }

  #shouldFail(): boolean {
    this.operations += 1;
    return this.operations === this.#failing;
  }

  #fault(name: string): KvorumError {
    return diskError(name, Object.assign(new Error('injected'), { code: this.#errno }));
  }
}

test('injected faults map to Kvorum error codes', () => {
  for (const { code, errno } of FAULTS) {
    ok(hasCode(diskError('a', Object.assign(new Error('x'), { code: errno })), code));
  }
});
