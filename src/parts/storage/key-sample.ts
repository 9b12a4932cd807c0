// Samples the keys of a slot at a cost that does not depend on their number. The entries of the
// slot are divided into runs: the blocks of each table, and equal parts of each memtable. A sample
// consists of all entries of a few random runs, so every entry is equally likely to be in it.

import { sumOf } from '../../base/lists/sums.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { SampledKey, SampleRequest } from './engine.ts';
import type { Memtable } from './memtable/memtable.ts';
import { boundsOf, type KeyBounds } from './scan-merge.ts';
import type { Table } from './sstable/table-reader.ts';
import { engineKeyOf, tableKeyOf } from './table-entry.ts';

/** A block has about this many small entries. */
const MEMTABLE_RUN_KEYS = 64;

/** The runs that one memtable or table has in a range of keys. */
interface Runs {
  readonly count: number;
  read(run: number): MaybePromise<SampledKey[]>;
}

/** See Engine.sample(). The caller keeps the memtables and tables pinned. */
export async function sampleKeys(
  request: SampleRequest,
  memtables: readonly Memtable[],
  tables: readonly Table[],
): Promise<SampledKey[]> {
  const sources = memtables.flatMap((memtable) => runsOfMemtable(memtable, request));
  for (const bounds of boundsOfSample(request)) {
    for (const table of tables) sources.push(await runsOfTable(table, bounds));
  }
  const total = sumOf(sources, ({ count }) => count);
  const chosen = new Set<number>();
  while (chosen.size < Math.min(total, request.runs)) chosen.add(request.random.u32() % total);
  const runs: SampledKey[][] = [];
  let first = 0;
  for (const { count, read } of sources) {
    for (const run of chosen) {
      if (run >= first && run < first + count) runs.push(await read(run - first));
    }
    first += count;
  }
  return runs.flat();
}

function boundsOfSample({ keyspace, slot, excluded }: SampleRequest): KeyBounds[] {
  const { from, to } = boundsOf({ keyspace, fromSlot: slot, toSlot: slot });
  return [
    { from, to: tableKeyOf({ keyspace, slot, key: excluded.after }) },
    { from: tableKeyOf({ keyspace, slot, key: excluded.before }), to },
  ];
}

function runsOfMemtable(memtable: Memtable, request: SampleRequest): Runs[] {
  return memtable.addressesOf(request).map((addresses) => ({
    count: Math.ceil(addresses.length / MEMTABLE_RUN_KEYS),
    read(run) {
      const part = addresses.subarray(run * MEMTABLE_RUN_KEYS, (run + 1) * MEMTABLE_RUN_KEYS);
      return Array.from(part, (address) => memtable.sampledKeyAt(address));
    },
  }));
}

async function runsOfTable(table: Table, { from, to }: KeyBounds): Promise<Runs> {
  const { firstKey, lastKey } = table.info;
  const overlaps = lastKey.compare(from) >= 0 && firstKey.compare(to) < 0;
  const first = overlaps ? await table.findBlock(from) : 0;
  return {
    count: overlaps ? (await table.findBlock(to)) - first + 1 : 0,
    async read(run) {
      const entries = await table.readBlock(first + run);
      return entries
        .filter(({ key }) => key.compare(from) >= 0 && key.compare(to) < 0)
        .map(({ key, sequence }) => ({ key: engineKeyOf(key).key, sequence }));
    },
  };
}
