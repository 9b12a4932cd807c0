// Encodes replies for the way from a leader to the client's node. RESP would not do, because a
// reply must arrive as the value that it was: HTTP turns it into JSON, and INFO counts its errors.
//
//   u8 type │ content
//
//   null, null array, silence, OK, false, true     nothing
//   bulk string                                    bytes
//   string, double, big number, bigint             text
//   integer, negative integer                      varint magnitude
//   array, set                                     varint count │ reply*
//   map                                            varint count │ (reply reply)*
//   simple string, error, counted error            text │ bytes encoded line, or empty
//   verbatim string                                text │ text format, or empty
//   reply that is encoded already                  bytes RESP2 │ bytes RESP3

import { assert } from '../../../base/assert.ts';
import { type ByteReader, type ByteWriter, badBytes, NO_BYTES } from '../../../base/bytes.ts';
import { isArray, isNode, OK, type Reply, type ReplyNode } from './reply.ts';

const TYPE = {
  null: 0,
  'null-array': 1,
  silence: 2,
  ok: 3,
  false: 4,
  true: 5,
  bulk: 6,
  string: 7,
  double: 8,
  'big-number': 9,
  bigint: 10,
  integer: 11,
  negative: 12,
  array: 13,
  set: 14,
  map: 15,
  simple: 16,
  error: 17,
  countedError: 18,
  verbatim: 19,
  encoded: 20,
} as const;
/** A script's reply nests at most 1,000 tables, and a few arrays may surround it. */
const DEPTH_MAX = 1_100;

/** Writes a complete reply, which must not be streamed or a push. */
export function writeReply(w: ByteWriter, reply: Reply): void {
  if (reply === null) w.u8(TYPE.null);
  else if (reply === OK) w.u8(TYPE.ok);
  else if (typeof reply === 'string') writeText(w, TYPE.string, reply);
  else if (typeof reply === 'bigint') writeText(w, TYPE.bigint, String(reply));
  else if (typeof reply === 'number') writeInteger(w, reply);
  else if (isArray(reply)) writeItems(w, TYPE.array, reply);
  else if (isNode(reply)) writeNode(w, reply);
  else {
    w.u8(TYPE.bulk);
    w.bytes(reply);
  }
}

function writeInteger(w: ByteWriter, value: number): void {
  if (Number.isSafeInteger(value)) {
    w.u8(value < 0 ? TYPE.negative : TYPE.integer);
    w.varint(Math.abs(value));
  } else writeText(w, TYPE.bigint, value.toFixed(0));
}

function writeText(w: ByteWriter, type: number, text: string): void {
  w.u8(type);
  w.text(text);
}

function writeItems(w: ByteWriter, type: number, items: readonly Reply[]): void {
  w.u8(type);
  w.varint(items.length);
  for (let at = 0; at < items.length; at++) writeReply(w, items[at] as Reply);
}

function writeNode(w: ByteWriter, reply: ReplyNode): void {
  assert(reply.kind !== 'streamed-array' && reply.kind !== 'pushes', 'a reply is complete');
  switch (reply.kind) {
    case 'simple':
    case 'error': {
      const isCounted = reply.kind === 'error' && reply.isCounted;
      writeText(w, isCounted ? TYPE.countedError : TYPE[reply.kind], reply.text);
      w.bytes(reply.encoded ?? NO_BYTES);
      break;
    }
    case 'map':
      w.u8(TYPE.map);
      w.varint(reply.entries.length);
      for (const entry of reply.entries) for (const item of entry) writeReply(w, item);
      break;
    case 'set':
      writeItems(w, TYPE.set, reply.items);
      break;
    case 'verbatim':
      writeText(w, TYPE.verbatim, reply.text);
      w.text(reply.format ?? '');
      break;
    case 'boolean':
      w.u8(reply.value ? TYPE.true : TYPE.false);
      break;
    case 'double':
    case 'big-number':
      writeText(w, TYPE[reply.kind], reply.text);
      break;
    case 'encoded':
      w.u8(TYPE.encoded);
      for (const parts of [reply.resp2, reply.resp3]) {
        w.varint(parts.reduce((sum, { length }) => sum + length, 0));
        for (const part of parts) w.raw(part);
      }
      break;
    case 'encoded-span':
      w.u8(TYPE.encoded);
      w.bytes(reply.bytes.subarray(reply.from, reply.to));
      w.bytes(NO_BYTES);
      break;
    default:
      w.u8(TYPE[reply.kind]);
  }
}

/** Reads a reply, whose bulk strings are views of the reader's bytes. Throws BAD_BYTES. */
export function readReply(r: ByteReader, depth = 0): Reply {
  if (depth > DEPTH_MAX) throw badBytes(`a reply is nested more than ${DEPTH_MAX} levels deep`);
  const type = r.u8();
  switch (type) {
    case TYPE.null:
      return null;
    case TYPE.ok:
      return OK;
    case TYPE.bulk:
      return r.bytes();
    case TYPE.string:
      return r.text();
    case TYPE.integer:
      return r.varint();
    case TYPE.negative:
      return 0 - r.varint();
    case TYPE.bigint:
      return parseBigint(r.text());
    case TYPE.array:
      return readItems(r, depth);
    default:
      return readNode(r, type, depth);
  }
}

function readNode(r: ByteReader, type: number, depth: number): ReplyNode {
  switch (type) {
    case TYPE['null-array']:
      return { kind: 'null-array' };
    case TYPE.silence:
      return { kind: 'silence' };
    case TYPE.false:
    case TYPE.true:
      return { kind: 'boolean', value: type === TYPE.true };
    case TYPE.double:
      return { kind: 'double', text: r.text() };
    case TYPE['big-number']:
      return { kind: 'big-number', text: r.text() };
    case TYPE.set:
      return { kind: 'set', items: readItems(r, depth) };
    case TYPE.map: {
      const entries: (readonly [Reply, Reply])[] = [];
      for (let left = r.varint(); left > 0; left--) {
        entries.push([readReply(r, depth + 1), readReply(r, depth + 1)]);
      }
      return { kind: 'map', entries };
    }
    case TYPE.simple:
      return { kind: 'simple', ...readLine(r) };
    case TYPE.error:
      return { kind: 'error', ...readLine(r) };
    case TYPE.countedError:
      return { kind: 'error', ...readLine(r), isCounted: true };
    case TYPE.verbatim: {
      const text = r.text();
      const format = r.text();
      return format === '' ? { kind: 'verbatim', text } : { kind: 'verbatim', text, format };
    }
    case TYPE.encoded: {
      const resp2 = r.bytes();
      const resp3 = r.bytes();
      return { kind: 'encoded', resp2: [resp2], resp3: resp3.length > 0 ? [resp3] : [] };
    }
    default:
      throw badBytes(`${type} is not the type of a reply`);
  }
}

function readItems(r: ByteReader, depth: number): Reply[] {
  const items: Reply[] = [];
  for (let left = r.varint(); left > 0; left--) items.push(readReply(r, depth + 1));
  return items;
}

function readLine(r: ByteReader): { readonly text: string; readonly encoded?: Buffer } {
  const text = r.text();
  const encoded = r.bytes();
  return encoded.length === 0 ? { text } : { text, encoded };
}

function parseBigint(text: string): bigint {
  if (!/^-?\d{1,21}$/.test(text)) throw badBytes('an integer reply has invalid digits');
  return BigInt(text);
}
