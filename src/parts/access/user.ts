// A Redis ACL user: whether it may log in, with which passwords, and what it may do. It is
// serialized as the words of ACL SETUSER, which is also how the cluster stores it:
//
//   on #2bb80d53… ~app:* resetchannels -@all +@read +set (~log:* resetchannels -@all +append)
//   └ state and passwords ┘└ rights: keys, channels, commands ┘└ a selector: more of these ┘
//
// A command is allowed if the user's root permissions, or one selector, allow it together with all
// of its keys. Names, patterns and passwords are byte strings, with one character per byte.

import { sumOf } from '../../base/lists/sums.ts';

/**
 * A user as stored in the topology. `rules` are its ACL SETUSER words; undefined if the user was
 * deleted.
 */
export interface UserRecord {
  readonly name: string;
  readonly rules?: string | undefined;
  /**
   * The epoch in which a user of this name was last deleted. A node that has missed that epoch
   * learns from it that its connections belong to an earlier user.
   */
  readonly deletedIn?: number | undefined;
}

/** The first release whose topology has `deletedIn`. */
export const USER_DELETION_RELEASE = 8;

/** Returns the records `after` a change in `epoch`, each with the epoch of its last deletion. */
export function markDeletions(
  after: readonly UserRecord[],
  { before, epoch }: { readonly before: readonly UserRecord[]; readonly epoch: number },
): readonly UserRecord[] {
  const byName = new Map(before.map((record) => [record.name, record]));
  return after.map(({ name, rules }) => {
    const known = byName.get(name);
    const isDeletion = rules === undefined && (known === undefined || known.rules !== undefined);
    const deletedIn = isDeletion ? epoch : known?.deletedIn;
    return { name, ...(rules !== undefined && { rules }), ...(deletedIn && { deletedIn }) };
  });
}

/** Returns the size of the names and rules, to which DEFINITIONS_BYTES_MAX applies. */
export function countRuleBytes(records: readonly UserRecord[]): number {
  return sumOf(records, ({ name, rules = '' }) => name.length + rules.length);
}

export interface User {
  readonly name: string;
  readonly isOn: boolean;
  /** Whether any password is accepted (`nopass`). */
  readonly isOpen: boolean;
  /** The user's password hashes; see applyAclRules(). */
  readonly secrets: readonly string[];
  readonly rights: Selector;
  readonly selectors: readonly Selector[];
}

export interface Selector {
  readonly keys: readonly KeyPattern[] | 'all';
  readonly channels: readonly string[] | 'all';
  /** The numbers of the keyspaces that may be used: the database rules of Valkey, `db=0,2`. */
  readonly keyspaces: readonly number[] | 'all';
  /** Whether all commands or none are allowed before the rules apply. */
  readonly allowsAll: boolean;
  /** Command rules such as `+get` and `-@dangerous`. Later rules win. */
  readonly rules: readonly string[];
}

export interface KeyPattern {
  readonly pattern: string;
  readonly mayRead: boolean;
  readonly mayWrite: boolean;
}

export const DEFAULT_USER = 'default';

const NO_PERMISSIONS: Selector = {
  keys: [],
  channels: [],
  keyspaces: 'all',
  allowsAll: false,
  rules: [],
};
const ALL_PERMISSIONS: Selector = {
  ...NO_PERMISSIONS,
  keys: 'all',
  channels: 'all',
  allowsAll: true,
};

/** Creates a user that may neither log in nor run any command. */
export function newUser(name: string): User {
  return { name, isOn: false, isOpen: false, secrets: [], rights: NO_PERMISSIONS, selectors: [] };
}

/**
 * The default user for connections that do not log in. It needs no password and may do everything.
 */
export const OPEN_USER: User = {
  ...newUser(DEFAULT_USER),
  isOn: true,
  isOpen: true,
  rights: ALL_PERMISSIONS,
};

/** Serializes a user as ACL SETUSER words, which parseUserRules() reads back. */
export function rulesOf({ isOn, isOpen, secrets, rights, selectors }: User): string {
  return [
    isOn ? 'on' : 'off',
    ...(isOpen ? ['nopass'] : []),
    ...secrets.map((secret) => `#${secret}`),
    formatSelector(rights),
    ...selectors.map((each) => `(${formatSelector(each)})`),
  ].join(' ');
}

function formatSelector(selector: Selector): string {
  const keys = formatKeyRules(selector);
  const channels =
    selector.channels === 'all' ? ['&*'] : ['resetchannels', formatChannelRules(selector)];
  const keyspaces = selector.keyspaces === 'all' ? '' : formatKeyspaceRules(selector);
  const parts = [keys, ...channels, keyspaces, formatCommandRules(selector)];
  return parts.filter((part) => part !== '').join(' ');
}

export function formatKeyspaceRules({ keyspaces }: Selector): string {
  if (keyspaces === 'all') return 'alldbs';
  return keyspaces.length === 0 ? 'resetdbs' : `db=${keyspaces.join(',')}`;
}

export function formatKeyRules({ keys }: Selector): string {
  if (keys === 'all') return '~*';
  // In a list, `~*` is written as `%RW~*`, because no pattern may follow `~*`.
  const texts = keys.map(formatKeyPattern);
  return texts.map((text) => (text === '~*' && texts.length > 1 ? '%RW~*' : text)).join(' ');
}

export function formatChannelRules({ channels }: Selector): string {
  return channels === 'all' ? '&*' : channels.map((pattern) => `&${pattern}`).join(' ');
}

export function formatCommandRules({ allowsAll, rules }: Selector): string {
  return [allowsAll ? '+@all' : '-@all', ...rules].join(' ');
}

function formatKeyPattern({ pattern, mayRead, mayWrite }: KeyPattern): string {
  if (mayRead && mayWrite) return `~${pattern}`;
  return `%${mayRead ? 'R' : ''}${mayWrite ? 'W' : ''}~${pattern}`;
}
