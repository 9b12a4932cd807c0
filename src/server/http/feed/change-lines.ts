// Formats the events of the change feed as JSON lines (api/feed.ts). An existing key has the lines
// of an export.

import type { ValueType } from '../../../base/data-types.ts';
import type { FeedEvent } from '../../../cluster/node/feed/change-feed.ts';
import { typeOfValue } from '../../../parts/datatypes/envelope.ts';
import type { Pages } from '../../../parts/datatypes/tree/pages.ts';
import type { ChangeLine } from '../../api/feed.ts';
import { decodeCollection } from '../../export-format/entries.ts';
import { formatEntryLine, toJsonBytes } from '../../export-format/entry-lines.ts';
import { formatExpiry } from '../../export-format/json-times.ts';
import type { SpoolSpace } from '../../read-ahead/spool-space.ts';
import { PageSpool } from './page-spool.ts';

export interface LineOptions {
  /** The name of the keyspace. */
  readonly keyspace: string;
  readonly hasValues: boolean;
  readonly spools: SpoolSpace;
  /** Throws if the user may not read this value. */
  readonly authorizeValue: (key: Buffer, type: ValueType) => void;
}

/** Yields the lines in batches. Each batch must be consumed before the next. */
export async function* formatChanges(
  events: AsyncIterable<FeedEvent>,
  options: LineOptions,
): AsyncGenerator<Iterable<string>, void> {
  let spool = new PageSpool(options.spools);
  try {
    for await (const event of events) {
      if (event.kind === 'pages') await spool.add(event.pages);
      else if (event.kind === 'reset')
        yield [formatLine({ keyspace: options.keyspace, reset: event.reason })];
      else if (event.kind === 'cursor')
        yield [formatLine({ cursor: event.cursor, caughtUp: event.isCaughtUp })];
      else {
        yield formatKey(event, spool, options);
        if (!event.values[0]?.isCollection) continue;
        await spool.close();
        spool = new PageSpool(options.spools);
      }
    }
  } finally {
    await spool.close();
  }
}

function* formatKey(
  { key, values }: Extract<FeedEvent, { kind: 'key' }>,
  pages: Pages,
  { keyspace, hasValues, authorizeValue }: LineOptions,
): Generator<string> {
  const [newest] = values;
  if (newest === undefined) {
    yield formatLine({ keyspace, key: toJsonBytes(key), deleted: true });
    return;
  }
  const type = typeOfValue(newest);
  authorizeValue(key, type);
  if (!hasValues) {
    // A key exists until its last sibling expires.
    const expiries = values.map(({ expiresAt }) => expiresAt);
    const expiresAt = expiries.includes(0) ? undefined : formatExpiry(Math.max(...expiries));
    yield formatLine({ keyspace, key: toJsonBytes(key), type, expiresAt });
  } else if (newest.isCollection) {
    // A field is sent with its expiry until the leader has expired it, which is another change.
    for (const piece of decodeCollection({ ...newest, keyspace, key }, pages, 0))
      yield formatEntryLine(piece);
  } else yield formatEntryLine({ keyspace, key, values });
}

function formatLine(line: ChangeLine): string {
  return `${JSON.stringify(line)}\n`;
}
