// Decides which definition of a user applies. A user can be defined in the settings of a node
// (acl-file, password-file) and in a record of the cluster (ACL SETUSER, ACL DELUSER). The latest
// change wins:
//
//   ACL SETUSER, ACL DELUSER      writes the record, which overrides the settings on all nodes
//   a user's settings change      the node that reads the change overwrites the record with it
//
// A node distinguishes a change from a mere restart by comparing its settings with those that it
// read last.

import { DEFAULT_USER, OPEN_USER, rulesOf, type User, type UserRecord } from './user.ts';
import { parseUserRules } from './user-rules.ts';

export function toRecord(user: User): UserRecord {
  return { name: user.name, rules: rulesOf(user) };
}

/**
 * Returns the users that were added to the settings, changed, or removed (then without rules).
 * Removing `default` does not count, because a node that starts without its password file must not
 * open the cluster.
 */
export function changedSettings(
  before: readonly UserRecord[],
  after: readonly UserRecord[],
): UserRecord[] {
  const rulesBefore = new Map(before.map(({ name, rules }) => [name, rules]));
  const namesAfter = new Set([DEFAULT_USER, ...after.map(({ name }) => name)]);
  return [
    ...after.filter(({ name, rules }) => rulesBefore.get(name) !== rules),
    ...before.filter(({ name }) => !namesAfter.has(name)).map(({ name }) => ({ name })),
  ];
}

/** Applies changes of the settings to the cluster's existing records. No record is added. */
export function overwriteRecords(
  records: readonly UserRecord[],
  changes: readonly UserRecord[],
): readonly UserRecord[] {
  const byName = new Map(changes.map((change) => [change.name, change]));
  return records.map((record) => byName.get(record.name) ?? record);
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
