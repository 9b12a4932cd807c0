// Runs FT.DROPINDEX and FT.DROP. The documents are deleted first, so that the command can be
// repeated after a failure.

import { toBytes } from '../../../../base/byte-text.ts';
import { hasCode } from '../../../../base/errors.ts';
import { inBatches, TimeSlices } from '../../../../base/host/time-slices.ts';
import type { IndexName } from '../../../../cluster/node/search/index-definitions.ts';
import type { SearchIndexes } from '../../../../cluster/node/search/search-indexes.ts';
import { type IndexRecord, nameOfIndex } from '../../../../cluster/topology/index-records.ts';
import { parseRecordedDefinition } from '../../../../parts/search/definition.ts';
import { withCommand } from '../../../../redis/commands/call.ts';
import { deleteKeys } from '../../../../redis/commands/keys/keys.ts';
import { error, isError, OK, type Reply } from '../../../../redis/commands/replies/reply.ts';
import {
  checkIndexRights,
  mayDeleteDocument,
} from '../../../../redis/commands/search/index-rights.ts';
import type { ClientCall } from '../../../../redis/server-state/client-call.ts';
import { findRecord, indexNameOf, openIndex, UNKNOWN_INDEX } from './search-call.ts';

/** The keys that are deleted at once. */
const DELETED_KEYS_MAX = 1_000;

const NO_KEY_PERMISSION = error(
  'NOPERM this user has no permissions to delete one of the documents of the index',
);

/** Each call lists the keys again. */
type KeyListing = () => AsyncIterable<readonly string[]> | Iterable<readonly string[]>;

export async function dropIndex(
  call: ClientCall,
  search: SearchIndexes,
  { deletesDocuments }: { readonly deletesDocuments: boolean },
): Promise<Reply> {
  let name = indexNameOf(call);
  if (deletesDocuments) {
    // An alias is resolved once and with the latest definitions, since it may move meanwhile.
    await search.definitions.list();
    const record = await findRecord(call, search);
    name = nameRecord(record);
    const failure = await deleteDocuments(call, await findDocuments(call, search, record));
    if (failure !== undefined) return failure;
  }
  await search.definitions.update(name, (words) => {
    if (words === undefined) throw UNKNOWN_INDEX;
    checkIndexRights(call, parseRecordedDefinition(words));
    return undefined;
  });
  return OK;
}

/** If the index does not fit into memory, its documents are all keys with its prefix and type. */
async function findDocuments(
  call: ClientCall,
  search: SearchIndexes,
  record: IndexRecord,
): Promise<KeyListing> {
  try {
    const index = await openIndex(call, search, { name: nameRecord(record) });
    const keys = await new TimeSlices(call.server.clock).filter(index.keys(), () => true);
    return () => inBatches([keys], DELETED_KEYS_MAX);
  } catch (thrown) {
    if (!hasCode(thrown, 'OUT_OF_MEMORY')) throw thrown;
    return () => search.listDocumentKeys(record);
  }
}

/** Returns the error if it fails. The rights on all keys are checked first. */
async function deleteDocuments(call: ClientCall, listKeys: KeyListing): Promise<Reply | undefined> {
  const slices = new TimeSlices(call.server.clock);
  const mayDelete = async (keys: readonly string[]) => {
    if (call.caller.account.mayAll) return true;
    return (await slices.filter(keys, (key) => !mayDeleteDocument(call, key))).length === 0;
  };
  for await (const keys of call.caller.account.mayAll ? [] : listKeys()) {
    if (!(await mayDelete(keys))) return NO_KEY_PERMISSION;
  }
  for await (const keys of listKeys()) {
    if (keys.length === 0) continue;
    // A second listing may have new keys.
    if (!(await mayDelete(keys))) return NO_KEY_PERMISSION;
    const args = [call.args[0] as Buffer, ...keys.map(toBytes)];
    const reply = await deleteKeys(withCommand(call, call.command, args));
    if (isError(reply)) return reply;
  }
  return undefined;
}

function nameRecord(record: IndexRecord): IndexName {
  return { database: record.database, name: nameOfIndex(record) };
}
