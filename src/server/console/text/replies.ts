// Parses RESP2 replies, and formats them as redis-cli does.

import { quoteWord } from './command-words.ts';

/** A bulk string is its bytes. An integer is a bigint, so that it keeps all its digits. */
export type Reply =
  Uint8Array | bigint | null | { readonly status: string } | { readonly error: string } | Reply[];

const LINE_FEED = 10;
/** Deeper replies are rejected. Scripts can return at most this depth. */
const DEPTH_MAX = 1_001;
/** Maximum number of lines, and of bytes per string, that are shown of one reply. */
const LINES_MAX = 2_000;
const STRING_BYTES_MAX = 20_000;

export function isError(reply: Reply | undefined): reply is { readonly error: string } {
  return typeof reply === 'object' && reply !== null && 'error' in reply;
}

/** Parses a sequence of replies. Throws a SyntaxError if it is malformed or incomplete. */
export function parseReplies(bytes: Uint8Array): Reply[] {
  const decoder = new TextDecoder();
  let at = 0;
  const malformed = () => new SyntaxError('The node sent a malformed reply');
  const parse = (depth: number): Reply => {
    const end = bytes.indexOf(LINE_FEED, at);
    if (end < at + 2 || depth > DEPTH_MAX) throw malformed();
    const mark = String.fromCharCode(bytes[at] as number);
    const line = decoder.decode(bytes.subarray(at + 1, end - 1));
    at = end + 1;
    if (mark === '+') return { status: line };
    if (mark === '-') return { error: line };
    if (!/^-?\d+$/.test(line)) throw malformed();
    if (mark === ':') return BigInt(line);
    const length = Number(line);
    if (!'$*'.includes(mark) || length > bytes.length - at) throw malformed();
    if (length < 0) return null;
    if (mark === '*') {
      const items: Reply[] = [];
      while (items.length < length) items.push(parse(depth + 1));
      return items;
    }
    at += length + 2;
    if (at > bytes.length) throw malformed();
    return bytes.subarray(at - length - 2, at - 2);
  };
  const replies: Reply[] = [];
  while (at < bytes.length) replies.push(parse(0));
  return replies;
}

/** Returns a string, status or integer as text, and anything else as an empty string. */
export function textOf(reply: Reply | undefined): string {
  if (reply instanceof Uint8Array) return new TextDecoder().decode(reply);
  if (typeof reply === 'bigint') return String(reply);
  return reply && 'status' in reply ? reply.status : '';
}

export function itemsOf(reply: Reply | undefined): Reply[] {
  return Array.isArray(reply) ? reply : [];
}

/** Splits a flat array, such as that of HGETALL, into pairs. */
export function pairsOf(reply: Reply | undefined): [Reply, Reply][] {
  const items = itemsOf(reply);
  return items.flatMap((item, at) => (at % 2 === 1 ? [] : [[item, items[at + 1] ?? null]]));
}

/** Returns the fields of a reply that consists of names and values. */
export function fieldsOf(reply: Reply | undefined): ReadonlyMap<string, Reply> {
  return new Map(pairsOf(reply).map(([name, value]) => [textOf(name), value]));
}

export function formatReply(reply: Reply): string {
  const lines = linesOf(reply)
    .take(LINES_MAX + 1)
    .toArray();
  if (lines.length > LINES_MAX) lines[LINES_MAX] = '… (the rest of the reply is not shown)';
  return lines.join('\n');
}

function* linesOf(reply: Reply): Generator<string> {
  if (reply === null) yield '(nil)';
  else if (typeof reply === 'bigint') yield `(integer) ${reply}`;
  else if (reply instanceof Uint8Array) {
    const hidden = reply.length - STRING_BYTES_MAX;
    const rest = hidden > 0 ? ` … (${hidden} more bytes)` : '';
    yield quoteWord(reply.subarray(0, STRING_BYTES_MAX)) + rest;
  } else if (!Array.isArray(reply)) yield isError(reply) ? `(error) ${reply.error}` : reply.status;
  else if (reply.length === 0) yield '(empty array)';
  else {
    const width = `${reply.length}) `.length;
    for (const [index, item] of reply.entries()) {
      let label = `${index + 1}) `;
      for (const line of linesOf(item)) {
        yield label.padStart(width) + line;
        label = '';
      }
    }
  }
}
