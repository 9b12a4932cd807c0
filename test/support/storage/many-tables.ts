// Gives a simulated engine as many tables as a node with a terabyte has. The tables are tiny but
// real, and their levels have the shape that compaction leaves: two tiers of three runs, and three
// flushed tables, so that the next flush makes two compactions due.

import type { Disk } from '../../../src/base/host/host.ts';
import { SLOT_COUNT } from '../../../src/base/ids.ts';
import { actorOf } from '../../../src/dynamo/causality/dot.ts';
import { encodeObject } from '../../../src/dynamo/causality/object-format.ts';
import { EMPTY_OBJECT, writeSibling } from '../../../src/dynamo/causality/siblings.ts';
import { PLAN_DEFAULTS } from '../../../src/parts/storage/compaction/compaction-plan.ts';
import { halvesOf, type Region } from '../../../src/parts/storage/compaction/key-region.ts';
import type { Engine } from '../../../src/parts/storage/engine.ts';
import type { EngineOptions } from '../../../src/parts/storage/open-engine.ts';
import { tableKeyOf } from '../../../src/parts/storage/table-entry.ts';
import { DirectTables } from './direct-tables.ts';
import { at, type TestServer } from './test-engine.ts';

const { fanOut, lastLevel } = PLAN_DEFAULTS;
const ALL_SLOTS: Region = { from: 0, to: SLOT_COUNT };

/** The stored object of every key. */
export const OBJECT = encodeObject(
  writeSibling(EMPTY_OBJECT, [], {
    dot: { actor: actorOf(1, 1), counter: 1 },
    time: 1,
    expiresAt: 0,
    isTombstone: false,
    value: Buffer.from(Array.from({ length: 256 }, (_, index) => index)),
  }),
);

interface Run {
  readonly level: number;
  readonly tables: number;
}

/** Opens an engine that has exactly `tables` tables, each with `entries` keys in keyspace 0. */
export async function openWithManyTables(
  server: TestServer,
  size: { readonly tables: number; readonly entries: number },
  options: EngineOptions = {},
): Promise<Engine> {
  await server.settle((await server.restart()).close());
  server.machine.crash();
  const { disk } = server.machine.boot();
  await server.world.settle(writeTables(disk, runsOf(size.tables), size.entries), 3_600_000);
  return server.restart({ tableBytesTarget: 2 * size.entries * OBJECT.length, ...options });
}

/** Returns the runs, oldest first. */
function runsOf(tables: number): Run[] {
  const upper: Run[] = [];
  for (const size of [2 ** Math.floor(Math.log2(tables / 16)), fanOut]) {
    for (let run = 1; run < fanOut; run++) {
      upper.push({ level: lastLevel - 1 - upper.length, tables: size });
    }
  }
  for (let run = 1; run < fanOut; run++) upper.push({ level: 0, tables: 1 });
  const upperTables = upper.reduce((sum, run) => sum + run.tables, 0);
  return [{ level: lastLevel, tables: tables - upperTables }, ...upper];
}

async function writeTables(disk: Disk, runs: readonly Run[], entries: number): Promise<void> {
  const direct = new DirectTables(disk);
  for (const [run, { level, tables }] of runs.entries()) {
    for (const { from, to } of divide(ALL_SLOTS, tables)) {
      // The first and the last slot have a key, and the two oldest runs share a few keys.
      const keys = Array.from({ length: entries }, (_, index) => {
        const name = index === 0 && run < 2 ? 'shared' : `k${run}-${index}`;
        return at(name, from + Math.round((index * (to - 1 - from)) / (entries - 1)));
      });
      keys.sort((one, other) => tableKeyOf(one).compare(tableKeyOf(other)));
      const puts = keys.map((key) => ({ ...key, kind: 'put', value: OBJECT, growth: 0 }) as const);
      await direct.add(level, puts, entries);
    }
  }
  await direct.finish();
}

function divide(region: Region, parts: number): Region[] {
  if (parts === 1) return [region];
  return halvesOf(region).flatMap((half, index) => divide(half, Math.floor((parts + index) / 2)));
}
