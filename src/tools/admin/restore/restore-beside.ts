// Prepares `kvorum restore --into`, which restores one keyspace of a backup under another name.

import { badOption } from '../../../base/errors.ts';
import { databaseOf } from '../../../dynamo/protocol/keyspace.ts';
import type { Manifest, SavedKeyspace } from '../backup/backup-directory.ts';
import type { ClusterKeyspace } from '../backup/cluster-copies.ts';
import type { KeyspaceStep } from './recreate-keyspaces.ts';

export interface RenamedKeyspace {
  /** The chosen keyspace of the backup, under the name of the target. */
  readonly saved: SavedKeyspace;
  /** Creates the target with the definition of the saved keyspace, if it is missing. */
  readonly steps: readonly KeyspaceStep[];
}

/** `current` are the keyspaces of the cluster. Throws BAD_OPTION. */
export function renameKeyspace(
  manifest: Manifest,
  { from, into }: { readonly from: SavedKeyspace | undefined; readonly into: string },
  current: readonly ClusterKeyspace[],
): RenamedKeyspace {
  const saved = from ?? findOnlyKeyspace(manifest);
  const target = current.find((each) => each.name === into || String(databaseOf(each)) === into);
  const name = target?.name ?? into;
  const renamed = { ...saved, name };
  const definition = manifest.definitions?.keyspaces.find((each) => each.name === saved.name);
  if (target !== undefined || definition === undefined) {
    return { saved: renamed, steps: [] };
  }
  const step = { saved: { ...definition, name }, target, isNumberInUse: false, isCopy: true };
  return { saved: renamed, steps: [step] };
}

function findOnlyKeyspace({ keyspaces, number }: Manifest): SavedKeyspace {
  const filled = keyspaces.filter(({ keys }) => keys > 0);
  const [first, ...others] = filled;
  if (first !== undefined && others.length === 0) return first;
  if (filled.length === 0) {
    throw badOption(
      `backup ${number} has no keys`,
      'Choose an earlier backup with --at or --backup.',
    );
  }
  const why = '--into takes one keyspace, and the backup has several';
  throw badOption(why, `Choose with --keyspace: ${filled.map((each) => each.name).join(', ')}.`);
}
