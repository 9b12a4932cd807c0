// Finds the keyspaces of a backup that had far more keys in an earlier backup. `backup --every`
// goes on after a flush, so the latest backup is often not the backup that the operator needs.

import { listBackupFiles, type Manifest, numberOf, timeOf } from '../backup/backup-directory.ts';
import type { BackupStore } from '../backup/backup-store.ts';
import { readManifests } from '../backup/manifest-file.ts';

/**
 * A keyspace that has keys again is compared with this many earlier backups, which are two hours of
 * `--every 1m`. An empty keyspace is compared with all of them.
 */
const RECENT_BACKUPS = 120;

/**
 * Returns a warning for each keyspace that has lost more than half of its keys. The warning names
 * the last backup that has them.
 */
export async function describeEmptiedKeyspaces(
  store: BackupStore,
  chosen: Manifest,
  onlyKeyspace: string | undefined,
): Promise<string[]> {
  const isWanted = (name: string) => name === (onlyKeyspace ?? name);
  const keyCounts = new Map(chosen.keyspaces.map(({ name, keys }) => [name, keys]));
  const empty = [...keyCounts.keys()].filter((name) => isWanted(name) && !keyCounts.get(name));
  const { manifestNames } = await listBackupFiles(store);
  const names = manifestNames.filter((name) => numberOf(name) < chosen.number).reverse();
  const warnings = new Map<string, string>();
  let comparedCount = 0;
  // The damage of another backup does not concern this restore.
  for await (const earlier of readManifests(store, names, () => undefined)) {
    for (const { name, keys } of earlier.keyspaces) {
      const remaining = keyCounts.get(name) ?? 0;
      const isCompared = comparedCount < RECENT_BACKUPS ? isWanted(name) : empty.includes(name);
      if (!isCompared || warnings.has(name) || keys <= 2 * remaining) continue;
      const state = remaining === 0 ? 'is empty' : `has only ${remaining} keys`;
      const time = new Date(timeOf(earlier)).toISOString();
      warnings.set(
        name,
        `keyspace ${name} ${state} in backup ${chosen.number}, but has ${keys} keys in backup ` +
          `${earlier.number} of ${time}. To restore these keys, add --backup ${earlier.number}.`,
      );
    }
    comparedCount += 1;
    if (comparedCount >= RECENT_BACKUPS && empty.every((name) => warnings.has(name))) break;
  }
  return [...warnings.values()];
}
