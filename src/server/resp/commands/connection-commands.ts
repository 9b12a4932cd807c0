// HELLO, AUTH, PING, ECHO, QUIT, RESET, SELECT, READONLY, READWRITE, ASKING, KV.CLUSTER and
// KV.HTTP: commands that set up and check a connection.

import { printable } from '../../../base/byte-text.ts';
import { type Address, splitAddress } from '../../../base/ids.ts';
import { integer64 } from '../../../base/integer64.ts';
import { REDIS_VERSION } from '../../../base/versions.ts';
import { databaseOf } from '../../../dynamo/protocol/keyspace.ts';
import { DEFAULT_USER } from '../../../parts/access/user.ts';
import { describeExceededShare } from '../../../parts/access/user-shares.ts';
import type { Account, Credentials } from '../../../redis/auth/access-control.ts';
import { NO_KEYS } from '../../../redis/commands/command.ts';
import { wordAt } from '../../../redis/commands/logged-words.ts';
import { SYNTAX_ERROR } from '../../../redis/commands/replies/error-replies.ts';
import {
  error,
  errorWithBytes,
  map,
  OK,
  type Reply,
  simple,
} from '../../../redis/commands/replies/reply.ts';
import {
  KEYLESS,
  KEYLESS_NO_SCRIPT,
  NEVER_QUEUED,
  STANDALONE,
} from '../../../redis/commands/trait-families.ts';
import { findSelected } from '../../../redis/routing/selected-keyspace.ts';
import { type ClientCall, serverCommands } from '../../../redis/server-state/client-call.ts';
import { clientLine } from '../../../redis/sessions/client-line.ts';
import { isListening } from '../../../redis/sessions/listener.ts';
import { forgetTransaction } from '../../../redis/sessions/open-transaction.ts';
import { checkClientName } from '../../../redis/sessions/session.ts';
import { MODULE_LIST } from './module-list.ts';

const PONG = simple('PONG');
const WRONG_PASSWORD = error('WRONGPASS invalid username-password pair or user is disabled.');
const NO_PASSWORD_SET = error(
  'ERR AUTH <password> called without any password configured for the default user. ' +
    'Are you sure your configuration is correct?',
);
const TOO_MANY_LOGINS = error(
  `ERR max number of clients reached: ${describeExceededShare("this node's connections")}`,
);

const HANDSHAKE = 'noscript loading stale fast no_auth allow_busy';
const HELLO_NEEDS_LOGIN = error(
  'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH ' +
    '<user> <pass> option can be used to authenticate the client and select the RESP protocol ' +
    'version at the same time',
);

const OTHER_DATABASE = error(
  'ERR a script cannot select another database: send SELECT before the script [BAD_OPTION]',
);
/** Maximum number of characters of a keyspace name that an error echoes. */
const SHOWN_CHARACTERS_MAX = 64;
const FAST = { keys: NO_KEYS, categories: '@fast @connection' };

export const CONNECTION_COMMANDS = serverCommands('connection', [
  {
    ...FAST,
    name: 'hello',
    arity: -1,
    flags: HANDSHAKE,
    traits: {
      ...KEYLESS_NO_SCRIPT,
      order: 'barrier',
      inTransaction: 'login',
      setsProtocol: true,
      isSecret: followsAuthOption,
      isOnSentinelPort: true,
    },
    syntax: '[protover [AUTH username password] [SETNAME clientname]]',
    summary: 'Negotiates the protocol version and identifies the server.',
    since: '6.0.0',
    /** HELLO applies either all of its options or, after an error, none. */
    run(call) {
      const { args, session } = call;
      let protocol: 2 | 3 = session.protocol;
      if (args.length > 1) {
        const requested = integer64(args[1]);
        if (requested === undefined) {
          return error('ERR Protocol version is not an integer or out of range');
        }
        if (requested !== 2n && requested !== 3n)
          return error('NOPROTO unsupported protocol version');
        protocol = requested === 3n ? 3 : 2;
      }
      let name: string | undefined;
      let credentials: Credentials | undefined;
      for (let at = 2; at < args.length; at++) {
        const option = (args[at] as Buffer).toString('latin1');
        const wordsLeft = args.length - 1 - at;
        if (option.toLowerCase() === 'auth' && wordsLeft >= 2) {
          credentials = parseCredentials(args[at + 1], args[at + 2]);
          at += 2;
        } else if (option.toLowerCase() === 'setname' && wordsLeft >= 1) {
          name = (args[++at] as Buffer).toString('latin1');
          const refused = checkClientName(name);
          if (refused !== undefined) return refused;
        } else return errorWithBytes(`ERR Syntax error in HELLO option '${option}'`);
      }
      const greet = (): Reply => {
        if (name !== undefined) session.name = name;
        session.protocol = protocol;
        return greeting(call);
      };
      if (credentials !== undefined) return login(call, credentials, greet);
      const needsLogin = session.account.user === undefined && !session.isLoginOptional;
      return needsLogin ? HELLO_NEEDS_LOGIN : greet();
    },
  },
  {
    ...FAST,
    name: 'auth',
    arity: -2,
    flags: HANDSHAKE,
    traits: { ...STANDALONE, isSecret: (_, at) => at > 0, isOnSentinelPort: true },
    syntax: '[username] password',
    summary: 'Logs in as the given user, or as the user default.',
    since: '1.0.0',
    run(call) {
      const { args, server } = call;
      if (args.length > 3) return SYNTAX_ERROR;
      if (args.length === 2 && server.access.isOpen) return NO_PASSWORD_SET;
      const name = args.length === 2 ? Buffer.from(DEFAULT_USER) : args[1];
      return login(call, parseCredentials(name, args.at(-1)), () => OK);
    },
  },
  {
    ...FAST,
    name: 'ping',
    arity: -1,
    flags: 'fast',
    traits: {
      ...KEYLESS,
      order: 'deferred',
      inScript: 'allowed',
      isForSubscribers: true,
      carriesData: true,
      isOnSentinelPort: true,
    },
    tips: 'request_policy:all_shards response_policy:all_succeeded',
    syntax: '[message]',
    summary: 'Returns PONG, or the message.',
    since: '1.0.0',
    run({ args, session }) {
      if (args.length > 2) return error("ERR wrong number of arguments for 'ping' command");
      // A RESP2 subscriber expects only arrays among its channel messages.
      if (session.protocol === 2 && isListening(session)) return ['pong', args[1] ?? ''];
      return args[1] ?? PONG;
    },
  },
  {
    ...FAST,
    name: 'echo',
    arity: 2,
    flags: 'loading stale fast',
    traits: { ...KEYLESS, order: 'deferred', inScript: 'allowed', carriesData: true },
    syntax: 'message',
    summary: 'Returns the message.',
    since: '1.0.0',
    run({ args }) {
      return args[1] as Buffer;
    },
  },
  {
    ...FAST,
    name: 'quit',
    arity: -1,
    flags: HANDSHAKE,
    traits: { ...NEVER_QUEUED, isForSubscribers: true, isOnSentinelPort: true },
    summary: 'Closes the connection after sending the pending replies.',
    since: '1.0.0',
    run({ session }) {
      session.isQuitting = true;
      return OK;
    },
  },
  {
    ...FAST,
    name: 'reset',
    arity: 1,
    flags: HANDSHAKE,
    traits: {
      ...NEVER_QUEUED,
      order: 'barrier',
      transactionStep: 'abort',
      maySelect: true,
      isForSubscribers: true,
    },
    summary: 'Resets the connection to its initial state.',
    since: '6.2.0',
    /** Restores the state of a new connection, except that it stays marked as cluster-aware. */
    run({ session, server }) {
      server.channels.leaveAll(session);
      server.tracking.stop(session);
      server.diagnostics.stopWatching(session);
      session.account = server.access.initialAccount;
      session.protocol = 2;
      session.name = '';
      server.databases.select(session, 0);
      forgetTransaction(session);
      // As in Redis, a preceding CLIENT REPLY SKIP also suppresses the reply to RESET.
      if (session.replyMode !== 'skipping') session.replyMode = 'on';
      session.isNoEvict = false;
      session.isNoTouch = false;
      return simple('RESET');
    },
  },
  {
    ...FAST,
    name: 'select',
    arity: 2,
    flags: 'loading stale fast',
    traits: {
      ...KEYLESS,
      order: 'barrier',
      inTransaction: 'selection',
      inScript: 'allowed',
      namedDatabases: (args) => args.slice(1),
      maySelect: true,
    },
    syntax: 'index',
    summary: 'Selects the keyspace of this connection by its number.',
    since: '1.0.0',
    /**
     * After a failed SELECT the connection has no keyspace, so that commands meant for another
     * keyspace do not run in the previous one.
     */
    run(call) {
      const { args, server, session } = call;
      const found = findSelected(call);
      if (call.script !== undefined) {
        if ('refused' in found) return found.refused;
        return found.number === call.keyspace ? OK : OTHER_DATABASE;
      }
      const name = printable(args[1] as Buffer);
      if ('refused' in found) {
        session.whyNoKeyspace = `the earlier SELECT ${name.slice(0, SHOWN_CHARACTERS_MAX)} failed`;
        return found.refused;
      }
      server.databases.select(session, databaseOf(found));
      if (name === found.name && !server.isReady()) server.databases.verifyLater(session, found);
      return OK;
    },
  },
]);

export const CLIENT_SETUP_COMMANDS = serverCommands('kvorum', [
  {
    ...FAST,
    name: 'kv.cluster',
    arity: 1,
    flags: 'noscript stale fast no_auth loading',
    traits: { ...KEYLESS_NO_SCRIPT, inTransaction: 'refused', redisEquivalent: 'hello' },
    summary: 'Returns the UUID of the cluster, or null if this node does not know it yet.',
    since: '0.1.0',
    /** Needs no login, so that a client can check an address before it sends its password. */
    run({ session, store }) {
      session.isKvorumClient = true;
      return store.cluster.status().clusterUuid ?? null;
    },
  },
  {
    ...FAST,
    name: 'kv.http',
    arity: 1,
    flags: 'noscript loading stale fast',
    traits: { ...KEYLESS_NO_SCRIPT, inTransaction: 'refused', redisEquivalent: 'info' },
    summary: 'Turns this connection into a connection to the HTTP API of the node.',
    since: '0.1.0',
    /** Grants nothing by itself, because each HTTP request must carry its own credentials. */
    run({ session }) {
      if (session.switchToHttp === undefined) return error('ERR KV.HTTP needs a Redis connection');
      session.switchToHttp();
      return OK;
    },
  },
]);

export const ROUTING_COMMANDS = serverCommands('cluster', [
  {
    ...FAST,
    name: 'readonly',
    arity: 1,
    flags: 'loading stale fast',
    traits: KEYLESS,
    summary: 'Accepted for compatibility; every replica serves reads anyway.',
    since: '3.0.0',
    run: markClusterAware,
  },
  {
    ...FAST,
    name: 'readwrite',
    arity: 1,
    flags: 'loading stale fast',
    traits: KEYLESS,
    summary: 'Accepted for compatibility; every replica accepts writes anyway.',
    since: '3.0.0',
    run() {
      return OK;
    },
  },
  {
    ...FAST,
    name: 'asking',
    arity: 1,
    flags: 'fast',
    traits: { ...KEYLESS, redirectHint: 'follows-ask' },
    summary: 'Accepted for compatibility; clients never see a partly migrated slot.',
    since: '3.0.0',
    run: markClusterAware,
  },
]);

function parseCredentials(name: Buffer | undefined, password: Buffer | undefined): Credentials {
  return { name: name?.toString('latin1') ?? '', password: password?.toString('latin1') ?? '' };
}

/** Authenticates the session, then returns the result of `onDone`, or WRONGPASS on failure. */
function login(
  { args, server, session }: ClientCall,
  credentials: Credentials,
  onDone: () => Reply,
): Reply | Promise<Reply> {
  const way = (args[0] as Buffer).toString('latin1').toUpperCase();
  const { host } = splitAddress(session.remoteAddress as Address);
  const describe = () => clientLine(session, server.clock.monotonicMs()).trimEnd();
  const loginSource = { host, client: session.remoteAddress, way, describe };
  const found = server.access.login([credentials], loginSource);
  const finishLogin = (account: Account | undefined): Reply => {
    if (account === undefined) return WRONG_PASSWORD;
    if (account !== session.account && !session.isHttp && !server.admitLogin(account)) {
      session.isQuitting = true;
      return TOO_MANY_LOGINS;
    }
    session.account = account;
    return onDone();
  };
  if (!(found instanceof Promise)) return finishLogin(found);
  session.isLoggingIn = true;
  return found.then(finishLogin).finally(() => {
    session.isLoggingIn = false;
  });
}

function greeting({ server, session }: ClientCall): Reply {
  const isSentinel = session.role === 'sentinel';
  const role = ['role', session.role === 'slave' ? 'replica' : 'master'] as const;
  return map([
    ['server', 'kvorum'],
    ['version', REDIS_VERSION],
    ['proto', session.protocol],
    ['id', session.id],
    ['mode', isSentinel ? 'sentinel' : server.redisMode],
    ...(isSentinel ? [] : [role]),
    ['modules', isSentinel ? [] : MODULE_LIST],
  ]);
}

/**
 * Marks the client as understanding MOVED, because only cluster clients send READONLY and ASKING.
 */
export function markClusterAware({ session }: ClientCall): Reply {
  session.isClusterAware = true;
  return OK;
}

function followsAuthOption(args: readonly Buffer[], at: number): boolean {
  return wordAt(args, at - 1) === 'auth' || wordAt(args, at - 2) === 'auth';
}
