// Lists, closes, finds and unblocks the connections of all nodes. A node that is down or does not
// respond within a second is left out.
//
//   8 find-client   varint id      → bytes: the name of the node, if the client is connected to it
//   9 kill-clients  bytes word*    → varint: the number of connections that were closed
//  10 unblock       varint id │ u8 1 for an error   → varint: 1 if the client was blocked
//  12 list-clients  bytes word*    → the lines of CLIENT LIST
//
// The words are filters (client-filter.ts).

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { replyOf } from '../../../commands/replies/error-replies.ts';
import { bytesOf, type Reply } from '../../../commands/replies/reply.ts';
import { databaseOf } from '../../../node/store.ts';
import type { ClientCall } from '../../../server-state/client-call.ts';
import type { RespServerInfo } from '../../../server-state/server-state.ts';
import { sumOf } from '../../../services/pubsub/server-requests.ts';
import { clientLine } from '../../../sessions/client-line.ts';
import type { Session, Unblocking } from '../../../sessions/session.ts';
import { type ClientAction, parseClientFilter } from './client-filter.ts';

// Kind 8 is reserved.
const KILL_CLIENTS = 9;
const UNBLOCK_CLIENT = 10;
const LIST_CLIENTS = 12;
const KINDS = [KILL_CLIENTS, UNBLOCK_CLIENT, LIST_CLIENTS];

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

interface Selection {
  /** The matching connections of this node. */
  readonly sessions: readonly Session[];
  /** The responses of the other nodes. */
  readonly responses: MaybePromise<readonly Buffer[]>;
}

/** Returns the reply to CLIENT LIST with these filters. */
export function listClients(call: ClientCall, words: readonly Buffer[]): MaybePromise<Reply> {
  const selection = selectClients(call, 'list', words);
  if ('refused' in selection) return selection.refused;
  const local = linesOf(call.server, selection.sessions);
  return thenOrNow(selection.responses, (responses): Reply => {
    return { kind: 'verbatim', text: local + responses.join('') };
  });
}

/** Closes the connections that match the filters, and returns their number or an error. */
export function killClients(call: ClientCall, words: readonly Buffer[]): MaybePromise<Reply> {
  const selection = selectClients(call, 'kill', words);
  if ('refused' in selection) return selection.refused;
  const { sessions, responses } = selection;
  for (const session of sessions) {
    // The caller gets its reply first.
    if (session === call.session) session.isQuitting = true;
    else call.server.disconnect(session);
  }
  return thenOrNow(responses, (all) => sumOf([sessions.length], all)[0] as number);
}

/** Finds the matching connections of this node, and sends the action to the other nodes. */
function selectClients(
  call: ClientCall,
  action: ClientAction,
  typed: readonly Buffer[],
): Selection | { readonly refused: Reply } {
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
  const w = new ByteWriter();
  w.u8(action === 'kill' ? KILL_CLIENTS : LIST_CLIENTS);
  for (const word of words) w.bytes(word);
  if (server.redirect !== 'moved' && reachesAll) {
    return { sessions, responses: store.servers.broadcast(w.view()) ?? [] };
  }
  const processes = server.machine.othersFor(call).filter(({ isAlive }) => isAlive);
  if (processes.length === 0) return { sessions, responses: [] };
  const requests = processes.map(({ number }) => store.servers.request(number, w.view()));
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
  readonly how: Unblocking;
}

/** Returns 1 if the client was blocked, on this node or on another, and otherwise 0. */
export function unblockClient(
  { server, store }: ClientCall,
  request: UnblockRequest,
): MaybePromise<number> {
  const count = unblockHere(server, request);
  if (count !== undefined || !Number.isSafeInteger(request.id) || request.id < 1) return count ?? 0;
  const w = new ByteWriter();
  w.u8(UNBLOCK_CLIENT);
  w.varint(request.id);
  w.u8(Number(request.how === 'error'));
  const asking = store.servers.broadcast(w.view());
  return asking?.then((responses) => sumOf([0], responses)[0] as number) ?? 0;
}

/** Returns undefined if the client is not connected to this node. */
function unblockHere(server: Server, { id, how }: UnblockRequest): number | undefined {
  const session = server.findSession(id);
  const unblock = session?.unblock;
  unblock?.(how);
  return session && Number(unblock !== undefined);
}

/**
 * Handles a client request from another node; undefined for other request kinds. Throws BAD_BYTES.
 */
export function handleClientRequest(server: Server, request: Buffer): Buffer | undefined {
  const r = new ByteReader(request);
  const kind = r.u8();
  if (!KINDS.includes(kind)) return undefined;
  const w = new ByteWriter();
  if (kind === UNBLOCK_CLIENT) {
    w.varint(unblockHere(server, { id: r.varint(), how: r.u8() === 1 ? 'error' : 'timeout' }) ?? 0);
    return w.view();
  }
  const sessions = openSessions(server);
  const words: Buffer[] = [];
  while (r.left > 0) words.push(r.bytes());
  const filter = parseClientFilter(server, kind === KILL_CLIENTS ? 'kill' : 'list', words);
  const matching = 'refused' in filter ? [] : sessions.filter(filter.matches);
  if (kind === LIST_CLIENTS) {
    const lines = Buffer.from(linesOf(server, matching));
    return lines.subarray(0, lines.lastIndexOf('\n', LIST_BYTES_MAX) + 1);
  }
  for (const session of matching) server.disconnect(session);
  w.varint(matching.length);
  return w.view();
}
