// Decides which definition of a user applies. A user can be defined in the settings of a node
// (acl-file, password-file) and in a record of the cluster (ACL SETUSER, ACL DELUSER). The latest
// change wins:
//
//   ACL SETUSER, ACL DELUSER      writes the record, which overrides the settings on all nodes
//   a user's settings change      the node that reads the change writes it into the record, except
//                                 for what the record has revoked (revocations.ts)
//
// A node distinguishes a change from a mere restart by comparing its settings with those that it
// read last.

import { hasOnlyNewPasswords, keepRevocations } from './revocations.ts';
import { DEFAULT_USER, OPEN_USER, rulesOf, type User, type UserRecord } from './user.ts';
import { parseUserRules } from './user-rules.ts';

/** A user as a node's settings define it; without rules if they have lost it. */
export interface SettingsChange extends UserRecord {
  /** The rules that the settings had before; undefined if they lacked the user. */
  readonly before: string | undefined;
}

export function toRecord(user: User): UserRecord {
  return { name: user.name, rules: rulesOf(user) };
}

/**
 * Returns all users of the settings, and those that were removed from them. Removing `default` does
 * not count, because a node that starts without its password file must not open the cluster.
 */
export function compareSettings(
  before: readonly UserRecord[],
  after: readonly UserRecord[],
): SettingsChange[] {
  const rulesBefore = new Map(before.map(({ name, rules }) => [name, rules]));
  const namesAfter = new Set([DEFAULT_USER, ...after.map(({ name }) => name)]);
  const removed = [...rulesBefore.keys()].filter((name) => !namesAfter.has(name));
  return [...after, ...removed.map((name) => ({ name }))].map((record) => {
    return { ...record, before: rulesBefore.get(record.name) };
  });
}

/**
 * Applies changes of the settings to the cluster's records. A changed or removed user gets a record
 * if it has none, or a node with an outdated file would go on accepting its former definition.
 */
export function overwriteRecords(
  records: readonly UserRecord[],
  changes: readonly SettingsChange[],
): readonly UserRecord[] {
  const byName = new Map(records.map((record) => [record.name, record]));
  for (const change of changes) {
    const { before, ...line } = change;
    const record = byName.get(line.name);
    if (record !== undefined) byName.set(line.name, mergeChange(change, record));
    else if (before !== undefined && before !== line.rules) byName.set(line.name, line);
  }
  return [...byName.values()];
}

/** Returns the names of the users to which the changes would grant something that was revoked. */
export function listRevivedUsers(
  records: readonly UserRecord[],
  changes: readonly SettingsChange[],
): string[] {
  const merged = new Map(overwriteRecords(records, changes).map((each) => [each.name, each]));
  const revived = changes.filter((change) => {
    return (merged.get(change.name) ?? change).rules !== change.rules;
  });
  return revived.map(({ name }) => name);
}

function mergeChange({ before, ...line }: SettingsChange, record: UserRecord): UserRecord {
  const { name, rules } = line;
  if (before === undefined || rules === undefined || rules === record.rules) return line;
  const versions = { before: parseUserRules(name, before), line: parseUserRules(name, rules) };
  if (record.rules === undefined) return hasOnlyNewPasswords(versions) ? line : record;
  const merged = keepRevocations({ ...versions, record: parseUserRules(name, record.rules) });
  // Parsing drops the rules that the merge has made redundant, as it does on every other node.
  return toRecord(parseUserRules(name, rulesOf(merged)));
}

/** Returns the effective users, by name. */
export function effectiveUsers(
  configured: readonly User[],
  records: readonly UserRecord[],
): Map<string, User> {
  const users = new Map([OPEN_USER, ...configured].map((user) => [user.name, user]));
  for (const { name, rules } of records) {
    if (rules === undefined) users.delete(name);
    else users.set(name, parseUserRules(name, rules));
  }
  return users;
}
