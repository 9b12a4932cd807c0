// Keeps a user's line in a file from granting again what the cluster has revoked. This is a merge
// of three versions: whatever the line granted when the node last read it, and the cluster's record
// does not grant, was revoked since. The state, the passwords, the keys, the channels, the
// keyspaces, the commands and the selectors are merged separately.

import { DEFAULT_USER, type KeyPattern, type Selector, type User } from './user.ts';

export interface Versions<T> {
  /** The line as the node last read it. */
  readonly before: T;
  readonly line: T;
  readonly record: T;
}

type Grants<Item> = readonly Item[] | 'all';
type Commands = Pick<Selector, 'allowsAll' | 'rules'>;

/** Whether the line creates a deleted user again, with none of its former passwords. */
export function hasOnlyNewPasswords({ before, line }: Omit<Versions<User>, 'record'>): boolean {
  return line.secrets.length > 0 && !line.secrets.some((hash) => before.secrets.includes(hash));
}

/** Returns the user of the line, without what was revoked. */
export function keepRevocations(users: Versions<User>): User {
  const { before, line, record } = users;
  const passwords = mergeGrants(select(users, (user) => (user.isOpen ? 'all' : user.secrets)));
  const login = { isOpen: passwords === 'all', secrets: passwords === 'all' ? [] : passwords };
  const isNew = (hash: string) => !before.secrets.includes(hash) && !record.secrets.includes(hash);
  // A new password for `default` is the way out of a lock-out, whatever has caused it.
  if (line.name === DEFAULT_USER && line.secrets.some(isNew)) return { ...line, ...login };
  return {
    ...line,
    ...login,
    isOn: line.isOn && (record.isOn || !before.isOn),
    rights: mergeRights(select(users, ({ rights }) => rights)),
    selectors: mergeLists(select(users, ({ selectors }) => selectors)),
  };
}

function select<T, Part>(versions: Versions<T>, partOf: (version: T) => Part): Versions<Part> {
  const { before, line, record } = versions;
  return { before: partOf(before), line: partOf(line), record: partOf(record) };
}

function mergeRights(rights: Versions<Selector>): Selector {
  return {
    keys: mergeGrants(
      select(rights, ({ keys }) => keys),
      coversKeys,
    ),
    channels: mergeGrants(select(rights, ({ channels }) => channels)),
    keyspaces: mergeGrants(select(rights, ({ keyspaces }) => keyspaces)),
    ...mergeCommands(select(rights, ({ allowsAll, rules }) => ({ allowsAll, rules }))),
  };
}

function coversKeys(wider: KeyPattern, { mayRead, mayWrite, pattern }: KeyPattern): boolean {
  return wider.pattern === pattern && (wider.mayRead || !mayRead) && (wider.mayWrite || !mayWrite);
}

/** A line that changes from or to `all` counts as granting all of its rights again. */
function mergeGrants<Item>(
  { before, line, record }: Versions<Grants<Item>>,
  covers?: (wider: Item, item: Item) => boolean,
): Grants<Item> {
  if (record === 'all') return line;
  if (before === 'all') return line === 'all' ? record : line;
  return line === 'all' ? line : mergeLists({ before, line, record }, covers);
}

/** An unchanged list gives way to the record, which may have replaced the revoked items. */
function mergeLists<Item>(
  { before, line, record }: Versions<readonly Item[]>,
  covers: (wider: Item, item: Item) => boolean = isEqual,
): readonly Item[] {
  const grants = (list: readonly Item[], item: Item) => list.some((each) => covers(each, item));
  const kept = line.filter((item) => grants(record, item) || !grants(before, item));
  return kept.length < line.length && isEqual(line, before) ? record : kept;
}

/** Later rules win, so the denials that must last go to the end. */
function mergeCommands({ before, line, record }: Versions<Commands>): Commands {
  const isDenial = (rule: string) => rule.startsWith('-');
  if (record.allowsAll && !record.rules.some(isDenial)) return line;
  if (before.allowsAll && line.allowsAll && !record.allowsAll) {
    const added = line.rules.filter((rule) => isDenial(rule) && !before.rules.includes(rule));
    return { allowsAll: false, rules: [...record.rules, ...added] };
  }
  const isRevoked = (rule: string) => {
    return !isDenial(rule) && before.rules.includes(rule) && !record.rules.includes(rule);
  };
  const denials = record.rules.filter((rule) => {
    return isDenial(rule) && !before.rules.includes(rule) && !line.rules.includes(rule);
  });
  if (denials.length === 0 && !line.rules.some(isRevoked)) return line;
  if (isEqual(line, before)) return record;
  const kept = line.rules.filter((rule) => !isRevoked(rule));
  return { allowsAll: line.allowsAll, rules: [...kept, ...denials] };
}

/** All versions come from one parser, so their fields have the same order. */
function isEqual<T>(one: T, other: T): boolean {
  return JSON.stringify(one) === JSON.stringify(other);
}
