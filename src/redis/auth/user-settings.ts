// The users in a node's settings, and the changes to those settings that have not yet been
// published to the cluster. access/user-precedence.ts explains the precedence rule.

import { DEFAULT_USER, type User, type UserRecord } from '../../parts/access/user.ts';
import {
  compareSettings,
  type SettingsChange,
  toRecord,
} from '../../parts/access/user-precedence.ts';

/** A file may have been emptied or cut off by accident, so only a line can open a node. */
export const DEFAULT_USER_MISSING = {
  why: 'the acl-file has lost the user default, without which every client could do everything',
  fix: 'Restore its line. To allow everything, write: user default on nopass ~* &* +@all',
} as const;

export interface LoadedUsers {
  readonly users: readonly User[];
  /** Makes the other nodes apply the users. Rejects unless all processes of this machine do. */
  distribute(): Promise<void>;
}

export interface UserSettingsSource {
  /** Whether the node has an ACL file or a password file that it can reload. */
  readonly hasFiles: boolean;
  /**
   * Reads the files. A password that matches a hash of the same user in `known` keeps that hash,
   * so an unchanged user has the same rules as before. Rejects with BAD_OPTION.
   */
  load(known: readonly UserRecord[]): Promise<LoadedUsers>;
  /** Throws BAD_OPTION if this node must not accept clients without a password. */
  refuseOpenAccess(): void;
  /** Stores the users for the comparison at the next start. */
  save(users: readonly UserRecord[]): Promise<void>;
}

/** One version of the user settings. */
export interface UserSettings {
  readonly users: readonly User[];
  /**
   * The users of the last version that was published to the cluster; undefined if there was none.
   */
  readonly saved: readonly UserRecord[] | undefined;
  /** Records that must overwrite the cluster's records. They apply on this node immediately. */
  readonly changes: readonly SettingsChange[];
}

export function hasDefaultUser(users: readonly { readonly name: string }[]): boolean {
  return users.some(({ name }) => name === DEFAULT_USER);
}

/** Returns the settings at startup. Only differences from the previous start count as changes. */
export function settingsAtStart(
  users: readonly User[],
  saved: readonly UserRecord[] | undefined,
): UserSettings {
  const compared = saved === undefined ? [] : compareSettings(saved, users.map(toRecord));
  return { users, saved, changes: compared.filter(({ before, rules }) => before !== rules) };
}

/** Returns the same settings with the users in `rehashed`, whose passwords have other salts. */
export function withHashesOf(settings: UserSettings, rehashed: readonly User[]): UserSettings {
  const byName = new Map(rehashed.map((user) => [user.name, user]));
  const changes = settings.changes.map((change) => {
    const user = byName.get(change.name);
    return user === undefined ? change : { ...change, ...toRecord(user) };
  });
  const users = settings.users.map((user) => byName.get(user.name) ?? user);
  return { users, saved: settings.saved, changes };
}

/** Returns the settings after ACL LOAD. Every listed or removed user counts as changed. */
export function reloadedSettings(users: readonly User[], before: UserSettings): UserSettings {
  // The cluster does not know of the changes that are still pending.
  const published = before.changes.map((change) => ({ name: change.name, rules: change.before }));
  const known = [...before.users.map(toRecord), ...published];
  return { users, saved: before.saved, changes: compareSettings(known, users.map(toRecord)) };
}
