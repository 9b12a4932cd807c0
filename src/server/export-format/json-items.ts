// The items of a collection in a JSON file. Numbers that may need 64 bits are written as text.

import { integer64 } from '../../base/integer64.ts';
import {
  type CollectionPart,
  fieldPart,
  type StreamPart,
} from '../../datatypes/collection-part.ts';
import type { CollectionType } from '../../datatypes/head.ts';
import { formatId, parseId } from '../../datatypes/streams/stream-id.ts';
import { parseScore } from '../../rdb/rdb-types.ts';
import { parseExpiry } from './json-times.ts';

export const ITEM_FORMS: Readonly<Record<CollectionType, string>> = {
  list: 'Write the items like ["a","b"].',
  set: 'Write the items like ["a","b"].',
  hash: 'Write the items like [["field","value"],["expiring","value",4102444800000]].',
  zset: 'Write the items like [["a",1.5],["b","inf"]].',
  stream: 'Write the items like [{"kind":"entry","id":"1-0","fields":["field","value"]}].',
};

type FieldType = 'bytes' | 'list' | 'id' | 'integer' | 'number';

const STREAM_FIELDS: Readonly<Record<StreamPart['kind'], Readonly<Record<string, FieldType>>>> = {
  entry: { id: 'id', fields: 'list' },
  state: { lastId: 'id', maxDeletedId: 'id', entriesAdded: 'integer' },
  group: { group: 'bytes', lastId: 'id', entriesRead: 'integer' },
  consumer: { group: 'bytes', consumer: 'bytes', seenAt: 'number' },
  pending: {
    group: 'bytes',
    consumer: 'bytes',
    id: 'id',
    deliveredAt: 'number',
    deliveries: 'number',
  },
  producers: { durationSeconds: 'number', size: 'number', added: 'number', duplicates: 'number' },
  message: { producer: 'bytes', name: 'bytes', id: 'id' },
};

export function formatItem(part: CollectionPart, formatBytes: (bytes: Buffer) => unknown): unknown {
  if (part.kind === 'element') return formatBytes(part.value);
  if (part.kind === 'field') {
    const pair = [formatBytes(part.field), formatBytes(part.value)];
    return part.expiresAt === undefined ? pair : [...pair, part.expiresAt];
  }
  if (part.kind === 'member') return [formatBytes(part.member), scoreWord(part.score)];
  const format = (value: unknown, type: FieldType | undefined): unknown => {
    if (type === 'bytes') return formatBytes(value as Buffer);
    if (type === 'list') return (value as Buffer[]).map(formatBytes);
    if (type === 'id') return formatId(value as bigint);
    return type === 'integer' ? String(value) : value;
  };
  const types = STREAM_FIELDS[part.kind];
  return Object.fromEntries(
    Object.entries(part).map(([name, value]) => [name, format(value, types[name])]),
  );
}

/** Returns a score in a form that both JSON and ZADD accept. */
export function scoreWord(score: number): number | string {
  return Number.isFinite(score) ? score : String(score).replace('Infinity', 'inf');
}

/**
 * Returns undefined for an item of another form. `parseBytes` throws if its argument is no text.
 */
export function parseItem(
  type: CollectionType,
  item: unknown,
  parseBytes: (text: unknown) => Buffer,
): CollectionPart | undefined {
  if (type === 'list' || type === 'set') return { kind: 'element', value: parseBytes(item) };
  if (type === 'stream') return parseStreamItem(item, parseBytes);
  const lengthMax = type === 'hash' ? 3 : 2;
  if (!Array.isArray(item) || item.length < 2 || item.length > lengthMax) return undefined;
  const [name, value, time] = item as unknown[];
  if (type === 'hash') {
    const expiresAt = parseExpiry(time);
    if (typeof expiresAt !== 'number') return undefined;
    return fieldPart(parseBytes(name), parseBytes(value), expiresAt || undefined);
  }
  const score = typeof value === 'string' ? parseScore(value) : value;
  if (typeof score !== 'number' || Number.isNaN(score)) return undefined;
  return { kind: 'member', member: parseBytes(name), score };
}

function parseStreamItem(
  item: unknown,
  parseBytes: (text: unknown) => Buffer,
): StreamPart | undefined {
  const { kind, ...given } = Object(item) as Record<string, unknown>;
  const types = Object.entries(STREAM_FIELDS).find(([name]) => name === kind)?.[1];
  if (types === undefined || Object.keys(given).length !== Object.keys(types).length)
    return undefined;
  const parse = (value: unknown, type: FieldType): unknown => {
    if (value === undefined) return undefined;
    if (type === 'bytes') return parseBytes(value);
    if (type === 'list') return Array.isArray(value) ? value.map(parseBytes) : undefined;
    if (type === 'number') return Number.isSafeInteger(value) ? value : undefined;
    if (typeof value !== 'string') return undefined;
    return type === 'id' ? parseId(Buffer.from(value)) : integer64(Buffer.from(value));
  };
  const fields = Object.entries(types).map(([name, type]) => [name, parse(given[name], type)]);
  if (fields.some(([, value]) => value === undefined)) return undefined;
  return { kind, ...Object.fromEntries(fields) } as StreamPart;
}
