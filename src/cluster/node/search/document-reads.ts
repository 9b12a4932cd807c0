// Reads the current documents of given keys from a majority: the results of a query, and the keys
// that an index must read again.

import type { IndexDefinition } from '../../../parts/search/definition.ts';
import { DocumentDecoder, type KeyContent } from './documents.ts';
import { retryRead } from './feed-retries.ts';
import type { IndexRoutes } from './index-routes.ts';
import type { SearchContext } from './search-context.ts';

export interface DocumentRead {
  readonly routes: IndexRoutes<{ readonly definition: IndexDefinition }>;
  readonly keys: readonly string[];
  readonly visit: (key: string, content: KeyContent) => Promise<void>;
  readonly checkActive: () => void;
}

/** Visits each key once, in order. Rejects with NO_ANSWER. */
export async function readDocuments(context: SearchContext, read: DocumentRead): Promise<void> {
  const { feed, steps, view } = context;
  const { checkActive, routes, visit } = read;
  const keys = read.keys.map((key) => Buffer.from(key, 'latin1'));
  let readCount = 0;
  const readRest = async () => {
    const decoder = new DocumentDecoder(routes);
    for await (const event of feed.readKeys(routes.reader, keys.slice(readCount))) {
      if (event.kind === 'pages') decoder.addPages(event);
      else {
        const content = await steps.run(decoder.decode(event, view.wallMs()), checkActive);
        await visit(event.key.toString('latin1'), content);
        readCount += 1;
      }
    }
  };
  await retryRead(context, readRest, checkActive);
}
