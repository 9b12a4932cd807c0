// Recovers tables and value files after any kind of shutdown.
//
//   finding                                             meaning and action
//   no manifest, and no table or value file             new, or without tables so far
//   no manifest, but a table or value file              the manifest was lost: refused
//   manifest that is damaged or of another format       refused
//   manifest.new                                        unfinished: removed
//   table that the manifest does not name               unfinished or obsolete: removed
//   table that it names                                 opened by its first read; at once if it is
//                                                       a suspect or has an earlier format
//   table that it names, but missing                    damaged: the engine opens, and reads in its
//                                                       key range fail with CORRUPTION, never with
//                                                       "not found"
//   table with a damaged end, or not the named one      damaged likewise, when it is opened
//   damaged block in a table                            noticed by a read, which fails likewise
//   value file that no table refers to                  unfinished or obsolete: removed
//   value file that a table refers to, but missing
//     or damaged                                        reads of its values fail with CORRUPTION
//
// Every directory gets a manifest before its first table, so that a lost manifest is detected. No
// file is removed until every check that could fail the recovery has passed.

import type { Host } from '../../../base/host/host.ts';
import type { StoredIdentity } from '../files/identity-file.ts';
import { temporaryNameOf } from '../files/whole-file.ts';
import type { LogExpectation } from '../log/log-recovery.ts';
import type { BlockCache } from '../sstable/block-cache.ts';
import { corruption } from '../storage-errors.ts';
import { tableName, tableNumberOf } from '../table-entry.ts';
import { valuesName, valuesNumberOf } from '../values/value-file.ts';
import { EMPTY_MANIFEST, MANIFEST_NAME, type Manifest, readManifest } from './manifest.ts';
import { TableStore, type TableStoreOptions } from './table-store.ts';

export interface RecoveredTables {
  readonly store: TableStore;
  readonly manifest: Manifest;
  /**
   * Whether the directory has a manifest. If not, one must be written before the engine is used.
   */
  readonly hasManifest: boolean;
}

/**
 * Reads the manifest and lists the files without changing the directory. Rejects with CORRUPTION,
 * NEWER_FORMAT, OLDER_FORMAT or IO_ERROR.
 */
export async function recoverTables(
  host: Pick<Host, 'disk' | 'log'>,
  cache: BlockCache,
  options?: TableStoreOptions,
): Promise<RecoveredTables> {
  const names = await host.disk.list();
  const found = await readManifest(host.disk);
  const numbers = names.map(fileNumberOf).filter((number) => number !== undefined);
  if (found === undefined && numbers.length > 0) throw lostManifest(names);
  const manifest = found ?? EMPTY_MANIFEST;
  const nextTable = numbers.reduce(
    (next, number) => Math.max(next, number + 1),
    manifest.nextTable,
  );
  const store = new TableStore(host, cache, manifest, nextTable, options);
  await store.open();
  return { store, manifest, hasManifest: found !== undefined };
}

/** Removes all files that the manifest does not need, and writes a manifest if there is none. */
export async function cleanUpTables(
  host: Pick<Host, 'disk' | 'log'>,
  { store, hasManifest }: RecoveredTables,
): Promise<void> {
  for (const file of leftoversOf(await host.disk.list(), store.manifest)) {
    host.log.info('leftover-removed', { file });
    await host.disk.remove(file);
  }
  if (!hasManifest) await store.install({ added: [], removed: [] });
}

/** Returns the expected state of the log according to the identity file and the manifest. */
export function expectationOf(
  identity: Pick<StoredIdentity, 'closedAt'> | undefined,
  hasManifest: boolean,
  { firstSegment, flushedSequence }: Manifest,
): LogExpectation {
  // In a new directory the manifest may be older than the first segment, so the segment may be
  // missing.
  const isNamed = hasManifest && flushedSequence > 0;
  return { closedAt: identity?.closedAt, firstSegment, flushedSequence, isNamed };
}

/**
 * Returns the sorted names of the table files, value files and unfinished manifests that no live
 * table needs.
 */
export function leftoversOf(names: readonly string[], { tables }: Manifest): string[] {
  const needed = new Set(
    tables.flatMap(({ info }) => [
      tableName(info.number),
      ...info.values.map(({ file }) => valuesName(file)),
    ]),
  );
  return names.filter((name) => {
    if (name === temporaryNameOf(MANIFEST_NAME)) return true;
    return fileNumberOf(name) !== undefined && !needed.has(name);
  });
}

/** Returns the number of a table file or value file. Both kinds share one number sequence. */
export function fileNumberOf(name: string): number | undefined {
  return tableNumberOf(name) ?? valuesNumberOf(name);
}

function lostManifest(names: readonly string[]): Error {
  const file = names.find((name) => fileNumberOf(name) !== undefined);
  return corruption(MANIFEST_NAME, `missing, though ${file} exists`);
}
