// The rights on a search index. As in Redis 8, a user may use an index if it may read all keys with
// the prefixes of that index. Unlike in Redis, a user that may read some of these keys can still
// query it. Such a query finds only these keys, and no other document affects it (search/hits.ts).

import { SINGLE_VALUE_TRAITS } from '../../../base/data-types.ts';
import { databaseAt } from '../../../dynamo/protocol/keyspace.ts';
import type { CommandUse, Rights } from '../../../parts/access/rights.ts';
import type { KeyFilter } from '../../../parts/search/clause-binder.ts';
import type { IndexDefinition } from '../../../parts/search/definition.ts';
import { SearchError } from '../../../parts/search/option-reader.ts';
import type { Call } from '../call.ts';

/** The commands that return a whole document. */
const READ_COMMANDS: Readonly<Record<IndexDefinition['keyType'], string>> = {
  hash: 'hgetall',
  json: SINGLE_VALUE_TRAITS.json.readCommand.toLowerCase(),
};

/** The parts of a call on which its rights depend. */
export interface IndexUser extends Pick<Call, 'args' | 'command' | 'keyspace'> {
  readonly caller: Pick<Call['caller'], 'account'>;
  readonly environment: { readonly node: Pick<Call['environment']['node'], 'keyspaces'> };
}

interface RunningQuery {
  /** Whether it has begun with a result of findReadableKeys(). */
  readonly isFiltered: boolean;
  /** The keys whose documents it is about to read. */
  readonly keys: readonly string[];
}

export class IndexDenial extends SearchError {
  /** The pattern that the user lacks, for ACL LOG. */
  readonly pattern: string;

  constructor(prefix: string) {
    super('NOPERM User does not have the required permissions to query the index');
    this.pattern = `${prefix}*`;
  }
}

/**
 * Throws IndexDenial unless the caller may use the index. Each prefix may be allowed by another
 * selector. Redis accepts any selector, even if it allows only APPEND. Here the selector must allow
 * this command or the reading of documents, so that an index reveals nothing new.
 */
export function checkIndexRights(call: IndexUser, definition: IndexDefinition): void {
  const denied = findDeniedPrefix(call, definition);
  if (denied !== undefined) throw new IndexDenial(denied);
}

export function mayUseIndex(call: Call, definition: IndexDefinition): boolean {
  return findDeniedPrefix(call, definition) === undefined;
}

/**
 * Returns which keys a query may find, or undefined if it may find all. Throws IndexDenial if the
 * caller may read no key of the index.
 */
export function findReadableKeys(
  call: IndexUser,
  definition: IndexDefinition,
): KeyFilter | undefined {
  const denied = findDeniedPrefix(call, definition);
  if (denied === undefined) return undefined;
  const { rights } = call.caller.account;
  const use = describeUse(call);
  const overlaps = (prefix: string) => rights.mayReadInPrefix(use, Buffer.from(prefix, 'latin1'));
  if (!definition.prefixes.some(overlaps)) throw new IndexDenial(denied);
  return (key) => {
    const keys = [{ key: Buffer.from(key, 'latin1'), reads: true, writes: false }];
    return rights.denial({ ...use, keys }) === undefined;
  };
}

/** Throws IndexDenial if a running query has lost a right that its result relies on. */
export function recheckQuery(
  call: IndexUser,
  definition: IndexDefinition,
  query: RunningQuery,
): void {
  const mayRead = query.isFiltered ? findReadableKeys(call, definition) : undefined;
  if (!query.isFiltered || (mayRead !== undefined && !query.keys.every(mayRead))) {
    checkIndexRights(call, definition);
  }
}

/** Whether a user with these rights may run FT.INFO on an index of this database. */
export function mayDescribeIndex(
  rights: Rights,
  database: number,
  index: IndexDefinition,
): boolean {
  const use = { command: 'ft.info', keyspaces: [database] };
  const isAllowed = rights.denial({ ...use, keys: [] }) === undefined;
  return isAllowed && findUnreadablePrefix(rights, use, index) === undefined;
}

function findDeniedPrefix(call: IndexUser, definition: IndexDefinition): string | undefined {
  const { mayAll, rights } = call.caller.account;
  return mayAll ? undefined : findUnreadablePrefix(rights, describeUse(call), definition);
}

function findUnreadablePrefix(
  rights: Rights,
  use: CommandUse,
  { keyType, prefixes }: IndexDefinition,
): string | undefined {
  const uses = [use, { command: READ_COMMANDS[keyType], keyspaces: use.keyspaces }];
  return prefixes.find((prefix) => {
    const bytes = Buffer.from(prefix, 'latin1');
    return !uses.some((each) => rights.mayReadPrefix(each, bytes));
  });
}

/** Whether the caller may delete a document together with its index. */
export function mayDeleteDocument(call: IndexUser, key: string): boolean {
  const keys = [{ key: Buffer.from(key, 'latin1'), reads: false, writes: true }];
  return call.caller.account.rights.denial({ ...describeUse(call), keys }) === undefined;
}

function describeUse({ args, command, environment, keyspace }: IndexUser) {
  const keyspaces = [databaseAt(environment.node.keyspaces, keyspace)];
  return { command: command.name, firstArgument: args[1], keyspaces } satisfies CommandUse;
}
