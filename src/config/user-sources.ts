// Reads the users in a node's settings: the password of the user `default`, and the users of an ACL
// file. access/user-precedence.ts defines their precedence relative to ACL SETUSER.

import { resolve } from 'node:path';
import { DEFAULT_USER, OPEN_USER, type User, type UserRecord } from '../access/user.ts';
import { applyAclRules, parseUserRules } from '../access/user-rules.ts';
import { toByteString } from '../base/byte-text.ts';
import { badOption, messageOf } from '../base/errors.ts';
import {
  captureInputFile,
  contentsOf,
  type InputFile,
  readInputFile,
} from '../host/input-files.ts';
import { hashPasswordRules, type Passwords } from '../server/access/passwords.ts';
import { CATALOG } from '../server/resp/command-table.ts';
import { parseAclFile } from './acl-file.ts';
import type { Settings } from './node-setting.ts';
import { decodeText } from './text-file.ts';

export interface UserSources {
  readonly aclFile: string | undefined;
  readonly passwordFile: string | undefined;
  /** The value of KVORUM_PASSWORD. */
  readonly password: string | undefined;
  /** The contents of the two files, if the caller has read them. */
  readonly files?: readonly InputFile[];
}

interface UserSettings {
  readonly settings: Settings;
  readonly password: string | undefined;
}

/** Collects the user sources from the settings. Throws BAD_OPTION. */
export function userSources({ settings, password }: UserSettings): UserSources {
  const passwordFile = settings.get('password-file');
  if (password !== undefined && passwordFile !== undefined) {
    const why = `there are two passwords: KVORUM_PASSWORD and ${passwordFile.from}`;
    throw badOption(why, 'Keep one of them.');
  }
  if (password === '') throw badOption('KVORUM_PASSWORD is empty', 'Give it a value, or unset it.');
  return { aclFile: settings.get('acl-file')?.value, passwordFile: passwordFile?.value, password };
}

export function listUserFiles({ aclFile, passwordFile }: UserSources): string[] {
  return [aclFile, passwordFile].filter((path) => path !== undefined);
}

/** Returns the configured plaintext password, or undefined if there is none. Throws BAD_OPTION. */
export function readPassword({ files, password, passwordFile }: UserSources): string | undefined {
  return passwordFile === undefined ? password : readPasswordFile(passwordFile, files);
}

/** Returns the only non-blank line of a password file. Throws BAD_OPTION. */
export function readPasswordFile(path: string, files?: readonly InputFile[]): string {
  const text = decodeText(readBytes(path, files), path);
  const lines = text.split('\n').filter((line) => !/^[ \t]*$/.test(line));
  const [password] = lines;
  if (password !== undefined && lines.length === 1) return password;
  const what = password === undefined ? 'is empty' : `has ${lines.length} lines`;
  throw badOption(`the password file ${path} ${what}`, 'The file must contain only the password.');
}

/**
 * Reads the users and hashes their passwords. A password that matches a hash of the same user in
 * `known` keeps that hash. Rejects with BAD_OPTION.
 */
export async function readConfiguredUsers(
  sources: UserSources,
  passwords: Passwords,
  known: readonly UserRecord[] = [],
): Promise<readonly User[]> {
  const byName = Map.groupBy(known, ({ name }) => name);
  const hash = (name: string, words: readonly string[], own: readonly string[] = []) => {
    const secrets = byName
      .get(name)
      ?.flatMap(({ rules = '' }) => parseUserRules(name, rules).secrets);
    return hashPasswordRules(words, [...new Set([...own, ...(secrets ?? [])])], passwords);
  };
  const { aclFile, files } = sources;
  const users =
    aclFile === undefined ? [] : await parseAclFile(readBytes(aclFile, files), aclFile, hash);
  const password = readPassword(sources);
  if (password === undefined) return users;
  const before = users.find(({ name }) => name === DEFAULT_USER) ?? OPEN_USER;
  // The ACL file may have the same password, which must not get a second hash.
  const rules = await hash(DEFAULT_USER, [`>${toByteString(password)}`], before.secrets);
  return [...users.filter((user) => user !== before), applyAclRules(before, rules, CATALOG)];
}

/** Reads the current contents of a file. Throws BAD_OPTION. */
export function captureFile(path: string): InputFile {
  return readOrExplain(path, captureInputFile);
}

function readBytes(path: string, files: readonly InputFile[] = []): Buffer {
  const file = files.find((each) => each.path === resolve(path));
  return file === undefined ? readOrExplain(path, readInputFile) : contentsOf(file);
}

function readOrExplain<Contents>(path: string, read: (path: string) => Contents): Contents {
  try {
    return read(path);
  } catch (error) {
    throw badOption(
      `cannot read ${path}: ${messageOf(error)}`,
      'Check the path and its permissions.',
    );
  }
}
