// Parses a Redis command from a URL, in the format of Upstash's REST API. The path segments come
// first, then the body, then the names and values of the query:
//
//   POST /set/greeting?EX=60 with the body hello        SET greeting hello EX 60

import { findCommand } from '../../resp/command-table.ts';
import type { Words } from './command-json.ts';

/**
 * Parses a `path` such as `set/greeting?EX=60`. `body` is undefined if the request declares none.
 */
export function parsePathCommand(path: string, body: Buffer | undefined): Words {
  const queryAt = path.includes('?') ? path.indexOf('?') : path.length;
  const segments = path.slice(0, queryAt).split('/').map(percentDecode);
  const parameters = path.slice(queryAt + 1).split('&');
  const options = parameters.flatMap((parameter) => {
    const [, name = '', value = ''] = /^([^=]*)=?(.*)$/s.exec(parameter.replaceAll('+', ' ')) ?? [];
    if (parameter === '' || name === '_token') return [];
    return (value === '' ? [name] : [name, value]).map(percentDecode);
  });
  const isWord = body !== undefined && (body.length > 0 || needsOneMoreWord(segments));
  return [...segments, ...(isWord ? [body] : []), ...options];
}

/**
 * Returns the `_token` parameter as a byte string, like a header value. A plus is not decoded as a
 * space, because tokens are often base64.
 */
export function parseUrlToken(url: string): string | undefined {
  const [, token] = /^[^?]*\?(?:[^&]*&)*?_token=([^&]*)/.exec(url) ?? [];
  return token === undefined ? undefined : percentDecode(token).toString('latin1');
}

/**
 * Whether the command names a key but is missing its value, as in `set/key` but not in `get/key` or
 * `info`. Only then does an empty body count as an empty value, because HTTP clients send an empty
 * body with every POST.
 */
function needsOneMoreWord(words: Words): boolean {
  const found = findCommand(words);
  if (found.kind !== 'command' || words.length < 2) return false;
  return Math.abs(found.command.arity) === words.length + 1;
}

/** Decodes percent escapes. Unlike decodeURIComponent(), it keeps bytes that are not UTF-8. */
function percentDecode(text: string): Buffer {
  const decode = (_: string, hex: string) => String.fromCharCode(Number.parseInt(hex, 16));
  return Buffer.from(text.replace(/%([0-9a-f]{2})/gi, decode), 'latin1');
}
