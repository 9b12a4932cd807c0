// Routes that read the current contents of slots, and restore the portions of a backup. A portion
// is read from a quorum and leaves no state on the node, so any node can serve the next portion.
// Backups use the reading routes only with --no-snapshot, and otherwise snapshot-routes.ts.
// keyspace/slot-reads/slot-part.ts describes the portion format.

import type { FastifyReply } from 'fastify';
import Type from 'typebox';
import { hasCode } from '../../../base/errors.ts';
import { parseClientGlob } from '../../../base/glob.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { RESTORE_EXTENTS } from '../../../cluster/keyspace/restore/restorer.ts';
import type { ChunkPortion } from '../../../cluster/keyspace/slot-reads/collection-parts.ts';
import type { CopiesPortion } from '../../../cluster/keyspace/slot-reads/quorum-copies.ts';
import type { CopyPosition } from '../../../dynamo/protocol/messages/messages.ts';
import { RestoreResponse } from '../../api/maintenance.ts';
import { boolean, exactObject, optional, text } from '../../api/schema.ts';
import { badRequest } from '../problem.ts';
import { BYTES, route } from '../route.ts';

/**
 * Maximum request body size. A portion holds 1 MiB plus one more object, which may have many
 * siblings.
 */
const BODY_BYTES_MAX = 64 * 1024 * 1024;

const TIME_HEADER = { 'X-Kvorum-Time': text('The `time` for a restore that starts now.') };
const UNSEEN_HEADER = {
  'X-Kvorum-Unseen': text('With `partial`, the data centers whose last writes may be missing.'),
};
const partial = optional(boolean('Do without data centers that are away, if a majority is up.'));
export const NEXT_HEADER = {
  'X-Kvorum-Next': text('`from` of the next portion; absent on the last portion.'),
};

export const PORTION_QUERY = {
  slots: text('Ascending: `0-99,105`.'),
  from: optional(text('X-Kvorum-Next of the previous portion.')),
};
export const CHUNK_QUERY = { from: text('A cursor in base64url, such as X-Kvorum-Next.') };

export const BACKUP_ROUTES = [
  route('GET /v1/keyspaces/:keyspace/digests', {
    id: 'getSlotDigests',
    summary: 'Get slot digests, which show whether a slot has changed',
    description: '8 bytes for each slot: 0 if it is empty, all ones if its replicas differ.',
    query: Type.Object({ partial }),
    returns: ['131,072 bytes.', BYTES, { ...TIME_HEADER, ...UNSEEN_HEADER }],
    async run({ node, keyspace, query, reply }) {
      const survey = await node.backup.survey(keyspace.number, { isPartial: query.partial });
      const { digests, time, unseenDataCenters } = survey;
      const unseen = unseenDataCenters.map(encodeURIComponent).join();
      if (query.partial) reply.header('x-kvorum-unseen', unseen);
      reply.header('x-kvorum-time', String(time));
      return reply.type('application/octet-stream').send(digests);
    },
  }),
  route('GET /v1/keyspaces/:keyspace/copies', {
    id: 'getCopies',
    summary: 'Get all keys of the given slots with their siblings, one portion at a time',
    isLogged: true,
    query: exactObject({ ...PORTION_QUERY, partial }),
    returns: ['A portion.', BYTES, NEXT_HEADER],
    async run({ node, keyspace: { number: keyspace }, query, reply }) {
      return sendPortion(
        reply,
        await node.backup.copies(
          { keyspace, ...parsePortionQuery(query) },
          { isPartial: query.partial },
        ),
      );
    },
  }),
  route('GET /v1/keyspaces/:keyspace/chunks', {
    id: 'getChunk',
    summary: 'Get the pages of a large collection, one chunk at a time',
    description: 'An empty body means that the collection must be read again from its beginning.',
    isLogged: true,
    query: exactObject(CHUNK_QUERY),
    returns: ['A chunk.', BYTES, NEXT_HEADER],
    run: ({ node, keyspace, query, reply }) =>
      sendChunk(reply, query.from, (cursor) => node.backup.chunk(keyspace.number, cursor)),
  }),
  route('POST /v1/keyspaces/:keyspace/copies', {
    id: 'restoreCopies',
    summary: 'Restore keys from a backup',
    description: 'The body is one portion of a backup. The request is safe to retry.',
    query: exactObject({
      extent: Type.Enum([...RESTORE_EXTENTS], {
        description:
          '`missing`: existing keys are kept. ' +
          '`all`: every key is reset to its state in the backup.',
      }),
      time: Type.Integer({ minimum: 1, description: 'X-Kvorum-Time; newer writes are kept.' }),
      match: optional(text('Writes and deletes only keys that match this glob, as in SCAN.')),
      dryRun: optional(boolean('Only returns what would happen.')),
    }),
    body: BYTES,
    bodyLimit: BODY_BYTES_MAX,
    returns: ['Key counts.', RestoreResponse],
    problems: { 403: 'The request came from a web page.' },
    async run({ node, keyspace, query, bytes }) {
      const { dryRun, extent, match: pattern, time } = query;
      const match = pattern === undefined ? undefined : parseClientGlob(Buffer.from(pattern));
      const request = { keyspace: keyspace.number, extent, time, match, parts: bytes };
      if (!dryRun) return await node.backup.restore(request);
      return { ...(await node.backup.previewRestore(request)), dryRun };
    },
  }),
];

/** Throws BAD_REQUEST. */
export function parsePortionQuery({ slots, from }: { slots: string; from?: string | undefined }) {
  return { slots: parseSlots(slots), from: from === undefined ? undefined : parsePosition(from) };
}

export function sendPortion(reply: FastifyReply, { next, parts }: CopiesPortion): FastifyReply {
  if (next !== undefined) reply.header('x-kvorum-next', formatPosition(next));
  return reply.type('application/octet-stream').send(parts);
}

/** Sends the chunk at a cursor in base64url. Rejects with BAD_REQUEST, and like `readChunk`. */
export async function sendChunk(
  reply: FastifyReply,
  from: string,
  readChunk: (cursor: Buffer) => Promise<ChunkPortion>,
): Promise<FastifyReply> {
  const { next, parts } = await readChunk(Buffer.from(from, 'base64url')).catch((error) => {
    if (!hasCode(error, 'BAD_BYTES')) throw error;
    throw badRequest(`"${from}" is not a valid cursor`, 'Send X-Kvorum-Next unchanged.');
  });
  if (next !== undefined) reply.header('x-kvorum-next', next.toString('base64url'));
  return reply.type('application/octet-stream').send(parts);
}

/** Parses `0-99,105`. Throws BAD_REQUEST. */
function parseSlots(text: string): Slot[] {
  const slots: Slot[] = [];
  for (const range of text.split(',')) {
    const [, from = '', to = from] = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(range) ?? [];
    const isInOrder = Number(from) > (slots.at(-1) ?? -1) && Number(from) <= Number(to);
    if (from === '' || !isInOrder || Number(to) >= SLOT_COUNT) {
      throw badRequest(
        `"${text}" is not a valid slot list`,
        'List the slots in ascending order: 0-99,105.',
      );
    }
    for (let slot = Number(from); slot <= Number(to); slot++) slots.push(slot as Slot);
  }
  return slots;
}

/** Formats a position as the slot, a dot, and the slot's last returned key in base64url. */
function formatPosition({ slot, after }: CopyPosition): string {
  return after === undefined ? String(slot) : `${slot}.${after.toString('base64url')}`;
}

function parsePosition(text: string): CopyPosition {
  const [, slot = '', after] = /^(\d{1,5})(?:\.([A-Za-z0-9_-]*))?$/.exec(text) ?? [];
  if (slot === '' || Number(slot) >= SLOT_COUNT) {
    throw badRequest(
      `"${text}" is not a valid position`,
      'Send X-Kvorum-Next of the previous portion, or omit it.',
    );
  }
  const key = after === undefined ? undefined : Buffer.from(after, 'base64url');
  return { slot: Number(slot) as Slot, after: key };
}
