// Parses an ACL file, written by hand or by ACL SAVE of Redis 7, Redis 8 or Valkey 9. Each line is
// `user NAME RULES`. An error gives the number of a word instead of the word, which may be a
// password or a part of a password.

import { isUtf8 } from 'node:buffer';
import { encodeUtf8 } from '../../base/byte-text.ts';
import { badOption } from '../../base/errors.ts';
import { utf16Form } from '../../base/utf16.ts';
import { newUser, type User } from '../../parts/access/user.ts';
import { applyAclRules, RuleError } from '../../parts/access/user-rules.ts';
import { CATALOG } from '../../server/resp/command-table.ts';
import { decodeText, findMisleadingCharacter } from './text-file.ts';

/** Replaces the passwords in the rules of a user with their hashes. */
export type HashPasswords = (name: string, rules: readonly string[]) => Promise<string[]>;

/** The rules of a line follow the word `user` and the name. */
const RULES_FROM = 2;

const LINE_FIX =
  'Each line must have the form: user NAME on >PASSWORD ~KEYS +COMMANDS ' +
  '(docs/operating/access.md).';
/**
 * Matches a line written by ACL SAVE, which always includes the user's channels and never a
 * plaintext password.
 */
const SAVED_LINE = /^user [^ ]+ o(n|ff) (?!(.* )?>)(.* )?(resetchannels|&\*) /;
/** Matches a no-break space between two rules, which is common in text copied from a web page. */
const GLUED_RULE = /\u00A0([~&>#(]|%[RW]+~|[+-]@?[a-z])/;

/** Parses the users of an ACL file. `path` is used in error messages. Rejects with BAD_OPTION. */
export async function parseAclFile(
  bytes: Buffer,
  path: string,
  hashPasswords: HashPasswords,
): Promise<User[]> {
  const users: User[] = [];
  const lineNumbers = new Map<string, number>();
  for (const [index, line] of splitLines(bytes, path).entries()) {
    const words = line.split(/[ \t]+/).filter((word) => word !== '');
    if (words.length === 0 || words[0]?.startsWith('#')) continue;
    const where = `${path}:${index + 1}`;
    const user = await parseUser(words, hashPasswords).catch((error) => {
      if (!(error instanceof RuleError)) throw error;
      const hidden = findMisleadingCharacter(toText(words.join(' ')));
      const cause = hidden === undefined ? '' : `; the line has ${hidden}`;
      throw badOption(`${where}: ${describeRuleError(error, words)}${cause}`, LINE_FIX);
    });
    if (lineNumbers.has(user.name)) {
      const why = `${where}: the user is defined twice, also in line ${lineNumbers.get(user.name)}`;
      throw badOption(why, 'Put all rules of a user into one line.');
    }
    lineNumbers.set(user.name, index + 1);
    users.push(user);
  }
  return users;
}

function describeRuleError({ reason, word }: RuleError, words: readonly string[]): string {
  const index = words.indexOf(word?.split(' ')[0] ?? '', RULES_FROM);
  if (index < 0) return reason;
  const isComment = /^#(?![0-9a-f]{32}|scrypt:)/i.test(words[index] as string);
  const hint = isComment ? '; a comment must have a line of its own' : '';
  return `word ${index + 1} is not a valid rule: ${reason}${hint}`;
}

/**
 * Splits the file into lines, as byte strings. Names and patterns may be arbitrary bytes, which ACL
 * SAVE writes unchanged. In a hand-written line, invalid UTF-8 indicates a legacy code page and is
 * rejected.
 */
function splitLines(bytes: Buffer, path: string): string[] {
  if (utf16Form(bytes) === undefined && !bytes.includes(0) && !isUtf8(bytes)) {
    const lines = bytes.toString('latin1').split(/\r?\n/);
    const isExact = (line: string) => SAVED_LINE.test(line) || isUtf8(Buffer.from(line, 'latin1'));
    if (lines.every(isExact)) return lines;
  }
  return encodeUtf8(decodeText(bytes, path)).split('\n');
}

async function parseUser(words: readonly string[], hashPasswords: HashPasswords): Promise<User> {
  const [keyword = '', name, ...rules] = words;
  if (!/^user$/i.test(keyword) || name === undefined)
    throw new RuleError('the line does not define a user');
  const line = words.join(' ');
  if (!SAVED_LINE.test(line) && GLUED_RULE.test(toText(line))) {
    throw new RuleError('two rules are not separated by a space');
  }
  return applyAclRules(newUser(name), await hashPasswords(name, rules), CATALOG);
}

function toText(byteString: string): string {
  return Buffer.from(byteString, 'latin1').toString();
}
