// The description of a Redis command: what COMMAND prints about it, its traits, and the function
// that executes it. Each group of commands has a table; data-commands.ts combines the tables of
// this folder.

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Call } from './call.ts';
import type { CommandDocs, CommandSpec, KeySpec } from './command-spec.ts';
import { deriveCategories } from './command-spec.ts';
import { type Refused, type Reply, simple } from './replies/reply.ts';
import type { ScriptCall } from './scripts/script-cache.ts';
import { KEYLESS } from './trait-families.ts';
import { completeTraits, type RowTraits } from './traits.ts';

/** A command whose handler takes a `Context`. The commands of the server need more than a Call. */
export interface Command<Context = Call> extends CommandSpec {
  readonly subcommands?: readonly Command<Context>[] | undefined;
  readonly run?: Handler<Context> | undefined;
}

/**
 * Executes a command whose arity has been checked. `args[0]` is the name as the client typed it;
 * for a subcommand, `args[1]` is the subcommand's name. Only EXEC uses `receiver`.
 */
export interface Handler<Context = Call> {
  (call: Context, receiver?: ReplyReceiver): MaybePromise<Reply>;
  /** Set if the command runs a script on the leader. Finds that script, without running it. */
  readonly resolveScript?: (call: Context) => MaybePromise<ScriptCall | Refused>;
}

/** Takes the reply of a command that runs on the leader, which saves a promise. */
export interface ReplyReceiver {
  /** Called once, after the start of the command has returned the placeholder SENT. */
  onReply(reply: MaybePromise<Reply>): void;
}

/**
 * A command definition in a table: flags, categories and tips are space-separated
 * strings. The metadata matches redis-server 7.0.15, which a test checks against a running server;
 * the summaries are our own.
 */
export interface Row<Context = Call> {
  readonly name: string;
  readonly arity: number;
  readonly flags: string;
  readonly keys: KeySpec;
  readonly traits: RowTraits;
  /** All ACL categories, if they are not those that the flags and the group imply. */
  readonly categories?: string | undefined;
  readonly tips?: string;
  readonly syntax?: string;
  readonly summary: string;
  readonly since: string;
  readonly complexity?: string;
  readonly run?: Handler<Context>;
  /** The `categories` of the subcommand HELP. */
  readonly helpCategories?: string;
  readonly subcommands?: readonly Row<Context>[];
}

export const NO_KEYS: KeySpec = { first: 0, last: 0, step: 0, access: [] };

/** The fields of a command of which only the subcommands can be called. */
export const CONTAINER = {
  arity: -2,
  flags: '',
  keys: NO_KEYS,
  traits: { ...KEYLESS, inTransaction: 'refused' },
  categories: '@slow',
  complexity: 'See each subcommand',
} as const satisfies Partial<Row>;

/** Converts the rows of a command group. A command with subcommands also gets HELP. */
export function commandGroup<Context = Call>(
  group: string,
  rows: readonly Row<NoInfer<Context>>[],
): Command<Context>[] {
  return rows.map((row) => entryOf(row, group, row.name));
}

function entryOf<Context>(row: Row<Context>, group: string, name: string): Command<Context> {
  const rows = row.subcommands && [...row.subcommands, helpRow(row, row.subcommands)];
  const flags = splitWords(row.flags);
  const docs: CommandDocs = {
    summary: row.summary,
    since: row.since,
    group,
    complexity: row.complexity ?? 'O(1)',
  };
  return {
    name,
    arity: row.arity,
    flags,
    keys: row.keys,
    traits: completeTraits(row.traits),
    categories: row.categories?.split(' ') ?? deriveCategories(flags, group),
    tips: splitWords(row.tips ?? ''),
    syntax: row.syntax ?? '',
    docs,
    subcommands: rows?.map((sub) => entryOf(sub, group, `${name}|${sub.name}`)),
    run: row.run,
  };
}

function helpRow<Context>(container: Row<Context>, rows: readonly Row<Context>[]): Row<Context> {
  const lines = [`${container.name.toUpperCase()} <subcommand> [<arg> ...]. Subcommands are:`];
  for (const row of rows) {
    lines.push(`${row.name.toUpperCase()} ${row.syntax ?? ''}`.trimEnd(), `    ${row.summary}`);
  }
  lines.push('HELP', '    Prints this help.');
  const help: Reply = lines.map(simple);

  const { isOnSentinelPort, managesClients } = container.traits;
  return {
    name: 'help',
    arity: 2,
    flags: 'loading stale',
    keys: NO_KEYS,
    traits: { ...KEYLESS, isOnSentinelPort, managesClients },
    categories: container.helpCategories,
    summary: 'Lists the subcommands.',
    since: '5.0.0',
    run: () => help,
  };
}

export function splitWords(text: string): readonly string[] {
  return text === '' ? [] : text.split(' ');
}
