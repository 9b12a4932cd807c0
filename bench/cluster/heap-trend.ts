// Follows the JavaScript heaps of a cluster under load. A forced collection would distort the
// latencies, so the lowest sample of each minute stands for the heap. It includes old garbage.

import { setTimeout as sleep } from 'node:timers/promises';
import type { RespValue } from '../../src/tools/client/reply-parser.ts';
import type { RunningNode } from '../../test/support/cluster-fixture.ts';

const SAMPLE_MS = 1_000;
const MINUTE_MS = 60_000;

/** Returns for each minute the bytes of the node with the largest heap. */
export async function watchHeaps(
  nodes: readonly RunningNode[],
  seconds: number,
): Promise<number[]> {
  const trends = await Promise.all(nodes.map((node) => watchHeap(node, seconds)));
  const [first = []] = trends;
  return first.map((_, minute) => Math.max(...trends.map((trend) => trend[minute] ?? 0)));
}

async function watchHeap(node: RunningNode, seconds: number): Promise<number[]> {
  const lowest: number[] = [];
  const connection = await node.connect();
  const startMs = performance.now();
  try {
    for (let atMs = 0; atMs < 1_000 * seconds; atMs = performance.now() - startMs) {
      const minute = Math.floor(atMs / MINUTE_MS);
      const bytes = readHeapBytes(await connection.send('MEMORY', 'STATS'));
      lowest[minute] = Math.min(bytes, lowest[minute] ?? bytes);
      await sleep(SAMPLE_MS);
    }
  } finally {
    await connection.close();
  }
  return lowest;
}

/** Both `allocator` fields include the buffers, and `overhead.total` is the heap's capacity. */
function readHeapBytes(stats: RespValue): number {
  const words = Array.isArray(stats) ? stats.map(String) : [];
  const field = (name: string) => Number(words[words.indexOf(name) + 1]);
  const bufferBytes = field('allocator.active') - field('overhead.total');
  return field('allocator.allocated') - bufferBytes;
}
