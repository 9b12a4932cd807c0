// Writes and reads that do not wait for the disk, in the order of db_bench: fill in random order,
// overwrite, scan, read, read while writing. All engines have the same memory budgets, where they
// have such settings. All of them also use the page cache.

import type { Store } from '../rivals/rival.ts';
import { type InFlightOptions, inFlight } from './in-flight.ts';
import { allocatedBytes, type Meter, report, residentBytes, untilQuiet } from './meter.ts';
import type { Trial } from './trial-context.ts';
import type { Phase } from './trial-options.ts';
import { ENTRY_BYTES } from './workload.ts';

const MIB = 1024 * 1024;
/** Memtable size for the write phases: the default of RocksDB and Kvorum. */
export const MEMTABLE_BYTES = 64 * MIB;
/** Memtable size for phases with a small cache, so that memtables do not serve the reads. */
const SMALL_MEMTABLE_BYTES = MIB;
const READS_IN_FLIGHT = 32;
const READS_MAX = 1_000_000;
const BATCH = 100;
const READS_PER_WRITE = 9;

export function measureUnsynced(trial: Trial): Promise<void> {
  return new UnsyncedPhases(trial).run();
}

class UnsyncedPhases {
  readonly #trial: Trial;
  readonly #meter: Meter;

  constructor(trial: Trial) {
    this.#trial = trial;
    this.#meter = trial.meter;
  }

  async run(): Promise<void> {
    const { keys, phases } = this.#trial.options;
    const isRequested = (...any: Phase[]) => any.some((phase) => phases.includes(phase));
    const largeBudget = { cacheBytes: keys * ENTRY_BYTES * 4, memtableBytes: MEMTABLE_BYTES };
    let store = await this.#fill(largeBudget);
    if (isRequested('overwrite')) await this.#overwrite(store);
    if (isRequested('batches')) await this.#overwriteInBatches(store);
    // Wait until the engine is idle, so that the next phase does not pay for the compactions of
    // this phase.
    await untilQuiet();
    await store.close();
    if (isRequested('scan', 'reads', 'mixed')) {
      store = await this.#open(largeBudget);
      await untilQuiet();
      if (isRequested('scan')) await this.#scan('scan cold', store);
      if (isRequested('scan')) await this.#scan('scan', store);
      if (isRequested('reads')) await this.#readCached(store);
      if (isRequested('mixed')) await this.#readWhileWriting(store);
      await store.close();
    }
    if (isRequested('small-cache')) await this.#readWithSmallCache();
  }

  #open(budget: { readonly cacheBytes: number; readonly memtableBytes: number }): Promise<Store> {
    const { rival, directory } = this.#trial;
    return rival.open(directory, { ...budget, isSynced: false });
  }

  async #fill(budget: { readonly cacheBytes: number; readonly memtableBytes: number }) {
    const { workload, options, directory } = this.#trial;
    const { keys } = options;
    const order = workload.shuffled();
    const before = residentBytes();
    const store = await this.#open(budget);
    const { writtenBytes = 0 } = await this.#writes('fillrandom', store, { count: keys }, (n) =>
      store.put(workload.key(order[n] as number), workload.value()),
    );
    const settled = await this.#meter.measure('compaction after the fill', async () => {
      await untilQuiet();
      return 0;
    });
    const written = writtenBytes + (settled.writtenBytes ?? 0);
    const extra = {
      writeAmplification: written / (keys * ENTRY_BYTES),
      spaceAmplification: (await allocatedBytes(directory)) / (keys * ENTRY_BYTES),
      residentBytes: residentBytes() - before,
      ...store.memory?.(),
    };
    report({ phase: 'filled', perSecond: 0, extra });
    return store;
  }

  async #overwrite(store: Store): Promise<void> {
    const { workload, options } = this.#trial;
    await this.#writes('overwrite', store, { count: options.keys, isBounded: true }, () =>
      store.put(workload.randomKey(), workload.value()),
    );
  }

  async #overwriteInBatches(store: Store): Promise<void> {
    const { workload, options } = this.#trial;
    await this.#writes('overwrite ×100', store, { count: options.keys, isBounded: true }, (n) =>
      n % BATCH === 0
        ? store.putMany(Array.from({ length: BATCH }, () => workload.randomPut()))
        : undefined,
    );
  }

  async #writes(
    phase: string,
    store: Store,
    { count, isBounded = false }: { readonly count: number; readonly isBounded?: boolean },
    write: (n: number) => Promise<unknown> | undefined,
  ) {
    const { rival } = this.#trial;
    return this.#meter.measure(phase, async () => {
      const flight = this.#flight(count, rival.writesInFlight, isBounded);
      const done = await inFlight(flight, write);
      await store.flush();
      return done;
    });
  }

  /** Measures reads when all data fits into the cache and has been read before. */
  async #readCached(store: Store): Promise<void> {
    await this.#reads('warming up', store);
    await this.#reads('readrandom cached', store);
  }

  /** Measures reads when the data is four times as large as the memory of the engine. */
  async #readWithSmallCache(): Promise<void> {
    const { keys } = this.#trial.options;
    const cacheBytes = (keys * ENTRY_BYTES) / 4;
    const small = { cacheBytes, memtableBytes: SMALL_MEMTABLE_BYTES };
    // Data that was recovered from the log must leave the memtables first.
    const before = await this.#open(small);
    await untilQuiet();
    await before.close();
    const store = await this.#open(small);
    await this.#reads('warming up', store);
    await this.#reads('readrandom 4× cache', store);
    await store.close();
  }

  async #reads(phase: string, store: Store): Promise<void> {
    const { workload, options, rival } = this.#trial;
    let missing = 0;
    const countMissing = (value: Uint8Array | null | undefined) => {
      if (value === undefined || value === null) missing += 1;
    };
    const count = Math.min(READS_MAX, options.keys);
    await this.#meter.measure(phase, () =>
      inFlight(this.#flight(count, READS_IN_FLIGHT, true), () => {
        const result = store.get(workload.randomKey());
        if (result instanceof Promise) return result.then(countMissing);
        countMissing(result);
        return undefined;
      }),
    );
    if (missing > 0) throw new Error(`${rival.name} has lost ${missing} of ${count} keys`);
  }

  /**
   * Measures reads with one write for every nine reads, on the same thread. Only read latency is
   * recorded.
   */
  async #readWhileWriting(store: Store): Promise<void> {
    const { workload, options } = this.#trial;
    const count = Math.min(READS_MAX, options.keys);
    const latencies = new Float64Array(count);
    const operation = (n: number) => {
      if (n % (READS_PER_WRITE + 1) === 0) return store.put(workload.randomKey(), workload.value());
      const startMs = performance.now();
      const recordLatency = () => {
        latencies[n] = performance.now() - startMs;
      };
      const result = store.get(workload.randomKey());
      if (result instanceof Promise) return result.then(recordLatency);
      recordLatency();
      return undefined;
    };
    await this.#meter.measure(
      'readwhilewriting',
      () => inFlight(this.#flight(count, READS_IN_FLIGHT, true), operation),
      () => ({ p999Us: quantile(latencies, 0.999) * 1000 }),
    );
  }

  async #scan(phase: string, store: Store): Promise<void> {
    const { options, rival } = this.#trial;
    let count = 0;
    await this.#meter.measure(phase, async () => {
      count = await store.scan();
      return count;
    });
    if (count !== options.keys) {
      throw new Error(`${rival.name} scans ${count} of ${options.keys} keys`);
    }
  }

  #flight(count: number, inFlightMax: number, isBounded: boolean): InFlightOptions {
    const { secondsMax } = this.#trial.options;
    const untilMs = isBounded ? performance.now() + secondsMax * 1000 : undefined;
    const onProgress = (done: number) => {
      this.#meter.done = done;
    };
    return { count, inFlightMax, untilMs, onProgress };
  }
}

/** Returns a quantile of the nonzero values. A zero stands for an operation that did not run. */
function quantile(values: Float64Array, share: number): number {
  const sorted = values.filter((value) => value > 0).sort();
  return sorted[Math.floor((sorted.length - 1) * share)] as number;
}
