// Refuses a restore into a cluster that is too old for the selected keys or indexes. The manifest
// names the release that the whole backup needs, so the keys are read only if the cluster is older.

import { KvorumError } from '../../../base/errors.ts';
import type { Glob } from '../../../base/glob.ts';
import { formatRelease } from '../../../base/release.ts';
import type { SlotPart } from '../../../cluster/keyspace/slot-reads/slot-part.ts';
import type { Definitions } from '../../../server/api/maintenance.ts';
import { type Manifest, type SavedKeyspace, timeOf } from '../backup/backup-directory.ts';
import type { BackupStore } from '../backup/backup-store.ts';
import type { ClusterCopies } from '../backup/cluster-copies.ts';
import { LayerReader, sortSlots } from '../backup/layer-reader.ts';
import {
  BASE_RELEASE,
  findReleaseOfDefinitions,
  findReleaseOfPart,
  UNNAMED_RELEASE_MAX,
} from '../backup/needed-release.ts';
import type { SavedSlots } from '../backup/saved-slots.ts';
import { readSlot } from './restore-portions.ts';

export interface SelectedKeys {
  readonly store: BackupStore;
  readonly manifest: Manifest;
  readonly slots: SavedSlots;
  readonly match: Glob | undefined;
}

/** What a restore would write. */
export interface SelectedContents extends SelectedKeys {
  readonly keyspaces: readonly SavedKeyspace[];
  readonly definitions: Definitions | undefined;
}

/** Rejects with NOT_UPGRADED. */
export async function refuseOldCluster(
  cluster: ClusterCopies,
  selected: SelectedContents,
): Promise<void> {
  const { definitions, keyspaces, manifest } = selected;
  const { neededRelease = UNNAMED_RELEASE_MAX } = manifest;
  if (neededRelease <= BASE_RELEASE) return;
  const release = Math.max(BASE_RELEASE, await cluster.readRelease());
  if (release >= neededRelease) return;
  const refuse = (what: string, needed: number, alternative: string) => {
    const why =
      `backup ${manifest.number} needs release ${formatRelease(needed)} for ${what}, ` +
      'and not all members of the cluster run it';
    const fix = `Nothing was changed. Upgrade all nodes, or ${alternative}.`;
    return new KvorumError('NOT_UPGRADED', why, fix);
  };
  for (const keyspace of keyspaces) {
    const needed = await findReleaseOfKeys(selected, keyspace);
    if (needed <= release) continue;
    const what = `keys of keyspace "${keyspace.name}"`;
    throw refuse(what, needed, 'select other keys with --keyspace or --match');
  }
  const needed = definitions === undefined ? release : findReleaseOfDefinitions(definitions);
  if (needed > release) throw refuse('its indexes', needed, 'add --keys-only');
}

async function findReleaseOfKeys(selected: SelectedKeys, saved: SavedKeyspace): Promise<number> {
  let release = BASE_RELEASE;
  for await (const part of readSelectedParts(selected, saved)) {
    release = Math.max(release, findReleaseOfPart(part, selected.match));
  }
  return release;
}

/** Yields the parts that a restore would send. They may also have keys that do not match. */
export async function* readSelectedParts(
  { manifest, match, slots, store }: SelectedKeys,
  { flushed = 0, number }: SavedKeyspace,
): AsyncGenerator<SlotPart> {
  const layers = slots.of(number);
  // The restore itself reports the damage.
  const onDamaged = () => undefined;
  const contents = { store, layers, match, savedAtMs: timeOf(manifest), flushed, onDamaged };
  const reader = new LayerReader(store, layers);
  for (const [slot] of sortSlots(layers)) yield* readSlot(contents, reader, slot);
}
