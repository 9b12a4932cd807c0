// Routes that count the keys of a keyspace, and list them page by page in slot order. A cursor
// is the position at which the previous page ended, so it never expires and no node has to remember
// it. Keys that exist during the whole listing are listed exactly once; other keys may or may not
// appear. If a page ends at a key that the user may not see, its cursor is a number, as for SCAN.

import type { FastifyReply } from 'fastify';
import Type from 'typebox';
import { parseClientGlob } from '../../../base/glob.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { isSavedCursor } from '../../../cluster/keyspace/listing/cursor-numbers.ts';
import { startOfSlot } from '../../../cluster/keyspace/listing/key-positions.ts';
import { databaseOf } from '../../../dynamo/protocol/keyspace.ts';
import type { KeyPosition } from '../../../dynamo/protocol/request.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { onlySlotOf } from '../../../redis/commands/keys/pattern-slot.ts';
import { CountResponse, KeysResponse } from '../../api/keys.ts';
import { boolean, exactObject, optional, text } from '../../api/schema.ts';
import { badRequest, readFailed } from '../problem.ts';
import {
  encodedFieldPieces,
  JSON_TYPE,
  type Pieces,
  type SharedResources,
  sendPieces,
} from '../response-body.ts';
import { route } from '../route.ts';
import { accountOf } from '../route-rights.ts';

/** The fields of a KeyPosition: the slot, eight unused digits, and perhaps a key in base64url. */
const CURSOR = /^(\d{1,5})-[0-9a-f]{8}(?:-([\w-]*))?$/;
/** The first release whose listings accept a cursor of SCAN. */
const NUMBERED_CURSOR_RELEASE = 8;
/** Approximate number of keys in a page of a listing. */
const PAGE_KEYS = 100;

const ListQuery = exactObject({
  count: optional(
    Type.Integer({
      minimum: 1,
      maximum: 10_000,
      default: PAGE_KEYS,
      description: 'Approximate number of keys; a page may hold more, fewer, or none.',
    }),
  ),
  slot: optional(
    Type.Integer({ minimum: 0, maximum: SLOT_COUNT - 1, description: 'Only keys of this slot.' }),
  ),
  match: optional(text('Only keys that match this glob, as in SCAN: `user:*`.')),
  permitted: optional(boolean('Has no effect: a user always gets only its own keys.')),
  cursor: optional(text('`next` of the previous page.')),
});

export const LIST_ROUTES = [
  route('GET /v1/keyspaces/:keyspace/count', {
    id: 'countKeys',
    summary: 'Count the keys of a keyspace',
    right: 'dbsize',
    returns: ['The cluster-wide count.', CountResponse],
    run: async ({ view, keyspace }) => ({ keys: await view.store.countKeys(keyspace.number) }),
  }),
  route('GET /v1/keyspaces/:keyspace/keys', {
    id: 'listKeys',
    summary: 'List the keys of a keyspace, one page at a time',
    right: 'scan',
    query: ListQuery,
    returns: ['A page of keys.', KeysResponse],
    async run({ view: { store }, keyspace, query, request, reply, shared }) {
      const { count = PAGE_KEYS, slot, match, cursor } = query;
      const pattern = match === undefined ? undefined : Buffer.from(match);
      const glob = pattern && parseClientGlob(pattern);
      const only = (slot as Slot | undefined) ?? (pattern && onlySlotOf(pattern));
      const previous = /^\d{1,14}$/.test(cursor ?? '') ? Number(cursor) : 0;
      const position = isSavedCursor(previous)
        ? await store.loadCursor(keyspace.number, previous)
        : parseCursor(cursor);
      if (only !== undefined && position.slot > only) return { keys: [], next: null };
      const from = only !== undefined && position.slot < only ? startOfSlot(only) : position;
      const { rights } = accountOf(request);
      const page = await store.listKeys({
        keyspace: keyspace.number,
        from,
        lastSlot: only,
        count,
        pattern:
          pattern && rights.mayAccessMatches(databaseOf(keyspace), pattern) ? pattern : undefined,
      });
      if (page.kind === 'no-answer') throw readFailed(page);
      const isVisible = (key: Buffer) => rights.mayAccess(databaseOf(keyspace), key);
      const isWanted = (key: Buffer) => isVisible(key) && (glob?.matches(key) ?? true);
      const formatNext = (end: KeyPosition) => {
        const isSecret = end.after !== undefined && !isVisible(end.after);
        if (!isSecret || !store.servers.hasRelease(NUMBERED_CURSOR_RELEASE))
          return formatCursor(end);
        return String(store.saveCursor(keyspace.number, end, previous));
      };
      const next = page.next === undefined ? null : formatNext(page.next);
      return sendPage(reply, { keys: page.keys, isWanted, next }, shared);
    },
  }),
];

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
    await shared.slices.next();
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

function formatCursor({ slot, after }: KeyPosition): string {
  const front = `${slot}-00000000`;
  return after === undefined ? front : `${front}-${after.toString('base64url')}`;
}

function parseCursor(cursor: string | undefined): KeyPosition {
  if (cursor === undefined) return startOfSlot(0);
  const [, slot = '', key] = CURSOR.exec(cursor) ?? [];
  if (slot === '' || Number(slot) >= SLOT_COUNT) {
    throw badRequest(
      `"${cursor}" is not a valid cursor`,
      'Send `next` of the previous page, or omit the cursor.',
    );
  }
  const after = key === undefined ? undefined : Buffer.from(key, 'base64url');
  return { slot: Number(slot) as Slot, after };
}
