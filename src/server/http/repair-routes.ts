// Routes that start a repair, report its progress, and report when replicas were last in sync. They
// cover the slots of the node that receives the request, compared with all other replicas of those
// slots.

import type { FastifyInstance } from 'fastify';
import Type, { type Static } from 'typebox';
import type { Slot } from '../../base/ids.ts';
import { findKeyspace } from '../../node/store.ts';
import { KeyspaceParams } from './keys/key-schemas.ts';
import type { NodeView, RunningNode } from './node-view.ts';
import { badRequest, notReady, ProblemError } from './problem.ts';
import { problems } from './response-schemas.ts';

const SLOT_MAX = 16_383;
const TAGS = ['repair'];
const LOCATION = { Location: Type.String({ description: 'URL that reports the progress.' }) };

const BeginQuery = Type.Object(
  {
    slots: Type.Optional(Type.String({ description: 'A slot, or an inclusive range: 0-16383.' })),
    keyspace: Type.Optional(
      Type.String({ description: 'Name or number; all keyspaces by default.' }),
    ),
  },
  { additionalProperties: false },
);

const RepairResponse = Type.Object({
  id: Type.Integer(),
  isRunning: Type.Boolean(),
  fromSlot: Type.Integer(),
  toSlot: Type.Integer(),
  slotsTotal: Type.Integer({ description: 'Each slot counts once for each other replica.' }),
  slotsDone: Type.Integer(),
  keys: Type.Integer({ description: 'Keys that differed.' }),
  bytes: Type.Integer({ description: 'Size of the objects transferred, in both directions.' }),
  tookMs: Type.Integer(),
  leftMs: Type.Optional(Type.Integer({ description: 'Time remaining at the current rate.' })),
  missed: Type.Array(Type.String(), {
    description: 'Nodes that could not be compared completely.',
  }),
});

const SyncResponse = Type.Object({
  slots: Type.Array(
    Type.Object({
      fromSlot: Type.Integer(),
      toSlot: Type.Integer(),
      inSyncMs: Type.Integer({
        description:
          'When the slots were last in sync on all replicas (Unix milliseconds); 0 ' + 'if never.',
      }),
    }),
  ),
});

interface BeginRoute {
  Querystring: Static<typeof BeginQuery>;
}

export function addRepairRoutes(app: FastifyInstance, view: NodeView): void {
  addBegin(app, view);
  addProgress(app, view);
  addSync(app, view);
}

function addBegin(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'beginRepair',
    summary: 'Compare slots with all other replicas now and repair the differences',
    tags: TAGS,
    querystring: BeginQuery,
    response: {
      202: { description: 'The repair has started.', headers: LOCATION, ...RepairResponse },
      ...problems({ 403: 'The request came from a web page.', 404: 'There is no such keyspace.' }),
    },
  };
  app.post<BeginRoute>('/v1/repairs', { schema }, async ({ query }, reply) => {
    const { repairScheduler } = requireRunningNode(view);
    const { keyspaces } = view.store;
    const keyspaceName = query.keyspace;
    const keyspace =
      keyspaceName === undefined ? undefined : findKeyspace(keyspaces, keyspaceName).number;
    const repair = repairScheduler.beginRepair({ keyspace, ...parseSlotRange(query.slots) });
    return reply.code(202).header('location', `/v1/repairs/${repair.id}`).send(repair);
  });
}

function addProgress(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'getRepair',
    summary: 'Get the progress of a repair',
    tags: TAGS,
    params: Type.Object({ id: Type.Integer({ minimum: 1 }) }),
    response: {
      200: { description: 'The progress so far.', ...RepairResponse },
      ...problems({ 404: 'This node has no such repair.' }),
    },
  };
  app.get<{ Params: { id: number } }>('/v1/repairs/:id', { schema }, async ({ params }) => {
    const found = requireRunningNode(view).repairScheduler.findRepair(params.id);
    if (found !== undefined) return found;
    const message = `this node has no repair ${params.id}`;
    const fix = 'A node forgets its repairs when it restarts. Start a new repair.';
    throw new ProblemError({ status: 404, code: 'NO_SUCH_REPAIR', message, fix });
  });
}

function addSync(app: FastifyInstance, view: NodeView): void {
  const schema = {
    operationId: 'getSync',
    summary: 'Get the time at which the slots of this node were last in sync on all replicas',
    tags: TAGS,
    params: KeyspaceParams,
    response: {
      200: { description: 'Every slot of this node.', ...SyncResponse },
      ...problems({ 404: 'There is no such keyspace.' }),
    },
  };
  const path = '/v1/keyspaces/:keyspace/sync';
  app.get<{ Params: { keyspace: string } }>(path, { schema }, async ({ params }) => {
    const { number } = findKeyspace(view.store.keyspaces, params.keyspace);
    return { slots: requireRunningNode(view).repairScheduler.syncedSlots(number) };
  });
}

function requireRunningNode(view: NodeView): RunningNode {
  const node = view.running();
  if (node === undefined) throw new ProblemError(notReady(view.stage()));
  return node;
}

/** Parses `7` or `7-20`. */
function parseSlotRange(text: string | undefined): { fromSlot?: Slot; toSlot?: Slot } {
  if (text === undefined) return {};
  const [, from = '', to = from] = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(text) ?? [];
  if (from === '' || Number(from) > Number(to) || Number(to) > SLOT_MAX) {
    throw badRequest(`"${text}" is not a valid slot or slot range`, 'Write 7, or 0-16383.');
  }
  return { fromSlot: Number(from) as Slot, toSlot: Number(to) as Slot };
}
