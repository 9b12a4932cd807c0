// Writes records into the data directory of a stopped node, as if the node had received them as new
// keys. Each record belongs to one sorted run, and the runs have the shape that compaction leaves:
//
//   level 0      two flushed tables
//   tiers        two runs each, every tier a quarter of the size of the one below
//   last level   about four fifths of the data

import { ok } from 'node:assert/strict';
import { openNodeDisk } from '../../src/base/host/disk/node-disk.ts';
import { SLOT_COUNT, type Slot } from '../../src/base/ids.ts';
import { nodeNumberOf } from '../../src/cluster/topology/topology.ts';
import { actorOf } from '../../src/dynamo/causality/dot.ts';
import { fromMillis } from '../../src/dynamo/causality/hybrid-clock.ts';
import { encodeObject } from '../../src/dynamo/causality/object-format.ts';
import { EMPTY_OBJECT, writeSibling } from '../../src/dynamo/causality/siblings.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import { clusterTagOf } from '../../src/dynamo/protocol/wire/wire.ts';
import { putOf } from '../../src/dynamo/replication/replica/copy-writer.ts';
import { slotOf } from '../../src/dynamo/ring/slot.ts';
import { PLAN_DEFAULTS } from '../../src/parts/storage/compaction/compaction-plan.ts';
import type { Put } from '../../src/parts/storage/engine-key.ts';
import { readIdentity } from '../../src/parts/storage/open-engine.ts';
import { DirectTables } from '../../test/support/storage/direct-tables.ts';
import { seededRandom } from '../workloads/seeded-random.ts';
import type { StoredRecords } from './stored-records.ts';

const { fanOut, lastLevel, tableBytesTarget } = PLAN_DEFAULTS;
/** A tier or level 0 has from no runs to three. */
const RUNS_PER_TIER = 2;
/** The share of the data in a run of the oldest tier. With more, a merge would be due at once. */
const OLDEST_TIER_SHARE = 1 / 20;
const FLUSHED_BYTES = 24 * 1024 * 1024;
const FLUSHED_SHARE_MAX = 1 / 50;
/** With the runs of one more tier, a merge of all tiers would be due. */
const TIERS_MAX = 3;

interface Run {
  readonly level: number;
  /** The share of the records that the run holds. */
  readonly share: number;
  /** A power of two, because tables are split at the boundaries of regions. */
  readonly tables: number;
}

/** Calls `onProgress` with the number of records that have been written. */
export async function fillNodeDirectory(
  directory: string,
  records: StoredRecords,
  onProgress: (written: number) => void,
): Promise<void> {
  const disk = await openNodeDisk(directory);
  const identity = await readIdentity(disk);
  ok(identity !== undefined, 'the node has been started before');
  const digestSeed = clusterTagOf(identity.clusterId);
  const actor = actorOf(nodeNumberOf(identity.nodeId), identity.incarnation);
  const time = fromMillis(Date.now());
  const runs = runsOf(records.count * records.valueBytes);
  const { ids, starts } = sortIntoBuckets(records, runs);

  function* putsIn(firstBucket: number, endBucket: number): Iterable<Put> {
    for (let bucket = firstBucket; bucket < endBucket; bucket++) {
      const slot = (bucket % SLOT_COUNT) as Slot;
      for (const id of ids.subarray(starts[bucket], starts[bucket + 1])) {
        const key = Buffer.from(records.keyOf(id), 'latin1');
        const value = Buffer.from(records.loadedValueOf(id), 'latin1');
        const dot = { actor, counter: id + 1 };
        const sibling = { dot, time, expiresAt: 0, isTombstone: false, value };
        const after = writeSibling(EMPTY_OBJECT, [], sibling);
        const change = { before: EMPTY_OBJECT, after, encoded: encodeObject(after) };
        yield putOf(digestSeed, { keyspace: DEFAULT_KEYSPACE.number, slot, key }, change);
      }
    }
  }

  const direct = new DirectTables(disk);
  for (const [index, { level, tables }] of runs.entries()) {
    const slots = SLOT_COUNT / tables;
    for (let first = index * SLOT_COUNT; first < (index + 1) * SLOT_COUNT; first += slots) {
      const end = starts[first + slots] as number;
      const entries = end - (starts[first] as number);
      if (entries > 0) await direct.add(level, putsIn(first, first + slots), entries);
      onProgress(end);
    }
  }
  await direct.finish(time);
}

/** Returns the runs of a node with this much data, oldest first. */
function runsOf(dataBytes: number): Run[] {
  const tablesFor = (share: number) => {
    // Compaction does not split a region of up to 1.5 times the target size.
    const halvings = Math.ceil(Math.log2((share * dataBytes) / (1.5 * tableBytesTarget)));
    return Math.min(SLOT_COUNT, 2 ** Math.max(0, halvings));
  };
  const upper: Run[] = [];
  for (let tier = 0; tier < TIERS_MAX; tier++) {
    const share = OLDEST_TIER_SHARE / fanOut ** tier;
    if (share * dataBytes <= 2 * FLUSHED_BYTES) break;
    for (let run = 0; run < RUNS_PER_TIER; run++) {
      upper.push({ level: lastLevel - 1 - upper.length, share, tables: tablesFor(share) });
    }
  }
  const flushedShare = Math.min(FLUSHED_SHARE_MAX, FLUSHED_BYTES / dataBytes);
  for (let run = 0; run < RUNS_PER_TIER; run++) {
    upper.push({ level: 0, share: flushedShare, tables: 1 });
  }
  const share = upper.reduce((rest, run) => rest - run.share, 1);
  return [{ level: lastLevel, share, tables: tablesFor(share) }, ...upper];
}

/**
 * Assigns each record to a random run, and sorts the ids by run, slot and key with a counting sort.
 * The ids of the bucket `run · SLOT_COUNT + slot` begin at its element of `starts`.
 */
function sortIntoBuckets(records: StoredRecords, runs: readonly Run[]) {
  const random = seededRandom('runs');
  const buckets = new Uint32Array(records.count);
  const starts = new Uint32Array(runs.length * SLOT_COUNT + 1);
  for (let id = 0; id < records.count; id++) {
    let run = 0;
    for (let rest = random(); run < runs.length - 1 && rest >= runs[run]!.share; run++) {
      rest -= runs[run]!.share;
    }
    const bucket = run * SLOT_COUNT + slotOf(Buffer.from(records.keyOf(id), 'latin1'));
    buckets[id] = bucket;
    starts[bucket + 1]! += 1;
  }
  for (let bucket = 1; bucket < starts.length; bucket++) starts[bucket]! += starts[bucket - 1]!;
  const next = starts.slice();
  const ids = new Uint32Array(records.count);
  for (let id = 0; id < records.count; id++) {
    const bucket = buckets[id] as number;
    ids[next[bucket] as number] = id;
    next[bucket]! += 1;
  }
  return { ids, starts };
}
