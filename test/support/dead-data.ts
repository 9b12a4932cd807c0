// Fills real nodes with data that expires or is deleted, and waits for their data directories to
// shrink.

import { equal } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { LONG_TIMEOUT } from './clients/load.ts';
import type { RunningCluster, RunningNode } from './cluster-fixture.ts';
import { until } from './until.ts';

export interface DeadData {
  readonly totalBytes: number;
  readonly valueBytes: number;
  /** Time to live of the keys. If omitted, the keys are deleted instead. */
  readonly ttlSeconds?: number;
}

const BYTES_IN_FLIGHT = 1_000_000;
const REQUESTS_IN_FLIGHT_MAX = 200;

/** Writes incompressible values through the first node, and deletes them unless they expire. */
export async function writeDeadData(cluster: RunningCluster, data: DeadData): Promise<void> {
  const { totalBytes, valueBytes, ttlSeconds } = data;
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  const count = Math.ceil(totalBytes / valueBytes);
  const window = Math.min(REQUESTS_IN_FLIGHT_MAX, Math.ceil(BYTES_IN_FLIGHT / valueBytes));
  const forEachKey = async (act: (key: string) => Promise<void>) => {
    for (let from = 0; from < count; from += window) {
      const length = Math.min(window, count - from);
      await Promise.all(Array.from({ length }, (_, index) => act(`dead:${from + index}`)));
    }
  };
  const expiry = ttlSeconds === undefined ? [] : ['EX', ttlSeconds];
  try {
    await forEachKey(async (key) => {
      equal(await redis.send('SET', key, randomBytes(valueBytes), ...expiry), 'OK');
    });
    if (ttlSeconds !== undefined) return;
    await forEachKey(async (key) => equal(await redis.send('DEL', key), 1));
  } finally {
    redis.close();
  }
}

/** Waits until each node's data directory is at most `bytesMax` in size. Rejects after `msMax`. */
export async function untilShrunk(
  nodes: readonly RunningNode[],
  { bytesMax, msMax }: { readonly bytesMax: number; readonly msMax: number },
): Promise<void> {
  const isShrunk = () => nodes.every(({ directory }) => sizeOf(directory) <= bytesMax);
  await until(`each directory has at most ${bytesMax} bytes`, isShrunk, { everyMs: 200, msMax });
}

function sizeOf(directory: string): number {
  return readdirSync(directory).reduce((sum, name) => {
    return sum + (statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0);
  }, 0);
}
