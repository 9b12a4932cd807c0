// Routes behind `kvorum backup` and `kvorum export`: they take a snapshot of the cluster, and read
// it page by page. Any node that was running when the snapshot was taken can serve the next page.
// The pages have the same format as those of backup-routes.ts.

import Type from 'typebox';
import { SnapshotResponse } from '../../api/maintenance.ts';
import { boolean, exactObject, integer, optional, text } from '../../api/schema.ts';
import { SNAPSHOT_RENEWAL_MS } from '../../node/store.ts';
import {
  CHUNK_QUERY,
  NEXT_HEADER,
  PAGE_QUERY,
  parsePageQuery,
  sendChunk,
  sendPage,
} from './backup-routes.ts';
import { withOptions } from './keyspace-routes.ts';
import { BYTES, NO_KEYSPACE, route } from './route.ts';

const id = Type.Integer({
  minimum: 0,
  maximum: Number.MAX_SAFE_INTEGER,
  description: 'The id of the snapshot.',
});
const SnapshotParams = Type.Object({ id });
const KeyspaceParams = Type.Object({
  id,
  name: text('Name or number of the keyspace at the time of the snapshot.'),
});
const IdResponse = Type.Object({ id: integer() });

const LOST = { 410: 'This node does not have the snapshot, or too few other nodes have it.' };
const READ_PROBLEMS = { ...NO_KEYSPACE, ...LOST };

export const SNAPSHOT_ROUTES = [
  route('POST /v1/snapshots', {
    id: 'takeSnapshot',
    summary: 'Take a snapshot of the cluster',
    description: 'Writes pause for a moment. The snapshot keeps disk space until it is released.',
    query: exactObject({ keyspace: optional(text('The only keyspace to include.')) }),
    status: 201,
    returns: ['The snapshot.', SnapshotResponse],
    problems: { ...NO_KEYSPACE, 409: 'A node runs a release without snapshots.' },
    async run({ node, query, view }) {
      const taken = await node.snapshots.take(query.keyspace);
      const names = taken.keyspaces.map(({ name }) => name);
      const reports = node.keyspaceChanges.report().filter(({ name }) => names.includes(name));
      return {
        id: taken.id,
        takenAtMs: taken.wallMs,
        renewEveryMs: SNAPSHOT_RENEWAL_MS,
        keyspaces: reports.map((report) => withOptions(view.keyspaceFormat, report)),
        withoutMajority: taken.withoutMajority.map(({ name }) => name),
      };
    },
  }),
  route('PUT /v1/snapshots/:id/lease', {
    id: 'renewSnapshot',
    summary: 'Renew the lease of a snapshot',
    isLogged: false,
    params: SnapshotParams,
    returns: ['The lease is renewed.', IdResponse],
    problems: LOST,
    async run({ node, params }) {
      await node.snapshots.renew(params.id);
      return params;
    },
  }),
  route('DELETE /v1/snapshots/:id', {
    id: 'releaseSnapshot',
    summary: 'Release a snapshot',
    params: SnapshotParams,
    returns: ['No reachable node has the snapshot any more.', IdResponse],
    async run({ node, params }) {
      await node.snapshots.release(params.id);
      return params;
    },
  }),
  route('GET /v1/snapshots/:id/keyspaces/:name/digests', {
    id: 'getSnapshotDigests',
    summary: 'Get the slot digests of a snapshot',
    description: '8 bytes for each slot: 0 if it is empty, all ones if its replicas differ.',
    params: KeyspaceParams,
    returns: ['131,072 bytes.', BYTES],
    problems: READ_PROBLEMS,
    async run({ node, params, reply }) {
      const digests = await node.snapshots.digests(params);
      return reply.type('application/octet-stream').send(digests);
    },
  }),
  route('GET /v1/snapshots/:id/keyspaces/:name/copies', {
    id: 'getSnapshotCopies',
    summary: 'Get all keys of the given slots from a snapshot, one page at a time',
    isLogged: true,
    params: KeyspaceParams,
    query: exactObject({
      ...PAGE_QUERY,
      merged: optional(boolean('Applies the merge function of the keyspace to siblings.')),
    }),
    returns: ['A page.', BYTES, NEXT_HEADER],
    problems: READ_PROBLEMS,
    async run({ node, params, query, reply }) {
      const request = { ...parsePageQuery(query), isMerged: query.merged };
      return sendPage(reply, await node.snapshots.copies(params, request));
    },
  }),
  route('GET /v1/snapshots/:id/keyspaces/:name/chunks', {
    id: 'getSnapshotChunk',
    summary: 'Get the pages of a large collection from a snapshot, one chunk at a time',
    isLogged: true,
    params: KeyspaceParams,
    query: exactObject(CHUNK_QUERY),
    returns: ['A chunk.', BYTES, NEXT_HEADER],
    problems: READ_PROBLEMS,
    run: ({ node, params, query, reply }) =>
      sendChunk(reply, query.from, (cursor) => node.snapshots.chunk(params, cursor)),
  }),
];
