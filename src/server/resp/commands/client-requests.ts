// Lists, closes, finds and unblocks the connections of all nodes. A node that is down or does not
// respond within a second is left out.

import { sum } from '../../../base/lists/sums.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { REMAINING_BYTES, repeated } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../dynamo/protocol/calls/peer-call.ts';
import { BYTES, enumCodec, record, VARINT } from '../../../dynamo/protocol/field-codec.ts';
import { databaseOf } from '../../../dynamo/protocol/keyspace.ts';
import { replyOf } from '../../../redis/commands/replies/error-replies.ts';
import { bytesOf, type Reply } from '../../../redis/commands/replies/reply.ts';
import type { ClientCall } from '../../../redis/server-state/client-call.ts';
import type { RespServerInfo } from '../../../redis/server-state/server-state.ts';
import { clientLine } from '../../../redis/sessions/client-line.ts';
import type { Session, Unblocking } from '../../../redis/sessions/session.ts';
import { type ClientAction, parseClientFilter } from './client-filter.ts';

/** The words of the filters (client-filter.ts). */
const FILTERS = repeated(BYTES);
/** Returns the number of connections that were closed. */
export const KILL_CLIENTS = new PeerCall('kill-clients', { request: FILTERS, response: VARINT });
/** Returns the lines of CLIENT LIST. */
export const LIST_CLIENTS = new PeerCall('list-clients', {
  request: FILTERS,
  response: REMAINING_BYTES,
});
/** Returns 1 if the client was blocked on the receiver, and otherwise 0. */
export const UNBLOCK_CLIENT = new PeerCall('unblock-client', {
  request: record<UnblockRequest>({
    id: VARINT,
    how: enumCodec(['timeout', 'error'], 'unblocking'),
  }),
  response: VARINT,
});

/** The filters must fit into a frame. This is room for about 60,000 client ids. */
const FILTER_BYTES_MAX = 1024 * 1024;
const FILTERS_TOO_LARGE = replyOf(
  'VALUE_TOO_LARGE',
  `the filters have more than ${FILTER_BYTES_MAX} bytes (Send several commands.)`,
);
/** A response must fit into a frame. This is room for about 50,000 usual lines. */
const LIST_BYTES_MAX = 20 * 1024 * 1024;
const NOT_DB = Buffer.from('NOT-DB');

type Server = Pick<RespServerInfo, 'access' | 'clock' | 'sessions' | 'findSession' | 'disconnect'>;

interface Selection<Response> {
  /** The matching connections of this node. */
  readonly sessions: readonly Session[];
  /** The responses of the other nodes. */
  readonly responses: MaybePromise<readonly Response[]>;
}

/** Returns the reply to CLIENT LIST with these filters. */
export function listClients(call: ClientCall, words: readonly Buffer[]): MaybePromise<Reply> {
  const selection = selectClients(call, { action: 'list', peerCall: LIST_CLIENTS }, words);
  if ('refused' in selection) return selection.refused;
  const local = linesOf(call.server, selection.sessions);
  return thenOrNow(selection.responses, (responses): Reply => {
    return { kind: 'verbatim', text: local + responses.join('') };
  });
}

/** Closes the connections that match the filters, and returns their number or an error. */
export function killClients(call: ClientCall, words: readonly Buffer[]): MaybePromise<Reply> {
  const selection = selectClients(call, { action: 'kill', peerCall: KILL_CLIENTS }, words);
  if ('refused' in selection) return selection.refused;
  const { sessions, responses } = selection;
  for (const session of sessions) {
    // The caller gets its reply first.
    if (session === call.session) session.isQuitting = true;
    else call.server.disconnect(session);
  }
  return thenOrNow(responses, (counts) => sessions.length + sum(counts));
}

/** Finds the matching connections of this node, and sends the action to the other nodes. */
function selectClients<Response>(
  call: ClientCall,
  { action, peerCall }: { action: ClientAction; peerCall: PeerCall<readonly Buffer[], Response> },
  typed: readonly Buffer[],
): Selection<Response> | { readonly refused: Reply } {
  const { server, session, store } = call;
  if (bytesOf(typed) > FILTER_BYTES_MAX) return { refused: FILTERS_TOO_LARGE };
  const words = [...confinementOf(call), ...typed];
  const filter = parseClientFilter(server, action, words);
  if ('refused' in filter) return filter;
  const sessions = openSessions(server).filter((each) => {
    return !(filter.skipsCaller && each === session) && filter.matches(each);
  });
  // A cluster client sends the command to every node itself. But a client id or a user is closed
  // wherever it is, because an operator who revokes access may use any connection for that.
  const isClusterClient = session.isClusterAware || session.clientDetector.isClusterClient;
  const reachesAll = !isClusterClient || (action === 'kill' && filter.namesClients);
  const request = peerCall.encode(words);
  if (server.redirect !== 'moved' && reachesAll) {
    return { sessions, responses: store.servers.broadcast(request) ?? [] };
  }
  const processes = server.machine.othersFor(call).filter(({ isAlive }) => isAlive);
  if (processes.length === 0) return { sessions, responses: [] };
  const requests = processes.map(({ number }) => store.servers.request(number, request));
  const responses = Promise.all(requests).then((all) => all.filter((each) => each !== undefined));
  return { sessions, responses };
}

/** Returns the filters that leave out the connections in keyspaces which the caller may not use. */
function confinementOf({ command, session, store }: ClientCall): Buffer[] {
  return store.keyspaces.map(databaseOf).flatMap((number) => {
    const denial = session.account.rights.denial({ command: command.name, keyspaces: [number] });
    return denial === undefined ? [] : [NOT_DB, Buffer.from(String(number))];
  });
}

/** A connection that was closed in this tick is still among the sessions of the server. */
function openSessions(server: Server): Session[] {
  return [...server.sessions()].filter(({ isKilled }) => !isKilled);
}

function linesOf({ clock }: Server, sessions: readonly Session[]): string {
  const nowMs = clock.monotonicMs();
  return sessions.map((session) => clientLine(session, nowMs)).join('');
}

interface UnblockRequest {
  readonly id: number;
  readonly how: Exclude<Unblocking, 'disconnect'>;
}

/** Returns 1 if the client was blocked, on this node or on another, and otherwise 0. */
export function unblockClient(
  { server, store }: ClientCall,
  request: UnblockRequest,
): MaybePromise<number> {
  const count = unblockHere(server, request);
  if (count !== undefined || !Number.isSafeInteger(request.id) || request.id < 1) return count ?? 0;
  const asking = store.servers.broadcast(UNBLOCK_CLIENT.encode(request));
  return asking?.then(sum) ?? 0;
}

/** Returns undefined if the client is not connected to this node. */
function unblockHere(server: Server, { id, how }: UnblockRequest): number | undefined {
  const session = server.findSession(id);
  const unblock = session?.unblock;
  unblock?.(how);
  return session && Number(unblock !== undefined);
}

export function handleClientCalls(servers: ServerLink, server: Server): void {
  const findMatching = (action: ClientAction, words: readonly Buffer[]) => {
    const filter = parseClientFilter(server, action, words);
    return 'refused' in filter ? [] : openSessions(server).filter(filter.matches);
  };
  servers.handle(LIST_CLIENTS, (words) => {
    const lines = Buffer.from(linesOf(server, findMatching('list', words)));
    return lines.subarray(0, lines.lastIndexOf('\n', LIST_BYTES_MAX) + 1);
  });
  servers.handle(KILL_CLIENTS, (words) => {
    const sessions = findMatching('kill', words);
    for (const session of sessions) server.disconnect(session);
    return sessions.length;
  });
  servers.handle(UNBLOCK_CLIENT, (request) => unblockHere(server, request) ?? 0);
}
