// Routes that count the keys of a keyspace, and list them page by page in slot order. A cursor
// is the position at which the previous page ended, so it never expires and no node has to remember
// it. Keys that exist during the whole listing are listed exactly once; other keys may or may not
// appear.

import type { FastifyInstance, FastifyReply } from 'fastify';
import { parseClientGlob } from '../../../base/glob.ts';
import type { Slot } from '../../../base/ids.ts';
import { findKeyspace, type KeyPosition, type Store } from '../../../node/store.ts';
import { slotOf } from '../../../ring/slot.ts';
import { badRequest, ProblemError, readFailed } from '../problem.ts';
import {
  encodedFieldPieces,
  JSON_TYPE,
  type Pieces,
  type SharedResources,
  sendPieces,
} from '../response-body.ts';
import { problems } from '../response-schemas.ts';
import { accountOf } from '../route-rights.ts';
import {
  CountResponse,
  KeyspaceParams,
  KeysResponse,
  ListQuery,
  PAGE_KEYS,
  type ParsedListQuery,
} from './key-schemas.ts';

interface KeyspaceRoute {
  Params: { keyspace: string };
}

const CURSOR = /^(\d{1,5})-([0-9a-f]{8})$/;
const FAILURES = problems({ 404: 'There is no such keyspace.' });

export function addListRoutes(app: FastifyInstance, store: Store, shared: SharedResources): void {
  const count = {
    operationId: 'countKeys',
    summary: 'Count the keys of a keyspace',
    tags: ['keys'],
    params: KeyspaceParams,
    response: { 200: { description: 'The cluster-wide count.', ...CountResponse }, ...FAILURES },
  };
  app.get<KeyspaceRoute>(
    '/v1/keyspaces/:keyspace/count',
    { schema: count, config: { right: 'dbsize' } },
    async ({ params }) => ({
      keys: await store.countKeys(findKeyspace(store.keyspaces, params.keyspace).number),
    }),
  );

  const list = {
    operationId: 'listKeys',
    summary: 'List the keys of a keyspace, one page at a time',
    tags: ['keys'],
    params: KeyspaceParams,
    querystring: ListQuery,
    response: { 200: { description: 'A page of keys.', ...KeysResponse }, ...FAILURES },
  };
  app.get<KeyspaceRoute & { Querystring: ParsedListQuery }>(
    '/v1/keyspaces/:keyspace/keys',
    { schema: list, config: { right: 'scan' } },
    async (request, reply) => {
      const { params, query } = request;
      const { number } = findKeyspace(store.keyspaces, params.keyspace);
      const { count = PAGE_KEYS, slot, match, cursor } = query;
      const glob = match === undefined ? undefined : parseClientGlob(Buffer.from(match));
      const start: KeyPosition = { slot: (slot ?? 0) as Slot, hash: 0 };
      const from = cursor === undefined ? start : parseCursor(cursor);
      const page = await store.listKeys({ keyspace: number, from, count });
      if (page.kind === 'no-answer') throw new ProblemError(readFailed(page));
      const { rights } = accountOf(request);
      const isWanted = (key: Buffer) => {
        if (query.permitted && !rights.mayAccess(number, key)) return false;
        return (slot === undefined || slotOf(key) === slot) && (glob?.matches(key) ?? true);
      };
      const isLastPage = page.next === undefined || (slot !== undefined && page.next.slot > slot);
      const next = isLastPage ? null : formatCursor(page.next);
      return sendPage(reply, { keys: page.keys, isWanted, next }, shared);
    },
  );
}

interface Page {
  readonly keys: readonly Buffer[];
  readonly next: string | null;
  isWanted(key: Buffer): boolean;
}

/**
 * Filters and sends a page of keys. It can pause between any two keys, because keys may be long and
 * the pattern expensive to match.
 */
async function sendPage(
  reply: FastifyReply,
  { keys, isWanted, next }: Page,
  shared: SharedResources,
): Promise<FastifyReply> {
  shared.memory.reserve(
    reply,
    keys.reduce((sum, { length }) => sum + length, 0),
  );
  const wanted: Buffer[] = [];
  for (const key of keys) {
    if (isWanted(key)) wanted.push(key);
    await shared.slice.pause();
  }
  return sendPieces(reply, { type: JSON_TYPE, batches: [pageJson(wanted, next)] }, shared);
}

/** Yields the body that KeysResponse describes. */
function* pageJson(keys: readonly Buffer[], next: string | null): Pieces {
  yield '{"keys":[';
  for (const [index, key] of keys.entries()) {
    yield index === 0 ? '{' : ',{';
    yield* encodedFieldPieces('key', key);
    yield `,"slot":${slotOf(key)}}`;
  }
  yield `],"next":${JSON.stringify(next)}}`;
}

function formatCursor({ slot, hash }: KeyPosition): string {
  return `${slot}-${hash.toString(16).padStart(8, '0')}`;
}

function parseCursor(cursor: string): KeyPosition {
  const [, slot = '', hash = ''] = CURSOR.exec(cursor) ?? [];
  if (slot === '' || Number(slot) > 16_383) {
    throw badRequest(
      `"${cursor}" is not a valid cursor`,
      'Send `next` of the previous page, or omit the cursor.',
    );
  }
  return { slot: Number(slot) as Slot, hash: Number.parseInt(hash, 16) };
}
