// A user's permissions, compiled so that checking a command costs one look-up plus one comparison
// per key.

import { asciiLowerCase } from '../../base/byte-text.ts';
import { Glob, literalPrefix } from '../../base/glob.ts';
import type { Selector, User } from './user.ts';
import { type CommandCatalog, hasSubcommands } from './user-rules.ts';

/**
 * A key that a command accesses. A command that neither reads nor writes the key only reveals
 * whether it exists.
 */
export interface KeyUse {
  readonly key: Buffer;
  readonly reads: boolean;
  readonly writes: boolean;
}

/** A channel that a command publishes or subscribes to; with `isPattern`, all matching channels. */
export interface ChannelUse {
  readonly channel: Buffer;
  readonly isPattern: boolean;
}

/** A command, and everything that it uses. */
export interface CommandUse {
  readonly command: string;
  /** The command's first argument, for rules such as `+select|0`. */
  readonly firstArgument?: Buffer | undefined;
  readonly keys?: readonly KeyUse[];
  readonly channels?: readonly ChannelUse[];
  /** The numbers of the keyspaces that the command accesses; `all` for FLUSHALL. */
  readonly keyspaces?: readonly number[] | 'all';
}

/**
 * The permission that a user is missing: for the command, or for one of its keyspaces, keys or
 * channels.
 */
export type Denial =
  | { readonly kind: 'command' }
  | { readonly kind: 'database' | 'key' | 'channel'; readonly name: Buffer };

/** The compiled permissions of one selector. */
interface CompiledSelector extends CommandRights {
  readonly keys: 'all' | readonly KeyTest[];
  readonly channels: 'all' | readonly ChannelTest[];
  readonly keyspaces: 'all' | readonly number[];
}

interface CommandRights {
  readonly commands: ReadonlySet<string>;
  /**
   * Maps a denied command to the first arguments, in lower case, with which it is still allowed.
   */
  readonly firstArguments: ReadonlyMap<string, ReadonlySet<string>>;
  /** Whether a rule denies SELECT, or limits it to some arguments. */
  readonly restrictsSelect: boolean;
}

interface ChannelTest {
  readonly pattern: Buffer;
  readonly glob: Glob;
}

interface KeyTest {
  readonly glob: Glob;
  /** Whether the pattern is `*`. */
  readonly isAll: boolean;
  readonly mayRead: boolean;
  readonly mayWrite: boolean;
}

const NO_COMMAND: Denial = { kind: 'command' };

export class Rights {
  /** Whether the user may do everything, so that no further check is needed. */
  readonly mayAll: boolean;
  /** Whether the user may run all commands of the category @admin, in all keyspaces. */
  readonly isAdmin: boolean;
  readonly #selectors: readonly CompiledSelector[];

  constructor({ rights, selectors }: Pick<User, 'rights' | 'selectors'>, catalog: CommandCatalog) {
    const { keys, channels, keyspaces, allowsAll, rules } = rights;
    const isEverywhere = keys === 'all' && channels === 'all' && keyspaces === 'all';
    this.mayAll = isEverywhere && allowsAll && rules.length === 0;
    this.#selectors = [rights, ...selectors].map((selector) => compileSelector(selector, catalog));
    this.isAdmin = [...catalog.categories].every(([name, categories]) => {
      return !categories.includes('@admin') || this.allows(name);
    });
  }

  /** Whether the user may run the command, at least on some keys. */
  allows(command: string): boolean {
    return this.mayAll || this.#selectors.some(({ commands }) => commands.has(command));
  }

  /** Whether a key pattern of the user matches the key, for reading or for writing. */
  mayAccess(keyspace: number, key: Buffer): boolean {
    return this.#hasKeyPattern(keyspace, (glob) => glob.matches(key));
  }

  /**
   * Whether the user is sure to have access to every key that matches a glob. Only such a glob may
   * decide where a page of a listing ends, or its cursor would confirm guesses of hidden names.
   */
  mayAccessMatches(keyspace: number, pattern: Buffer): boolean {
    const prefix = literalPrefix(pattern);
    return this.#hasKeyPattern(keyspace, (glob) => glob.includesPrefix(prefix));
  }

  #hasKeyPattern(keyspace: number, isSufficient: (glob: Glob) => boolean): boolean {
    return this.#selectors.some(({ keys, keyspaces }) => {
      if (keyspaces !== 'all' && !keyspaces.includes(keyspace)) return false;
      return keys === 'all' || keys.some(({ glob }) => isSufficient(glob));
    });
  }

  /** Whether the command may read keys that it computes, whichever these are. */
  mayReadAllKeys(use: CommandUse): boolean {
    return this.#hasPattern(use, ({ isAll, mayRead }) => isAll && mayRead);
  }

  mayWriteAllKeys(use: CommandUse): boolean {
    return this.#hasPattern(use, ({ isAll, mayWrite }) => isAll && mayWrite);
  }

  /** Whether the command may read every key that begins with the prefix. */
  mayReadPrefix(use: CommandUse, prefix: Buffer): boolean {
    return this.#hasPattern(use, ({ glob, mayRead }) => mayRead && glob.includesPrefix(prefix));
  }

  /** Whether the command may read any key that begins with the prefix. */
  mayReadInPrefix(use: CommandUse, prefix: Buffer): boolean {
    return this.#hasPattern(use, ({ glob, mayRead }) => mayRead && glob.overlapsPrefix(prefix));
  }

  /**
   * Returns whether a request that names its keyspace may use it. Redis confines a user to database
   * 0 with `-select`, and such a request must not bypass that rule.
   */
  maySelect(keyspace: number): boolean {
    if (keyspace === 0 || !this.#selectors.some(({ restrictsSelect }) => restrictsSelect))
      return true;
    const firstArgument = Buffer.from(String(keyspace));
    return this.denial({ command: 'select', firstArgument, keyspaces: [keyspace] }) === undefined;
  }

  /**
   * Returns why a command is denied, or undefined if one selector allows it together with
   * everything that it uses.
   */
  denial(use: CommandUse): Denial | undefined {
    if (this.mayAll) return undefined;
    const { keys = [], channels = [] } = use;
    let denial = NO_COMMAND;
    let furthest = -1;
    for (const compiled of this.#selectors) {
      if (!allowsCommand(compiled, use)) continue;
      const keyspace = firstDeniedKeyspace(compiled, use);
      if (keyspace !== undefined) {
        denial = { kind: 'database', name: Buffer.from(keyspace) };
        continue;
      }
      const key = compiled.keys === 'all' ? -1 : firstDenied(compiled.keys, keys);
      const channel =
        compiled.channels === 'all' ? -1 : firstDeniedChannel(compiled.channels, channels);
      if (key < 0 && channel < 0) return undefined;
      furthest = Math.max(furthest, key, channel);
    }
    if (furthest < 0) return denial;
    // No command has both keys and channels.
    const key = keys[furthest]?.key;
    const channel = channels[furthest]?.channel;
    return key === undefined
      ? { kind: 'channel', name: channel as Buffer }
      : { kind: 'key', name: key };
  }

  /** Whether a selector that allows the command has all keys, or a sufficient pattern. */
  #hasPattern(use: CommandUse, isSufficient: (test: KeyTest) => boolean): boolean {
    const isAllowed = (compiled: CompiledSelector) => {
      const { keys } = compiled;
      const hasKeys = keys === 'all' || keys.some(isSufficient);
      return hasKeys && allowsCommand(compiled, use) && !firstDeniedKeyspace(compiled, use);
    };
    return this.mayAll || this.#selectors.some(isAllowed);
  }
}

function allowsCommand(
  compiled: CompiledSelector,
  { command, firstArgument }: CommandUse,
): boolean {
  if (compiled.commands.has(command)) return true;
  const allowed = compiled.firstArguments.get(command);
  if (allowed === undefined || firstArgument === undefined) return false;
  return allowed.has(asciiLowerCase(firstArgument.toString('latin1')));
}

/**
 * Returns the first denied keyspace as Valkey reports it: its number, or the command name if the
 * command uses all keyspaces.
 */
function firstDeniedKeyspace(
  compiled: CompiledSelector,
  { command, keyspaces }: CommandUse,
): string | undefined {
  const allowed = compiled.keyspaces;
  if (allowed === 'all') return undefined;
  if (keyspaces === 'all') return command;
  return keyspaces?.find((keyspace) => !allowed.includes(keyspace))?.toString();
}

/** Returns the index of the first key that no pattern allows, or -1. */
function firstDenied(tests: readonly KeyTest[], uses: readonly KeyUse[]): number {
  return uses.findIndex(({ key, reads, writes }) => {
    return !tests.some(({ glob, mayRead, mayWrite }) => {
      return (mayRead || !reads) && (mayWrite || !writes) && glob.matches(key);
    });
  });
}

/**
 * Returns the index of the first denied channel, or -1. A pattern subscription must equal a rule's
 * pattern exactly, because it could otherwise match more.
 */
function firstDeniedChannel(
  tests: readonly ChannelTest[],
  channels: readonly ChannelUse[],
): number {
  return channels.findIndex(({ channel, isPattern }) => {
    return !tests.some(({ glob, pattern }) => {
      return isPattern ? pattern.equals(channel) : glob.matches(channel);
    });
  });
}

/** Applies the command rules of a selector in order. */
function commandRightsOf(selector: Selector, catalog: CommandCatalog): CommandRights {
  const { allowsAll, rules, keyspaces } = selector;
  const { categories } = catalog;
  const commands = new Set<string>(allowsAll ? categories.keys() : []);
  const firstArguments = new Map<string, Set<string>>();
  /**
   * Kvorum commands that a rule allows by name after the last rule that denies their Redis
   * equivalent.
   */
  const named = new Set<string>();
  let restrictsSelect = false;
  for (const rule of rules) {
    const isAllowed = rule.startsWith('+');
    const [command = '', argument] = rule.slice(1).split('|');
    if (argument !== undefined && categories.has(command) && !hasSubcommands(command, catalog)) {
      firstArguments.set(command, (firstArguments.get(command) ?? new Set<string>()).add(argument));
      restrictsSelect ||= command === 'select';
      continue;
    }
    for (const name of commandsOfRule(rule, catalog)) {
      firstArguments.delete(name);
      if (isAllowed) commands.add(name);
      else commands.delete(name);
      restrictsSelect ||= !isAllowed && name === 'select';
      for (const [kvorumCommand, equivalent] of catalog.redisEquivalents) {
        if (isAllowed && kvorumCommand === command) named.add(kvorumCommand);
        if (!isAllowed && equivalent === name) named.delete(kvorumCommand);
      }
    }
  }
  for (const [kvorumCommand, equivalent] of catalog.redisEquivalents) {
    if (!commands.has(equivalent) && !named.has(kvorumCommand)) commands.delete(kvorumCommand);
  }
  for (const name of keyspaces === 'all' ? [] : catalog.showingAllKeyspaces) {
    commands.delete(name);
    firstArguments.delete(name);
  }
  return { commands, firstArguments, restrictsSelect };
}

function commandsOfRule(rule: string, catalog: CommandCatalog): readonly string[] {
  const names = indexes.getOrInsertComputed(catalog, commandsBySubject).get(rule.slice(1)) ?? [];
  // WAIT is in @blocking in Redis 8 and Valkey, but not in Redis 7. The stricter reading applies.
  return rule === '-@blocking' ? [...names, 'wait'] : names;
}

function compileSelector(selector: Selector, catalog: CommandCatalog): CompiledSelector {
  const keys =
    selector.keys === 'all'
      ? 'all'
      : selector.keys.map(({ pattern, ...may }) => ({
          ...may,
          isAll: pattern === '*',
          glob: globOf(pattern),
        }));
  const channels =
    selector.channels === 'all'
      ? 'all'
      : selector.channels.map((text) => {
          return { pattern: Buffer.from(text, 'latin1'), glob: globOf(text) };
        });
  return { ...commandRightsOf(selector, catalog), keys, channels, keyspaces: selector.keyspaces };
}

function globOf(pattern: string): Glob {
  return new Glob(Buffer.from(pattern, 'latin1'));
}

const indexes = new WeakMap<CommandCatalog, ReadonlyMap<string, readonly string[]>>();

/** Maps the subject of a rule (a category, a command or a subcommand) to its commands. */
function commandsBySubject(catalog: CommandCatalog): ReadonlyMap<string, readonly string[]> {
  const index = new Map<string, string[]>();
  for (const [name, categories] of catalog.categories) {
    for (const subject of new Set([name, ...name.split('|', 1), ...categories])) {
      index.getOrInsert(subject, []).push(name);
    }
  }
  return index;
}
