// Lists the keys that an index covers from the change feed, as a copy without values. So the
// documents of an index can be deleted although that index does not fit into memory.

import { hasCode } from '../../../base/errors.ts';
import { parseRecordedDefinition } from '../../../parts/search/definition.ts';
import type { IndexRecord } from '../../topology/index-records.ts';
import type { Cursor } from '../feed/cursor.ts';
import { retryRead } from './feed-retries.ts';
import { IndexRoutes } from './index-routes.ts';
import type { SearchContext } from './search-context.ts';

/**
 * Yields the keys of one step of the feed at a time. If the copy begins again, keys are repeated.
 * Rejects with NO_ANSWER.
 */
export async function* listDocumentKeys(
  context: SearchContext,
  { database, words }: IndexRecord,
  checkActive: () => void,
): AsyncGenerator<string[]> {
  const definition = parseRecordedDefinition(words);
  const routes = new IndexRoutes(context.map, database, [{ definition }]);
  const reader = { ...routes.reader, hasValues: false };
  let cursor: Cursor | undefined;
  const step = async () => {
    const keys: string[] = [];
    try {
      for await (const event of context.feed.step(reader, cursor)) {
        if (event.kind === 'position') cursor = event.cursor;
        if (event.kind !== 'key' || event.values[0] === undefined) continue;
        if (routes.hasIndexFor(event.key, event.values[0])) keys.push(event.key.toString('latin1'));
      }
    } catch (error) {
      if (hasCode(error, 'CURSOR_EXPIRED')) cursor = undefined;
      throw error;
    }
    return keys;
  };
  do {
    const keys = await retryRead(context, step, checkActive);
    if (keys.length > 0) yield keys;
  } while (cursor?.pass !== undefined);
}
