// Refuses a restore into a cluster that is too old for the selected keys or indexes. The manifest
// names the release that the whole backup needs, so the keys are read only if the cluster is older.

import { KvorumError } from '../../../base/errors.ts';
import { formatRelease } from '../../../base/release.ts';
import type { Definitions } from '../../../server/api/maintenance.ts';
import type { SavedKeyspace } from '../backup/backup-directory.ts';
import type { ClusterCopies } from '../backup/cluster-copies.ts';
import {
  BASE_RELEASE,
  findReleaseOfDefinitions,
  findReleaseOfPart,
  UNNAMED_RELEASE_MAX,
} from '../backup/needed-release.ts';
import { readSelectedParts, type SelectedKeys } from './restore-portions.ts';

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
  const { definitions, keyspaces } = selected;
  const { manifest } = selected.request;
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
    release = Math.max(release, findReleaseOfPart(part, selected.glob));
  }
  return release;
}
