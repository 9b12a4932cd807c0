// Reads the documents of given keys from a majority: the results of a query, and the keys
// that an index must read again.

import type { IndexDefinition } from '../../../parts/search/definition.ts';
import type { Cut } from '../feed/cut-finder.ts';
import { DocumentDecoder, type KeyContent } from './documents.ts';
import { retryRead } from './feed-retries.ts';
import type { IndexRoutes } from './index-routes.ts';
import type { SearchContext } from './search-context.ts';

export interface DocumentRead {
  readonly routes: IndexRoutes<{ readonly definition: IndexDefinition }>;
  readonly keys: readonly string[];
  /** Without it, the latest documents are read. */
  readonly cut?: Cut | undefined;
  readonly visit: (key: string, content: KeyContent) => Promise<void>;
  readonly checkActive: () => void;
}

/** Visits each key once, in order. Rejects with NO_ANSWER and CUT_EXPIRED. */
export async function readDocuments(context: SearchContext, read: DocumentRead): Promise<void> {
  const { feed, steps, view } = context;
  const { checkActive, cut, routes, visit } = read;
  const keys = read.keys.map((key) => Buffer.from(key, 'latin1'));
  let readCount = 0;
  const readRest = async () => {
    const decoder = new DocumentDecoder(routes);
    for await (const event of feed.readKeys(routes.reader, { keys: keys.slice(readCount), cut })) {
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
