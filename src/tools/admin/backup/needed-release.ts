// Finds the earliest release that can read what a backup contains. A node of an earlier release
// would store a key that it cannot read, or leave out an index.

import {
  isSingleValueType,
  SINGLE_VALUE_TRAITS,
  SINGLE_VALUE_TYPES,
} from '../../../base/data-types.ts';
import type { Glob } from '../../../base/glob.ts';
import { ACTIVE_ACTIVE_RELEASE, SCHEMA_RELEASE } from '../../../base/release.ts';
import type { SlotPart } from '../../../cluster/keyspace/slot-reads/slot-part.ts';
import { isHead, listSavedValues } from '../../../cluster/node/backup-format.ts';
import { typeOfValue } from '../../../parts/datatypes/envelope.ts';
import {
  findReleaseOfDefinition,
  parseRecordedDefinition,
} from '../../../parts/search/definition.ts';
import type { Definitions, SavedIndex } from '../../../server/api/maintenance.ts';
import type { BackupStore } from './backup-store.ts';
import type { ClusterKeyspace } from './cluster-copies.ts';
import { LayerReader } from './layer-reader.ts';
import type { StoredPart } from './slot-file.ts';

/** Earlier releases are not told apart. */
export const BASE_RELEASE = 5;

/** The latest release whose manifests do not name the release that they need. */
export const UNNAMED_RELEASE_MAX = 6;

/** No key needs a later release. */
export const NEWEST_TYPE_RELEASE = Math.max(
  ACTIVE_ACTIVE_RELEASE,
  ...SINGLE_VALUE_TYPES.map((type) => SINGLE_VALUE_TRAITS[type].release),
);

/** Counts only the keys that match. Throws BAD_BYTES, also for a type of a later release. */
export function findReleaseOfPart(part: SlotPart, match?: Glob): number {
  let release = BASE_RELEASE;
  for (const { key, saved } of listSavedValues(part)) {
    if (match?.matches(key) === false) continue;
    if (saved.table !== undefined) release = Math.max(release, ACTIVE_ACTIVE_RELEASE);
    const type = isHead(saved) ? typeOfValue(saved) : undefined;
    if (isSingleValueType(type)) release = Math.max(release, SINGLE_VALUE_TRAITS[type].release);
  }
  return release;
}

/** Reads a file that no manifest has described. Rejects with CORRUPTION or BAD_BYTES. */
export async function findReleaseOfFile(
  store: BackupStore,
  parts: readonly StoredPart[],
): Promise<number> {
  let release = BASE_RELEASE;
  for (const own of Map.groupBy(parts, ({ keyspace }) => keyspace).values()) {
    const reader = new LayerReader(
      store,
      Map.groupBy(own, ({ slot }) => slot),
    );
    for (const part of own) {
      release = Math.max(release, findReleaseOfPart(await reader.readPart(part)));
      if (release === NEWEST_TYPE_RELEASE) return release;
    }
  }
  return release;
}

export function findReleaseOfDefinitions({
  indexes = [],
  keyspaces = [],
}: Definitions & { readonly keyspaces?: readonly ClusterKeyspace[] }): number {
  if (keyspaces.some((each) => each.isActiveActive)) return ACTIVE_ACTIVE_RELEASE;
  return Math.max(BASE_RELEASE, ...indexes.map(findReleaseOfIndex));
}

function findReleaseOfIndex({ aliases = [], words }: SavedIndex): number {
  if (aliases.length > 0) return SCHEMA_RELEASE;
  return findReleaseOfDefinition(parseRecordedDefinition(words));
}
