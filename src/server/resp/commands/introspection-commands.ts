// COMMAND: the command table as clients read it. redis-py, go-redis and RedisInsight build their
// routing from it.

import { parseClientGlob } from '../../../base/glob.ts';
import type { CommandIndex } from '../../../redis/commands/command-index.ts';
import { fitsArity, keysOf } from '../../../redis/commands/command-keys.ts';
import { LOWEST_ARGUMENTS_MAX, MANY_ARGUMENTS_MAX } from '../../../redis/commands/command-size.ts';
import type { KeySpec } from '../../../redis/commands/command-spec.ts';
import { SYNTAX_ERROR } from '../../../redis/commands/replies/error-replies.ts';
import { error, map, type Reply, simple } from '../../../redis/commands/replies/reply.ts';
import { KEYLESS } from '../../../redis/commands/trait-families.ts';
import {
  rowsWith,
  type ServerCommand,
  type ServerRow,
  serverCommands,
} from '../../../redis/server-state/client-call.ts';
import type { Redirect } from '../../../redis/server-state/server-state.ts';

const NO_POSITIONS = { first: 0, last: 0, step: 0 };
const UNORDERED = 'nondeterministic_output_order';
const PER_COMMAND = 'O(N) for N requested commands';

const subcommandRow = rowsWith({ flags: 'loading stale', categories: '@slow @connection' });

/**
 * Returns COMMAND and its subcommands. `index` must contain these rows too by the time they run.
 */
export function introspectionCommands(index: CommandIndex<ServerCommand>): ServerCommand[] {
  return serverCommands('server', [
    subcommandRow({
      name: 'command',
      arity: -1,
      traits: { ...KEYLESS, redirectHint: 'lists-commands' },
      tips: UNORDERED,
      summary: 'Describes all commands.',
      since: '2.8.13',
      complexity: PER_COMMAND,
      run({ server }) {
        return index.commands.map((each) => commandInfo(each, server.redirect));
      },
      helpCategories: '@slow @connection',
      subcommands: subcommandRows(index),
    }),
  ]);
}

function subcommandRows(index: CommandIndex<ServerCommand>): ServerRow[] {
  return [
    subcommandRow({
      name: 'count',
      arity: 2,
      traits: KEYLESS,
      summary: 'Counts the commands.',
      since: '2.8.13',
      run: () => index.commands.length,
    }),
    subcommandRow({
      name: 'info',
      arity: -2,
      traits: { ...KEYLESS, argumentsMax: LOWEST_ARGUMENTS_MAX },
      tips: UNORDERED,
      syntax: '[command-name [command-name ...]]',
      summary: 'Describes the named commands.',
      since: '2.8.13',
      complexity: PER_COMMAND,
      run({ args, server }) {
        const wanted = args.length === 2 ? index.commands : findNamedCommands(index, args);
        return wanted.map((command) => (command ? commandInfo(command, server.redirect) : null));
      },
    }),
    subcommandRow({
      name: 'docs',
      arity: -2,
      traits: { ...KEYLESS, argumentsMax: LOWEST_ARGUMENTS_MAX },
      tips: UNORDERED,
      syntax: '[command-name [command-name ...]]',
      summary: 'Returns the documentation of commands.',
      since: '7.0.0',
      complexity: PER_COMMAND,
      run({ args }) {
        const wanted = args.length === 2 ? index.commands : findNamedCommands(index, args);
        return map(wanted.filter((command) => command !== undefined).map(commandDocs));
      },
    }),
    listRow(index),
    keysRow(
      index,
      { name: 'getkeys', summary: 'Returns the key arguments of a command.', since: '2.8.13' },
      keysOf,
    ),
    keysRow(
      index,
      {
        name: 'getkeysandflags',
        summary: 'Returns the keys of a command, and how it uses them.',
        since: '7.0.0',
      },
      keysWithFlags,
    ),
  ];
}

function keysRow(
  index: CommandIndex<ServerCommand>,
  row: Pick<ServerRow, 'name' | 'summary' | 'since'>,
  toReply: (command: ServerCommand, words: readonly Buffer[]) => Reply,
): ServerRow {
  return subcommandRow({
    ...row,
    arity: -4,
    traits: { ...KEYLESS, argumentsMax: MANY_ARGUMENTS_MAX, carriesData: true },
    syntax: 'command [arg [arg ...]]',
    complexity: 'O(N) for N arguments',
    run({ args }) {
      const words = args.slice(2);
      const found = index.find(words);
      if (found.kind !== 'command') return error('ERR Invalid command specified');
      const { command } = found;
      if (command.keys.first === 0) return error('ERR The command has no key arguments');
      if (!fitsArity(command, words)) {
        return error('ERR Invalid number of arguments specified for command');
      }
      return toReply(command, words);
    },
  });
}

function keysWithFlags(command: ServerCommand, words: readonly Buffer[]): Reply {
  return (command.keys.parts ?? [command.keys]).flatMap((keys) => {
    const flags = statuses(keys.accessOf?.(words) ?? keys.access);
    return keysOf({ ...command, keys }, words).map((key) => [key, flags]);
  });
}

function listRow(index: CommandIndex<ServerCommand>): ServerRow {
  return subcommandRow({
    name: 'list',
    arity: -2,
    traits: KEYLESS,
    tips: UNORDERED,
    syntax: '[FILTERBY <MODULE name | ACLCAT category | PATTERN pattern>]',
    summary: 'Lists the names of commands.',
    since: '7.0.0',
    complexity: PER_COMMAND,
    run({ args }) {
      const everything = index.commands.flatMap((each) => [each, ...(each.subcommands ?? [])]);
      if (args.length === 2) return everything.map(({ name }) => name);
      const words = args.map((word) => word.toString('latin1').toLowerCase());
      const [, , filterBy, filter, value] = words;
      if (args.length !== 5 || filterBy !== 'filterby' || value === undefined) return SYNTAX_ERROR;
      if (filter === 'module') return [];
      if (filter === 'aclcat') {
        return everything
          .filter(({ categories }) => categories.includes(`@${value}`))
          .map(({ name }) => name);
      }
      if (filter !== 'pattern') return SYNTAX_ERROR;
      const glob = parseClientGlob(Buffer.from(value, 'latin1'));
      return everything.map(({ name }) => name).filter((name) => glob.matches(Buffer.from(name)));
    },
  });
}

/** Looks up the commands that the arguments of COMMAND INFO and COMMAND DOCS name. */
function findNamedCommands(
  index: CommandIndex<ServerCommand>,
  args: readonly Buffer[],
): (ServerCommand | undefined)[] {
  return args.slice(2).map((name) => index.named(name.toString('latin1')));
}

/**
 * Describes a command for COMMAND and COMMAND INFO. Drivers read the reply by position and are
 * strict about its shape: ten elements, with flags and categories as sets of simple strings and
 * tips as a set of bulk strings.
 */
function commandInfo(command: ServerCommand, redirect: Redirect): Reply {
  const { name, arity, flags, keys, categories, tips, subcommands } = command;
  // Redis reports no key positions if an argument determines them.
  const isMovable = keys.streamsFrom !== undefined || keys.first > (keys.countAt ?? Infinity);
  const positions = isMovable ? NO_POSITIONS : keys;
  const isClusterWide = redirect !== 'moved' && command.traits.isClusterWide;
  return [
    name,
    arity,
    statuses(flags),
    positions.first,
    positions.last,
    positions.step,
    statuses(categories),
    { kind: 'set', items: isClusterWide ? tips.filter((tip) => !tip.includes('_policy:')) : tips },
    { kind: 'set', items: keys.first === 0 ? [] : (keys.parts ?? [keys]).map(keySpec) },
    subcommands === undefined
      ? { kind: 'set', items: [] }
      : subcommands.map((each) => commandInfo(each, redirect)),
  ];
}

/**
 * Formats a key specification. Its `lastkey` is relative to the first key; in COMMAND it is
 * absolute.
 */
function keySpec(spec: KeySpec): Reply {
  const { first, last, step, countAt, streamsFrom, access, notes } = spec;
  const keyword = streamsFrom === undefined ? spec.keyword : 'STREAMS';
  const range: Reply = map([
    ['lastkey', last < 0 ? last : last - first],
    ['keystep', step],
    ['limit', streamsFrom === undefined ? 0 : 2],
  ]);
  const counted: Reply = map([
    ['keynumidx', 0],
    ['firstkey', 1],
    ['keystep', step],
  ]);
  const afterKeyword: Reply = map([
    ['keyword', keyword ?? ''],
    ['startfrom', streamsFrom ?? first],
  ]);
  const begin: Reply = map([
    ['type', keyword === undefined ? 'index' : 'keyword'],
    ['spec', keyword === undefined ? map([['index', countAt ?? first]]) : afterKeyword],
  ]);
  const find: Reply = map([
    ['type', countAt === undefined ? 'range' : 'keynum'],
    ['spec', countAt === undefined ? range : counted],
  ]);
  const isUnknown = spec.find !== undefined && keyword === undefined;
  const unknown = map([
    ['type', 'unknown'],
    ['spec', map([])],
  ]);
  const notesFirst: readonly (readonly [Reply, Reply])[] = notes ? [['notes', notes]] : [];
  return map([
    ...notesFirst,
    ['flags', statuses(access)],
    ['begin_search', isUnknown ? unknown : begin],
    ['find_keys', isUnknown ? unknown : find],
  ]);
}

/** Describes a command for COMMAND DOCS: its name and a map. */
function commandDocs(command: ServerCommand): readonly [Reply, Reply] {
  const { summary, since, group, complexity } = command.docs;
  const entries: (readonly [Reply, Reply])[] = [
    ['summary', summary],
    ['since', since],
    ['group', group],
    ['complexity', complexity],
  ];
  const parts = syntaxArguments(command);
  if (parts.length > 0) entries.push(['arguments', parts]);
  if (command.subcommands) entries.push(['subcommands', map(command.subcommands.map(commandDocs))]);
  return [command.name, map(entries)];
}

/**
 * Returns the arguments from which redis-cli builds its hints. Text in brackets and alternatives
 * are returned as one piece: `[NX | XX]` becomes an optional argument `NX | XX`.
 */
function syntaxArguments({ syntax, keys }: ServerCommand): readonly Reply[] {
  const pieces = [...syntax.matchAll(/\[((?:[^[\]]|\[[^[\]]*\])*)\]|<([^>]*)>|(\S+)/g)];
  return pieces.map(([, optional, choice, plain], at) => {
    const text = optional ?? choice ?? plain ?? '';
    const isKey = keys.first === 1 && at === 0;
    const entries: (readonly [Reply, Reply])[] = [
      ['name', text],
      ['type', isKey ? 'key' : 'string'],
    ];
    if (isKey) entries.push(['key_spec_index', 0]);
    if (optional !== undefined) entries.push(['flags', statuses(['optional'])]);
    return map(entries);
  });
}

function statuses(words: readonly string[]): Reply {
  return { kind: 'set', items: words.map(simple) };
}
