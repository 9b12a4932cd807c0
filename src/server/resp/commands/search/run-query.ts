// Runs FT.SEARCH: evaluates the query on this node's copy of the index, and then reads the
// documents of the requested page, if the results show more than the index holds.

import type { SearchIndexes } from '../../../../cluster/node/search/search-indexes.ts';
import { listRequestFields } from '../../../../cluster/node/search/used-fields.ts';
import type { IndexDefinition } from '../../../../parts/search/definition.ts';
import { parseSearchRequest } from '../../../../parts/search/search-request.ts';
import type { Reply } from '../../../../redis/commands/replies/reply.ts';
import { findReadableKeys, recheckQuery } from '../../../../redis/commands/search/index-rights.ts';
import { prepareKeyUses } from '../../../../redis/commands/search/key-uses.ts';
import { searchReply } from '../../../../redis/commands/search/search-replies.ts';
import type { ClientCall } from '../../../../redis/server-state/client-call.ts';
import { FETCHED_KEYS_MAX, RunningQuery } from './running-query.ts';
import { indexNameOf } from './search-call.ts';

export function runQuery(call: ClientCall, search: SearchIndexes): Promise<Reply> {
  return RunningQuery.answer(call, search, (query) => findResults(call, query));
}

async function findResults(call: ClientCall, query: RunningQuery): Promise<Reply> {
  const prepare = (definition: IndexDefinition) => {
    findReadableKeys(call, definition);
    return parseSearchRequest(definition, call.args.slice(2));
  };
  const opened = await query.openSnapshot(indexNameOf(call), prepare, listRequestFields);
  const { index, prepared: request, snapshot } = opened;
  const mayRead = findReadableKeys(call, index.definition);
  const options = { nowMs: call.store.wallMs(), mayRead, memory: query, snapshot };
  const page = await query.run(index.search(request, options));
  for (;;) {
    const keys = page.wantedKeys(FETCHED_KEYS_MAX);
    recheckQuery(call, index.definition, { isFiltered: mayRead !== undefined, keys });
    if (keys.length === 0) break;
    const unread = await query.run(page.acceptAsIndexed(keys));
    await query.readDocuments(opened, unread, (key, source) => page.accept(key, source));
  }
  if (call.store.limits.isOn) await query.run(prepareKeyUses(call)(page.listKeys()));
  return query.run(searchReply(page, call.session));
}
