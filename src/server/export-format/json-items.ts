// The items of a collection in a JSON file. Numbers that may need 64 bits are written as text.

import { type CollectionType, forSingleValues } from '../../base/data-types.ts';
import { integer64 } from '../../base/integer64.ts';
import {
  type CollectionPart,
  elementPart,
  fieldPart,
  type StreamPart,
} from '../../parts/datatypes/collection-part.ts';
import { formatId, parseId } from '../../parts/datatypes/streams/stream-id.ts';
import { parseScore } from '../../parts/rdb/rdb-types.ts';
import { parseExpiry } from './json-times.ts';

/** Throws if its argument is no text. */
type ParseBytes = (text: unknown) => Buffer;

interface ItemFormat {
  /** A list of items, for error messages. */
  readonly example: string;
  /** Returns undefined for an item of another form. */
  readonly parse: (item: unknown, parseBytes: ParseBytes) => CollectionPart | undefined;
}

export const ITEM_FORMATS: Readonly<Record<CollectionType, ItemFormat>> = {
  hash: { example: '[["field","value"],["expiring","value",4102444800000]]', parse: parseField },
  set: { example: '["a","b"]', parse: parseElement },
  zset: { example: '[["a",1.5],["b","inf"]]', parse: parseMember },
  list: { example: '["a","b"]', parse: parseElement },
  stream: {
    example: '[{"kind":"entry","id":"1-0","fields":["field","value"]}]',
    parse: parseStreamItem,
  },
  ...forSingleValues(() => ({ example: '["the whole value as text"]', parse: parseElement })),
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

function parseElement(item: unknown, parseBytes: ParseBytes): CollectionPart {
  return elementPart(parseBytes(item));
}

function parseField(item: unknown, parseBytes: ParseBytes): CollectionPart | undefined {
  if (!Array.isArray(item) || item.length < 2 || item.length > 3) return undefined;
  const [name, value, time] = item as unknown[];
  const expiresAt = parseExpiry(time);
  if (typeof expiresAt !== 'number') return undefined;
  return fieldPart(parseBytes(name), parseBytes(value), expiresAt || undefined);
}

function parseMember(item: unknown, parseBytes: ParseBytes): CollectionPart | undefined {
  if (!Array.isArray(item) || item.length !== 2) return undefined;
  const [name, value] = item as unknown[];
  const score = typeof value === 'string' ? parseScore(value) : value;
  if (typeof score !== 'number' || Number.isNaN(score)) return undefined;
  return { kind: 'member', member: parseBytes(name), score };
}

function parseStreamItem(item: unknown, parseBytes: ParseBytes): StreamPart | undefined {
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
