// Rejects commands that a user may not run, with the errors of Redis. Users with full access skip
// these checks.

import type { ChannelUse, CommandUse, Denial, KeyUse, Rights } from '../access/rights.ts';
import type { ByteSpan } from '../base/bytes.ts';
import type { Denied, DeniedIn } from '../server/access/access-log.ts';
import {
  keyspaceOfEventChannel,
  LISTENING_COMMANDS,
  type Scope,
} from '../server/resp/notify/channels.ts';
import type { PlainName } from '../server/resp/protocol/resp-parser.ts';
import { clientLine } from '../server/resp/session/client-line.ts';
import type { KeyPositions } from '../server/resp/session/command-spec.ts';
import { keyspaceOf } from '../server/resp/session/open-transaction.ts';
import type { Session } from '../server/resp/session/session.ts';
import type { Call, Command } from './command.ts';
import { keysOf, usesKeys } from './command-keys.ts';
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
const CHANNEL_COMMANDS = ['publish', 'spublish', ...Object.values(LISTENING_COMMANDS)];

/** Commands that use the selected keyspace although they name no key. */
const KEYSPACE_COMMANDS = new Set([
  ...['scan', 'keys', 'randomkey', 'dbsize', 'flushdb', 'kv.scan'],
  ...['cluster|countkeysinslot', 'cluster|getkeysinslot'],
]);

/**
 * Returns the error for a command that the connection's user may not run, or undefined if allowed.
 */
export function checkPermission(
  command: Command,
  call: Call,
  context?: DeniedIn,
): Reply | undefined {
  if (command.flags.includes('no_auth')) return undefined;
  if (call.session.account.user === undefined) return NO_LOGIN;
  const denial = findAndLogDenial(command, call, context);
  if (denial === undefined) return undefined;
  if (denial.kind !== 'command') return ACCESS_ERRORS[denial.kind];
  return error(`NOPERM this user has no permissions to run the '${command.name}' command`);
}

/** Returns the error for a running command whose user has lost a permission since its start. */
export function recheckPermission(call: Call): Reply | undefined {
  const { command, program, session } = call;
  if (session.account.mayAll || command === undefined || program !== undefined) return undefined;
  return checkPermission(command, call);
}

/** Returns the permission that the connection's user is missing, and records it for ACL LOG. */
export function findAndLogDenial(
  command: Command,
  call: Call,
  context?: DeniedIn,
): Denial | undefined {
  const { program, session } = call;
  const denial = findDenial(session.account.rights, command, call);
  if (denial === undefined) return undefined;
  const where = context ?? (session.transaction === undefined ? 'toplevel' : 'multi');
  const object = denial.kind === 'command' ? command.name : denial.name.toString('latin1');
  if (program !== undefined) program.journal.add(['denied', denial.kind, where, object]);
  else logDenial(call, { reason: denial.kind, context: where, object });
  return denial;
}

/** Records for ACL LOG that the connection's user was denied something. */
export function logDenial(
  { server, session }: Call,
  denied: Omit<Denied, 'name' | 'client'>,
): void {
  const client = clientLine(session, server.clock.monotonicMs()).trimEnd();
  server.access.denials.add({ ...denied, name: session.account.name, client });
}

/**
 * Returns the permission that a user is missing for this command, or undefined if there is none.
 */
export function findDenial(
  rights: Rights,
  command: Command,
  call: Pick<Call, 'args' | 'session' | 'store'>,
): Denial | undefined {
  const { args } = call;
  const keys = keyUses(command, args);
  const channels = channelUses(command.name, args);
  return rights.denial({
    command: command.name,
    firstArgument: args[1],
    keys,
    channels,
    keyspaces: channels.length > 0 ? eventKeyspaces(channels) : keyspaceUses(command, call),
  });
}

/** Returns the keyspaces whose events the channels carry. Other channels belong to no keyspace. */
function eventKeyspaces(channels: readonly ChannelUse[]): number[] {
  return channels.flatMap(
    ({ channel }) => keyspaceOfEventChannel(channel.toString('latin1')) ?? [],
  );
}

function keyspaceUses(
  command: Command,
  { args, session, store }: Pick<Call, 'args' | 'session' | 'store'>,
): CommandUse['keyspaces'] {
  // An argument that names no keyspace is ignored here, because the command itself rejects it.
  const named = (words: readonly Buffer[]) => {
    return words.flatMap((word) => {
      const text = word.toString();
      const found = store.keyspaces.find((each) => {
        return /^[-+]?\d+$/.test(text) ? each.number === Number(text) : each.name === text;
      });
      return found?.number ?? [];
    });
  };
  const selected = keyspaceOf(session);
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
      return usesKeys(command) || KEYSPACE_COMMANDS.has(command.name) ? [selected] : [];
  }
}

function isDb(word: Buffer | undefined): boolean {
  return word?.length === 2 && /^db$/i.test(word.toString('latin1'));
}

function channelUses(name: string, args: readonly Buffer[]): ChannelUse[] {
  if (!CHANNEL_COMMANDS.includes(name)) return [];
  const channels = name.endsWith('publish') ? args.slice(1, 2) : args.slice(1);
  return channels.map((channel) => ({ channel, isPattern: name === 'psubscribe' }));
}

/** Returns the keys of a command and how it uses each key. The arity must have been checked. */
export function keyUses(command: Command, args: readonly Buffer[]): KeyUse[] {
  const { parts = [command.keys] } = command.keys;
  return parts.flatMap((keys) => {
    // Shard channels are assigned to slots like keys, but are not keys.
    if (keys.access?.includes('not_key')) return [];
    const use = useOf(command.name, keys, args);
    return keysOf({ ...command, keys }, args).map((key) => ({ key, ...use }));
  });
}

/** Returns whether a command reads and writes its keys. For SET and BITFIELD the options decide. */
export function useOf(name: string, { access = [] }: KeyPositions, args: readonly Buffer[]) {
  const reads = access.includes('access');
  const writes = ['update', 'insert', 'delete'].some((use) => access.includes(use));
  const hasOption = (option: RegExp, from: number) => {
    return args.slice(from).some((word) => option.test(word.toString('latin1')));
  };
  if (name === 'bitfield') return { reads, writes: hasOption(/^(set|incrby)$/i, 2) };
  return { reads: name === 'set' ? hasOption(/^get$/i, 3) : reads, writes };
}

/**
 * Whether the connection's user has lost the permission for something that it still receives:
 * channel messages, key invalidations, or (with `isWatching`) the MONITOR stream.
 */
export function hasForbiddenSubscription(session: Session, isWatching: boolean): boolean {
  const { account, listening, tracking } = session;
  if (account.mayAll) return false;
  const commands = [
    ...Object.entries(listening ?? {}).flatMap(([scope, names]) => {
      return names.size === 0 ? [] : [[LISTENING_COMMANDS[scope as Scope], [...names]] as const];
    }),
    ...(tracking === undefined ? [] : [['client|tracking', []] as const]),
    ...(isWatching ? [['monitor', []] as const] : []),
  ];
  return commands.some(([name, names]) => {
    const args = [name, ...names].map((word) => Buffer.from(word, 'latin1'));
    return (
      account.rights.denial({ command: name, channels: channelUses(name, args) }) !== undefined
    );
  });
}

/** Whether the connection's user may run a fast-path read or write on the key in `span`. */
export function mayRunOnFastPath(session: Session, command: PlainName, span: ByteSpan): boolean {
  const writes = command !== 'get' && command !== 'kv.get';
  const keys = [{ key: span.view(), reads: !writes, writes }];
  const use = { command, keys, keyspaces: [session.keyspace] };
  return session.account.rights.denial(use) === undefined;
}
