// Routes through which an import or a restore loads a keyspace as tables. Any node can serve any
// request of a load. keyspace/bulk-load/load-batch.ts describes the format of a batch.

import Type from 'typebox';
import { hasCode } from '../../../base/errors.ts';
import {
  BATCH_BYTES_MAX,
  hasStoredFormats,
} from '../../../cluster/keyspace/bulk-load/load-batch.ts';
import { OUT_OF_MEMORY } from '../../../dynamo/protocol/size-limit.ts';
import { BatchResponse, LoadResponse } from '../../api/loads.ts';
import { exactObject, optional } from '../../api/schema.ts';
import { badRequest } from '../problem.ts';
import { BYTES, KeyspaceParams, route } from '../route.ts';
import { accountOf, recordDenial } from '../route-rights.ts';

const LoadParams = Type.Object({
  ...KeyspaceParams.properties,
  time: Type.Integer({ minimum: 1, description: 'The time at which the load began.' }),
});
const NO_ROOM = { 507: 'The disks have no room for the keys.' };

export const LOAD_ROUTES = [
  route('POST /v1/keyspaces/:keyspace/loads', {
    id: 'beginLoad',
    summary: 'Begin to load keys as tables',
    description: 'A load needs @admin, or RESTORE on all keys of the keyspace.',
    right: 'load',
    returns: ['The load, or why it cannot begin.', LoadResponse],
    async run({ node, keyspace, request }) {
      const begun = await node.loads.begin(keyspace.number);
      if ('refusal' in begun) return begun;
      const acceptsStoredFormats = accountOf(request).rights.isAdmin;
      return { load: { ...begun, name: keyspace.name, acceptsStoredFormats } };
    },
  }),
  route('PUT /v1/keyspaces/:keyspace/loads/:time', {
    id: 'renewLoad',
    summary: 'Keep a load alive for another minute',
    right: 'load',
    isLogged: false,
    params: LoadParams,
    query: exactObject({
      bytes: optional(
        Type.Integer({ minimum: 0, description: 'Checks that entries of this size have room.' }),
      ),
    }),
    returns: ['The load is alive.', Type.Object({})],
    problems: NO_ROOM,
    async run({ node, keyspace, params, query }) {
      await node.loads.renew(keyspace.number, params.time);
      if (query.bytes !== undefined) await node.loads.checkRoom(keyspace.number, query.bytes);
      return {};
    },
  }),
  route('POST /v1/keyspaces/:keyspace/loads/:time/batches', {
    id: 'loadBatch',
    summary: 'Store a batch of keys as tables',
    description: 'Existing keys are kept. The request is safe to retry.',
    right: 'load',
    isLogged: false,
    params: LoadParams,
    body: BYTES,
    bodyLimit: BATCH_BYTES_MAX,
    readsBody: true,
    returns: ['The keys are durable.', BatchResponse],
    problems: NO_ROOM,
    async run({ node, keyspace, params, reply, request, shared, view }) {
      const account = accountOf(request);
      const { access, settings } = view.resp.info;
      const { encodingLimits } = settings;
      const { time } = params;
      const declared = Number(request.headers['content-length'] ?? 0);
      const length = declared <= BATCH_BYTES_MAX ? declared : 0;
      shared.memory.reserve(reply, length);
      const memory = node.loads.memory.take(length);
      try {
        const batch = await shared.memory.readBody(request, reply, memory);
        if (!account.rights.isAdmin && hasStoredFormats(batch)) {
          const denied = { account, reason: 'command', object: '@admin' } as const;
          throw recordDenial(request, access, denied);
        }
        // Only a restore may go beyond a size limit.
        if (!account.rights.isAdmin && view.store.limits.isFull(keyspace.number))
          throw OUT_OF_MEMORY;
        return await node.loads.load({ keyspace: keyspace.number, time, batch, encodingLimits });
      } catch (error) {
        if (!hasCode(error, 'BAD_BYTES')) throw error;
        throw badRequest(`the batch is invalid: ${error.message}`, 'Use kvorum import.');
      } finally {
        node.loads.memory.release(memory);
      }
    },
  }),
  route('DELETE /v1/keyspaces/:keyspace/loads/:time', {
    id: 'endLoad',
    summary: 'End a load',
    right: 'load',
    isLogged: false,
    params: LoadParams,
    returns: ['The load has ended.', Type.Object({})],
    async run({ node, keyspace, params }) {
      await node.loads.end(keyspace.number, params.time);
      return {};
    },
  }),
];
