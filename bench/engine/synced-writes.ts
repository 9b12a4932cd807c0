// Concurrent writers that each wait until their write is on the disk, alternating with a baseline:
// repeated appends of one entry per writer, each with an fdatasync. An engine with perfect group
// commit acknowledges `writers` writes in the time of one such append.

import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import type { Store } from '../rivals/rival.ts';
import { report } from './meter.ts';
import type { Trial } from './trial-context.ts';
import { MEMTABLE_BYTES } from './unsynced-phases.ts';
import { ENTRY_BYTES, type Workload } from './workload.ts';

const WRITERS = [1, 64, 512] as const;
/** Several short rounds, because the speed of disks changes from second to second. */
const ROUNDS = 4;
const ROUND_MS = 500;
const CACHE_BYTES = 64 * 1024 * 1024;

export async function measureSyncedWrites({
  rival,
  workload,
  meter,
  directory,
}: Trial): Promise<void> {
  const budget = { cacheBytes: CACHE_BYTES, memtableBytes: MEMTABLE_BYTES };
  const raw = await open(join(directory, 'raw'), 'w');
  const store = await rival.open(join(directory, 'store'), { ...budget, isSynced: true });
  meter.begin('fdatasync');
  // The first round also flushes dirty pages of earlier phases, so it is not counted.
  await syncsPerSecond(raw, 1);
  for (const writers of WRITERS) {
    const phase = `synced, ${writers}`;
    meter.begin(phase);
    let engineRate = 0;
    let diskRate = 0;
    for (let round = 0; round < ROUNDS; round++) {
      diskRate += (await syncsPerSecond(raw, writers)) / ROUNDS;
      engineRate += (await writesPerSecond(store, workload, writers)) / ROUNDS;
    }
    report({ phase, perSecond: engineRate, stall: meter.stall });
    report({ phase: `fdatasync of ${writers}`, perSecond: diskRate });
  }
  await store.close();
  await raw.close();
}

/** Each writer waits for its write before it starts the next write. */
async function writesPerSecond(store: Store, workload: Workload, writers: number): Promise<number> {
  const startMs = performance.now();
  let count = 0;
  const write = async () => {
    while (performance.now() - startMs < ROUND_MS) {
      await store.put(workload.randomKey(), workload.value());
      count += 1;
    }
  };
  await Promise.all(Array.from({ length: writers }, write));
  return (count * 1000) / (performance.now() - startMs);
}

async function syncsPerSecond(file: FileHandle, entries: number): Promise<number> {
  const bytes = Buffer.alloc(entries * ENTRY_BYTES);
  const startMs = performance.now();
  let count = 0;
  for (; performance.now() - startMs < ROUND_MS; count++) {
    await file.write(bytes);
    await file.datasync();
  }
  return (count * 1000) / (performance.now() - startMs);
}
