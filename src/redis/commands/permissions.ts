// Rejects commands that a user may not run, with the errors of Redis. Users with full access skip
// these checks. Permissions are also encoded here for their way to the leader.

import { databaseAt, databaseOf } from '../../dynamo/protocol/keyspace.ts';
import {
  type ChannelUse,
  type CommandUse,
  type Denial,
  type KeyUse,
  Rights,
} from '../../parts/access/rights.ts';
import { newUser, OPEN_USER, rulesOf } from '../../parts/access/user.ts';
import { type CommandCatalog, parseUserRules } from '../../parts/access/user-rules.ts';
import type { Call, Permissions } from './call.ts';
import { keysOf, usesKeys } from './command-keys.ts';
import type { CommandSpec } from './command-spec.ts';
import type { DeniedIn } from './effects.ts';
import { keyspaceOfEventChannel } from './keyspace-events.ts';
import { MISSING_COMMANDS } from './missing-commands.ts';
import { error, type Reply } from './replies/reply.ts';

const NO_LOGIN = error('NOAUTH Authentication required.');
const ACCESS_ERRORS = {
  database: error('NOPERM No permissions to access database'),
  key: error('NOPERM this user has no permissions to access one of the keys used as arguments'),
  channel: error(
    'NOPERM this user has no permissions to access one of the channels used as arguments',
  ),
};

/** Returns the error for a command that its caller may not run, or undefined if it is allowed. */
export function checkPermission(call: Call, context?: DeniedIn): Reply | undefined {
  const { caller, command } = call;
  if (caller.account.mayAll || command.flags.includes('no_auth')) return undefined;
  if (caller.account.user === undefined) return NO_LOGIN;
  const denial = findAndLogDenial(call, context);
  if (denial === undefined) return undefined;
  if (denial.kind !== 'command') return ACCESS_ERRORS[denial.kind];
  return error(`NOPERM this user has no permissions to run the '${command.name}' command`);
}

/** Returns the error for a running command whose user has lost a permission since its start. */
export function recheckPermission(call: Call): Reply | undefined {
  return call.transaction === undefined ? checkPermission(call) : undefined;
}

/** Returns the permission that the caller is missing, and records it for ACL LOG. */
export function findAndLogDenial(call: Call, context?: DeniedIn): Denial | undefined {
  const denial = findDenial(call.caller.account.rights, call);
  if (denial === undefined) return undefined;
  if (call.command.traits.hidesDenial) return denial;
  const object = denial.kind === 'command' ? call.command.name : denial.name.toString('latin1');
  call.effects.recordDenial(denial.kind, context, object);
  return denial;
}

/**
 * Returns the permission that a user is missing for this command, or undefined if there is none.
 */
export function findDenial(rights: Rights, call: Call): Denial | undefined {
  const { args, command } = call;
  const keys = keyUses(command, args);
  const channels = channelUses(command, args);
  return rights.denial({
    command: command.name,
    firstArgument: args[1],
    keys,
    channels,
    keyspaces: channels.length > 0 ? eventKeyspaces(channels) : keyspaceUses(call),
  });
}

/** Returns the keyspaces whose events the channels carry. Other channels belong to no keyspace. */
function eventKeyspaces(channels: readonly ChannelUse[]): number[] {
  return channels.flatMap(
    ({ channel }) => keyspaceOfEventChannel(channel.toString('latin1')) ?? [],
  );
}

export function usesSelectedKeyspace(command: CommandSpec): boolean {
  return usesKeys(command) || command.traits.wholeKeyspaces === 'selected';
}

/** Returns the database numbers that a command uses. */
function keyspaceUses({
  args,
  command,
  environment,
  keyspace,
  transaction,
}: Call): CommandUse['keyspaces'] {
  const selected = transaction?.database ?? databaseAt(environment.node.keyspaces, keyspace);
  // An argument that names no keyspace is ignored here, because the command itself rejects it.
  const named = (words: readonly Buffer[]) => {
    return words.flatMap((word) => {
      const text = word.toString();
      const found = environment.node.keyspaces.find((each) => {
        return /^[-+]?\d+$/.test(text) ? databaseOf(each) === Number(text) : each.name === text;
      });
      return found === undefined ? [] : databaseOf(found);
    });
  };
  const { namedDatabases, wholeKeyspaces } = command.traits;
  if (wholeKeyspaces === 'all') return 'all';
  const own = usesSelectedKeyspace(command) ? [selected] : [];
  return namedDatabases === undefined ? own : [...own, ...named(namedDatabases(args))];
}

/** Returns the channels to check. The unsubscribe commands only end existing subscriptions. */
function channelUses({ traits }: CommandSpec, args: readonly Buffer[]): ChannelUse[] {
  if (traits.publishesTo !== undefined) return [{ channel: args[1] as Buffer, isPattern: false }];
  if (traits.subscribesTo === undefined) return [];
  const isPattern = traits.subscribesTo === 'patterns';
  return args.slice(1).map((channel) => ({ channel, isPattern }));
}

/** Returns the keys of a command and how it uses each key. The arity must have been checked. */
export function keyUses(command: CommandSpec, args: readonly Buffer[]): KeyUse[] {
  const { parts = [command.keys] } = command.keys;
  return parts.flatMap((keys) => {
    // Shard channels are assigned to slots like keys, but are not keys.
    if (keys.access.includes('not_key')) return [];
    const access = keys.accessOf?.(args) ?? keys.access;
    const reads = access.includes('access');
    const writes = ['update', 'insert', 'delete'].some((use) => access.includes(use));
    return keysOf({ ...command, keys }, args).map((key) => ({ key, reads, writes }));
  });
}

/** Describes commands and their subcommands for the evaluation of ACL rules. */
export function catalogOf(commands: readonly CommandSpec[]): CommandCatalog {
  const all = commands.flatMap((command) => [command, ...(command.subcommands ?? [])]);
  const redisEquivalents = new Map<string, string>();
  for (const { name, traits } of all) {
    if (traits.redisEquivalent !== undefined) redisEquivalents.set(name, traits.redisEquivalent);
  }
  return {
    categories: new Map(all.map(({ name, categories }) => [name, categories])),
    missing: MISSING_COMMANDS,
    redisEquivalents,
    showingAllKeyspaces: all.flatMap(({ name, traits }) => (traits.showsAllKeyspaces ? name : [])),
  };
}

/** Maximum number of decoded permissions that are cached. */
const DECODED_MAX = 1_024;

/**
 * Converts permissions to text and back. They travel with a transaction, because the leader may not
 * know the user's latest definition yet. The text is empty for full access.
 */
export class PermissionCodec {
  readonly #catalog: CommandCatalog;
  readonly #encoded = new WeakMap<Rights, string>();
  readonly #decoded = new Map<string, Permissions>();

  constructor(catalog: CommandCatalog) {
    this.#catalog = catalog;
  }

  encode({ mayAll, rights, user }: Permissions): string {
    if (mayAll) return '';
    const rules = this.#encoded.get(rights) ?? rulesOf({ ...(user ?? newUser('')), secrets: [] });
    this.#encoded.set(rights, rules);
    return rules;
  }

  decode(rules: string): Permissions {
    const known = this.#decoded.get(rules);
    if (known !== undefined) return known;
    const user = rules === '' ? OPEN_USER : parseUserRules('', rules);
    const rights = new Rights(user, this.#catalog);
    const permissions = { user, rights, mayAll: rights.mayAll };
    if (this.#decoded.size >= DECODED_MAX) this.#decoded.clear();
    this.#decoded.set(rules, permissions);
    return permissions;
  }
}
