// Routes behind `kvorum backup` and `kvorum export`: they take a snapshot of the cluster, and read
// it portion by portion. Any node that was running when the snapshot was taken can serve the next
// portion. The portions of an export have the same format as those of backup-routes.ts.

import Type from 'typebox';
import { hasCode } from '../../../base/errors.ts';
import {
  BACKUP_PORTION,
  BACKUP_PORTION_REQUEST,
  KEYSPACE_OUTLINE,
} from '../../../cluster/keyspace/snapshot/backup-messages.ts';
import { SNAPSHOT_RENEWAL_MS } from '../../../cluster/keyspace/snapshot/snapshot-member.ts';
import { SnapshotResponse } from '../../api/maintenance.ts';
import { boolean, exactObject, integer, optional, text } from '../../api/schema.ts';
import { badRequest } from '../problem.ts';
import { sendChunks } from '../response-body.ts';
import { BYTES, NO_KEYSPACE, route } from '../route.ts';
import { accountOf } from '../route-rights.ts';
import {
  CHUNK_QUERY,
  NEXT_HEADER,
  PORTION_QUERY,
  parsePortionQuery,
  sendChunk,
  sendPortion,
} from './backup-routes.ts';
import { withOptions } from './keyspace-routes.ts';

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
const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const IdResponse = Type.Object({ id: integer() });

/** A cursor has a watermark for each member, and each watermark has an entry for each member. */
const PORTION_REQUEST_BYTES_MAX = 4 * 1024 * 1024;
const RETENTION_MS_MAX = 30 * 86_400_000;

const LOST = { 410: 'This node does not have the snapshot, or too few other nodes have it.' };
const READ_PROBLEMS = { ...NO_KEYSPACE, ...LOST };

export const SNAPSHOT_ROUTES = [
  route('POST /v1/snapshots', {
    id: 'takeSnapshot',
    summary: 'Take a snapshot of the cluster',
    description: 'Writes pause for a moment. The snapshot keeps disk space until it is released.',
    query: exactObject({
      keyspace: optional(text('The only keyspace to include.')),
      consumer: optional(integer('The id of the consumer that made an earlier backup.')),
      baseAtMs: optional(integer('The time of that backup.')),
    }),
    status: 201,
    returns: ['The snapshot.', SnapshotResponse],
    problems: NO_KEYSPACE,
    async run({ node, query, view }) {
      const taken = await node.snapshots.take(query.keyspace);
      const { baseAtMs = 0, consumer } = query;
      const names = taken.keyspaces.map(({ name }) => name);
      const reports = node.keyspaceChanges.report().filter(({ name }) => names.includes(name));
      return {
        id: taken.id,
        takenAtMs: taken.wallMs,
        renewEveryMs: SNAPSHOT_RENEWAL_MS,
        keyspaces: reports.map((report) => withOptions(view.keyspaceFormat, report)),
        withoutMajority: taken.withoutMajority.map(({ name }) => name),
        unseenDataCenters: taken.unseenDataCenters,
        isBaseRetained:
          consumer !== undefined && node.feed.consumers.isRetained(consumer, baseAtMs),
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
    summary: 'Get all keys of the given slots from a snapshot, one portion at a time',
    isLogged: true,
    params: KeyspaceParams,
    query: exactObject({
      ...PORTION_QUERY,
      merged: optional(boolean('Applies the merge function of the keyspace to siblings.')),
    }),
    returns: ['A portion.', BYTES, NEXT_HEADER],
    problems: READ_PROBLEMS,
    async run({ node, params, query, reply }) {
      const request = { ...parsePortionQuery(query), isMerged: query.merged };
      return sendPortion(reply, await node.snapshots.copies(params, request));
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
  route('GET /v1/snapshots/:id/keyspaces/:name/outline', {
    id: 'getSnapshotOutline',
    summary: 'Get the slot digests of a snapshot, and the cursor for the next backup',
    params: KeyspaceParams,
    returns: ['The outline.', BYTES],
    problems: READ_PROBLEMS,
    async run({ node, params, reply }) {
      const outline = await node.snapshots.outline(params);
      return reply.type('application/octet-stream').send(KEYSPACE_OUTLINE.encode(outline));
    },
  }),
  route('POST /v1/snapshots/:id/keyspaces/:name/changes', {
    id: 'getSnapshotChanges',
    summary: 'Get what has changed in the given slots since a backup, one portion at a time',
    description: 'The body has the slots and the cursor of that backup. Nothing is changed.',
    params: KeyspaceParams,
    body: BYTES,
    bodyLimit: PORTION_REQUEST_BYTES_MAX,
    returns: ['A portion.', BYTES],
    problems: READ_PROBLEMS,
    async run({ node, params, bytes, reply }) {
      const portion = await node.snapshots.backupPortion(params, decodePortionRequest(bytes));
      return sendChunks(reply, BACKUP_PORTION.encodeChunks(portion));
    },
  }),
];

/** These routes have JSON bodies. */
export const BACKUP_CONSUMER_ROUTES = [
  route('POST /v1/backup-consumers', {
    id: 'registerBackupConsumer',
    summary: 'Register a backup location as a consumer, so that the nodes remember deletes for it',
    body: exactObject({
      name: Type.String({ pattern: '^backup-[0-9a-f]{8}$' }),
      retentionMs: Type.Integer({ minimum: 1, maximum: RETENTION_MS_MAX }),
    }),
    returns: ['The consumer.', Type.Object({ name: text(), id: integer() })],
    async run({ node, body, request }) {
      const { consumers } = node.feed;
      // Any administrator may continue the backups of a location.
      const user = consumers.find(body.name)?.user ?? accountOf(request).name;
      const record = await consumers.register({ ...body, user, database: undefined });
      return { name: record.name, id: record.id };
    },
  }),
  route('PUT /v1/backup-consumers/:id/position', {
    id: 'acknowledgeBackup',
    summary: 'Report the snapshot of a finished backup, so that the nodes forget earlier deletes',
    params: Type.Object({ id: Count }),
    body: exactObject({
      atMs: Count,
      positions: Type.Array(exactObject({ member: Count, run: Count, sequence: Count })),
    }),
    returns: ['The reachable nodes know the position.', IdResponse],
    async run({ node, params, body }) {
      const positions = new Map(body.positions.map(({ member, ...state }) => [member, state]));
      await node.feed.consumers.acknowledge(params.id, { atMs: body.atMs, positions });
      return params;
    },
  }),
];

/** Throws BAD_REQUEST. */
function decodePortionRequest(bytes: Buffer) {
  try {
    return BACKUP_PORTION_REQUEST.decode(bytes);
  } catch (error) {
    if (!hasCode(error, 'BAD_BYTES')) throw error;
    throw badRequest(
      'the body is not a request for a portion',
      'Use kvorum backup of this release.',
    );
  }
}
