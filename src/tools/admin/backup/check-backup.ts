// Verifies the data files of a backup against its manifest, before anything relies on them.

import { sumOf } from '../../../base/lists/sums.ts';
import { Progress } from '../progress.ts';
import { type Manifest, manifestName } from './backup-directory.ts';
import { type BackupStore, corruptionError } from './backup-store.ts';
import { SavedSlots } from './saved-slots.ts';
import { checkFile } from './slot-file.ts';

/** Verifies all files of the backup. Rejects with CORRUPTION, naming the first corrupt file. */
export async function checkFiles(store: BackupStore, manifest: Manifest): Promise<void> {
  const { files } = manifest;
  const progress = new Progress('check');
  const total = sumOf(files, (file) => file.bytes);
  let bytes = 0;
  try {
    for (const file of files) {
      await checkFile(store, file, (count) => {
        bytes += count;
        progress.show({ share: bytes / total, bytes });
      });
    }
  } finally {
    progress.end();
  }
  if (manifest.sha256 === undefined) await compareWithIndexes(store, manifest);
}

/** A manifest without a checksum must at least describe the keyspaces that its files have. */
async function compareWithIndexes(store: BackupStore, manifest: Manifest): Promise<void> {
  const { definitions, files, format, keyspaces } = manifest;
  const names = files.map(({ name }) => name);
  const saved = await SavedSlots.read(store, names);
  for (const keyspace of definitions?.keyspaces ?? keyspaces) {
    const stated = keyspaces.find(({ number }) => number === keyspace.number);
    const found = saved.summaryOf(keyspace);
    const slots = saved.of(keyspace.number).values();
    const isConsistent =
      (stated?.keys ?? 0) === (found?.keys ?? 0) &&
      // In format 2, the size may be from before a compaction.
      (format !== 1 || stated?.bytes === found?.bytes) &&
      slots.every(([first]) => first?.kind !== 'delta');
    if (isConsistent) continue;
    const why = `its keyspace ${JSON.stringify(keyspace.name)} does not match the data files`;
    throw corruptionError(manifestName(manifest.number), why);
  }
}
