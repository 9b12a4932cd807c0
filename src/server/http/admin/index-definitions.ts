// Saves and restores the definitions of search indexes, for definition-routes.ts. A backup names
// the keyspace of an index, because a restored keyspace may get another database number.

import { messageOf } from '../../../base/errors.ts';
import {
  type IndexRecord,
  isKnownAs,
  nameOfIndex,
  withAlias,
} from '../../../cluster/topology/index-records.ts';
import { databaseOf, findKeyspace } from '../../../dynamo/protocol/keyspace.ts';
import { parseRecordedDefinition } from '../../../parts/search/definition.ts';
import type { DefinitionOutcome, SavedIndex } from '../../api/maintenance.ts';
import type { Call } from '../route.ts';

export type DefinitionVerdict = Omit<DefinitionOutcome, 'name'>;

interface IndexOutcomes {
  readonly index: DefinitionOutcome;
  readonly aliases: readonly DefinitionOutcome[];
}

export function listSavedIndexes({ view: { store } }: Call): SavedIndex[] {
  return (store.search?.definitions.known ?? []).flatMap(({ database, user: _, ...definition }) => {
    const keyspace = store.keyspaces.find((each) => databaseOf(each) === database);
    return keyspace === undefined ? [] : { keyspace: keyspace.name, ...definition };
  });
}

/**
 * Restores an index and its aliases in one step. `onConflict` is the verdict if the cluster uses
 * one of these names differently.
 */
export async function restoreIndex(
  { view: { store } }: Call,
  saved: SavedIndex,
  onConflict: DefinitionVerdict,
): Promise<IndexOutcomes> {
  let outcomes = judgeAll(saved, { result: 'refused', why: 'the node is starting' });
  try {
    parseRecordedDefinition(saved.words);
    const database = databaseOf(findKeyspace(store.keyspaces, saved.keyspace));
    await store.search?.definitions.updateAllIn(database, (before) => {
      const { records, ...merged } = mergeIndex(before, { ...saved, database }, onConflict);
      outcomes = merged;
      return records;
    });
    return outcomes;
  } catch (error) {
    return judgeAll(saved, { result: 'refused', why: messageOf(error) });
  }
}

function judgeAll({ aliases = [], words }: SavedIndex, verdict: DefinitionVerdict): IndexOutcomes {
  return {
    index: { name: String(words[0]), ...verdict },
    aliases: aliases.map((name) => ({ name, ...verdict })),
  };
}

function mergeIndex(
  before: readonly IndexRecord[],
  saved: SavedIndex & { readonly database: number },
  onConflict: DefinitionVerdict,
): IndexOutcomes & { readonly records: readonly IndexRecord[] } {
  const { aliases = [], database, words } = saved;
  const name = String(words[0]);
  const hasName = (record: IndexRecord) => nameOfIndex(record) === name;
  const judge = (known: IndexRecord | undefined, isSame: boolean): DefinitionVerdict => {
    if (known === undefined) return { result: 'written' };
    return isSame ? { result: 'identical' } : onConflict;
  };
  const known = before.find((each) => isKnownAs(each, name));
  const verdict = judge(known, JSON.stringify(known?.words) === JSON.stringify(words));
  let records = before;
  if (verdict.result === 'written') {
    const others = withAlias(before, name, undefined).filter((each) => !hasName(each));
    records = [...others, { ...before.find(hasName), database, words }];
  }
  if (verdict.result === 'refused' || !records.some(hasName)) {
    return { ...judgeAll(saved, verdict), records };
  }
  const aliasOutcomes = aliases.map((alias): DefinitionOutcome => {
    const owner = records.find((each) => isKnownAs(each, alias));
    if (owner !== undefined && nameOfIndex(owner) === alias) {
      const result = onConflict.result === 'kept' ? 'kept' : 'refused';
      return { name: alias, result, why: 'the cluster has an index with this name' };
    }
    const outcome = { name: alias, ...judge(owner, owner === records.find(hasName)) };
    if (outcome.result === 'written') records = withAlias(records, alias, records.find(hasName));
    return outcome;
  });
  return { index: { name, ...verdict }, aliases: aliasOutcomes, records };
}
