// A program for heap-governor.long.test.ts. It allocates buffers as a busy node does, and prints by
// how many MiB its resident memory has grown. The argument `governed` starts the governor.

import { setImmediate } from 'node:timers/promises';
import { governMainHeap, noteTraffic } from '../../../src/base/host/heap-governor.ts';

const CHUNK_BYTES = 64 * 1024;
const CHUNKS = 6_000;
/**
 * Every third chunk is kept alive for this many further chunks, so that it is promoted to the old
 * generation.
 */
const KEPT_CHUNKS = 128;

if (process.argv[2] === 'governed') governMainHeap();
const startKib = process.resourceUsage().maxRSS;
const kept: unknown[] = [];
for (let count = 0; count < CHUNKS; count++) {
  noteTraffic(CHUNK_BYTES);
  const chunk = Buffer.allocUnsafeSlow(CHUNK_BYTES).fill(count);
  if (count % 3 === 0) kept[count % KEPT_CHUNKS] = chunk;
  if (count % 16 === 0) await setImmediate();
}
process.stdout.write(String(Math.round((process.resourceUsage().maxRSS - startKib) / 1024)));
