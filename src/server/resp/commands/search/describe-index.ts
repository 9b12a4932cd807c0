// Runs FT.INFO. It counts the documents exactly if the index is complete within a few seconds.
// Otherwise it describes what this node holds, so that any index can be inspected. It calls the
// index complete only if every live node has built it.

import { hasCode } from '../../../../base/errors.ts';
import type { SearchIndexes } from '../../../../cluster/node/search/search-indexes.ts';
import { parseRecordedDefinition } from '../../../../parts/search/definition.ts';
import { SearchIndex } from '../../../../parts/search/search-index.ts';
import type { Reply } from '../../../../redis/commands/replies/reply.ts';
import { infoReply } from '../../../../redis/commands/search/search-replies.ts';
import type { ClientCall } from '../../../../redis/server-state/client-call.ts';
import { findRecord, indexNameOf, openIndex } from './search-call.ts';

/** Most indexes are built within this time. For larger indexes, libraries poll `indexing`. */
const WAIT_MS_MAX = 5_000;
const WAITED_TOO_LONG = new Error('the index is not complete yet');

export async function describeIndex(call: ClientCall, search: SearchIndexes): Promise<Reply> {
  const { server, session, store } = call;
  const endMs = server.clock.monotonicMs() + WAIT_MS_MAX;
  const checkActive = () => {
    if (server.clock.monotonicMs() > endMs) throw WAITED_TOO_LONG;
  };
  try {
    const index = await openIndex(call, search, { name: indexNameOf(call), checkActive });
    const name = { ...indexNameOf(call), name: index.definition.name };
    const { isBuilding, overflow } = await search.surveyBuilds(name, endMs);
    const documents = await search.run(index.count(store.wallMs()));
    const cursors = server.cursors.count(name);
    const isComplete = !isBuilding && overflow === undefined;
    const incomplete = isComplete ? undefined : { memoryBytes: index.memoryBytes, overflow };
    return infoReply(index, documents, session.protocol, { cursors, incomplete });
  } catch (error) {
    if (hasCode(error, 'OUT_OF_MEMORY')) return await describeIncomplete(call, search, error);
    if (error !== WAITED_TOO_LONG && !hasCode(error, 'OVERLOADED')) throw error;
    return await describeIncomplete(call, search, undefined);
  }
}

async function describeIncomplete(
  call: ClientCall,
  search: SearchIndexes,
  overflow: Error | undefined,
): Promise<Reply> {
  // The wait may have ended before this node has learned the latest definition.
  await search.definitions.list();
  const record = await findRecord(call, search);
  const state = search.stateOf(record);
  const empty = new SearchIndex(parseRecordedDefinition(record.words));
  return infoReply(empty, state?.documents ?? 0, call.session.protocol, {
    cursors: call.server.cursors.count({ ...indexNameOf(call), name: empty.definition.name }),
    incomplete: {
      memoryBytes: state?.memoryBytes ?? 0,
      overflow: (overflow ?? state?.overflow)?.message,
    },
  });
}
