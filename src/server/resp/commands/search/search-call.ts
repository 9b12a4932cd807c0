// What the commands of search share: the form of their rows, their traits, and how they name and
// open an index.

import { toByteString } from '../../../../base/byte-strings.ts';
import type { IndexName } from '../../../../cluster/node/search/index-definitions.ts';
import type { SearchIndexes } from '../../../../cluster/node/search/search-indexes.ts';
import type { IndexRecord } from '../../../../cluster/topology/index-records.ts';
import { databaseAt } from '../../../../dynamo/protocol/keyspace.ts';
import {
  type IndexDefinition,
  parseRecordedDefinition,
} from '../../../../parts/search/definition.ts';
import { SearchError } from '../../../../parts/search/option-reader.ts';
import type { SearchIndex } from '../../../../parts/search/search-index.ts';
import { NO_KEYS } from '../../../../redis/commands/command.ts';
import { error, errorWithBytes, type Reply } from '../../../../redis/commands/replies/reply.ts';
import { checkIndexRights, IndexDenial } from '../../../../redis/commands/search/index-rights.ts';
import { KEYLESS } from '../../../../redis/commands/trait-families.ts';
import type { RowTraits } from '../../../../redis/commands/traits.ts';
import type { ClientCall, ServerRow } from '../../../../redis/server-state/client-call.ts';

/** Libraries compare this text with that of Redis. */
export const UNKNOWN_INDEX = new SearchError('Unknown index name');

const NOT_OPEN = error('LOADING the node has not opened its indexes yet');

/** A query sees the earlier writes of its pipeline, and none of the later writes. */
export const INDEX_USE: RowTraits = {
  ...KEYLESS,
  order: 'query',
  inTransaction: 'inspection',
  inScript: 'unsupported',
  wholeKeyspaces: 'selected',
};
export const INDEX_CHANGE: RowTraits = {
  ...INDEX_USE,
  order: 'barrier',
  inTransaction: 'independent',
};

/** The fields that the commands on indexes share. */
export const INDEX_READ = { flags: 'readonly', traits: INDEX_USE };
export const INDEX_WRITE = { flags: 'write', traits: INDEX_CHANGE };

type SearchHandler = (call: ClientCall, search: SearchIndexes) => Promise<Reply>;
export type SearchRow = Omit<ServerRow, 'keys' | 'run' | 'since'> & { readonly run: SearchHandler };

/** Completes a row. A SearchError of its handler becomes the reply. */
export function toServerRow(row: SearchRow): ServerRow {
  return {
    ...row,
    keys: NO_KEYS,
    since: '8.0.0',
    async run(call) {
      const { search } = call.store;
      if (search === undefined) return NOT_OPEN;
      try {
        return await row.run(call, search);
      } catch (thrown) {
        if (thrown instanceof IndexDenial)
          call.effects.recordDenial('key', undefined, thrown.pattern);
        if (thrown instanceof SearchError) return errorWithBytes(thrown.message);
        throw thrown;
      }
    },
  };
}

/** Returns the definition that the command names, if the caller may use it. */
export async function findRecord(call: ClientCall, search: SearchIndexes): Promise<IndexRecord> {
  const record = await search.definitions.find(indexNameOf(call));
  if (record === undefined) throw UNKNOWN_INDEX;
  checkIndexRights(call, parseRecordedDefinition(record.words));
  return record;
}

/** Rejects like SearchIndexes.open(). */
export async function openIndex(
  call: ClientCall,
  search: SearchIndexes,
  { name, checkActive }: { readonly name: IndexName; readonly checkActive?: () => void },
): Promise<SearchIndex> {
  const checkRights = (definition: IndexDefinition) => checkIndexRights(call, definition);
  const opened = await search.open(name, checkRights, { ...(checkActive && { checkActive }) });
  if (opened === undefined) throw UNKNOWN_INDEX;
  // The user may have lost its rights while the index was built.
  checkRights(opened.index.definition);
  return opened.index;
}

/** Returns the latest definitions in the caller's database. */
export async function listRecords(call: ClientCall, search: SearchIndexes): Promise<IndexRecord[]> {
  const database = databaseAt(call.store.keyspaces, call.keyspace);
  return (await search.definitions.list()).filter((each) => each.database === database);
}

export function indexNameOf({ args, keyspace, store }: ClientCall): IndexName {
  return { database: databaseAt(store.keyspaces, keyspace), name: toByteString(args[1] as Buffer) };
}

/** Returns the user whose share limits the definitions, or undefined if there is only one user. */
export function findSharingUser({ server, session }: ClientCall): string | undefined {
  return server.access.hasSeveralUsers ? session.account.name : undefined;
}
