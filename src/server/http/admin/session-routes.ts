// Routes that tell any logged-in user what that user may do, so that the console offers nothing
// else. They only describe rights: every request is still checked on its own.

import { printable } from '../../../base/byte-text.ts';
import { asDatabase, findKeyspace, type Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { Rights } from '../../../parts/access/rights.ts';
import type { Account } from '../../../redis/auth/access-control.ts';
import { exactObject, optional, text } from '../../api/schema.ts';
import { CommandsResponse, SessionResponse } from '../../api/session.ts';
import { COMMANDS } from '../../resp/command-table.ts';
import { mayReadAllKeys } from '../feed/feed-rights.ts';
import { parseKey } from '../keys/key-request.ts';
import { NO_KEYSPACE, route } from '../route.ts';
import { accountOf } from '../route-rights.ts';

/** All commands that can be run: subcommands instead of their containers. */
const RUNNABLE = COMMANDS.flatMap((command) => command.subcommands ?? command);
/** The commands that change data or the server, or that concern other clients. */
const CHANGING = RUNNABLE.filter(({ categories, flags, traits }) => {
  if (categories.includes('@write') || categories.includes('@admin')) return true;
  if (categories.includes('@scripting')) return !flags.includes('readonly');
  return traits.publishesTo !== undefined;
});

export const SESSION_ROUTE = route('GET /v1/session', {
  id: 'getSession',
  summary: 'Get the user of this request, and what that user may do',
  right: 'login',
  query: exactObject({
    keyspace: optional(text('List only commands allowed here.')),
    key: optional(text('And only on this key, in base64url.')),
  }),
  returns: ['The user.', SessionResponse],
  problems: NO_KEYSPACE,
  run({ request, view, query }) {
    const account = accountOf(request);
    const { rights } = account;
    const keyspaces = view.store.keyspaces.map(asDatabase);
    const where =
      query.keyspace === undefined ? undefined : findKeyspace(keyspaces, query.keyspace);
    const key = query.key === undefined ? undefined : parseKey(query.key, 'base64url');
    return {
      user: printable(account.name),
      node: view.name,
      clusterName: view.clusterName,
      isAdmin: rights.isAdmin,
      isReadOnly: !CHANGING.some(({ name }) => rights.allows(name)),
      devControlUrl: rights.isAdmin ? view.devControlUrl : undefined,
      isOpen: view.resp.info.access.initialAccount.user !== undefined,
      commands: allowedCommands(rights, where, key),
      keyPatterns: keyPatternsOf(account),
      mayReadAllKeys: mayReadAllKeys(rights, where === undefined ? 'all' : [where.number]),
      keyspaces: keyspaces.filter((each) => mayUse(rights, each)),
    };
  },
});

export const COMMANDS_ROUTE = route('GET /v1/commands', {
  id: 'listCommands',
  summary: 'Get the syntax of the Redis commands that the user may run',
  right: 'login',
  returns: ['The commands.', CommandsResponse],
  run({ request }) {
    const allowed = RUNNABLE.filter(({ name }) => accountOf(request).rights.allows(name));
    return { commands: allowed.map(({ name, syntax, docs }) => ({ name, syntax, ...docs })) };
  },
});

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
