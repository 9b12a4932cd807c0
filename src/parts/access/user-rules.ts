// Applies the words of ACL SETUSER to a user. Syntax and errors follow Redis 7, because tools and
// the ACL files of other servers are written for it. The database rules follow Valkey 9.
//
// Plaintext passwords (`>secret`) never reach this module, because callers hash them first.

import { asciiLowerCase } from '../../base/byte-text.ts';
import { MutableSelector } from './mutable-selector.ts';
import type { Selector, User } from './user.ts';
import { newUser } from './user.ts';

export interface CommandCatalog {
  /** Maps the name of each command and subcommand (`get`, `client|id`) to its categories. */
  readonly categories: ReadonlyMap<string, readonly string[]>;
  /**
   * Commands of Redis and Valkey that Kvorum does not support. A rule about them is accepted and
   * has no effect, whereas a name that no server knows is reported as a typo.
   */
  readonly missing: ReadonlySet<string>;
  /**
   * Maps each Kvorum command to the Redis command that gives the same access. Rules written for
   * Redis do not name the Kvorum command, which must not bypass them.
   */
  readonly redisEquivalents: ReadonlyMap<string, string>;
  /** Commands that show keys or values of every keyspace, so that a rule `db=` denies them. */
  readonly showingAllKeyspaces: readonly string[];
}

/** The Redis error texts that follow `Error in ACL SETUSER modifier '…': `. */
const UNKNOWN_COMMAND = 'Unknown command or category name in ACL';
const SYNTAX = 'Syntax error';
const NO_SUCH_PASSWORD = 'The password you are trying to remove from the user does not exist';
const NO_HASH =
  'The password hash must be exactly 64 characters and contain only lowercase hexadecimal ' +
  'characters';
const NO_FIRST_ARGUMENT = 'Allowing first-arg of a subcommand is not supported';
const REDUNDANT_KEY_PATTERN =
  "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have " +
  "any effect. Try 'resetkeys' to start with an empty list of patterns";
const REDUNDANT_CHANNEL_PATTERN =
  "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not " +
  "have any effect. Try 'resetchannels' to start with an empty list of channels";

/**
 * Maximum number of selectors per user. Each has its own set of commands, and a request may be
 * checked against all of them.
 */
const SELECTORS_MAX = 1_000;

/**
 * Thrown for a word that cannot be applied. Its message is the Redis error text, as a byte string.
 */
export class RuleError extends Error {
  /** The message without any word of the rules, for places where a password must not appear. */
  readonly reason: string;
  /** The word that the message quotes. A selector can consist of several arguments. */
  readonly word: string | undefined;

  constructor(message: string, quoted?: { readonly word: string; readonly reason: string }) {
    super(message);
    this.reason = quoted?.reason ?? message;
    this.word = quoted?.word;
  }
}

function modifierError(word: string, why: string): RuleError {
  return new RuleError(`Error in ACL SETUSER modifier '${word}': ${why}`, { word, reason: why });
}

export function noSuchPassword(word: string): RuleError {
  return modifierError(word, NO_SUCH_PASSWORD);
}

/**
 * Matches a password hash: SHA-256 as Redis writes it, or scrypt as auth/passwords.ts
 * writes it, with parameters that bound the memory and time of a login.
 */
const SECRET = /^([0-9a-f]{64}|scrypt:1[0-4]:8:[1-9]:[\w-]{22}:[\w-]{43})$/;

/**
 * Returns the user with these words applied in order. Throws RuleError, in which case none is
 * applied. Without a catalog all command names are accepted, because another release may have
 * written them.
 */
export function applyAclRules(
  user: User,
  words: readonly string[],
  catalog: CommandCatalog | undefined,
): User {
  const changed = toMutableUser(user);
  for (const word of joinSelectors(words)) applyWord(changed, word, catalog);
  return {
    ...user,
    ...changed,
    secrets: [...changed.secrets],
    rights: changed.rights.toSelector(),
  };
}

/**
 * A mutable user to which words are applied. Copying the user for each word would take quadratic
 * time.
 */
interface MutableUser {
  isOn: boolean;
  isOpen: boolean;
  readonly secrets: Set<string>;
  readonly rights: MutableSelector;
  selectors: Selector[];
}

function toMutableUser({ isOn, isOpen, secrets, rights, selectors }: User): MutableUser {
  const copies = { secrets: new Set(secrets), selectors: [...selectors] };
  return { isOn, isOpen, rights: new MutableSelector(rights), ...copies };
}

/**
 * Parses a user from the output of rulesOf(), which may come from a node with different commands.
 */
export function parseUserRules(name: string, rules: string): User {
  return applyAclRules(newUser(name), rules.split(' '), undefined);
}

/** Joins selectors that were sent as several words: `(+get`, `~a*)`. */
function joinSelectors(words: readonly string[]): string[] {
  const joined: string[] = [];
  const ends = findSelectorEnds(words);
  let open: string | undefined;
  for (const [index, word] of words.entries()) {
    if (open === undefined && (!word.startsWith('(') || ends[index])) {
      joined.push(word);
      continue;
    }
    open = open === undefined ? word : `${open} ${word}`;
    if (!ends[index]) continue;
    joined.push(open);
    open = undefined;
  }
  if (open === undefined) return joined;
  const word = words.find((each) => open?.startsWith(each)) as string;
  const reason = 'Unmatched parenthesis in acl selector';
  throw new RuleError(`${reason} starting at '${word}'.`, { word, reason });
}

/**
 * Returns, for each word, whether a trailing parenthesis closes a selector. In `(~a) -@all +get)`
 * the first closing parenthesis belongs to the pattern; treating it as the end would apply the
 * other rules to the user itself.
 */
function findSelectorEnds(words: readonly string[]): boolean[] {
  let isClosedLater = false;
  const ends = words.toReversed().map((word) => {
    const isEnd = word.endsWith(')') && !(isClosedLater && /^\(?[~%&][^ ]*$/.test(word));
    isClosedLater = !word.startsWith('(') && (isClosedLater || /^[+-].*\)$/s.test(word));
    return isEnd;
  });
  return ends.reverse();
}

function applyWord(user: MutableUser, word: string, catalog: CommandCatalog | undefined): void {
  const lower = asciiLowerCase(word);
  const secret = word.slice(1);
  // These words have no effect, because RESTORE always checks its payload.
  if (lower === '' || lower === 'sanitize-payload' || lower === 'skip-sanitize-payload') return;
  if (lower === 'on' || lower === 'off') user.isOn = lower === 'on';
  else if (lower === 'reset') Object.assign(user, toMutableUser(newUser('')));
  else if (lower === 'clearselectors') user.selectors = [];
  else if (lower === 'nopass' || lower === 'resetpass') {
    user.isOpen = lower === 'nopass';
    user.secrets.clear();
  } else if (word.startsWith('#') || word.startsWith('!')) {
    if (!SECRET.test(secret)) throw modifierError(word, NO_HASH);
    const wasThere = user.secrets.delete(secret);
    if (word.startsWith('#')) {
      user.isOpen = false;
      user.secrets.add(secret);
    } else if (!wasThere) throw noSuchPassword(word);
  } else if (word.startsWith('(') && word.endsWith(')')) {
    // The limit does not apply to stored users, which are parsed without a catalog.
    if (catalog !== undefined && user.selectors.length >= SELECTORS_MAX) {
      throw modifierError(word, `A user has at most ${SELECTORS_MAX} selectors`);
    }
    user.selectors.push(parseSelector(word, catalog));
  } else applyToSelector(user.rights, word, catalog);
}

/** Parses a selector. `word` is its rules in parentheses. */
function parseSelector(word: string, catalog: CommandCatalog | undefined): Selector {
  const selector = new MutableSelector(newUser('').rights);
  try {
    for (const part of word.slice(1, -1).split(' ')) {
      if (part !== '') applyToSelector(selector, part, catalog);
    }
    return selector.toSelector();
  } catch (error) {
    if (!(error instanceof RuleError)) throw error;
    throw modifierError(word, error.reason);
  }
}

function applyToSelector(
  selector: MutableSelector,
  word: string,
  catalog: CommandCatalog | undefined,
): void {
  const lower = asciiLowerCase(word);
  if (lower === 'allkeys' || lower === '~*') selector.keys = 'all';
  else if (lower === 'resetkeys') selector.keys = new Map();
  else if (lower === 'allchannels' || lower === '&*') selector.channels = 'all';
  else if (lower === 'resetchannels') selector.channels = new Set();
  else if (lower === 'alldbs') selector.keyspaces = 'all';
  else if (lower === 'resetdbs') selector.keyspaces = [];
  else if (lower === 'allcommands' || lower === '+@all') selector.resetCommands(true);
  else if (lower === 'nocommands' || lower === '-@all') selector.resetCommands(false);
  else if (/^[~%]/.test(word)) addKeyPattern(selector, word);
  else if (word.startsWith('&')) addChannelPattern(selector, word);
  else if (lower.startsWith('db=')) selector.keyspaces = parseKeyspaces(word);
  else {
    if (!/^[+-]/.test(word) || hasSpace(word.split('|')[1] ?? ''))
      throw modifierError(word, SYNTAX);
    if (catalog !== undefined) rejectUnknownCommand(word, lower.slice(1), catalog);
    selector.addCommandRule(lower);
  }
}

function addKeyPattern({ keys }: MutableSelector, word: string): void {
  if (keys === 'all') throw modifierError(word, REDUNDANT_KEY_PATTERN);
  const [, letters = '', pattern] = /^(?:~|%(R|W|RW|WR)~)(.*)$/is.exec(word) ?? [];
  if (pattern === undefined || hasSpace(pattern)) throw modifierError(word, SYNTAX);
  const known = keys.get(pattern);
  keys.set(pattern, {
    pattern,
    mayRead: known?.mayRead || !/^w$/i.test(letters),
    mayWrite: known?.mayWrite || !/^r$/i.test(letters),
  });
}

function addChannelPattern({ channels }: MutableSelector, word: string): void {
  if (channels === 'all') throw modifierError(word, REDUNDANT_CHANNEL_PATTERN);
  const pattern = word.slice(1);
  if (hasSpace(pattern)) throw modifierError(word, SYNTAX);
  channels.add(pattern);
}

function parseKeyspaces(word: string): readonly number[] {
  const numbers = word.slice('db='.length).split(',');
  if (!numbers.every((number) => /^\d{1,9}$/.test(number))) throw modifierError(word, SYNTAX);
  return [...new Set(numbers.map(Number))].sort((a, b) => a - b);
}

/** Returns whether a text contains whitespace or NUL, which would break the list of users. */
export function hasSpace(text: string): boolean {
  return /[ \t-\r\0]/.test(text);
}

function rejectUnknownCommand(word: string, name: string, catalog: CommandCatalog): void {
  if (name.split('|').length > 2) throw modifierError(word, NO_FIRST_ARGUMENT);
  const isKnown = name.startsWith('@')
    ? [...CATEGORIES, ...MISSING_CATEGORIES].includes(name.slice(1))
    : isKnownCommand(word, name, catalog);
  if (!isKnown) throw modifierError(word, UNKNOWN_COMMAND);
}

function isKnownCommand(word: string, name: string, catalog: CommandCatalog): boolean {
  const { categories, missing } = catalog;
  if (categories.has(name) || missing.has(name)) return true;
  const [command = '', argument] = name.split('|');
  if (argument === '') return false;
  if (missing.has(command)) return true;
  // A rule about a first argument can only allow, as in `+select|0`.
  if (categories.has(command)) return word.startsWith('+') && !hasSubcommands(command, catalog);
  // Module commands are named like `json.get`, but `kv.dle` and `config.set` are typos.
  const [, prefix] = /^([\w-]+)\.[\w.-]+$/.exec(command) ?? [];
  return prefix !== undefined && prefix !== 'kv' && !categories.has(prefix);
}

export function hasSubcommands(command: string, { categories }: CommandCatalog): boolean {
  return categories.has(`${command}|help`);
}

/** The ACL categories of Redis, in its order. Some have no commands in Kvorum. */
export const CATEGORIES: readonly string[] = [
  'keyspace',
  'read',
  'write',
  'set',
  'sortedset',
  'list',
  'hash',
  'string',
  'bitmap',
  'hyperloglog',
  'geo',
  'stream',
  'pubsub',
  'admin',
  'fast',
  'slow',
  'blocking',
  'dangerous',
  'connection',
  'transaction',
  'scripting',
  'json',
  'search',
];

/** The categories of the additional data types of Redis 8, and of Redis and Valkey modules. */
const MISSING_CATEGORIES: readonly string[] = [
  'array',
  'vectorset',
  'timeseries',
  'bloom',
  'cuckoo',
  'cms',
  'topk',
  'tdigest',
];
