// Reads the users in a node's settings: the password of the user `default`, and the users of an ACL
// file. access/user-precedence.ts defines their precedence relative to ACL SETUSER.

import { encodeUtf8 } from '../../base/byte-text.ts';
import { DEFAULT_USER, OPEN_USER, type User, type UserRecord } from '../../parts/access/user.ts';
import { applyAclRules, parseUserRules } from '../../parts/access/user-rules.ts';
import { hashPasswordRules, type Passwords } from '../../redis/auth/passwords.ts';
import { CATALOG } from '../../server/resp/command-table.ts';
import { parseAclFile } from './acl-file.ts';
import { readPassword, readUserFile, type UserSources } from './user-sources.ts';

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
    aclFile === undefined ? [] : await parseAclFile(readUserFile(aclFile, files), aclFile, hash);
  const password = readPassword(sources);
  if (password === undefined) return users;
  const before = users.find(({ name }) => name === DEFAULT_USER) ?? OPEN_USER;
  // The ACL file may have the same password, which must not get a second hash.
  const rules = await hash(DEFAULT_USER, [`>${encodeUtf8(password)}`], before.secrets);
  return [...users.filter((user) => user !== before), applyAclRules(before, rules, CATALOG)];
}
