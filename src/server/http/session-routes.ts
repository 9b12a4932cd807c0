// Routes that tell any logged-in user what that user may do, so that the console offers nothing
// else. They only describe rights: every request is still checked on its own.

import type { FastifyInstance } from 'fastify';
import Type, { type Static } from 'typebox';
import type { Rights } from '../../access/rights.ts';
import { printable } from '../../base/byte-text.ts';
import { findKeyspace, type Keyspace } from '../../node/store.ts';
import type { AccessControl, Account } from '../access/access-control.ts';
import { COMMANDS } from '../resp/command-table.ts';
import { parseKey } from './keys/key-request.ts';
import type { NodeView } from './node-view.ts';
import { problems } from './response-schemas.ts';
import { accountOf } from './route-rights.ts';

/** All commands that can be run: subcommands instead of their containers. */
const RUNNABLE = COMMANDS.flatMap((command) => command.subcommands ?? command);

const SessionQuery = Type.Object(
  {
    keyspace: Type.Optional(Type.String({ description: 'List only commands allowed here.' })),
    key: Type.Optional(Type.String({ description: 'And only on this key, in base64url.' })),
  },
  { additionalProperties: false },
);

const SessionResponse = Type.Object({
  user: Type.String(),
  node: Type.String({ description: 'The name of the responding node.' }),
  clusterName: Type.String(),
  isAdmin: Type.Boolean({ description: 'Whether the user may run all commands of @admin.' }),
  isOpen: Type.Boolean({ description: 'Whether requests without a password are accepted.' }),
  commands: Type.Array(Type.String(), { description: 'Allowed commands, such as `client|list`.' }),
  keyPatterns: Type.Array(Type.String(), { description: 'The keys that the user may access.' }),
  keyspaces: Type.Array(
    Type.Object({ name: Type.String(), number: Type.Integer(), ttlMs: Type.Integer() }),
    { description: 'The keyspaces that the user may use.' },
  ),
});

const CommandsResponse = Type.Object({
  commands: Type.Array(
    Type.Object({ name: Type.String(), syntax: Type.String(), summary: Type.String() }),
  ),
});

export function addSessionRoutes(
  app: FastifyInstance,
  view: NodeView,
  access: AccessControl,
): void {
  const config = { right: 'login' };
  const session = {
    operationId: 'getSession',
    summary: 'Get the user of this request, and what that user may do',
    tags: ['cluster'],
    querystring: SessionQuery,
    response: {
      200: { description: 'The user.', ...SessionResponse },
      ...problems({ 404: 'There is no such keyspace.' }),
    },
  };
  type Route = { Querystring: Static<typeof SessionQuery> };
  app.get<Route>('/v1/session', { schema: session, config }, async (request) => {
    const account = accountOf(request);
    const { rights } = account;
    const { keyspaces } = view.store;
    const { keyspace, key } = request.query;
    const where = keyspace === undefined ? undefined : findKeyspace(keyspaces, keyspace);
    return {
      user: printable(account.name),
      node: view.name,
      clusterName: view.clusterName,
      isAdmin: rights.isAdmin,
      isOpen: access.initialAccount.user !== undefined,
      commands: allowedCommands(
        rights,
        where,
        key === undefined ? key : parseKey(key, 'base64url'),
      ),
      keyPatterns: keyPatternsOf(account),
      keyspaces: keyspaces.filter((each) => mayUse(rights, each)),
    };
  });
  const commands = {
    operationId: 'listCommands',
    summary: 'Get the syntax of the Redis commands that the user may run',
    tags: ['redis'],
    response: { 200: { description: 'The commands.', ...CommandsResponse }, ...problems() },
  };
  app.get('/v1/commands', { schema: commands, config }, async (request) => {
    const allowed = RUNNABLE.filter(({ name }) => accountOf(request).rights.allows(name));
    return { commands: allowed.map(({ name, syntax, docs }) => ({ name, syntax, ...docs })) };
  });
}

function allowedCommands(rights: Rights, keyspace?: Keyspace, key?: Buffer): string[] {
  if (keyspace !== undefined && !rights.maySelect(keyspace.number)) return [];
  const keyspaces = keyspace === undefined ? [] : [keyspace.number];
  const allowed = RUNNABLE.filter(({ name, categories }) => {
    const writes = categories.includes('@write');
    const keys = key === undefined ? [] : [{ key, reads: !writes, writes }];
    return rights.denial({ command: name, keys, keyspaces }) === undefined;
  });
  return allowed.map(({ name }) => name);
}

function mayUse(rights: Rights, { number }: Keyspace): boolean {
  const isAllowed = ({ name, keys }: (typeof RUNNABLE)[number]) => {
    return keys.first !== 0 && rights.denial({ command: name, keyspaces: [number] }) === undefined;
  };
  return rights.maySelect(number) && RUNNABLE.some(isAllowed);
}

function keyPatternsOf({ user }: Account): string[] {
  const selectors = user === undefined ? [] : [user.rights, ...user.selectors];
  const patterns = selectors.flatMap(({ keys }) => {
    return keys === 'all' ? '*' : keys.map(({ pattern }) => printable(pattern));
  });
  return patterns.includes('*') ? ['*'] : [...new Set(patterns)];
}
