// The keyspaces and slots in which a confirmed copy has every committed write, as a look requires.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import type { ViewDependencies } from './look-source.ts';

/** Whether the keyspace has batches of reads that reach a majority. Throws NO_SUCH_KEYSPACE. */
export function allowsLooks({ context, plain }: ViewDependencies, number: KeyspaceNumber): boolean {
  const { collectionR, hasReads, keyspace, r } = plain.sets.rulesOf(number);
  if (!hasReads || keyspace.isLinearizable || context.view.isOverruled(number)) return false;
  // The batches of `local-quorum` stay in one data center, which may lack a majority.
  return keyspace.r !== 'local-quorum' || r === collectionR;
}

/** Returns where the copies of the key's slot are, or undefined if none can be confirmed. */
export function locateCopies({ context, plain: { sets } }: ViewDependencies, key: KeySpan) {
  const { rebuild, view } = context;
  if (view.isMigrating && isMigrating(view, key)) return undefined;
  const set = sets.setOf(sets.rulesOf(key.keyspace), key);
  if (set === undefined || rebuild.isRebuilding(key)) return 'remote';
  return sets.readableOf(set).length >= set.rules.collectionR - 1 ? 'local' : undefined;
}

/** Only the group that executes the commands of a slot marks its keys, and that group changes. */
function isMigrating(view: ClusterView, { keyspace: number, slot }: KeySpan): boolean {
  const keyspace = view.keyspace(number, slot);
  const { n, r } = view.keyspace(number);
  if (keyspace.n !== n || keyspace.r !== r) return true;
  return view.replicas(keyspace, slot) !== view.primaries(keyspace, slot);
}
