// The filters of CLIENT KILL, and the requests with which a node finds and closes connections on
// other nodes. Client ids and user names mean the same on every node; addresses do not.
//
//   8 find-client   varint id      → bytes: the name of the node, if the client is connected to it
//   9 kill-clients  bytes word*    → varint: the number of connections that were closed
//  10 unblock       varint id │ u8 1 for an error   → varint: 1 if the client was blocked

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { integer64 } from '../../../base/integer64.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { SYNTAX_ERROR } from '../../../commands/replies/error-replies.ts';
import { error, errorWithBytes, type Reply } from '../../../commands/replies/reply.ts';
import type { Store } from '../../../node/store.ts';
import { sumOf } from '../notify/server-requests.ts';
import type { ClientCall } from '../session/client-call.ts';
import { typeOf } from '../session/client-line.ts';
import type { RespServerInfo } from '../session/server-state.ts';
import type { Session, Unblocking } from '../session/session.ts';

export const CLIENT_TYPES = ['normal', 'master', 'replica', 'slave', 'pubsub'];

const FIND_CLIENT = 8;
const KILL_CLIENTS = 9;
const UNBLOCK_CLIENT = 10;

type Server = Pick<RespServerInfo, 'access' | 'sessions' | 'disconnect'>;
type SessionPredicate = (session: Session) => boolean;

export interface ClientFilter {
  readonly matches: SessionPredicate;
  /** Whether the caller's own connection is spared (SKIPME). */
  readonly skipsCaller: boolean;
  /** Whether the filter names a client id or a user, and so applies to all nodes. */
  readonly isClusterWide: boolean;
}

/** Parses the filters of CLIENT KILL. `words` are pairs of a filter name and its value. */
export function parseClientFilter(
  server: Server,
  words: readonly Buffer[],
): ClientFilter | { readonly refused: Reply } {
  if (words.length % 2 === 1) return { refused: SYNTAX_ERROR };
  const tests: SessionPredicate[] = [];
  let skipsCaller = true;
  let isClusterWide = false;
  for (let at = 0; at < words.length; at += 2) {
    const name = (words[at] as Buffer).toString('latin1').toLowerCase();
    const value = (words[at + 1] as Buffer).toString('latin1');
    if (name === 'skipme') {
      if (!/^(yes|no)$/i.test(value)) return { refused: SYNTAX_ERROR };
      skipsCaller = value.toLowerCase() === 'yes';
      continue;
    }
    const test = parseTest(server, name, value);
    if (typeof test !== 'function') return { refused: test };
    tests.push(test);
    isClusterWide ||= name === 'id' || name === 'user';
  }
  return { matches: (session) => tests.every((test) => test(session)), skipsCaller, isClusterWide };
}

function parseTest(server: Server, name: string, value: string): SessionPredicate | Reply {
  switch (name) {
    case 'id': {
      const id = integer64(Buffer.from(value));
      if (id === undefined || id < 1n) return error('ERR client-id should be greater than 0');
      return (session) => BigInt(session.id) === id;
    }
    case 'type': {
      const type = value.toLowerCase();
      if (!CLIENT_TYPES.includes(type)) return errorWithBytes(`ERR Unknown client type '${value}'`);
      return (session) => typeOf(session) === type;
    }
    case 'user':
      if (server.access.findUser(value) === undefined)
        return errorWithBytes(`ERR No such user '${value}'`);
      return (session) => session.account.name === value;
    case 'addr':
      return (session) => session.remoteAddress === value;
    case 'laddr':
      return (session) => session.localAddress === value;
    default:
      return SYNTAX_ERROR;
  }
}

/** Closes the matching connections of the other live nodes, and resolves with their number. */
export async function killOnOtherNodes(store: Store, words: readonly Buffer[]): Promise<number> {
  const w = new ByteWriter();
  w.u8(KILL_CLIENTS);
  for (const word of words) w.bytes(word);
  const responses = (await store.servers.broadcast(w.view())) ?? [];
  return sumOf([0], responses)[0] as number;
}

/**
 * Returns the name of the other node to which the client is connected; undefined if none reports
 * it.
 */
export async function nodeOfClient(store: Store, id: number): Promise<string | undefined> {
  if (!Number.isSafeInteger(id) || id < 1) return undefined;
  const w = new ByteWriter();
  w.u8(FIND_CLIENT);
  w.varint(id);
  const responses = (await store.servers.broadcast(w.view())) ?? [];
  const found = responses.find((response) => response.length > 0);
  return found && new ByteReader(found).bytes().toString();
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
  const session = [...server.sessions()].find((each) => each.id === id);
  const unblock = session?.unblock;
  unblock?.(how);
  return session && Number(unblock !== undefined);
}

/**
 * Handles a client request from another node; undefined for other request kinds. Throws BAD_BYTES.
 */
export function handleClientRequest(
  server: Server,
  store: Pick<Store, 'cluster'>,
  request: Buffer,
): Buffer | undefined {
  const r = new ByteReader(request);
  const kind = r.u8();
  if (kind !== FIND_CLIENT && kind !== KILL_CLIENTS && kind !== UNBLOCK_CLIENT) return undefined;
  const w = new ByteWriter();
  if (kind === UNBLOCK_CLIENT) {
    w.varint(unblockHere(server, { id: r.varint(), how: r.u8() === 1 ? 'error' : 'timeout' }) ?? 0);
    return w.view();
  }
  const sessions = [...server.sessions()];
  if (kind === FIND_CLIENT) {
    const id = r.varint();
    const isHere = sessions.some((session) => session.id === id);
    if (isHere) w.bytes(Buffer.from(store.cluster.nodeName(store.cluster.status().self)));
    return w.view();
  }
  const words: Buffer[] = [];
  while (r.left > 0) words.push(r.bytes());
  const filter = parseClientFilter(server, words);
  const killed =
    'refused' in filter || !filter.isClusterWide ? [] : sessions.filter(filter.matches);
  for (const session of killed) server.disconnect(session);
  w.varint(killed.length);
  return w.view();
}
