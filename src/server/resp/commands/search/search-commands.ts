// The commands of search: FT.CREATE, FT.SEARCH and their relatives. Any node answers for the whole
// cluster, from its own copy of the index (cluster/node/search/).

import { toByteString } from '../../../../base/byte-strings.ts';
import { toBytes } from '../../../../base/byte-text.ts';
import type { SearchIndexes } from '../../../../cluster/node/search/search-indexes.ts';
import {
  addFields,
  parseDefinition,
  parseRecordedDefinition,
} from '../../../../parts/search/definition.ts';
import { abbreviate, SearchError } from '../../../../parts/search/option-reader.ts';
import { ARGUMENTS_MAX } from '../../../../parts/search/search-request.ts';
import { lineWithBytes, OK, type Reply } from '../../../../redis/commands/replies/reply.ts';
import { checkIndexRights, mayUseIndex } from '../../../../redis/commands/search/index-rights.ts';
import type { RowTraits } from '../../../../redis/commands/traits.ts';
import { type ClientCall, serverCommands } from '../../../../redis/server-state/client-call.ts';
import { AGGREGATE_ROWS } from './aggregate-commands.ts';
import { ALIAS_ROWS } from './alias-commands.ts';
import { describeIndex } from './describe-index.ts';
import { dropIndex } from './drop-index.ts';
import { runQuery } from './run-query.ts';
import {
  findSharingUser,
  INDEX_CHANGE,
  INDEX_READ,
  INDEX_USE,
  INDEX_WRITE,
  indexNameOf,
  listRecords,
  type SearchRow,
  toServerRow,
  UNKNOWN_INDEX,
} from './search-call.ts';

/** Libraries compare this text with that of Redis. */
const INDEX_EXISTS = new SearchError('Index already exists');

const INDEX_DROP: RowTraits = { ...INDEX_CHANGE, inTransaction: 'refused' };

const ROWS: readonly SearchRow[] = [
  {
    ...INDEX_WRITE,
    name: 'ft.create',
    arity: -2,
    syntax: 'index [ON HASH | JSON] [PREFIX count prefix ...] SCHEMA field [AS name] type ...',
    summary: 'Defines an index on hashes or JSON documents for the whole cluster.',
    run: createIndex,
  },
  {
    ...INDEX_WRITE,
    name: 'ft.alter',
    arity: -6,
    syntax: 'index [SKIPINITIALSCAN] SCHEMA ADD field [AS name] type ...',
    summary: 'Adds fields to an index, which is then built again.',
    run: alterIndex,
  },
  {
    ...INDEX_WRITE,
    name: 'ft.dropindex',
    arity: -2,
    traits: INDEX_DROP,
    categories: '@write @slow @dangerous @search',
    syntax: 'index [DD]',
    summary: 'Drops an index. With DD, it also deletes its documents.',
    complexity: 'O(1), or O(N) for N deleted documents',
    run: (call, search) => dropIndex(call, search, { deletesDocuments: hasOption(call, 'DD') }),
  },
  {
    ...INDEX_WRITE,
    name: 'ft.drop',
    arity: -2,
    traits: INDEX_DROP,
    categories: '@write @slow @dangerous @search',
    syntax: 'index [KEEPDOCS]',
    summary: 'The earlier form of FT.DROPINDEX. It deletes the documents by default.',
    complexity: 'O(N) for N deleted documents',
    run: (call, search) =>
      dropIndex(call, search, { deletesDocuments: !hasOption(call, 'KEEPDOCS') }),
  },
  {
    ...INDEX_READ,
    name: 'ft.search',
    arity: -3,
    traits: { ...INDEX_USE, carriesData: true, argumentsMax: ARGUMENTS_MAX },
    syntax: 'index query [NOCONTENT] [RETURN count field ...] [SORTBY field] [LIMIT offset count]',
    summary: 'Finds documents. The query sees every write that was acknowledged before it.',
    complexity: 'O(N) for N candidates, and for N keys that have changed since the last query',
    run: runQuery,
  },
  {
    ...INDEX_READ,
    name: 'ft.info',
    arity: 2,
    syntax: 'index',
    summary: 'Describes an index. It counts the documents exactly unless `indexing` is 1.',
    run: describeIndex,
  },
  {
    ...INDEX_READ,
    name: 'ft._list',
    arity: 1,
    traits: { ...INDEX_USE, inTransaction: 'independent' },
    categories: '@admin @slow @search',
    summary: 'Lists the indexes of the database.',
    run: listIndexes,
  },
  {
    ...INDEX_READ,
    name: 'kv.indexes',
    arity: 1,
    traits: { ...INDEX_USE, inTransaction: 'independent', redisEquivalent: 'ft.info' },
    summary: 'Returns the arguments of FT.CREATE and the aliases of each index of the database.',
    run: listDefinitions,
  },
  ...ALIAS_ROWS,
];

export const SEARCH_COMMANDS = serverCommands('search', [
  ...ROWS.map(toServerRow),
  ...AGGREGATE_ROWS,
]);

async function createIndex(call: ClientCall, search: SearchIndexes): Promise<Reply> {
  const name = indexNameOf(call);
  checkIndexRights(call, parseDefinition(call.args.slice(1)));
  const create = (words: readonly string[] | undefined) => {
    if (words !== undefined) throw INDEX_EXISTS;
    return call.args.slice(1).map((word) => toByteString(word));
  };
  await search.definitions.update(name, create, findSharingUser(call));
  search.build(name);
  return OK;
}

async function alterIndex(call: ClientCall, search: SearchIndexes): Promise<Reply> {
  const name = indexNameOf(call);
  const args = call.args.slice(2).map((word) => toByteString(word));
  // In Redis, this option saves the work of reading the existing documents. Here they are read.
  const [schema, add, ...fields] = args.slice(args[0]?.toUpperCase() === 'SKIPINITIALSCAN' ? 1 : 0);
  const action = `${schema} ${add}`;
  if (action.toUpperCase() !== 'SCHEMA ADD') {
    throw new SearchError(`ERR FT.ALTER supports only SCHEMA ADD, not ${abbreviate(action)}`);
  }
  const alter = (words: readonly string[] | undefined) => {
    if (words === undefined) throw UNKNOWN_INDEX;
    checkIndexRights(call, parseRecordedDefinition(words));
    return addFields(words, fields);
  };
  await search.definitions.update(name, alter, findSharingUser(call));
  search.build(name);
  return OK;
}

/** Looks for the only option of a command. Some clients send an empty argument in its place. */
function hasOption({ args }: ClientCall, option: string): boolean {
  const words = args.slice(2).filter(({ length }) => length > 0);
  const unknown = words
    .map((word) => toByteString(word))
    .find((word) => word.toUpperCase() !== option);
  if (unknown === undefined) return words.length > 0;
  throw new SearchError(`Unknown argument \`${abbreviate(unknown)}\``);
}

async function listIndexes(call: ClientCall, search: SearchIndexes): Promise<Reply> {
  const records = await listRecords(call, search);
  return { kind: 'set', items: records.map(({ words }) => lineWithBytes('simple', words[0]!)) };
}

/** An index that the caller may not use is null, so that an export knows that it lacks an index. */
async function listDefinitions(call: ClientCall, search: SearchIndexes): Promise<Reply> {
  return (await listRecords(call, search)).map(({ aliases = [], words }) => {
    if (!mayUseIndex(call, parseRecordedDefinition(words))) return null;
    return [words.map(toBytes), aliases.map(toBytes)];
  });
}
