// Brings FT.CURSOR READ and DEL to the node that has the cursor. A load balancer, a pool of
// connections or `--processes` may send them to any node.

import { encodeUtf8 } from '../../../../base/byte-text.ts';
import { FRAME_BYTES_MAX } from '../../../../base/host/host.ts';
import type { Store } from '../../../../cluster/node/store.ts';
import { LATIN1 } from '../../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../../dynamo/protocol/calls/peer-call.ts';
import {
  type Codec,
  enumCodec,
  list,
  optional,
  record,
  VARINT,
} from '../../../../dynamo/protocol/field-codec.ts';
import type { Printed } from '../../../../parts/search/aggregate/row-printer.ts';
import { refuse, SearchError } from '../../../../parts/search/option-reader.ts';
import { replyOfThrown } from '../../../../redis/commands/replies/error-replies.ts';
import { bytesOf, isError } from '../../../../redis/commands/replies/reply.ts';
import type { AggregateResult } from '../../../../redis/commands/search/aggregate-replies.ts';
import type { ClientCall } from '../../../../redis/server-state/client-call.ts';
import {
  type CursorOwner,
  findNodeOfCursor,
  type OpenCursors,
} from '../../../../redis/server-state/open-cursors.ts';
import type { RespServerInfo } from '../../../../redis/server-state/server-state.ts';
import { continueCursor, READ_MS_MAX } from './aggregation-batches.ts';
import { RunningQuery } from './running-query.ts';

/** The node of the cursor reports its own timeout first. */
const RESPONSE_MS_MAX = READ_MS_MAX + 5_000;
/** A response with rows of this size fits into a frame. */
const SENT_BYTES_MAX = FRAME_BYTES_MAX - 4 * 1024 * 1024;
/** The form and the length of a value take at most this many bytes. */
const VALUE_HEADER_BYTES = 5;
const NO_ROWS: AggregateResult = { total: 0, rows: [], cursorId: 0 };

export interface CursorName extends CursorOwner {
  readonly id: number;
}

export interface CursorRequest extends CursorName {
  readonly action: 'read' | 'delete';
  /** It is 0 if the command has no COUNT. */
  readonly count: number;
}

interface CursorResponse extends AggregateResult {
  /** The whole error reply. */
  readonly error: string | undefined;
}

const FORMS = enumCodec(['null', 'string', 'list'], 'form of a value');
const PRINTED: Codec<Printed> = {
  write(w, value) {
    FORMS.write(w, value === null ? 'null' : typeof value === 'string' ? 'string' : 'list');
    if (typeof value === 'string') LATIN1.write(w, value);
    else if (value !== null) PRINTED_LIST.write(w, value);
  },
  read(r) {
    const form = FORMS.read(r);
    if (form === 'null') return null;
    return form === 'string' ? LATIN1.read(r) : PRINTED_LIST.read(r);
  },
};
const PRINTED_LIST = list(PRINTED);

export const USE_CURSOR = new PeerCall('use-cursor', {
  request: record<CursorRequest>({
    action: enumCodec(['read', 'delete'], 'action on a cursor'),
    id: VARINT,
    user: LATIN1,
    database: VARINT,
    count: VARINT,
  }),
  response: record<CursorResponse>({
    error: optional(LATIN1),
    total: VARINT,
    rows: list(PRINTED_LIST),
    cursorId: optional(VARINT),
  }),
});

export async function sendCursorRequest(
  call: ClientCall,
  query: RunningQuery,
  request: CursorRequest,
): Promise<AggregateResult> {
  const { server, store } = call;
  const { servers } = store;
  const node = findNodeOfCursor(request.id);
  if (!servers.others.includes(node)) {
    return serveRequest(request, { query, cursors: server.cursors });
  }
  const options = { nodes: [node], budgetMs: RESPONSE_MS_MAX };
  const [response] = (await servers.broadcast(USE_CURSOR.encode(request), options)) ?? [];
  if (response === undefined) {
    // The rows may be lost, and another read would then skip them.
    abandonCursor(call, request);
    refuse('ERR the node of the cursor does not respond. Repeat FT.AGGREGATE.');
  }
  if (response.error !== undefined) refuse(response.error);
  query.add(bytesOf(response.rows));
  return response;
}

/** Closes a cursor, and does not wait for its node. */
export function abandonCursor({ server, store: { servers } }: ClientCall, name: CursorName): void {
  const node = findNodeOfCursor(name.id);
  if (!servers.others.includes(node)) server.cursors.delete(name.id, name);
  else servers.requestFromNode(node, USE_CURSOR.encode({ ...name, action: 'delete', count: 0 }));
}

export function handleCursorCalls(store: Store, server: RespServerInfo): void {
  store.servers.handle(USE_CURSOR, async (request) => {
    try {
      return { ...(await servePeer(request, { store, server })), error: undefined };
    } catch (thrown) {
      if (thrown instanceof SearchError) return { ...NO_ROWS, error: thrown.message };
      const reply = replyOfThrown(thrown);
      if (!isError(reply)) throw thrown;
      return { ...NO_ROWS, error: encodeUtf8(reply.text) };
    }
  });
}

async function servePeer(
  request: CursorRequest,
  { store: { search }, server }: Pick<ClientCall, 'store' | 'server'>,
): Promise<AggregateResult> {
  if (search === undefined) return refuseUnknownCursor(request);
  const { cursors } = server;
  const caller = { args: [], server, session: { isClosed: false }, resultHolder: undefined };
  const result = await RunningQuery.answer(caller, search, (query) =>
    serveRequest(request, { query, cursors }),
  );
  if (measureEncoded(result.rows) <= SENT_BYTES_MAX) return result;
  cursors.remove(request.id);
  return refuse(
    `ERR a row of more than ${SENT_BYTES_MAX} bytes cannot be read through another node. ` +
      'Load fewer fields, or use the connection of FT.AGGREGATE.',
  );
}

function measureEncoded(value: Printed): number {
  if (value === null || typeof value === 'string') return VALUE_HEADER_BYTES + (value?.length ?? 0);
  return value.reduce((bytes, element) => bytes + measureEncoded(element), VALUE_HEADER_BYTES);
}

interface CursorNode {
  readonly query: RunningQuery;
  readonly cursors: OpenCursors;
}

async function serveRequest(
  request: CursorRequest,
  { query, cursors }: CursorNode,
): Promise<AggregateResult> {
  const { action, id, count } = request;
  if (action === 'delete')
    return cursors.delete(id, request) ? NO_ROWS : refuseUnknownCursor(request);
  const cursor = cursors.take(id, request);
  if (cursor === undefined) return refuseUnknownCursor(request);
  cursor.count = count || cursor.count;
  return continueCursor(query, { id, cursor, cursors });
}

/** Libraries compare these texts with those of Redis. */
function refuseUnknownCursor({ action, id }: CursorRequest): never {
  return refuse(action === 'read' ? `Cursor not found, id: ${id}` : 'Cursor does not exist');
}
