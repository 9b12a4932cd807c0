// The library `string` (section 5.4 of the manual). Letters are those of ASCII.

import {
  argumentError,
  checkFunction,
  checkInt32,
  checkInt64,
  checkResultCount,
  checkString,
} from '../runtime/arguments.ts';
import { libraryError } from '../runtime/errors.ts';
import { Closure, NativeFunction } from '../runtime/functions.ts';
import { allocateString, spend } from '../runtime/meter.ts';
import { mapBytes, substring } from '../runtime/strings.ts';
import type { Results, Values } from '../runtime/values.ts';
import type { Members } from './library-table.ts';
import { format } from './string-format.ts';
import { absolutePosition, find, gmatch, gsub, match } from './string-search.ts';

/**
 * The signature at the start of a precompiled Lua 5.1 chunk. Its first byte makes `loadstring`
 * reject the chunk.
 */
const DUMP_SIGNATURE = '\x1bLuaQ';
const NOT_ASCII = /[\x80-\xff]/;
const gmatchFunction = new NativeFunction(gmatch);

export const STRING_FUNCTIONS: Members = {
  byte,
  char(args) {
    allocateString(args.length);
    const codes = args.map((_, at) => {
      const code = checkInt32(args, at);
      if (code < 0 || code > 255) throw argumentError(at, 'invalid value');
      return code;
    });
    if (codes.length === 1) return String.fromCharCode(codes[0] as number);
    return Buffer.from(codes).toString('latin1');
  },
  // Redis refuses to load the result of `string.dump`, so Kvorum returns a dump without content.
  dump(args) {
    if (checkFunction(args, 0) instanceof Closure) return DUMP_SIGNATURE;
    throw libraryError('unable to dump given function');
  },
  find,
  format,
  gfind: gmatchFunction,
  gmatch: gmatchFunction,
  gsub,
  len: (args) => checkString(args, 0).length,
  lower: (args) => changeCase(checkString(args, 0), 'A'),
  match,
  rep(args) {
    const text = checkString(args, 0);
    const count = Math.max(0, checkInt32(args, 1));
    allocateString(text.length * count);
    // Charge the work in advance, because V8 fills the repeated string when it is first read, which
    // cannot be interrupted.
    spend(text.length * count);
    return text.repeat(count);
  },
  reverse(args) {
    const text = checkString(args, 0);
    return mapBytes(text, (_, at) => text.charCodeAt(text.length - 1 - at));
  },
  sub(args) {
    const text = checkString(args, 0);
    const first = absolutePosition(checkInt64(args, 1), text.length);
    const last = absolutePosition(checkInt64(args, 2, -1), text.length);
    return substring(text, Math.max(first, 1) - 1, Math.min(last, text.length));
  },
  upper: (args) => changeCase(checkString(args, 0), 'a'),
};

function byte(args: Values): Results {
  const text = checkString(args, 0);
  const given = absolutePosition(checkInt64(args, 1, 1), text.length);
  const last = Math.min(absolutePosition(checkInt64(args, 2, given), text.length), text.length);
  const first = Math.max(given, 1);
  if (first === last) return text.charCodeAt(first - 1);
  checkResultCount(args, last - first + 1, 'string slice too long');
  const codes: number[] = [];
  for (let at = first - 1; at < last; at++) codes.push(text.charCodeAt(at));
  spend(8 * codes.length);
  return codes;
}

/** Changes the case of the 26 letters that begin with `firstLetter`. */
function changeCase(text: string, firstLetter: 'a' | 'A'): string {
  spend(text.length);
  if (!NOT_ASCII.test(text)) {
    allocateString(text.length);
    return firstLetter === 'a' ? text.toUpperCase() : text.toLowerCase();
  }
  const first = firstLetter.charCodeAt(0);
  return mapBytes(text, (code) => (code >= first && code < first + 26 ? code ^ 0x20 : code));
}
