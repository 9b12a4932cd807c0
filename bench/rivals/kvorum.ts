// The storage engine of Kvorum through its interface, on the real host. It syncs all writes in the
// background; unsynced means that the benchmark does not wait for it.

import { hasCode } from '../../src/base/errors.ts';
import { openNodeDisk } from '../../src/base/host/disk/node-disk.ts';
import { nodeClock } from '../../src/base/host/node-clock.ts';
import { nodeJobs } from '../../src/base/host/node-jobs.ts';
import { silentLog } from '../../src/base/host/node-log.ts';
import { nodeRandom } from '../../src/base/host/node-random.ts';
import type { ClusterId, KeyspaceNumber, NodeId, Slot } from '../../src/base/ids.ts';
import { slotOf } from '../../src/dynamo/ring/slot.ts';
import type { Engine, ScanRange, Written } from '../../src/parts/storage/engine.ts';
import type { EngineKey, Put } from '../../src/parts/storage/engine-key.ts';
import { openEngine, STORAGE_JOBS } from '../../src/parts/storage/open-engine.ts';
import { type MemoryFigures, type Rival, type Store, yieldToEventLoop } from './rival.ts';

const KEYSPACE = 0 as KeyspaceNumber;
const OWNER = {
  clusterId: 'be'.repeat(16) as ClusterId,
  nodeId: 'be'.repeat(20) as NodeId,
};
const PAGE = { entriesMax: 1000, bytesMax: 1024 * 1024 };
/**
 * Maximum number of writes that are not on the disk yet. Above this limit the writer waits for the
 * log.
 */
const UNSYNCED_WRITES_MAX = 16_384;
const UNSYNCED_BYTES_MAX = 4 * 1024 * 1024;
/** Pause before a refused write is retried, as a client would. It counts as elapsed time. */
const OVERLOADED_MS = 5;

export function kvorum(): Rival {
  return {
    name: 'kvorum',
    remark: 'it syncs in the background even when no writer waits for it',
    writesInFlight: UNSYNCED_WRITES_MAX,
    canSync: true,
    async open(directory, { cacheBytes, memtableBytes, isSynced }) {
      const jobs = nodeJobs({ directory, modules: STORAGE_JOBS });
      const disk = await openNodeDisk(directory);
      const host = { disk, jobs, clock: nodeClock(), log: silentLog, random: nodeRandom() };
      const budget = { blockCacheBytes: cacheBytes, memtableBytesMax: memtableBytes };
      const engine = await openEngine(host, OWNER, budget);
      const store = isSynced ? syncedStore(engine) : unsyncedStore(engine);
      return { ...store, close: () => engine.close().then(() => jobs.close()) };
    },
  };
}

function unsyncedStore(engine: Engine): Store {
  let last = 0;
  let unsyncedWrites = 0;
  let unsyncedBytes = 0;
  const write = (puts: readonly Put[]) => {
    const written = tryWrite(engine, puts);
    if (written === undefined) return retryWrite(engine, puts).then((retried) => retried.durable);
    last = written.sequence;
    unsyncedWrites += puts.length;
    for (const { value } of puts) unsyncedBytes += value.length;
    if (unsyncedWrites < UNSYNCED_WRITES_MAX && unsyncedBytes < UNSYNCED_BYTES_MAX)
      return undefined;
    unsyncedWrites = 0;
    unsyncedBytes = 0;
    return written.durable;
  };
  return {
    put: (key, value) => write([createPut(key, value)]),
    putMany: (puts) => write(puts.map(({ key, value }) => createPut(key, value))),
    get(key) {
      const stored = engine.get(engineKey(key));
      return stored instanceof Promise ? stored.then((entry) => entry?.value) : stored?.value;
    },
    scan: () => scan(engine),
    flush: () => engine.whenDurable(last),
    close: () => engine.close(),
    memory: () => memoryFigures(engine),
  };
}

function memoryFigures(engine: Engine): MemoryFigures {
  const { memoryBytes, memtableEntries, tableMemoryBytes, entries } = engine.stats();
  const tableEntries = entries - memtableEntries;
  return {
    memtableBytes: memoryBytes,
    memtableEntries,
    tableBytes: tableMemoryBytes,
    tableEntries,
  };
}

function syncedStore(engine: Engine): Store {
  const write = async (puts: readonly Put[]) => {
    const written = tryWrite(engine, puts) ?? (await retryWrite(engine, puts));
    return written.durable;
  };
  return {
    ...unsyncedStore(engine),
    put: (key, value) => write([createPut(key, value)]),
    putMany: (puts) => write(puts.map(({ key, value }) => createPut(key, value))),
  };
}

/**
 * Writes the puts. Returns undefined if the engine rejects writes because flushes have fallen
 * behind.
 */
function tryWrite(engine: Engine, puts: readonly Put[]): Written | undefined {
  try {
    return engine.write(puts);
  } catch (error) {
    if (hasCode(error, 'OVERLOADED')) return undefined;
    throw error;
  }
}

async function retryWrite(engine: Engine, puts: readonly Put[]): Promise<Written> {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, OVERLOADED_MS));
    const written = tryWrite(engine, puts);
    if (written !== undefined) return written;
  }
}

function createPut(key: Buffer, value: Buffer): Put {
  return { kind: 'put', keyspace: KEYSPACE, slot: slotOf(key), key, value, growth: 1 };
}

function engineKey(key: Buffer): EngineKey {
  return { keyspace: KEYSPACE, slot: slotOf(key), key };
}

async function scan(engine: Engine): Promise<number> {
  let count = 0;
  const everything = { keyspace: KEYSPACE, fromSlot: 0 as Slot, toSlot: 16_383 as Slot };
  for (let range: ScanRange | undefined = everything; range !== undefined;) {
    const result = engine.scan(range, PAGE);
    const page = result instanceof Promise ? await result : result;
    count += page.entries.length;
    range = page.next;
    // A page may be returned synchronously, so yield to the event loop between pages.
    await yieldToEventLoop();
  }
  return count;
}
