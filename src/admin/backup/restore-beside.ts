// Prepares `kvorum restore --into`, which restores one keyspace of a backup under another name.

import { badOption } from '../../base/errors.ts';
import { databaseOf } from '../../node/store.ts';
import type { Manifest, SavedKeyspace } from './backup-directory.ts';
import type { ClusterKeyspace } from './cluster-copies.ts';
import type { KeyspaceStep } from './recreate-keyspaces.ts';

export interface RenamedBackup {
  /** A manifest that has only the chosen keyspace, under the name of the target. */
  readonly manifest: Manifest;
  readonly keyspace: string;
  /** Creates the target with the definition of the saved keyspace, if it is missing. */
  readonly steps: readonly KeyspaceStep[];
}

/** `current` are the keyspaces of the cluster. Throws BAD_OPTION. */
export function renameKeyspace(
  manifest: Manifest,
  { from, into }: { readonly from: string | undefined; readonly into: string },
  current: readonly ClusterKeyspace[],
): RenamedBackup {
  const saved = chooseKeyspace(manifest, from);
  const target = current.find((each) => each.name === into || String(databaseOf(each)) === into);
  const name = target?.name ?? into;
  const renamed = { ...manifest, keyspaces: [{ ...saved, name }] };
  const definition = manifest.definitions?.keyspaces.find((each) => each.name === saved.name);
  if (target !== undefined || definition === undefined) {
    return { manifest: renamed, keyspace: name, steps: [] };
  }
  const step = { saved: { ...definition, name }, target, isNumberInUse: false, isCopy: true };
  return { manifest: renamed, keyspace: name, steps: [step] };
}

function chooseKeyspace({ keyspaces, number }: Manifest, name: string | undefined): SavedKeyspace {
  const filled = keyspaces.filter(({ keys }) => keys > 0);
  const [first, ...others] =
    name === undefined ? filled : keyspaces.filter((each) => each.name === name);
  if (first !== undefined && others.length === 0) return first;
  if (filled.length === 0) {
    throw badOption(
      `backup ${number} has no keys`,
      'Choose an earlier backup with --at or --backup.',
    );
  }
  const why =
    name === undefined
      ? '--into takes one keyspace, and the backup has several'
      : `the backup has no keyspace "${name}"`;
  throw badOption(why, `Choose with --keyspace: ${filled.map((each) => each.name).join(', ')}.`);
}
