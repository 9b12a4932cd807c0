// Values of 64 KiB: written in random order, overwritten twice at random, and read at random.
// Compaction and the garbage of overwritten values cost most at this size. Where the engine
// supports it, every write is synced before its promise resolves, because one second of such
// writes would not fit in memory.
//
//   write amplification   bytes written to the disk from the first overwrite until all compactions
//                         are done, log included, per byte put
//   space amplification   bytes on the disk after all compactions, per byte of one value per key

import type { Store } from '../rivals/rival.ts';
import { type InFlightOptions, inFlight } from './in-flight.ts';
import { allocatedBytes, report, untilQuiet } from './meter.ts';
import type { Trial } from './trial-context.ts';
import { MEMTABLE_BYTES } from './unsynced-phases.ts';
import { LARGE_VALUE_BYTES, Workload } from './workload.ts';

/**
 * Number of keys. Their 1.3 GB are several times the size of the caches and are compacted within a
 * minute.
 */
export const LARGE_KEYS = 20_000;
const OVERWRITES = 2;
const CACHE_BYTES = 128 * 1024 * 1024;
/** Number of operations in flight, which amounts to 2 MiB. */
export const LARGE_IN_FLIGHT = 32;

export async function measureLargeValues(trial: Trial): Promise<void> {
  const { directory, meter, options, rival } = trial;
  const workload = new Workload(LARGE_KEYS, options.seed);
  const budget = { cacheBytes: CACHE_BYTES, memtableBytes: MEMTABLE_BYTES };
  const store = await rival.open(directory, { ...budget, isSynced: rival.canSync });
  const order = workload.shuffled();
  await writes('large, fill', LARGE_KEYS, (n) => workload.key(order[n] as number));
  const count = OVERWRITES * LARGE_KEYS;
  const during = await writes('large, overwrite', count, () => workload.randomKey());
  const after = await meter.measure('large, final compaction', async () => {
    await untilQuiet();
    return 0;
  });
  const writtenBytes = (during.writtenBytes ?? 0) + (after.writtenBytes ?? 0);
  const extra = {
    writeAmplification: writtenBytes / (count * LARGE_VALUE_BYTES),
    spaceAmplification: (await allocatedBytes(directory)) / (LARGE_KEYS * LARGE_VALUE_BYTES),
  };
  report({ phase: 'large values', perSecond: 0, extra });
  await meter.measure('large, readrandom', () => reads(store));
  await store.close();

  function writes(phase: string, operations: number, keyOf: (n: number) => Buffer) {
    return meter.measure(phase, async () => {
      const done = await inFlight(flight(operations), (n) =>
        store.put(keyOf(n), workload.largeValue()),
      );
      await store.flush();
      return done;
    });
  }

  function reads({ get }: Store): Promise<number> {
    return inFlight(flight(LARGE_KEYS), () => {
      const result = get(workload.randomKey());
      return result instanceof Promise ? result.then(verify) : verify(result);
    });
  }

  function verify(value: Uint8Array | null | undefined): undefined {
    if (value?.length !== LARGE_VALUE_BYTES)
      throw new Error(`${rival.name} has lost a large value`);
  }

  function flight(operations: number): InFlightOptions {
    const onProgress = (done: number) => {
      meter.done = done;
    };
    return { count: operations, inFlightMax: LARGE_IN_FLIGHT, onProgress };
  }
}
