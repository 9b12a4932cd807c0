// Rejects commands that a user may not run, with the errors of Redis. Users with full access skip
// these checks. Permissions are also encoded here for their way to the leader.

import {
  type ChannelUse,
  type CommandUse,
  type Denial,
  type KeyUse,
  Rights,
} from '../access/rights.ts';
import { newUser, OPEN_USER, rulesOf } from '../access/user.ts';
import { type CommandCatalog, parseUserRules } from '../access/user-rules.ts';
import { databaseAt, databaseOf } from '../protocol/keyspace.ts';
import type { Call, Permissions } from './call.ts';
import { keysOf, usesKeys } from './command-keys.ts';
import type { CommandSpec, KeySpec } from './command-spec.ts';
import type { DeniedIn } from './effects.ts';
import { keyspaceOfEventChannel } from './keyspace-events.ts';
import { error, type Reply } from './replies/reply.ts';

const NO_LOGIN = error('NOAUTH Authentication required.');
const ACCESS_ERRORS = {
  database: error('NOPERM No permissions to access database'),
  key: error('NOPERM this user has no permissions to access one of the keys used as arguments'),
  channel: error(
    'NOPERM this user has no permissions to access one of the channels used as arguments',
  ),
};
/**
 * Commands whose channels are checked. The unsubscribe commands only end existing subscriptions.
 */
const CHANNEL_COMMANDS = ['publish', 'spublish', 'subscribe', 'psubscribe', 'ssubscribe'];

/** Commands that use the selected keyspace although they name no key. */
const KEYSPACE_COMMANDS = new Set([
  'scan',
  'keys',
  'randomkey',
  'dbsize',
  'flushdb',
  'kv.scan',
  'cluster|countkeysinslot',
  'cluster|getkeysinslot',
]);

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
  // Client libraries send this command on their own. Redis lacks it, and so logs no denial.
  if (call.command.name === 'client|maint_notifications') return denial;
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
  const channels = channelUses(command.name, args);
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
  return usesKeys(command) || KEYSPACE_COMMANDS.has(command.name);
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
  switch (command.name) {
    case 'flushall':
      return 'all';
    case 'select':
    case 'swapdb':
      return named(args.slice(1));
    case 'move':
      return [selected, ...named(args.slice(2))];
    case 'copy':
      return [selected, ...named(args.slice(3).filter((_, at) => isDb(args[at + 2])))];
    default:
      return usesSelectedKeyspace(command) ? [selected] : [];
  }
}

function isDb(word: Buffer | undefined): boolean {
  return word?.length === 2 && /^db$/i.test(word.toString('latin1'));
}

export function channelUses(name: string, args: readonly Buffer[]): ChannelUse[] {
  if (!CHANNEL_COMMANDS.includes(name)) return [];
  const channels = name.endsWith('publish') ? args.slice(1, 2) : args.slice(1);
  return channels.map((channel) => ({ channel, isPattern: name === 'psubscribe' }));
}

/** Returns the keys of a command and how it uses each key. The arity must have been checked. */
export function keyUses(command: CommandSpec, args: readonly Buffer[]): KeyUse[] {
  const { parts = [command.keys] } = command.keys;
  return parts.flatMap((keys) => {
    // Shard channels are assigned to slots like keys, but are not keys.
    if (keys.access.includes('not_key')) return [];
    const use = useOf(command.name, keys, args);
    return keysOf({ ...command, keys }, args).map((key) => ({ key, ...use }));
  });
}

/** Returns whether a command reads and writes its keys. For SET and BITFIELD the options decide. */
export function useOf(name: string, { access }: KeySpec, args: readonly Buffer[]) {
  const reads = access.includes('access');
  const writes = ['update', 'insert', 'delete'].some((use) => access.includes(use));
  const hasOption = (option: RegExp, from: number) => {
    return args.slice(from).some((word) => option.test(word.toString('latin1')));
  };
  if (name === 'bitfield') return { reads, writes: hasOption(/^(set|incrby)$/i, 2) };
  return { reads: name === 'set' ? hasOption(/^get$/i, 3) : reads, writes };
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
