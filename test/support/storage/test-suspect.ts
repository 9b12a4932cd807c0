// An engine whose only table is a suspect, although all of its entries are readable.

import { createHash } from 'node:crypto';
import type { Engine } from '../../../src/parts/storage/engine.ts';
import { openEngine } from '../../../src/parts/storage/open-engine.ts';
import { OWNER, put, type TestServer } from './test-engine.ts';

/** Each of the first slots has one large value. */
export const SUSPECT_SLOTS = 8;
const VALUE_BYTES = 50_000;
const OPTIONS = { largeValueBytes: 1_000, scrubPeriodMs: 2_000, segmentBytesMax: 64 * 1024 };

export async function withSuspect(server: TestServer) {
  const host = server.machine.boot();
  const engine: Engine = await server.settle(openEngine(host, OWNER, OPTIONS));
  for (let slot = 0; slot < SUSPECT_SLOTS; slot++) {
    const value = createHash('shake256', { outputLength: VALUE_BYTES }).update(`${slot}`).digest();
    await server.settle(engine.write([{ ...put('key', '', slot, 1), value }]).durable);
  }
  engine.snapshot().release();
  await server.world.runFor(1_000);
  const { directory } = server.machine;
  const table = directory.names().find((name) => name.endsWith('.kvtable')) as string;
  // Only the scrubber reads the footer of an open table again.
  directory.flipBit(table, directory.sizeOf(table) - 5);
  await server.world.runUntil(() => engine.condition().isDamaged, 60_000);
  return { engine, clock: host.clock, valueBytes: SUSPECT_SLOTS * VALUE_BYTES };
}
