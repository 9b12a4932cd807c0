// Merges the runs of a backup, so that restores do not become slower with each backup. Runs of
// similar size are merged in tiers, which keeps their number logarithmic. All runs are merged when
// deltas and obsolete slots take half of the space. The cluster takes no part in this, and earlier
// backups keep their files.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import { sum, sumBytes } from '../../../base/lists/sums.ts';
import { packItems, splitDigest } from '../../../cluster/node/backup-format.ts';
import type { BackupStore } from './backup-store.ts';
import { LayerReader, sortSlots } from './layer-reader.ts';
import type { IndexedFile, RunWriter } from './run-writer.ts';
import { SavedSlots, totalsOf } from './saved-slots.ts';
import { checkFile, type ManifestFile, type StoredPart } from './slot-file.ts';

/** A run is merged with its successors once they exceed it by this factor in number and size. */
const TIER_FACTOR = 4;
/** Opening a run costs as much as reading this many bytes. */
const RUN_BYTES_MIN = 16 * 1024;
/** Less overhead than this is not worth a merge of all runs. */
const OVERHEAD_BYTES_MIN = 1024 * 1024;
/** The approximate size of a part's entry in the index. */
const ENTRY_BYTES = 20;

/** Whether all runs should be merged. `needed` are the parts that the backup consists of. */
export function isMostlyOverhead(
  files: readonly ManifestFile[],
  needed: Iterable<StoredPart>,
): boolean {
  let baseBytes = 0;
  for (const { kind, length } of needed) if (kind !== 'delta') baseBytes += length + ENTRY_BYTES;
  return sumBytes(files) >= 2 * baseBytes + OVERHEAD_BYTES_MIN;
}

/** Returns the files of the last runs that form a full tier, or no files. */
export function findFullTier(files: readonly ManifestFile[]): ManifestFile[] {
  const runs = [...Map.groupBy(files, ({ run = 0 }) => run).values()];
  const sizes = runs.map((run) => Math.max(RUN_BYTES_MIN, sumBytes(run)));
  const first = sizes.findIndex((size, index) => {
    const later = sizes.slice(index + 1);
    return later.length >= TIER_FACTOR && sum(later) >= TIER_FACTOR * size;
  });
  return first === -1 ? [] : runs.slice(first).flat();
}

export interface CompactionRequest {
  readonly store: BackupStore;
  /** Consecutive files of a backup. */
  readonly inputs: readonly IndexedFile[];
  readonly keyspaces: readonly { readonly number: KeyspaceNumber }[];
  readonly writer: RunWriter;
  readonly signal: AbortSignal;
}

/** Writes files that can replace the inputs. Rejects with CORRUPTION or an error of the store. */
export async function compact({
  store,
  inputs,
  keyspaces,
  writer,
  signal,
}: CompactionRequest): Promise<void> {
  const saved = new SavedSlots();
  for (const { file, parts } of inputs) {
    // Otherwise damaged bytes would get a valid checksum.
    await checkFile(store, file, () => signal.throwIfAborted());
    saved.add(parts);
  }
  await writer.write(async () => {
    for (const { number } of keyspaces) {
      const reader = new LayerReader(store, saved.of(number));
      for (const [slot, layers] of sortSlots(saved.of(number))) {
        signal.throwIfAborted();
        const { file, kind } = layers[0] as StoredPart;
        if (file === layers.at(-1)?.file) {
          for (const part of layers) await writer.add(number, kind, await reader.readPart(part));
          continue;
        }
        const { digest, keys } = totalsOf(layers);
        const parts = packItems(reader.readItems(layers), {
          slot,
          keys,
          digest: splitDigest(digest),
        });
        for await (const part of parts) await writer.add(number, kind, part);
      }
    }
  });
}
