// The description of a Redis command: what COMMAND prints about it, and the function that executes
// it. The commands are in commands/, one table for each group; command-table.ts combines the
// tables.

import type { Store } from '../node/store.ts';
import type { Turn } from '../server/resp/session/command-sequence.ts';
import type {
  CommandDocs,
  CommandSpec,
  KeyPositions,
} from '../server/resp/session/command-spec.ts';
import type { RespServerInfo } from '../server/resp/session/server-state.ts';
import type { Session } from '../server/resp/session/session.ts';
import type { ProgramContext } from './call.ts';
import { type Reply, simple } from './replies/reply.ts';

export interface Command extends CommandSpec {
  readonly subcommands?: readonly Command[];
  /** The command's handler; absent if only its subcommands can be called. */
  readonly run?: Handler;
}

/**
 * Executes a command whose arity has been checked. `args[0]` is the name as the client typed it;
 * for a subcommand, `args[1]` is the subcommand's name.
 */
export interface Handler {
  (call: Call): Reply | Promise<Reply>;
  /** Set if the command always runs on the leader (commands/access/collection-keys.ts). */
  readonly isOnLeader?: boolean;
  /** Whether a call may wait for a key (commands/access/blocking.ts). */
  readonly mayBlock?: (args: readonly Buffer[]) => boolean;
}

export interface Call {
  /** Views of the received bytes, valid until the reply is written. */
  readonly args: readonly Buffer[];
  readonly session: Session;
  readonly store: Store;
  readonly server: RespServerInfo;
  /** The command that a client has sent. Outside of programs, runCommand() sets it. */
  readonly command?: Command | undefined;
  /** Set if the command runs as a part of a transaction or script. */
  readonly program?: ProgramContext | undefined;
  /** The protocol that a script has chosen for the reply; by default that of the session. */
  readonly protocol?: 2 | 3 | undefined;
  /** For a command that lists keys in a script: the keys that the script may have changed. */
  readonly changedKeys?: readonly Buffer[] | undefined;
  /** Set if earlier commands of the connection may still be on their way to the leader. */
  readonly turn?: Turn | undefined;
  /** Whether the client caches what it reads and must be notified of changes (CLIENT TRACKING). */
  readonly isTracked?: boolean | undefined;
  /** Records the largest value that was read, so that the pipeline can limit its concurrency. */
  readonly usage?: { valueBytes: number } | undefined;
}

/**
 * Returns a copy of a call with other arguments, which the caller may adapt further. All copies
 * have the same fields in the same order, so that V8 compiles each handler for a single shape.
 */
export function withArgs(
  call: Call,
  args: readonly Buffer[],
): { -readonly [Field in keyof Call]: Call[Field] } {
  const { session, store, server, command, program } = call;
  const { protocol, changedKeys, turn, isTracked, usage } = call;
  return {
    args,
    session,
    store,
    server,
    command,
    program,
    protocol,
    changedKeys,
    turn,
    isTracked,
    usage,
  };
}

/** The result of a command lookup; command-table.ts has the implementation. */
export type Found =
  | { readonly kind: 'command'; readonly command: Command }
  | { readonly kind: 'unknown-command' }
  | { readonly kind: 'unknown-subcommand'; readonly parent: Command };

export type FindCommand = (words: readonly Buffer[]) => Found;

export interface CommandEntry extends Command {
  readonly keys: KeySpec;
  /** The arguments as documentation shows them: `key [EX seconds]`. */
  readonly syntax: string;
  readonly subcommands?: readonly CommandEntry[];
}

export interface KeySpec extends KeyPositions {
  readonly access: readonly string[];
  readonly notes?: string;
  readonly parts?: readonly KeySpec[];
}

/**
 * A command definition in the tables in commands/: flags, categories and tips are space-separated
 * strings. The metadata matches redis-server 7.0.15, which a test checks against a running server;
 * the summaries are our own.
 */
export interface Row {
  readonly name: string;
  readonly arity: number;
  readonly flags: string;
  readonly keys?: KeySpec;
  readonly categories: string;
  readonly tips?: string;
  readonly syntax?: string;
  readonly summary: string;
  readonly since: string;
  readonly complexity?: string;
  readonly run?: Handler;
  readonly subcommands?: readonly Row[];
}

const NO_KEYS: KeySpec = { first: 0, last: 0, step: 0, access: [] };

/** Returns the key specification of a command whose first argument is its only key. */
export function oneKey(access: string, notes?: string): KeySpec {
  return { first: 1, last: 1, step: 1, access: words(access), notes };
}

/**
 * Returns the key specification of a command with two leading keys that are accessed differently.
 */
export function twoKeys(first: string, second: string): KeySpec {
  const parts = [oneKey(first), { ...oneKey(second), first: 2, last: 2 }];
  return { first: 1, last: 2, step: 1, access: [], parts };
}

/**
 * Returns the key specification of a command in which every argument (or with `step` 2 every other
 * argument) is a key.
 */
export function allKeys(access: string, step: 1 | 2 = 1): KeySpec {
  return { first: 1, last: -1, step, access: words(access) };
}

/** Converts the rows of a command group. A command with subcommands also gets HELP. */
export function commandGroup(group: string, rows: readonly Row[]): CommandEntry[] {
  return rows.map((row) => entryOf(row, group, row.name));
}

function entryOf(row: Row, group: string, name: string): CommandEntry {
  const rows = row.subcommands && [...row.subcommands, helpRow(row.name, row.subcommands)];
  const docs: CommandDocs = {
    summary: row.summary,
    since: row.since,
    group,
    complexity: row.complexity ?? 'O(1)',
  };
  return {
    name,
    arity: row.arity,
    flags: words(row.flags),
    keys: row.keys ?? NO_KEYS,
    categories: words(row.categories),
    tips: words(row.tips ?? ''),
    syntax: row.syntax ?? '',
    docs,
    subcommands: rows?.map((sub) => entryOf(sub, group, `${name}|${sub.name}`)),
    run: row.run,
  };
}

function helpRow(container: string, rows: readonly Row[]): Row {
  const lines = [`${container.toUpperCase()} <subcommand> [<arg> ...]. Subcommands are:`];
  for (const row of rows) {
    lines.push(`${row.name.toUpperCase()} ${row.syntax ?? ''}`.trimEnd(), `    ${row.summary}`);
  }
  lines.push('HELP', '    Prints this help.');
  const help: Reply = lines.map(simple);
  const groups = {
    client: '@connection',
    command: '@connection',
    function: '@scripting',
    object: '@keyspace',
    script: '@scripting',
    xgroup: '@stream',
    xinfo: '@stream',
  };
  const group = groups[container as keyof typeof groups];
  return {
    name: 'help',
    arity: 2,
    flags: 'loading stale',
    categories: group === undefined ? '@slow' : `@slow ${group}`,
    summary: 'Lists the subcommands.',
    since: '5.0.0',
    run: () => help,
  };
}

function words(text: string): readonly string[] {
  return text === '' ? [] : text.split(' ');
}
