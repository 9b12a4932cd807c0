// The values that scripts and commands exchange, in a form that is immutable and can be sent to a
// thread. A script that restarts gets the same values again. Strings have one character for each
// byte, as in Lua.

import { isUtf8 } from 'node:buffer';
import { toByteString } from '../../../base/byte-strings.ts';
import { encodeUtf8 } from '../../../base/byte-text.ts';
import { LOOP_BYTES_MAX } from '../../../base/bytes.ts';
import { formatErrorWithFix } from '../../../base/errors.ts';
import {
  flatten,
  isArray,
  isError,
  isNode,
  lineWithBytes,
  mapOfItems,
  type Reply,
  type ReplyNode,
} from '../replies/reply.ts';
import { checkReplySize, ReplyTooLarge } from '../replies/reply-size.ts';

export type Protocol = 2 | 3;

export type ScriptValue =
  | null
  | boolean
  | number
  | string
  | readonly ScriptValue[]
  | ScriptText
  /** The items of a map are alternating keys and values. */
  | { readonly kind: 'set' | 'map'; readonly items: readonly ScriptValue[] };

export interface ScriptText {
  readonly kind: 'simple' | 'error' | 'double' | 'big-number' | 'verbatim';
  /** A verbatim string begins with its format of three characters and a colon. */
  readonly text: string;
  /** Set on the error of a command that a script passes on to its client. */
  readonly isCounted?: true;
}

/** Maximum size of a command that a script calls, as for the commands of a client. */
export const COMMAND_BYTES_MAX = 64 * 1024 * 1024;
/** Maximum nesting depth, needed because replies are converted and written recursively. */
export const VALUE_DEPTH_MAX = 1_000;

/** A value exceeds a limit. The message is the text of the error reply. */
export class ValueLimitError extends Error {
  constructor(limit: keyof typeof LIMIT_TEXTS | ReplyTooLarge) {
    const why =
      typeof limit === 'string'
        ? `${LIMIT_TEXTS[limit]}; nothing was done`
        : formatErrorWithFix(limit);
    super(`ERR ${why} [VALUE_TOO_LARGE]`);
  }
}

/**
 * Throws ValueLimitError if the result of a script is too large. A table can hold the same string
 * or table many times, so the memory of the script does not bound the size of its reply.
 */
export function checkResultSize(bytes: number, items = 0): void {
  try {
    checkReplySize(bytes, items);
  } catch (thrown) {
    throw thrown instanceof ReplyTooLarge ? new ValueLimitError(thrown) : thrown;
  }
}

const LIMIT_TEXTS = {
  bytes: `a script's command is larger than ${COMMAND_BYTES_MAX} bytes: split it into parts`,
  depth:
    `reached lua stack limit: the reply nests more than ${VALUE_DEPTH_MAX} tables or ` +
    'is cyclic',
};

const ITEM_BYTES = 16;
const NOT_ASCII = /[^\0-\x7f]/;

/**
 * Converts a command's reply for a script, using the script's protocol version: in RESP2, null
 * becomes false, and maps and sets become arrays. A streamed reply must be complete.
 */
export function toScriptValue(reply: Reply, protocol: Protocol): ScriptValue {
  if (reply === null) return protocol === 3 ? null : false;
  if (typeof reply === 'number' || typeof reply === 'bigint') return Number(reply);
  if (typeof reply === 'string') return encodeUnlessAscii(reply);
  if (isArray(reply)) return convertItems(reply, protocol);
  return isNode(reply) ? convertNode(reply, protocol) : toByteString(reply);
}

function convertItems(items: readonly Reply[], protocol: Protocol): ScriptValue[] {
  return items.map((item) => toScriptValue(item, protocol));
}

function convertNode(reply: ReplyNode, protocol: Protocol): ScriptValue {
  const isResp3 = protocol === 3;
  switch (reply.kind) {
    case 'simple':
    case 'error': {
      const { kind, encoded, text } = reply;
      return {
        kind,
        text: encoded?.toString('latin1', 1, encoded.length - 2) ?? encodeUnlessAscii(text),
      };
    }
    case 'verbatim': {
      const text = encodeUnlessAscii(reply.text);
      return isResp3 ? { kind: 'verbatim', text: `${reply.format ?? 'txt'}:${text}` } : text;
    }
    case 'boolean':
      return isResp3 ? reply.value : Number(reply.value);
    case 'double':
    case 'big-number':
      return isResp3 ? { kind: reply.kind, text: reply.text } : reply.text;
    case 'map':
    case 'set': {
      const flat = reply.kind === 'map' ? flatten(reply.entries) : reply.items;
      const items = convertItems(flat, protocol);
      return isResp3 ? { kind: reply.kind, items } : items;
    }
    default:
      return toScriptValue(null, protocol);
  }
}

function encodeUnlessAscii(text: string): string {
  return NOT_ASCII.test(text) ? encodeUtf8(text) : text;
}

export function toBuffer(byteString: string): Buffer {
  const { length } = byteString;
  if (length > LOOP_BYTES_MAX) return Buffer.from(byteString, 'latin1');
  const bytes = Buffer.allocUnsafe(length);
  for (let at = 0; at < length; at++) bytes[at] = byteString.charCodeAt(at);
  return bytes;
}

export function isList(value: ScriptValue): value is readonly ScriptValue[] {
  return Array.isArray(value);
}

/** Returns the approximate memory size of a value in bytes. */
export function sizeOf(value: ScriptValue): number {
  if (typeof value === 'string') return ITEM_BYTES + value.length;
  if (value === null || typeof value !== 'object') return ITEM_BYTES;
  if (!isList(value)) return sizeOf('text' in value ? value.text : value.items);
  let bytes = ITEM_BYTES;
  for (const item of value) bytes += sizeOf(item);
  return bytes;
}

/** Converts the result of a script into the reply to its client. */
export function toReply(value: ScriptValue): Reply {
  if (value === null) return null;
  if (typeof value === 'string') return toBuffer(value);
  if (typeof value === 'number') return Number.isSafeInteger(value) ? value : BigInt(value);
  if (typeof value === 'boolean') return { kind: 'boolean', value };
  if (isList(value)) return value.map(toReply);
  if ('text' in value) {
    const reply = textToReply(value);
    return value.isCounted && isError(reply) ? { ...reply, isCounted: true } : reply;
  }
  const items = value.items.map(toReply);
  return value.kind === 'set' ? { kind: 'set', items } : mapOfItems(items);
}

function textToReply({ kind, text }: ScriptText): Reply {
  const bytes = toBuffer(text);
  if (kind === 'double' || kind === 'big-number') return { kind, text: bytes.toString() };
  if (kind !== 'verbatim') {
    return isUtf8(bytes) ? { kind, text: bytes.toString() } : lineWithBytes(kind, text);
  }
  const content = bytes.subarray(4);
  // A verbatim reply must be text, so content that is not UTF-8 is sent as a bulk string.
  if (!isUtf8(content) || NOT_ASCII.test(text.slice(0, 3))) return content;
  return { kind, format: text.slice(0, 3), text: content.toString() };
}
