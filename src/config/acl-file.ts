// Reads an ACL file, as ACL SAVE of Redis 7, Redis 8 or Valkey 9 writes it or a person types it in
// the same form. Each line is `user NAME RULES`.

import { isUtf8 } from 'node:buffer';
import { newUser, type User } from '../access/user.ts';
import { changedUser, RuleError } from '../access/user-rules.ts';
import { printable, toByteString } from '../base/byte-text.ts';
import { utf16Form } from '../base/utf16.ts';
import { CATALOG } from '../server/resp/command-table.ts';
import { badOption } from './bad-option.ts';
import { decoded, misleadingCharacterIn } from './text-file.ts';

/** Replaces the passwords in the rules of a user with their hashes. */
export type HashPasswords = (name: string, rules: readonly string[]) => Promise<string[]>;

const LINE_FIX = 'A line is: user NAME on >PASSWORD ~KEYS +COMMANDS (docs/access.md).';
/** ACL SAVE writes the channels of every user, and no password in plain text. */
const SAVED_LINE = /^user [^ ]+ o(n|ff) (?!(.* )?>)(.* )?(resetchannels|&\*) /;
/** A no-break space where a space was meant, as text that was copied from a web page has it. */
const GLUED_RULE = /\u00A0([~&>#(]|%[RW]+~|[+-]@?[a-z])/;

/** `path` is for messages. Rejects with BAD_OPTION. */
export async function parseAclFile(
  bytes: Buffer,
  path: string,
  hashPasswords: HashPasswords,
): Promise<User[]> {
  const users = new Map<string, User>();
  for (const [index, line] of splitLines(bytes, path).entries()) {
    const words = line.split(/[ \t]+/).filter((word) => word !== '');
    if (words.length === 0 || words[0]?.startsWith('#')) continue;
    const where = `${path}:${index + 1}`;
    const user = await parseUser(words, hashPasswords).catch((error) => {
      if (!(error instanceof RuleError)) throw error;
      const hidden = misleadingCharacterIn(toText(words.join(' ')));
      const cause = hidden === undefined ? '' : `; the line has ${hidden}`;
      throw badOption(`${where}: ${printable(error.message)}${cause}`, LINE_FIX);
    });
    if (users.has(user.name)) {
      const why = `${where}: the user "${printable(user.name)}" is there twice`;
      throw badOption(why, 'Put all rules of a user into one line.');
    }
    users.set(user.name, user);
  }
  return [...users.values()];
}

/**
 * The lines as byte strings. Names and patterns may be any bytes, and ACL SAVE writes them as they
 * are. In a typed line, bytes that are not UTF-8 mean a legacy code page, which is refused.
 */
function splitLines(bytes: Buffer, path: string): string[] {
  if (utf16Form(bytes) === undefined && !bytes.includes(0) && !isUtf8(bytes)) {
    const lines = bytes.toString('latin1').split(/\r?\n/);
    const isExact = (line: string) => SAVED_LINE.test(line) || isUtf8(Buffer.from(line, 'latin1'));
    if (lines.every(isExact)) return lines;
  }
  return toByteString(decoded(bytes, path).text).split('\n');
}

async function parseUser(words: readonly string[], hashPasswords: HashPasswords): Promise<User> {
  const [keyword = '', name, ...rules] = words;
  if (!/^user$/i.test(keyword) || name === undefined) throw new RuleError('this is no user');
  const line = words.join(' ');
  if (!SAVED_LINE.test(line) && GLUED_RULE.test(toText(line))) {
    throw new RuleError('two rules are not separated by a space');
  }
  return changedUser(newUser(name), await hashPasswords(name, rules), CATALOG);
}

function toText(byteString: string): string {
  return Buffer.from(byteString, 'latin1').toString();
}
