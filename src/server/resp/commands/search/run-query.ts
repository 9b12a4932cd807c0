// Runs FT.SEARCH: evaluates the query on this node's copy of the index, and then reads the
// documents of the requested page.

import { KvorumError } from '../../../../base/errors.ts';
import type { SearchIndexes } from '../../../../cluster/node/search/search-indexes.ts';
import { commandLimits } from '../../../../parts/datatypes/command-memory.ts';
import { SearchError } from '../../../../parts/search/option-reader.ts';
import { parseSearchRequest } from '../../../../parts/search/search-request.ts';
import type { Reply } from '../../../../redis/commands/replies/reply.ts';
import { findReadableKeys, recheckQuery } from '../../../../redis/commands/search/index-rights.ts';
import { searchReply } from '../../../../redis/commands/search/search-replies.ts';
import type { ClientCall } from '../../../../redis/server-state/client-call.ts';
import { indexNameOf } from './search-call.ts';

/** The documents that a query reads at once. */
const FETCHED_KEYS_MAX = 256;

/** Limits the evaluation of a query without TIMEOUT. A scan of a million vectors takes a second. */
const DEFAULT_TIMEOUT_MS = 60_000;

/** Libraries compare this text with that of Redis. */
const TIMED_OUT = new SearchError('Timeout limit was reached');

const CLIENT_GONE = new KvorumError('CLOSED', 'the client has disconnected', 'Connect again.');

export async function runQuery(call: ClientCall, search: SearchIndexes): Promise<Reply> {
  const { args, server, session, store } = call;
  const name = indexNameOf(call);
  const opened = await search.open(name, (definition) => {
    findReadableKeys(call, definition);
    return parseSearchRequest(definition, args.slice(2));
  });
  if (opened === undefined) throw new SearchError(`${name.name}: no such index`);
  const { index, prepared: request } = opened;
  const endMs = server.clock.monotonicMs() + (request.timeoutMs || DEFAULT_TIMEOUT_MS);
  const checkActive = () => {
    if (session.isClosed) throw CLIENT_GONE;
    if (server.clock.monotonicMs() > endMs) throw TIMED_OUT;
  };
  const mayRead = findReadableKeys(call, index.definition);
  const steps = index.search(request, {
    nowMs: store.wallMs(),
    mayRead,
    replyBytesMax: commandLimits().replyBytesMax,
  });
  const page = await search.run(steps, checkActive);
  for (;;) {
    const keys = page.wantedKeys(FETCHED_KEYS_MAX);
    recheckQuery(call, index.definition, { isFiltered: mayRead !== undefined, keys });
    if (keys.length === 0) return search.run(searchReply(page, session), checkActive);
    await opened.readDocuments(keys, (key, source) => search.run(page.accept(key, source)));
    if (session.isClosed) throw CLIENT_GONE;
  }
}
