// Routes that read the change feed of a keyspace, and list and remove its consumers.

import Type from 'typebox';
import { printable } from '../../../base/byte-text.ts';
import type { ValueType } from '../../../base/data-types.ts';
import { databaseOf } from '../../../dynamo/protocol/keyspace.ts';
import { typeOfValue } from '../../../parts/datatypes/envelope.ts';
import { ChangesRequest, ConsumersResponse, type JsonBytes } from '../../api/feed.ts';
import { text } from '../../api/schema.ts';
import { withLocations } from '../../reports/backup-history.ts';
import { badRequest, Problem } from '../problem.ts';
import { onResponseFinished } from '../request-memory.ts';
import { sendPieces } from '../response-body.ts';
import { route } from '../route.ts';
import { accountOf, recordDenial } from '../route-rights.ts';
import { formatChanges } from './change-lines.ts';
import {
  type FeedUse,
  findMissingCommand,
  mayReadKey,
  mayReadValue,
  READ_COMMANDS,
} from './feed-rights.ts';

const LINES_TYPE = 'application/x-ndjson';
const BODY_BYTES_MAX = 512 * 1024;
const PREFIX_BYTES_MAX = 16 * 1024;
const KEY_BYTES_SHOWN = 100;
/** Up to this size a page is complete before it is sent, so that a failure has a status. */
const HELD_BYTES_MAX = 1024 * 1024;
/** A client that reads nothing for this long loses its connection, and with it its spool. */
const STALL_MS = 5 * 60_000;

const ConsumerName = Type.Object({ name: text('The name of the consumer.') });

export const FEED_ROUTES = [
  route('POST /v1/keyspaces/:keyspace/changes', {
    id: 'readChanges',
    summary: 'Read the latest states of the changed keys, one page at a time',
    description:
      'A line is a key as in an export, a key with `deleted`, or a `reset`, after which all keys ' +
      'follow. The last line has the next `cursor`; without it, repeat the request.',
    right: 'scan',
    followsSwaps: true,
    body: ChangesRequest,
    bodyLimit: BODY_BYTES_MAX,
    returns: ['JSON lines.', { content: { [LINES_TYPE]: { schema: text() } } }],
    problems: {
      403: 'The user lacks a right, such as the read command for the type of the next key.',
      410: 'The cursor has expired. Start without a cursor.',
    },
    run({ node, view, keyspace, body, request, reply, shared }) {
      const { values: hasValues = true, from = 'copy', waitMs = 0, retentionSeconds } = body;
      const account = accountOf(request);
      const database = databaseOf(keyspace);
      const deny = (object: string) => {
        return recordDenial(request, view.resp.info.access, { account, reason: 'command', object });
      };
      const authorize = (): FeedUse => {
        const use = { rights: account.rights, database, hasValues };
        const missing = findMissingCommand(use);
        if (missing !== undefined) throw deny(missing);
        return use;
      };
      let authorized = authorize();
      const currentUse = () => {
        // The user may have changed while the request was waiting.
        if (authorized.rights !== account.rights) authorized = authorize();
        return authorized;
      };
      const events = node.feed.read({
        name: body.consumer,
        user: account.name,
        hasSeveralUsers: view.resp.info.access.hasSeveralUsers,
        database,
        retentionMs: retentionSeconds && 1000 * retentionSeconds,
        cursor: body.cursor,
        from,
        waitMs,
        prefix: parsePrefix(body.prefix ?? ''),
        hasValues,
        mayRead: (key) => mayReadKey(currentUse(), key),
        isRefused: (key, newest) => !mayReadValue(currentUse(), key, typeOfValue(newest)),
        isCancelled: () => request.socket.destroyed || view.stage() === 'stopping',
      });
      const batches = formatChanges(events, {
        keyspace: keyspace.name,
        hasValues,
        spools: view.resp.spools,
        authorizeValue(key, type) {
          if (mayReadValue(currentUse(), key, type)) return;
          throw explainDenial(deny(READ_COMMANDS[type]), key, type);
        },
      });
      reply.raw.setTimeout(STALL_MS, () => reply.raw.destroy());
      // The response is over, so nobody could be told that its spool has failed to close.
      onResponseFinished(reply, () => void batches.return().catch(() => undefined));
      return sendPieces(reply, { type: LINES_TYPE, batches, heldBytesMax: HELD_BYTES_MAX }, shared);
    },
  }),
  route('GET /v1/consumers', {
    id: 'listConsumers',
    summary: 'List the consumers of changes, with their lag',
    right: 'info',
    returns: ['All consumers of the cluster.', ConsumersResponse],
    run: ({ node, view }) => ({
      consumers: withLocations(node.feed.consumers.list(), view.backups),
    }),
  }),
  route('DELETE /v1/consumers/:name', {
    id: 'removeConsumer',
    summary: 'Remove a consumer, which frees its space and ends its cursors',
    description:
      'The user who has registered the consumer may remove it, and so may an administrator.',
    right: 'login',
    params: ConsumerName,
    returns: ['The consumer is removed.', ConsumerName],
    problems: { 404: 'There is no such consumer.' },
    async run({ node, view, params, request, shared }) {
      const consumer = node.feed.consumers.find(params.name);
      if (consumer === undefined) {
        const message = `there is no consumer "${params.name}"`;
        const fix = '"kvorum status" and GET /v1/consumers list the consumers.';
        throw new Problem({ status: 404, code: 'NO_SUCH_CONSUMER', message, fix });
      }
      const account = accountOf(request);
      if (consumer.user !== account.name && !account.rights.isAdmin) {
        throw recordDenial(request, view.resp.info.access, {
          account,
          reason: 'command',
          object: '@admin',
        });
      }
      await node.feed.consumers.remove(consumer.id);
      shared.log.info('consumer removed', { name: consumer.name, by: account.name });
      return params;
    },
  }),
];

function explainDenial({ status, code, message }: Problem, key: Buffer, type: ValueType): Problem {
  const name = printable(key.subarray(0, KEY_BYTES_SHOWN));
  const why = `${message}, which the change feed needs for the ${type} key "${name}"`;
  const fix =
    `Allow it (ACL SETUSER … +${READ_COMMANDS[type]}), and resume from the last cursor. ` +
    'Or read the keys without their values.';
  return new Problem({ status, code, message: why, fix });
}

/** Throws BAD_REQUEST. */
function parsePrefix(prefix: JsonBytes): Buffer {
  const isText = typeof prefix === 'string';
  const bytes = isText ? Buffer.from(prefix) : Buffer.from(prefix.base64, 'base64');
  const isExact = isText ? prefix.isWellFormed() : bytes.toString('base64') === prefix.base64;
  if (isExact && bytes.length <= PREFIX_BYTES_MAX) return bytes;
  const fix = `Send up to ${PREFIX_BYTES_MAX} bytes, as text or as {"base64":"…"} with padding.`;
  throw badRequest('the prefix is malformed or too long', fix);
}
