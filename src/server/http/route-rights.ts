// Authorization for HTTP routes. Each route names its required permission (route.ts):
//
//   right: 'kv.get'    the equivalent command, on the key in the path
//   right: 'load'      @admin, or RESTORE on all keys of the keyspace in the path
//   right: 'login'     any user
//   right: 'open'      anyone, without a password
//
// A route that names no permission requires all commands of the category @admin, which a user that
// is confined to some keyspaces never has.

import { isUtf8 } from 'node:buffer';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { assert } from '../../base/assert.ts';
import { encodeUtf8, printable } from '../../base/byte-text.ts';
import { joinAddress, splitAddress } from '../../base/ids.ts';
import type { Store } from '../../cluster/node/store.ts';
import { databaseOf, findKeyspace } from '../../dynamo/protocol/keyspace.ts';
import { DEFAULT_USER } from '../../parts/access/user.ts';
import type { AccessControl, Account, Credentials } from '../../redis/auth/access-control.ts';
import type { Denied } from '../../redis/auth/access-log.ts';
import { clientLine } from '../../redis/sessions/client-line.ts';
import { newSession } from '../../redis/sessions/session.ts';
import { COMMAND_INDEX } from '../resp/command-table.ts';
import { parseKey } from './keys/key-request.ts';
import { Problem } from './problem.ts';
import { recordLogin } from './socket-logins.ts';

declare module 'fastify' {
  interface FastifyContextConfig {
    /** The permission that the route requires: a command, `load`, `login` or `open`. */
    readonly right?: string;
    /** Whether a request for `load` or @admin is logged; by default all but a GET. */
    readonly isLogged?: boolean;
    /** Whether the handler reads the body itself. */
    readonly readsBody?: boolean;
  }
}

const SCHEME = /^(basic|bearer) +([^ ].*)$/is;
/** Methods that change nothing. */
export const READ_METHODS = ['GET', 'HEAD'];

/** A load writes nothing that this command could not write. */
const LOAD_COMMAND = 'restore';

const accounts = new WeakMap<FastifyRequest, Account>();

/** Returns the account of a request to a route that is not `open`. */
export function accountOf(request: FastifyRequest): Account {
  const account = accounts.get(request);
  assert(account !== undefined, 'the request was authorized');
  return account;
}

/** Authorizes all requests to routes that are added after this call. */
export function guardRoutes(
  app: FastifyInstance,
  access: AccessControl,
  store: Pick<Store, 'keyspaces'>,
): void {
  app.addHook('onRequest', async (request, reply) => {
    const { right, isLogged = !READ_METHODS.includes(request.method) } =
      request.routeOptions.config;
    if (request.is404 || right === 'open') return;
    const account = await authenticate(request, access);
    checkRouteRight(reply, access, account);
    accounts.set(request, account);
    if ((right !== undefined && right !== 'load') || !isLogged) return;
    const path = request.url.split('?', 1)[0];
    access.logAdminAction(
      { account, remoteAddress: clientOf(request) },
      `${request.method} ${path}${isDryRun(request) ? ' (dry run)' : ''}`,
    );
  });
  // Key permissions are checked here, because the key is certain only after parameter validation.
  app.addHook('preHandler', async (request, reply) => {
    const { right } = request.routeOptions.config;
    const account = accounts.get(request);
    if (account === undefined || account.mayAll) return;
    // The user may have changed while the body was arriving.
    checkRouteRight(reply, access, account);
    if (right === undefined || right === 'info') return;
    if (right === 'load' && account.rights.isAdmin) return;
    const params = request.params as { readonly keyspace?: string; readonly key?: string };
    if (params.keyspace === undefined) return;
    const number = databaseOf(findKeyspace(store.keyspaces, params.keyspace));
    if (!account.rights.maySelect(number)) {
      throw recordDenial(request, access, { account, reason: 'database', object: String(number) });
    }
    if (right === 'load') {
      if (account.rights.mayWriteAllKeys({ command: LOAD_COMMAND, keyspaces: [number] })) return;
      throw recordDenial(request, access, { account, reason: 'key', object: '*' });
    }
    const { encoding } = request.query as { readonly encoding?: 'utf8' | 'base64url' };
    const writes = COMMAND_INDEX.named(right)?.flags.includes('write') === true;
    const keys =
      params.key === undefined
        ? []
        : [{ key: parseKey(params.key, encoding), reads: !writes, writes }];
    const denial = account.rights.denial({ command: right, keys, keyspaces: [number] });
    if (denial === undefined) return;
    const object = denial.kind === 'command' ? right : denial.name.toString('latin1');
    throw recordDenial(request, access, { account, reason: denial.kind, object });
  });
}

/** Throws LOGIN_REFUSED or NOT_PERMITTED unless the account may use the route. */
function checkRouteRight(reply: FastifyReply, access: AccessControl, account: Account): void {
  const { request } = reply;
  const { right } = request.routeOptions.config;
  const { rights, user } = account;
  if (user === undefined) {
    reply.header('www-authenticate', 'Basic realm="kvorum", charset="UTF-8"');
    throw loginRefused(request.headers.authorization !== undefined);
  }
  const object = findMissingRight(rights, right);
  if (object === undefined) return;
  throw recordDenial(request, access, { account, reason: 'command', object });
}

/** Returns the command or the category that a user lacks for a route. */
function findMissingRight(
  rights: Account['rights'],
  right: string | undefined,
): string | undefined {
  if (right === undefined) return rights.isAdmin ? undefined : '@admin';
  if (right !== 'load') return right === 'login' || rights.allows(right) ? undefined : right;
  return rights.isAdmin || rights.allows(LOAD_COMMAND) ? undefined : LOAD_COMMAND;
}

/** A route that does not declare the parameter would ignore it, and act. */
function isDryRun({ query, routeOptions }: FastifyRequest): boolean {
  const { properties = {} } = (routeOptions.schema?.querystring ?? {}) as { properties?: object };
  return 'dryRun' in properties && (query as { dryRun?: unknown }).dryRun === 'true';
}

/** Authenticates the `authorization` header. Returns an account without a user if that fails. */
export async function authenticate(
  request: FastifyRequest,
  access: AccessControl,
): Promise<Account> {
  const account = await findAccount(request, access);
  if (account.user !== undefined) recordLogin(request.socket, account);
  return account;
}

async function findAccount(request: FastifyRequest, access: AccessControl): Promise<Account> {
  const { authorization } = request.headers;
  if (authorization === undefined) return access.initialAccount;
  const [first, ...others] = parseAuthorization(authorization, access);
  if (first === undefined) return access.anonymous;
  const describe = () => describeClient(request, access.anonymous);
  const client = clientOf(request);
  const loginSource = { host: splitAddress(client).host, client, way: 'HTTP', describe };
  return (await access.login([first, ...others], loginSource)) ?? access.anonymous;
}

/**
 * Returns every possible parse of the header, which is a byte string. Basic carries `user:password`
 * in base64. Bearer carries the same, for programs that support only Bearer, or a password alone:
 * either a token whose SHA-256 a user has, or the password of the user `default`. A password can
 * look like base64 by chance.
 */
function parseAuthorization(header: string, access: AccessControl): Credentials[] {
  const [, scheme, value] = SCHEME.exec(header) ?? [];
  if (scheme === undefined || value === undefined) return [];
  const pairs = encodingsOf(Buffer.from(value, 'base64').toString('latin1')).flatMap((decoded) => {
    const colon = decoded.indexOf(':');
    if (colon < 0) return [];
    return { name: decoded.slice(0, colon) || DEFAULT_USER, password: decoded.slice(colon + 1) };
  });
  if (/^basic$/i.test(scheme)) return pairs;
  const passwords = encodingsOf(value);
  const tokens = passwords.flatMap((password) => {
    return access.ownersOf(password).map((name) => ({ name, password }));
  });
  if (tokens.length > 0) return tokens;
  const knownUserPairs = pairs.filter(({ name }) => access.findUser(name) !== undefined);
  // A known user with a wrong password is rejected instead of logged in as a passwordless
  // `default`.
  if (knownUserPairs.length > 0 && access.isOpen) return knownUserPairs;
  return [...knownUserPairs, ...passwords.map((password) => ({ name: DEFAULT_USER, password }))];
}

/**
 * Returns the possible encodings of a credential. fetch() and Python send an "à" in a header as one
 * byte, whereas files and shells use UTF-8.
 */
function encodingsOf(bytes: string): string[] {
  return isUtf8(Buffer.from(bytes, 'latin1')) ? [bytes] : [bytes, encodeUtf8(bytes)];
}

/** Returns a CLIENT LIST line, because client libraries parse that format in ACL LOG entries. */
function describeClient(request: FastifyRequest, account: Account): string {
  const addresses = addressesOf(request);
  return clientLine(newSession({ id: 0, connectedAtMs: 0, account, ...addresses }), 0).trimEnd();
}

/** Returns the client's address, as CLIENT LIST shows it. */
export function clientOf({ socket }: FastifyRequest): string {
  return joinAddress(socket.remoteAddress ?? '?', socket.remotePort ?? 0);
}

/** Returns the addresses of both ends of the request's connection. */
export function addressesOf(request: FastifyRequest) {
  const { localAddress = '?', localPort = 0 } = request.socket;
  return { remoteAddress: clientOf(request), localAddress: joinAddress(localAddress, localPort) };
}

function loginRefused(hasTried: boolean): Problem {
  const message = hasTried
    ? 'the user or the password is wrong'
    : 'this request requires a password';
  const fix =
    'Send a user name and password (Authorization: Basic …); see docs/operating/access.md.';
  return new Problem({ status: 401, code: 'LOGIN_REFUSED', message, fix });
}

/** Adds a denial to the ACL log, and returns its NOT_PERMITTED. */
export function recordDenial(
  request: FastifyRequest,
  access: AccessControl,
  { account, reason, object }: Pick<Denied, 'reason' | 'object'> & { readonly account: Account },
): Problem {
  const { name } = account;
  const client = describeClient(request, account);
  access.denials.add({ reason, context: 'toplevel', object, name, client });
  const command = object === '@admin' ? '@admin on all keyspaces' : object;
  const deniedObject = { key: 'this key', database: 'this keyspace' }[reason as string] ?? command;
  const message = `the user "${printable(name)}" has no permission for ${deniedObject}`;
  const fix = 'Ask the cluster administrator to grant the permission (ACL SETUSER).';
  return new Problem({ status: 403, code: 'NOT_PERMITTED', message, fix });
}
