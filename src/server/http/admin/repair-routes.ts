// Routes that start a repair, report its progress, and report when replicas were last in sync. They
// cover the slots of the node that receives the request, compared with all other replicas of those
// slots.

import Type from 'typebox';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { findKeyspace } from '../../../dynamo/protocol/keyspace.ts';
import { RepairResponse, SyncResponse } from '../../api/maintenance.ts';
import { exactObject, optional, text } from '../../api/schema.ts';
import { badRequest, Problem } from '../problem.ts';
import { NO_KEYSPACE, route } from '../route.ts';

export const REPAIR_ROUTES = [
  route('POST /v1/repairs', {
    id: 'beginRepair',
    summary: 'Compare slots with all other replicas now and repair the differences',
    query: exactObject({
      slots: optional(text('A slot, or an inclusive range: 0-16383.')),
      keyspace: optional(text('Name or number; all keyspaces by default.')),
    }),
    status: 202,
    returns: [
      'The repair has started.',
      RepairResponse,
      { Location: text('URL that reports the progress.') },
    ],
    problems: { 403: 'The request came from a web page.', ...NO_KEYSPACE },
    run({ view, node, query: { keyspace: name, slots }, reply }) {
      const keyspace =
        name === undefined ? undefined : findKeyspace(view.store.keyspaces, name).number;
      const repair = node.repairScheduler.beginRepair({ keyspace, ...parseSlotRange(slots) });
      reply.header('location', `/v1/repairs/${repair.id}`);
      return repair;
    },
  }),
  route('GET /v1/repairs/:id', {
    id: 'getRepair',
    summary: 'Get the progress of a repair',
    params: Type.Object({ id: Type.Integer({ minimum: 1 }) }),
    returns: ['The progress so far.', RepairResponse],
    problems: { 404: 'This node has no such repair.' },
    run({ node, params }) {
      const found = node.repairScheduler.findRepair(params.id);
      if (found !== undefined) return found;
      const message = `this node has no repair ${params.id}`;
      const fix = 'A node forgets its repairs when it restarts. Start a new repair.';
      throw new Problem({ status: 404, code: 'NO_SUCH_REPAIR', message, fix });
    },
  }),
  route('GET /v1/keyspaces/:keyspace/sync', {
    id: 'getSync',
    summary: 'Get the time at which the slots of this node were last in sync on all replicas',
    returns: ['Every slot of this node.', SyncResponse],
    run: ({ node, keyspace }) => ({ slots: node.repairScheduler.syncedSlots(keyspace.number) }),
  }),
];

/** Parses `7` or `7-20`. */
function parseSlotRange(text: string | undefined): { fromSlot?: Slot; toSlot?: Slot } {
  if (text === undefined) return {};
  const [, from = '', to = from] = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(text) ?? [];
  if (from === '' || Number(from) > Number(to) || Number(to) >= SLOT_COUNT) {
    throw badRequest(`"${text}" is not a valid slot or slot range`, 'Write 7, or 0-16383.');
  }
  return { fromSlot: Number(from) as Slot, toSlot: Number(to) as Slot };
}
