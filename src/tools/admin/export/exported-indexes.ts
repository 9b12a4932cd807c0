// Reads the definitions of the search indexes for an export, and warns of those that it lacks.

import { escapeControls, printable } from '../../../base/byte-text.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { Cluster } from '../../client/cluster.ts';
import { isMovable, type MovedIndex } from '../entries/moved-index.ts';
import { describeUnlistedIndexes } from '../indexes/index-notes.ts';
import { readIndexes } from '../indexes/server-indexes.ts';

/** Returns undefined if the cluster does not list the indexes of the client's keyspace. */
export async function readExportedIndexes(
  cluster: Pick<Cluster, 'options' | 'send'>,
  warn: (text: string) => void,
): Promise<MovedIndex[] | undefined> {
  const keyspace = `keyspace ${escapeControls(cluster.options.keyspace)}`;
  try {
    const { hiddenCount, indexes } = await readIndexes((...words) => {
      return cluster.send({ key: undefined, words, isRead: true });
    });
    if (hiddenCount > 0) {
      const why = 'because the user may not read all their keys';
      warn(`${hiddenCount} of the search indexes of ${keyspace} are left out, ${why}`);
    }
    for (const index of indexes) {
      if (isMovable(index)) continue;
      warn(`the index ${printable(index.name)} of ${keyspace} is left out: ${index.obstacle}`);
    }
    return indexes.filter(isMovable);
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    warn(describeUnlistedIndexes('The cluster', error.message));
    return undefined;
  }
}
