// Recognizes a cluster in which a restore of a backup was interrupted, so that the same command may
// continue it. Slots are restored in their order, so such a cluster has a keyspace whose first
// slots equal the backup, and whose last slots are empty although the backup has keys there.

import { SLOT_COUNT } from '../../../base/ids.ts';
import { addCounts } from '../../../cluster/node/backup-format.ts';
import { type Manifest, type SavedKeyspace, timeOf } from '../backup/backup-directory.ts';
import type { BackupStore } from '../backup/backup-store.ts';
import type { ClusterCopies } from '../backup/cluster-copies.ts';
import type { SavedSlots } from '../backup/saved-slots.ts';
import { findChangedSlots } from '../backup/slot-reader.ts';
import { readRestorePortions } from './restore-portions.ts';

/** No client empties this many last slots by chance, nor has this many first slots unchanged. */
const SLOTS_MIN = 20;

interface Source {
  readonly store: BackupStore;
  readonly manifest: Manifest;
  readonly cluster: ClusterCopies;
  readonly slots: SavedSlots;
}

export async function isInterruptedRestore(source: Source, saved: SavedKeyspace): Promise<boolean> {
  const { cluster, manifest, store } = source;
  const layers = source.slots.of(saved.number);
  const { digests, time } = await cluster.digests(saved.name);
  const used = findChangedSlots(digests, () => 0n);
  const lastUsed = used.at(-1) ?? SLOT_COUNT;
  if ([...layers.keys()].filter((slot) => slot > lastUsed).length < SLOTS_MIN) return false;
  const flushed = saved.flushed ?? 0;
  const contents = {
    store,
    layers,
    savedAtMs: timeOf(manifest),
    flushed,
    onDamaged: () => undefined,
  };
  const sum = { written: 0, deleted: 0, left: 0 };
  for await (const { parts } of readRestorePortions(contents, used.slice(0, SLOTS_MIN))) {
    addCounts(sum, await cluster.restore(saved.name, { extent: 'all', time, dryRun: true }, parts));
  }
  return sum.left >= SLOTS_MIN && sum.written + sum.deleted === 0;
}
