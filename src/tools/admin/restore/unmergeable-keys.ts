// Refuses a restore whose collections an active-active keyspace cannot store.

import { badOption } from '../../../base/errors.ts';
import { hasExpired } from '../../../base/expiry.ts';
import { isHead, listSavedValues } from '../../../cluster/node/backup-format.ts';
import { idOfValue, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import { findInliningObstacle } from '../../../parts/datatypes/inlining.ts';
import type { SavedKeyspace } from '../backup/backup-directory.ts';
import { Omissions } from '../entries/omissions.ts';
import { readSelectedParts, type SelectedKeys } from './restore-portions.ts';

/** `saved` has the name of its target. Rejects with BAD_OPTION. */
export async function refuseUnmergeableKeys(
  selected: SelectedKeys,
  saved: SavedKeyspace,
): Promise<void> {
  const refused = new Omissions();
  for await (const part of readSelectedParts(selected, saved)) {
    for (const { key, saved: head } of listSavedValues(part)) {
      if (!isHead(head)) continue;
      // A head with pages comes again with its last chunk.
      if (!part.isChunk && idOfValue(head.value) !== NO_PAGES) continue;
      if (selected.glob?.matches(key) === false || hasExpired(head.expiresAt, Date.now())) continue;
      const obstacle = findInliningObstacle(head.value);
      if (obstacle !== undefined) refused.add(obstacle, key);
    }
  }
  if (refused.count === 0) return;
  const keys = refused.lines().join(', ');
  throw badOption(
    `the keyspace "${saved.name}" cannot store all keys of the backup: ${keys}`,
    'Nothing was changed. Select the other keys with --match, or restore --into a keyspace ' +
      'without this preset.',
  );
}
