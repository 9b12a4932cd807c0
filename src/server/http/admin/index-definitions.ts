// Saves and restores the definitions of search indexes, for definition-routes.ts. A backup names
// the keyspace of an index, because a restored keyspace may get another database number.

import { messageOf } from '../../../base/errors.ts';
import { databaseOf, findKeyspace } from '../../../dynamo/protocol/keyspace.ts';
import { parseRecordedDefinition } from '../../../parts/search/definition.ts';
import type { DefinitionOutcome, SavedIndex } from '../../api/maintenance.ts';
import type { Call } from '../route.ts';

export type DefinitionVerdict = Omit<DefinitionOutcome, 'name'>;

export function listSavedIndexes({ view: { store } }: Call): SavedIndex[] {
  return (store.search?.definitions.known ?? []).flatMap(({ database, words }) => {
    const keyspace = store.keyspaces.find((each) => databaseOf(each) === database);
    return keyspace === undefined ? [] : { keyspace: keyspace.name, words };
  });
}

/** `onConflict` is the verdict if the cluster has another index of the same name. */
export async function restoreIndex(
  { view: { store } }: Call,
  saved: SavedIndex,
  onConflict: DefinitionVerdict,
): Promise<DefinitionOutcome> {
  const { keyspace, words } = saved;
  let verdict: DefinitionVerdict = { result: 'refused', why: 'the node is starting' };
  try {
    const { name } = parseRecordedDefinition(words);
    const database = databaseOf(findKeyspace(store.keyspaces, keyspace));
    await store.search?.definitions.update({ database, name }, (known) => {
      if (known === undefined) verdict = { result: 'written' };
      else if (JSON.stringify(known) === JSON.stringify(words)) verdict = { result: 'identical' };
      else verdict = onConflict;
      return verdict.result === 'written' ? words : known;
    });
  } catch (error) {
    verdict = { result: 'refused', why: messageOf(error) };
  }
  return { name: String(words[0]), ...verdict };
}
