// Routes behind `kvorum backup` and `kvorum restore`. A backup requests the digests of all slots,
// then the changed slots, page by page. A page is read from a quorum and belongs to no session, so
// any node can serve the next page. A restore sends the pages back. docs/internals/disk-format.md
// describes the page format.

import type { FastifyInstance } from 'fastify';
import Type, { type Static } from 'typebox';
import type { Slot } from '../../base/ids.ts';
import { type CopyPosition, findKeyspace, RESTORE_EXTENTS } from '../../node/store.ts';
import { addDefinitionRoutes } from './definition-routes.ts';
import { KeyspaceParams, ValueBody } from './keys/key-schemas.ts';
import type { NodeView, RunningNode } from './node-view.ts';
import { badRequest, notReady, ProblemError } from './problem.ts';
import { problems } from './response-schemas.ts';

const SLOT_MAX = 16_383;
const TAGS = ['backup'];
/**
 * Maximum request body size. A page holds 1 MiB plus one more object, which may have many siblings.
 */
const BODY_BYTES_MAX = 64 * 1024 * 1024;
const FAILURES = { 404: 'There is no such keyspace.' };

const TIME_HEADER = {
  'X-Kvorum-Time': Type.String({ description: 'The `time` for a restore that starts now.' }),
};
const NEXT_HEADER = {
  'X-Kvorum-Next': Type.String({
    description: '`from` of the next page; absent on the last page.',
  }),
};

const CopiesQuery = Type.Object(
  {
    slots: Type.String({ description: 'Ascending: `0-99,105`.' }),
    from: Type.Optional(Type.String({ description: 'X-Kvorum-Next of the previous page.' })),
  },
  { additionalProperties: false },
);

const ChunkQuery = Type.Object(
  { from: Type.String({ description: 'A cursor in base64url, such as X-Kvorum-Next.' }) },
  { additionalProperties: false },
);

const RestoreQuery = Type.Object(
  {
    extent: Type.Enum([...RESTORE_EXTENTS], {
      description:
        '`missing`: existing keys are kept. `all`: every key is reset to its state in ' +
        'the backup.',
    }),
    time: Type.Integer({ minimum: 1, description: 'X-Kvorum-Time; newer writes are kept.' }),
  },
  { additionalProperties: false },
);

const RestoreResponse = Type.Object({
  written: Type.Integer({ description: 'Keys whose values were restored.' }),
  deleted: Type.Integer(),
  left: Type.Integer({ description: 'Keys that were identical or had to be kept.' }),
  expired: Type.Optional(
    Type.Integer({ description: 'How many of the keys in `left` have expired.' }),
  ),
});

interface KeyspaceRoute {
  Params: { keyspace: string };
}

export function addBackupRoutes(app: FastifyInstance, view: NodeView): void {
  addReads(app, view);
  addChunks(app, view);
  addRestore(app, view);
  addDefinitionRoutes(app, view);
}

function addReads(app: FastifyInstance, view: NodeView): void {
  const digests = {
    operationId: 'getSlotDigests',
    summary: 'Get slot digests, which show whether a slot has changed',
    description: '8 bytes for each slot: 0 if it is empty, all ones if its replicas differ.',
    tags: TAGS,
    params: KeyspaceParams,
    response: {
      200: { description: '131,072 bytes.', headers: TIME_HEADER, ...ValueBody },
      ...problems(FAILURES),
    },
  };
  const path = '/v1/keyspaces/:keyspace';
  app.get<KeyspaceRoute>(`${path}/digests`, { schema: digests }, async ({ params }, reply) => {
    const { backup } = requireRunningNode(view);
    const { number } = findKeyspace(view.store.keyspaces, params.keyspace);
    const { digests, time } = await backup.survey(number);
    reply.header('x-kvorum-time', String(time));
    return reply.type('application/octet-stream').send(digests);
  });

  const copies = {
    operationId: 'getCopies',
    summary: 'Get all keys of the given slots with their siblings, one page at a time',
    tags: TAGS,
    params: KeyspaceParams,
    querystring: CopiesQuery,
    response: {
      200: { description: 'A page.', headers: NEXT_HEADER, ...ValueBody },
      ...problems(FAILURES),
    },
  };
  app.get<KeyspaceRoute & { Querystring: Static<typeof CopiesQuery> }>(
    `${path}/copies`,
    { schema: copies, config: { isLogged: true } },
    async ({ params, query }, reply) => {
      const { backup } = requireRunningNode(view);
      const { number } = findKeyspace(view.store.keyspaces, params.keyspace);
      const from = query.from === undefined ? undefined : parsePosition(query.from);
      const page = await backup.copies({ keyspace: number, slots: parseSlots(query.slots), from });
      if (page.next !== undefined) reply.header('x-kvorum-next', formatPosition(page.next));
      return reply.type('application/octet-stream').send(page.parts);
    },
  );
}

function addChunks(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'getChunk',
    summary: 'Get the pages of a large collection, one chunk at a time',
    description: 'An empty body means that the collection must be read again from its beginning.',
    tags: TAGS,
    params: KeyspaceParams,
    querystring: ChunkQuery,
    response: {
      200: { description: 'A chunk.', headers: NEXT_HEADER, ...ValueBody },
      ...problems(FAILURES),
    },
  };
  app.get<KeyspaceRoute & { Querystring: Static<typeof ChunkQuery> }>(
    '/v1/keyspaces/:keyspace/chunks',
    { schema, config: { isLogged: true } },
    async ({ params, query }, reply) => {
      const { backup } = requireRunningNode(view);
      const { number } = findKeyspace(view.store.keyspaces, params.keyspace);
      const { next, parts } = await backup.chunk(number, Buffer.from(query.from, 'base64url'));
      if (next !== undefined) reply.header('x-kvorum-next', next.toString('base64url'));
      return reply.type('application/octet-stream').send(parts);
    },
  );
}

function addRestore(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'restoreCopies',
    summary: 'Restore keys from a backup',
    description: 'The body is one page of a backup. The request is safe to retry.',
    tags: TAGS,
    params: KeyspaceParams,
    querystring: RestoreQuery,
    body: ValueBody,
    response: {
      200: { description: 'Key counts.', ...RestoreResponse },
      ...problems({ ...FAILURES, 403: 'The request came from a web page.' }),
    },
  };
  app.post<KeyspaceRoute & { Querystring: Static<typeof RestoreQuery> }>(
    '/v1/keyspaces/:keyspace/copies',
    { schema, bodyLimit: BODY_BYTES_MAX },
    async ({ params, query, body }) => {
      const { backup } = requireRunningNode(view);
      const { number } = findKeyspace(view.store.keyspaces, params.keyspace);
      const parts = Buffer.isBuffer(body) ? body : Buffer.alloc(0);
      return await backup.restore({ keyspace: number, ...query, parts });
    },
  );
}

function requireRunningNode(view: NodeView): RunningNode {
  const node = view.running();
  if (node === undefined) throw new ProblemError(notReady(view.stage()));
  return node;
}

/** Parses `0-99,105`. Throws BAD_REQUEST. */
function parseSlots(text: string): Slot[] {
  const slots: Slot[] = [];
  for (const range of text.split(',')) {
    const [, from = '', to = from] = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(range) ?? [];
    const isInOrder = Number(from) > (slots.at(-1) ?? -1) && Number(from) <= Number(to);
    if (from === '' || !isInOrder || Number(to) > SLOT_MAX) {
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
  if (slot === '' || Number(slot) > SLOT_MAX) {
    throw badRequest(
      `"${text}" is not a valid position`,
      'Send X-Kvorum-Next of the previous page, or omit it.',
    );
  }
  const key = after === undefined ? undefined : Buffer.from(after, 'base64url');
  return { slot: Number(slot) as Slot, after: key };
}
