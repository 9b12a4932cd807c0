// Encodes and decodes entries as JSON lines, as described in docs/guides/migration.md:
//
//   {"keyspace":"default","key":"greeting","value":"hello","expiresAt":1798041622117}
//   {"keyspace":"siblings","key":{"base64":"/wA="},"value":"new","siblings":[{"value":"old"}]}
//   {"keyspace":"default","key":"user:1","type":"hash","items":[["name","Ada"]]}
//
// Parsing is strict. Unknown fields are rejected, because such a field could be an expiry under
// another name.

import { isUtf8 } from 'node:buffer';
import { COLLECTION_TYPES, isCollectionType } from '../../../base/data-types.ts';
import { badOption, messageOf } from '../../../base/errors.ts';
import { ITEM_FORMATS } from '../../../server/export-format/json-items.ts';
import { parseExpiry } from '../../../server/export-format/json-times.ts';
import {
  type CollectionPiece,
  type Entry,
  LONG_VALUE,
  type MovedValue,
  type UnsupportedKey,
  VALUE_BYTES_MAX,
} from './entry.ts';
import type { RawJsonObject } from './json-splitter.ts';
import { excerpt } from './omissions.ts';

export { formatEntryLine, toJsonBytes } from '../../../server/export-format/entry-lines.ts';

/**
 * The last line of a failed export to a pipe, so that the reader does not mistake the export for
 * complete.
 */
export const INCOMPLETE_LINE = '{"error":"this export is incomplete"}\n';

const FIELDS = ['keyspace', 'key', 'value', 'expiresAt', 'siblings'];
const PIECE_FIELDS = ['keyspace', 'key', 'type', 'items', 'expiresAt', 'piece', 'more'];
const SIBLING_FIELDS = ['value', 'expiresAt'];
const KEYSPACE_NAME = /^[^\p{Cc}]{1,255}$/u;

/** Parses an entry. `where` is `file:line`, for error messages. Throws BAD_OPTION. */
export function parseEntry(
  { json, fields: written }: RawJsonObject,
  where: string,
): Entry | UnsupportedKey | CollectionPiece {
  if (json.equals(INCOMPLETE)) {
    throw entryError(where, 'the export that wrote this file failed', 'Repeat the export.');
  }
  const parsed = parseJson(json, where);
  if (Object(parsed).follow?.consumer !== undefined) {
    const fix = 'Name its file, kvorum import FILE, or pipe one run into kvorum import --follow.';
    throw entryError(where, 'this is the output of kvorum export --follow', fix);
  }
  const isPiece = typeof parsed === 'object' && parsed !== null && 'items' in parsed;
  const fields = parseFields(parsed, isPiece ? PIECE_FIELDS : FIELDS, where);
  if (countFields(fields) !== written)
    throw entryError(where, 'the entry has the same field twice');
  const { siblings = [] } = fields;
  const keyspace = parseKeyspace(fields.keyspace, where);
  if (fields.key === undefined) throw entryError(where, 'the entry has no "key"');
  const key = parseBytes(fields.key, `${where}: "key"`);
  if (isPiece) return { keyspace, key, ...parsePiece(fields, where) };
  if (!Array.isArray(siblings)) throw entryError(where, '"siblings" is not a list');
  const others = siblings.map((each) =>
    parseValue(parseFields(each, SIBLING_FIELDS, where), where),
  );
  const newest = parseValue(fields, where);
  const values = [newest, ...others];
  if (values.some(({ value }) => value.length > VALUE_BYTES_MAX)) {
    return { keyspace, key, misfit: LONG_VALUE, expiresAt: newest.expiresAt };
  }
  return { keyspace, key, values };
}

/** Throws BAD_OPTION. */
export function parseKeyspace(field: unknown, where: string): string {
  if (field === undefined) return '0';
  const keyspace = typeof field === 'number' ? String(field) : field;
  if (typeof keyspace === 'string' && KEYSPACE_NAME.test(keyspace)) return keyspace;
  throw entryError(where, '"keyspace" is neither a name nor a number');
}

function parsePiece(fields: Fields, where: string): Omit<CollectionPiece, 'keyspace' | 'key'> {
  const { type, items, expiresAt, piece: number = 1, more: hasMore = false } = fields;
  if (!isCollectionType(type)) {
    throw entryError(
      where,
      '"items" need a "type"',
      `Valid types: ${COLLECTION_TYPES.join(', ')}.`,
    );
  }
  const format = ITEM_FORMATS[type];
  const fix = `Write the items like ${format.example}.`;
  if (!Array.isArray(items)) throw entryError(where, '"items" is not a list', fix);
  if (typeof number !== 'number' || typeof hasMore !== 'boolean') {
    throw entryError(where, '"piece" or "more" is invalid', 'Use a number, and true or false.');
  }
  const parts = items.map((item: unknown) => {
    const part = format.parse(item, (text) => parseBytes(text, `${where}: an item`));
    if (part !== undefined) return part;
    throw entryError(where, `${show(item)} is no item of a ${type}`, fix);
  });
  return { type, parts, expiresAt: parseTime(expiresAt, where), number, hasMore };
}

const INCOMPLETE = Buffer.from(INCOMPLETE_LINE.trimEnd());

/**
 * Counts the fields at all depths. The recursion is bounded, because the splitter has limited the
 * depth.
 */
function countFields(json: unknown): number {
  if (typeof json !== 'object' || json === null) return 0;
  const values: unknown[] = Object.values(json);
  const own = Array.isArray(json) ? 0 : values.length;
  return values.reduce<number>((sum, value) => sum + countFields(value), own);
}

function show(json: unknown): string {
  return excerpt(Buffer.from(JSON.stringify(json)));
}

export function parseJson(json: Buffer, where: string): unknown {
  if (!isUtf8(json)) throw entryError(where, 'the text is not UTF-8', 'Save the file as UTF-8.');
  const text = json.toString('utf8');
  try {
    return JSON.parse(text);
  } catch (error) {
    // The text is not quoted, because it may have secrets if the path is wrong.
    const [position = ''] = / at position \d+/.exec(messageOf(error)) ?? [];
    throw badOption(`${where}: invalid JSON${position}`, FIX);
  }
}

type Fields = Readonly<Record<string, unknown>>;

function parseFields(json: unknown, known: readonly string[], where: string): Fields {
  if (typeof json !== 'object' || json === null || Array.isArray(json)) {
    throw entryError(where, `${show(json)} is not an entry`);
  }
  const unknown = Object.keys(json).find((name) => !known.includes(name));
  if (unknown === undefined) return json as Fields;
  throw entryError(where, `unknown field ${show(unknown)}`, `Valid fields: ${known.join(', ')}.`);
}

function parseValue({ value, expiresAt }: Fields, where: string): MovedValue {
  if (value === undefined) throw entryError(where, 'the entry has no "value"');
  return { value: parseBytes(value, `${where}: "value"`), expiresAt: parseTime(expiresAt, where) };
}

export function parseBytes(text: unknown, what: string): Buffer {
  if (typeof text === 'string') {
    if (text.isWellFormed()) return Buffer.from(text);
    throw badOption(
      `${what} contains an unpaired UTF-16 surrogate`,
      'Encode binary data as base64.',
    );
  }
  const base64 = typeof text === 'object' && text !== null && 'base64' in text && text.base64;
  if (typeof base64 === 'string' && countFields(text) === 1) {
    const bytes = Buffer.from(base64, 'base64');
    const unpadded = (digits: string) => digits.replace(/={1,2}$/, '');
    if (unpadded(bytes.toString('base64')) === unpadded(base64)) return bytes;
    throw badOption(`${what} is not base64`, 'Use standard base64 (RFC 4648, section 4).');
  }
  const fix = 'Use a quoted string for text, and {"base64":"…"} for binary data.';
  throw badOption(`${what} is ${show(text)}, not text`, fix);
}

function parseTime(time: unknown, where: string): number {
  const ms = parseExpiry(time);
  if (typeof ms === 'number') return ms;
  const fix = 'Use milliseconds since 1970, or a time such as "2030-12-31T10:00:00Z".';
  throw entryError(where, `"expiresAt" is ${show(time)}, ${ms.fault}`, fix);
}

const FIX = 'Write a line like {"key":"greeting","value":"hello"} for each key.';

function entryError(where: string, what: string, fix = FIX): Error {
  return badOption(`${where}: ${what}`, fix);
}
