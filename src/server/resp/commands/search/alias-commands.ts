// The commands for aliases, which are further names of an index. An alias is part of the record of
// its index, so one change of the topology moves it from one index to another.

import { toByteString } from '../../../../base/byte-strings.ts';
import { toBytes } from '../../../../base/byte-text.ts';
import type { SearchIndexes } from '../../../../cluster/node/search/search-indexes.ts';
import {
  type IndexRecord,
  isKnownAs,
  nameOfIndex,
  withAlias,
} from '../../../../cluster/topology/index-records.ts';
import { parseRecordedDefinition } from '../../../../parts/search/definition.ts';
import { SearchError } from '../../../../parts/search/option-reader.ts';
import { OK, type Reply } from '../../../../redis/commands/replies/reply.ts';
import { checkIndexRights } from '../../../../redis/commands/search/index-rights.ts';
import type { ClientCall } from '../../../../redis/server-state/client-call.ts';
import {
  findSharingUser,
  INDEX_CHANGE,
  INDEX_READ,
  INDEX_USE,
  INDEX_WRITE,
  indexNameOf,
  listRecords,
  type SearchRow,
  UNKNOWN_INDEX,
} from './search-call.ts';

// Libraries compare these texts with those of Redis.
const ALIAS_EXISTS = new SearchError('Alias already exists');
const NAME_IN_USE = new SearchError('Alias conflicts with an existing index name');
const UNKNOWN_TARGET = new SearchError('Unknown index name (or name is an alias itself)');
const UNKNOWN_ALIAS = new SearchError('Alias does not exist');
const NOT_AN_ALIAS = new SearchError('Alias does not belong to provided spec');

export const ALIAS_ROWS: readonly SearchRow[] = [
  {
    ...INDEX_WRITE,
    name: 'ft.aliasadd',
    arity: 3,
    traits: INDEX_CHANGE,
    syntax: 'alias index',
    summary: 'Gives an index a further name.',
    run: (call, search) => setAlias(call, search, { mayMove: false }),
  },
  {
    ...INDEX_WRITE,
    name: 'ft.aliasupdate',
    arity: 3,
    traits: INDEX_CHANGE,
    syntax: 'alias index',
    summary: 'Gives an index a further name, and takes that name from any other index.',
    run: (call, search) => setAlias(call, search, { mayMove: true }),
  },
  {
    ...INDEX_WRITE,
    name: 'ft.aliasdel',
    arity: 2,
    syntax: 'alias',
    summary: 'Removes an alias.',
    run: deleteAlias,
  },
  {
    ...INDEX_READ,
    name: 'ft.aliaslist',
    arity: 2,
    traits: { ...INDEX_USE, inTransaction: 'independent' },
    syntax: 'index',
    summary: 'Lists the aliases of an index.',
    run: listAliases,
  },
];

/** The caller needs the rights on the index that loses the alias too. */
async function setAlias(
  call: ClientCall,
  search: SearchIndexes,
  { mayMove }: { readonly mayMove: boolean },
): Promise<Reply> {
  const { database, name: alias } = indexNameOf(call);
  const name = toByteString(call.args[2] as Buffer);
  const move = (records: readonly IndexRecord[]) => {
    const target = records.find((each) => nameOfIndex(each) === name);
    if (target === undefined) throw UNKNOWN_TARGET;
    checkRights(call, target);
    const owner = records.find((each) => isKnownAs(each, alias));
    if (owner !== undefined) {
      if (nameOfIndex(owner) === alias) throw NAME_IN_USE;
      if (!mayMove) throw ALIAS_EXISTS;
      checkRights(call, owner);
    }
    return withAlias(records, alias, target);
  };
  await search.definitions.updateAllIn(database, move, findSharingUser(call));
  return OK;
}

async function deleteAlias(call: ClientCall, search: SearchIndexes): Promise<Reply> {
  const { database, name: alias } = indexNameOf(call);
  await search.definitions.updateAllIn(database, (records) => {
    const owner = records.find((each) => isKnownAs(each, alias));
    if (owner === undefined) throw UNKNOWN_ALIAS;
    if (nameOfIndex(owner) === alias) throw NOT_AN_ALIAS;
    checkRights(call, owner);
    return withAlias(records, alias, undefined);
  });
  return OK;
}

/** As in Redis, the argument cannot be an alias. */
async function listAliases(call: ClientCall, search: SearchIndexes): Promise<Reply> {
  const { name } = indexNameOf(call);
  const record = (await listRecords(call, search)).find((each) => nameOfIndex(each) === name);
  if (record === undefined) throw UNKNOWN_INDEX;
  checkRights(call, record);
  return { kind: 'set', items: (record.aliases ?? []).map(toBytes) };
}

function checkRights(call: ClientCall, { words }: IndexRecord): void {
  checkIndexRights(call, parseRecordedDefinition(words));
}
