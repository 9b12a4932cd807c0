// Takes the rows of an aggregation: all at once, or in the batches of a cursor. A cursor has the
// matches of the moment at which it was opened, and reads their documents as its client asks for
// them. It holds neither the index nor a snapshot, so only its first batch reads them at a cut.

import type { OpenedIndex } from '../../../../cluster/node/search/search-indexes.ts';
import type { CursorSettings } from '../../../../parts/search/aggregate/aggregate-request.ts';
import { RowBatch } from '../../../../parts/search/aggregate/aggregation.ts';
import { refuse } from '../../../../parts/search/option-reader.ts';
import type { AggregateResult } from '../../../../redis/commands/search/aggregate-replies.ts';
import type { ClientCall } from '../../../../redis/server-state/client-call.ts';
import type { Cursor, OpenCursors } from '../../../../redis/server-state/open-cursors.ts';
import type { RunningQuery } from './running-query.ts';
import { indexNameOf } from './search-call.ts';

/** A batch has fewer rows than COUNT if they are large, so that it fits into a frame. */
const BATCH_BYTES_MAX = 16 * 1024 * 1024;
/** Another node may wait for a read, so no TIMEOUT allows it more time. */
export const READ_MS_MAX = 60_000;

interface RowSource extends Pick<Cursor, 'aggregation' | 'recordUses' | 'rights'> {
  /** Is called only if the aggregation needs documents. */
  open(): Promise<OpenedIndex<unknown>>;
}

export interface CursorReading {
  readonly id: number;
  readonly cursor: Cursor;
  readonly cursors: OpenCursors;
}

export async function fillBatch(query: RunningQuery, source: RowSource, batch: RowBatch) {
  const { aggregation, rights } = source;
  let opened: OpenedIndex<unknown> | undefined;
  for (;;) {
    const request = await query.run(aggregation.fill(batch, query));
    await query.run(rights.recheck(aggregation.matchedKeys));
    if (request === undefined) break;
    opened ??= await source.open();
    await query.readDocuments(opened, request.keys, request.accept);
  }
  if (batch.keys.length > 0) await query.run(source.recordUses(batch.keys));
}

/** Returns the first rows, and keeps the aggregation if there may be more. */
export async function openCursor(
  call: ClientCall,
  query: RunningQuery,
  { open, ...parts }: RowSource & CursorSettings & Pick<Cursor, 'planBytes'>,
): Promise<AggregateResult> {
  const { server, session, store } = call;
  // The command may have named an alias.
  const name = { ...indexNameOf(call), name: parts.aggregation.plan.definition.name };
  const definitions = store.search?.definitions;
  const record = definitions?.findKnown(name);
  if (definitions === undefined || record === undefined) refuse(`${name.name}: no such index`);
  const watchDrop = definitions.watchDrop.bind(definitions, record);
  const cursor = { ...parts, watchDrop, account: session.account, database: name.database };
  const { cursors } = server;
  const id = cursors.add(cursor, store.servers.number);
  const result = await takeBatch(query, { id, cursor, cursors }, open);
  return { ...result, total: cursor.aggregation.total ?? result.total };
}

/** Returns the next rows of a cursor that the caller has taken. A failure ends the cursor. */
export function continueCursor(
  query: RunningQuery,
  reading: CursorReading,
): Promise<AggregateResult> {
  const { aggregation, database } = reading.cursor;
  const { definition, request } = aggregation.plan;
  const name = { database, name: definition.name };
  const timeoutMs = Math.min(request.search.timeoutMs || READ_MS_MAX, READ_MS_MAX);
  query.limitTime(timeoutMs);
  // Reading documents needs no field, so it does not wait for FT.ALTER.
  const open = () =>
    query.open(
      name,
      () => ({ timeoutMs }),
      () => [],
    );
  return takeBatch(query, reading, open);
}

/** Without WITHCOUNT, the total of a batch is the number of its rows. */
async function takeBatch(
  query: RunningQuery,
  { id, cursor, cursors }: CursorReading,
  open: RowSource['open'],
): Promise<AggregateResult> {
  const { aggregation, recordUses, rights } = cursor;
  const batch = new RowBatch({ rowsMax: cursor.count, bytesMax: BATCH_BYTES_MAX });
  const bytesBefore = aggregation.bytes;
  let isKept = false;
  try {
    await fillBatch(query, { aggregation, recordUses, rights, open }, batch);
    query.checkActive();
    // From here on, the memory of the aggregation counts for the cursor.
    query.add(bytesBefore - aggregation.bytes);
    isKept = !aggregation.isDone && cursors.pause(id);
  } finally {
    if (!isKept) {
      cursors.remove(id);
      aggregation.close();
    }
  }
  const total = aggregation.plan.request.isCounted ? aggregation.total : undefined;
  return { total: total ?? batch.rows.length, rows: batch.rows, cursorId: isKept ? id : 0 };
}
