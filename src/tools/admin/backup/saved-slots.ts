// The index of a backup: where its files have each slot. The parts of a slot in one file are a
// layer. The state of the slot is its last layer that is not a delta, with all later deltas.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { SavedKeyspace } from './backup-directory.ts';
import { type BackupStore, readAhead } from './backup-store.ts';
import type { ClusterKeyspace } from './cluster-copies.ts';
import { readIndex, type StoredPart } from './slot-file.ts';

/** The parts of all layers that make up a slot, oldest layer first. */
export type SlotLayers = readonly StoredPart[];

export class SavedSlots {
  readonly #slots = new Map<KeyspaceNumber, Map<Slot, StoredPart[]>>();

  /** Builds the index from the data files. Rejects with CORRUPTION. */
  static async read(store: BackupStore, files: readonly string[]): Promise<SavedSlots> {
    const saved = new SavedSlots();
    for await (const parts of readAhead(files, (file) => readIndex(store, file))) saved.add(parts);
    return saved;
  }

  /** Adds the parts of the next file. */
  add(parts: readonly StoredPart[]): void {
    for (const part of parts) {
      const slots = this.of(part.keyspace);
      const known = slots.get(part.slot);
      if (known && (part.kind === 'delta' || known[0]?.file === part.file)) known.push(part);
      else slots.set(part.slot, [part]);
    }
  }

  of(keyspace: KeyspaceNumber): Map<Slot, StoredPart[]> {
    return this.#slots.getOrInsertComputed(keyspace, () => new Map());
  }

  digestOf(keyspace: KeyspaceNumber, slot: Slot): bigint {
    const layers = this.of(keyspace).get(slot);
    return layers === undefined ? 0n : totalsOf(layers).digest;
  }

  /** Yields the parts that make up these keyspaces. */
  *partsOf(keyspaces: readonly Pick<ClusterKeyspace, 'number'>[]): Generator<StoredPart> {
    for (const { number } of keyspaces)
      for (const layers of this.of(number).values()) yield* layers;
  }

  listNeededFiles(keyspaces: readonly Pick<ClusterKeyspace, 'number'>[]): Set<string> {
    return new Set(this.partsOf(keyspaces).map(({ file }) => file));
  }

  /** Returns the keyspace's summary for the manifest, unless the keyspace never had a key. */
  summaryOf({
    number,
    name,
    conflictRule,
  }: ClusterKeyspace | SavedKeyspace): SavedKeyspace | undefined {
    const slots = this.of(number);
    const keys = slots.values().reduce((sum, layers) => sum + totalsOf(layers).keys, 0);
    const bytes = this.partsOf([{ number }]).reduce((sum, part) => sum + part.length, 0);
    return slots.size === 0 ? undefined : { number, name, conflictRule, keys, bytes };
  }
}

/** Returns the digest of a slot and the number of its keys, which its last layer records. */
export function totalsOf(layers: SlotLayers): { digest: bigint; keys: number } {
  const totals = { digest: 0n, keys: 0 };
  const lastFile = layers.at(-1)?.file;
  for (const { file, digest, keys } of layers) {
    if (file !== lastFile) continue;
    totals.digest ^= digest;
    totals.keys += keys;
  }
  return totals;
}
