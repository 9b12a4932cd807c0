// Write and space amplification when half of all writes overwrite: new keys in random order, each
// followed by a write to an existing key.
//
//   write amplification   bytes written to the disk, log and compactions included, per byte put
//   space amplification   bytes on the disk after all compactions, per byte of one entry per key
//   peak space            the highest space amplification while the keys are written

import { inFlight } from './in-flight.ts';
import { allocatedBytes, report, untilQuiet } from './meter.ts';
import type { Trial } from './trial-context.ts';
import { MEMTABLE_BYTES } from './unsynced-phases.ts';
import { ENTRY_BYTES } from './workload.ts';

const CACHE_BYTES = 64 * 1024 * 1024;
const SAMPLE_INTERVAL_MS = 500;

export async function measureAmplification(trial: Trial): Promise<void> {
  const { rival, directory, meter, options } = trial;
  const { keys } = options;
  const budget = { cacheBytes: CACHE_BYTES, memtableBytes: MEMTABLE_BYTES };
  const store = await rival.open(directory, { ...budget, isSynced: false });
  const worst = watchSpace(directory);
  const phase = 'new and overwritten';
  const write = createWriter(trial, store.put);
  const { writtenBytes: duringBytes = 0 } = await meter.measure(phase, async () => {
    const done = await inFlight(flightOptions(trial), write);
    await store.flush();
    return done;
  });
  const { writtenBytes: afterBytes = 0 } = await meter.measure('final compaction', async () => {
    await untilQuiet();
    return 0;
  });
  const worstBytes = worst();
  const quietBytes = await allocatedBytes(directory);
  await store.close();
  const payloadBytes = keys * ENTRY_BYTES;
  const extra = {
    writeAmplification: (duringBytes + afterBytes) / (2 * payloadBytes),
    spaceAmplification: quietBytes / payloadBytes,
    peakSpace: worstBytes / payloadBytes,
  };
  report({ phase: 'amplification', perSecond: 0, extra });
}

function flightOptions({ rival, meter, options }: Trial) {
  const onProgress = (done: number) => {
    meter.done = done;
  };
  return { count: 2 * options.keys, inFlightMax: rival.writesInFlight, onProgress };
}

/** Even-numbered writes use a new key, and odd-numbered writes an existing key. */
function createWriter(
  { workload }: Trial,
  put: (key: Buffer, value: Buffer) => Promise<unknown> | undefined,
): (n: number) => Promise<unknown> | undefined {
  const order = workload.shuffled();
  return (n) => {
    const newest = n >>> 1;
    const index = n % 2 === 0 ? newest : workload.u32() % (newest + 1);
    return put(workload.key(order[index] as number), workload.value());
  };
}

/**
 * Samples the disk usage periodically. The returned function stops the sampling and returns the
 * maximum.
 */
function watchSpace(directory: string): () => number {
  let worstBytes = 0;
  const timer = setInterval(async () => {
    worstBytes = Math.max(worstBytes, await allocatedBytes(directory));
  }, SAMPLE_INTERVAL_MS);
  return () => {
    clearInterval(timer);
    return worstBytes;
  };
}
