// The filters of CLIENT LIST and CLIENT KILL: those of Redis 8 and Valkey 9. A connection matches
// if it passes all of them. Where the errors of the two servers differ, they are those of Redis.

import { splitAddress } from '../../../base/ids.ts';
import { integer64 } from '../../../base/integer64.ts';
import { KEYSPACE_NUMBER_MAX } from '../../../dynamo/protocol/keyspace.ts';
import { replyOf, SYNTAX_ERROR } from '../../../redis/commands/replies/error-replies.ts';
import { error, errorWithBytes, type Reply } from '../../../redis/commands/replies/reply.ts';
import type { RespServerInfo } from '../../../redis/server-state/server-state.ts';
import { flagsOf, secondsSince, typeOf } from '../../../redis/sessions/client-line.ts';
import type { Session } from '../../../redis/sessions/session.ts';

/** The filters that also have a form with `NOT-`. */
const NEGATABLE_SYNTAX =
  '[ID client-id [client-id ...]] [TYPE NORMAL | MASTER | PRIMARY | REPLICA | SLAVE | PUBSUB] ' +
  '[USER username] [ADDR ip:port] [LADDR ip:port] [NAME name] [FLAGS flags] [LIB-NAME libname] ' +
  '[LIB-VER libver] [DB index] [CAPA capa] [IP ip]';
export const FILTER_SYNTAX =
  `${NEGATABLE_SYNTAX} [SKIPME YES | NO] [MAXAGE seconds] [IDLE seconds] ` +
  NEGATABLE_SYNTAX.replace(/\[(?=[A-Z])/g, '[NOT-');

const CLIENT_TYPES = ['normal', 'master', 'primary', 'replica', 'slave', 'pubsub'];
/** The flags that Valkey knows. Those that flagsOf() never returns match no connection. */
const CLIENT_FLAGS = /^[OSMPxbtRBdcuAUreTIiEN]*$/;
/** These filters have no form with `NOT-`. */
const NEVER_NEGATED = ['maxage', 'idle', 'skipme'];
/** Every node applies all filters to each of its connections without a pause. */
const FILTERS_MAX = 500;
const TOO_MANY = replyOf('VALUE_TOO_LARGE', `there are more than ${FILTERS_MAX} filters`);
const NOT_AN_ID = {
  list: error('ERR Invalid client ID'),
  kill: error('ERR client-id should be greater than 0'),
};

type Server = Pick<RespServerInfo, 'access' | 'clock'>;
type SessionPredicate = (session: Session) => boolean;

export type ClientAction = 'list' | 'kill';

export interface ClientFilter {
  readonly matches: SessionPredicate;
  /** Whether the caller's own connection is left out (SKIPME). */
  readonly skipsCaller: boolean;
  /** Whether the filter selects by client id or by user. */
  readonly namesClients: boolean;
}

/** Parses filters. Each consists of a name and a value; only ID may have several values. */
export function parseClientFilter(
  server: Server,
  action: ClientAction,
  words: readonly Buffer[],
): ClientFilter | { readonly refused: Reply } {
  const tests: SessionPredicate[] = [];
  let skipsCaller = action === 'kill';
  let namesClients = false;
  for (let at = 0; at < words.length;) {
    const typed = (words[at++] as Buffer).toString('latin1').toLowerCase();
    const name = typed.replace(/^not-/, '');
    const isNegated = name !== typed;
    const from = at++;
    const value = words[from]?.toString('latin1');
    if (value === undefined || (isNegated && NEVER_NEGATED.includes(name))) {
      return { refused: SYNTAX_ERROR };
    }
    if (name === 'skipme') {
      if (!/^(yes|no)$/i.test(value)) return { refused: SYNTAX_ERROR };
      skipsCaller = value.toLowerCase() === 'yes';
      continue;
    }
    while (name === 'id' && integer64(words[at]) !== undefined) at++;
    const test =
      name === 'id'
        ? parseIds(words.slice(from, at), action)
        : parseTest(server, { name, label: typed.toUpperCase(), value });
    if (typeof test !== 'function') return { refused: test };
    if (tests.length === FILTERS_MAX) return { refused: TOO_MANY };
    tests.push(isNegated ? (session) => !test(session) : test);
    namesClients ||= typed === 'id' || typed === 'user';
  }
  return { matches: (session) => tests.every((test) => test(session)), skipsCaller, namesClients };
}

function parseIds(words: readonly Buffer[], action: ClientAction): SessionPredicate | Reply {
  const ids = words.map(integer64);
  const isInvalid = (id: bigint | undefined) => id === undefined || (action === 'kill' && id < 1n);
  if (ids.some(isInvalid)) return NOT_AN_ID[action];
  const wanted = new Set(ids);
  return (session) => wanted.has(BigInt(session.id));
}

interface FilterWords {
  /** The name in lower case, without `not-`. */
  readonly name: string;
  /** The name as errors show it. */
  readonly label: string;
  readonly value: string;
}

function parseTest(server: Server, { name, label, value }: FilterWords): SessionPredicate | Reply {
  switch (name) {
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
    case 'ip':
      return (session) => splitAddress(session.remoteAddress).host === value;
    case 'name':
      return (session) => session.name === value;
    case 'lib-name':
      return (session) => session.libraryName === value;
    case 'lib-ver':
      return (session) => session.libraryVersion === value;
    case 'flags': {
      const filter = label === 'FLAGS' ? 'provided' : label;
      if (!CLIENT_FLAGS.test(value))
        return errorWithBytes(`ERR Unknown flags found in the ${filter} filter: ${value}`);
      const flags = [...new Set(value)];
      return (session) => flags.every((flag) => flagsOf(session).includes(flag));
    }
    case 'capa': {
      const filter = label === 'CAPA' ? 'provided' : label;
      if (!/^r*$/.test(value))
        return errorWithBytes(`ERR Unknown capa found in the ${filter} filter: ${value}`);
      return (session) => value === '' || session.acceptsRedirect;
    }
    case 'db': {
      const number = integer64(Buffer.from(value));
      if (number === undefined) return error(`ERR ${label} is not an integer or out of range`);
      if (number < 0n || number > KEYSPACE_NUMBER_MAX)
        return error(`ERR ${label} number should be between 0 and ${KEYSPACE_NUMBER_MAX}`);
      return (session) => session.database === Number(number);
    }
    case 'maxage':
    case 'idle': {
      const seconds = integer64(Buffer.from(value));
      if (seconds === undefined) return error(`ERR ${name} is not an integer or out of range`);
      if (seconds < 1n) return error(`ERR ${name} should be greater than 0`);
      const nowMs = server.clock.monotonicMs();
      const since = name === 'idle' ? 'lastActiveMs' : 'connectedAtMs';
      return (session) => secondsSince(session[since], nowMs) >= seconds;
    }
    default:
      return SYNTAX_ERROR;
  }
}
