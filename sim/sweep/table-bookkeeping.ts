// Takes an engine with many tables through all work that looks at its tables, and measures each
// phase with a meter, such as a count of steps. A simulated event runs without a pause, so the
// costliest event of a phase is its longest hold of the main thread.

import { equal, ok } from 'node:assert/strict';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../src/base/ids.ts';
import type { Engine, SlotRange } from '../../src/parts/storage/engine.ts';
import { OBJECT, openWithManyTables } from '../../test/support/storage/many-tables.ts';
import { at, EVERYTHING, TestServer } from '../../test/support/storage/test-engine.ts';

export interface PhaseCost {
  readonly total: number;
  readonly longest: number;
}

export interface StoreSize {
  readonly tables: number;
  readonly entries: number;
}

const KEYSPACE = 0 as KeyspaceNumber;
const PHASE_MS_MAX = 3_600_000;
/** Calling stats() after every event would take longer than the work. */
const POLL_MS = 20;
const RESERVE_BYTES = 64 * 1024 * 1024;
/** The compactions that a phase waits for. More may be due, and run in the next phase. */
const COMPACTIONS = 2;
/** A pass begins after a second. Even in a small store, it does not end within this time. */
const ESTIMATING_MS = 5_000;
const DELETED_TABLES = 1_000;
/** A node that gives up half of its slots drops them in this many ranges. */
const DROPPED_RANGES = 1_024;

/** Returns the cost of each phase. `readMeter` returns the cost so far. */
export async function measureBookkeeping(
  size: StoreSize,
  readMeter: () => number,
): Promise<Map<string, PhaseCost>> {
  const server = new TestServer();
  const reserve = { kind: 'bytes', bytes: RESERVE_BYTES } as const;
  const engine = await openWithManyTables(server, size, { reserve });
  equal(countTables(engine), size.tables);
  const costs = new Map<string, PhaseCost>();
  for (const [name, start] of Object.entries(phasesOf(server, engine))) {
    let total = 0;
    let longest = 0;
    let before = readMeter();
    const isDone = start();
    await server.world.runUntil(() => {
      const cost = readMeter() - before;
      total += cost;
      longest = Math.max(longest, cost);
      const hasEnded = isDone();
      before = readMeter();
      return hasEnded;
    }, PHASE_MS_MAX);
    costs.set(name, { total, longest });
  }
  equal(engine.stats().backgroundFailures, 0);
  await server.settle(engine.close());
  return costs;
}

/** Each phase starts its work, and returns a function that tells whether the work is done. */
function phasesOf(server: TestServer, engine: Engine): Record<string, () => () => boolean> {
  const { machine, world } = server;
  const until = (isDone: () => boolean) => {
    let nextMs = 0;
    return () => {
      if (world.nowMs < nextMs) return false;
      nextMs = world.nowMs + POLL_MS;
      return isDone();
    };
  };
  const untilCompacted = () => {
    const wanted = engine.stats().compactions + COMPACTIONS;
    return until(() => engine.stats().compactions >= wanted);
  };
  const flush = () => {
    for (const slot of [0, SLOT_COUNT - 1]) {
      engine.write([{ ...at('new', slot), kind: 'put', value: OBJECT, growth: 0 }], 0, 'drop');
    }
    // A snapshot seals the memtable.
    engine.snapshot().release();
  };
  const forMs = (ms: number) => {
    const endMs = world.nowMs + ms;
    return () => world.nowMs >= endMs;
  };
  return {
    'estimating dead bytes': () => forMs(ESTIMATING_MS),
    'statistics and a snapshot': () => {
      ok(engine.stats().deadBytes > 0);
      equal(engine.condition().isDamaged, false);
      equal(engine.damagedSlots(KEYSPACE).size, 0);
      engine.snapshot().release();
      return () => true;
    },
    'a flush and its compactions': () => {
      flush();
      return untilCompacted();
    },
    'freeing space': () => {
      machine.directory.setCapacity(machine.directory.usedBytes() + RESERVE_BYTES / 2);
      const compactions = engine.stats().compactions + COMPACTIONS;
      return until(() => engine.state === 'disk-full' && engine.stats().compactions >= compactions);
    },
    'dropping half of the slots': () => {
      machine.directory.setCapacity(undefined);
      engine.drop(...Array.from({ length: DROPPED_RANGES }, (_, index) => droppedRange(index)));
      // Compactions apply drops only after a flush.
      flush();
      const { flushes } = engine.stats();
      let wanted = Number.POSITIVE_INFINITY;
      return until(() => {
        const stats = engine.stats();
        if (stats.flushes > flushes) wanted = Math.min(wanted, stats.compactions + COMPACTIONS);
        return stats.compactions >= wanted;
      });
    },
    'deleting dropped tables': () => {
      const wanted = countTables(engine) - DELETED_TABLES;
      engine.drop(EVERYTHING);
      flush();
      return until(() => countTables(engine) <= wanted);
    },
  };
}

function droppedRange(index: number): SlotRange {
  const slots = SLOT_COUNT / DROPPED_RANGES;
  const fromSlot = (index * slots) as Slot;
  return { keyspace: KEYSPACE, fromSlot, toSlot: (fromSlot + slots / 2 - 1) as Slot };
}

function countTables(engine: Engine): number {
  return engine.stats().tablesPerLevel.reduce((sum, count) => sum + count, 0);
}
