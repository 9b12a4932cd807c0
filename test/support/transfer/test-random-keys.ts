// Random keys of all types and sizes, as the lines of an export.

import * as fc from 'fast-check';
import { COLLECTION_TYPES, type CollectionType } from '../../../src/base/data-types.ts';
import {
  BATCH_LIMITS,
  batchesOf,
  type CollectionPart,
  elementPart,
  fieldPart,
} from '../../../src/parts/datatypes/collection-part.ts';
import { formatEntryLine } from '../../../src/server/export-format/entry-lines.ts';

/** All expiries that have not passed are at least this late. */
export const FAR_EXPIRY_MS = 4e12;
export const SIBLINGS_MAX = 5;
const PAST_MS = 1.5e12;

const EXPIRY = fc.oneof(
  { weight: 5, arbitrary: fc.constant(0) },
  { weight: 4, arbitrary: fc.integer({ min: FAR_EXPIRY_MS, max: FAR_EXPIRY_MS + 1e9 }) },
  { weight: 1, arbitrary: fc.constant(PAST_MS) },
);
const SHORT_BYTES = fc.oneof(
  fc.uint8Array({ maxLength: 80, size: 'max' }).map((bytes) => Buffer.from(bytes)),
  fc.integer().map((number) => Buffer.from(String(number))),
);
/** The sizes lie on both sides of inline values, value files, paged strings and limits. */
const LONG_BYTES = fc
  .tuple(fc.constantFrom(1_500, 5_000, 40_000, 300_000, 1_100_000), fc.string({ minLength: 1 }))
  .map(([length, pattern]) => Buffer.alloc(length, pattern));
const BYTES = fc.oneof({ weight: 12, arbitrary: SHORT_BYTES }, LONG_BYTES);
const STRINGS = fc.oneof(
  { weight: 4, arbitrary: fc.tuple(fc.record({ value: BYTES, expiresAt: EXPIRY })) },
  fc.uniqueArray(fc.record({ value: BYTES, expiresAt: EXPIRY }), {
    minLength: 2,
    maxLength: SIBLINGS_MAX,
    selector: ({ value }) => value.toString('latin1'),
  }),
);

/** The lengths lie on both sides of compact encodings, of one page, and of one RESTORE. */
const LENGTHS = [1, 1, 2, 3, 5, 20, 20, 130, 600];
const LARGE_LENGTH = 5_200;
/** It makes a large JSON document longer than 1 MiB. */
const JSON_ITEM_LENGTH = 210;

interface Element {
  readonly name: Buffer;
  readonly value: Buffer;
  readonly score: number;
  readonly expiresAt: number;
}

const ELEMENTS = fc.array(
  fc.record({
    name: fc.oneof(fc.constant(Buffer.alloc(0)), SHORT_BYTES),
    value: SHORT_BYTES,
    score: fc.double({ noNaN: true }),
    expiresAt: fc.oneof({ weight: 8, arbitrary: fc.constant(0) }, EXPIRY),
  }),
  { minLength: 1, maxLength: 4 },
);

const PART_MAKERS: Readonly<
  Record<Exclude<CollectionType, 'json'>, (element: Element, index: number) => CollectionPart>
> = {
  hash: ({ name, value, expiresAt }) => fieldPart(name, value, expiresAt || undefined),
  set: ({ name }) => elementPart(name),
  zset: ({ name, score }) => ({ kind: 'member', member: name, score }),
  list: ({ value }) => elementPart(value),
  stream: ({ name, value }, index) => {
    return { kind: 'entry', id: BigInt(index + 1), fields: [name, value] };
  },
};

/** Repeats a few random elements under different names. */
function createParts(type: CollectionType, elements: readonly Element[], length: number) {
  if (type === 'json') {
    const texts = elements.map(({ value }) => value.toString('hex').padEnd(JSON_ITEM_LENGTH));
    const items = Array.from({ length }, (_, index) => [index, texts[index % texts.length]]);
    return [elementPart(Buffer.from(JSON.stringify({ items })))];
  }
  const makePart = PART_MAKERS[type];
  const parts = Array.from({ length }, (_, index) => {
    const element = elements[index % elements.length] as Element;
    const name = Buffer.concat([element.name, Buffer.from(String(index))]);
    return makePart({ ...element, name }, index);
  });
  if (type !== 'stream') return parts;
  const lastId = BigInt(length);
  const group = Buffer.from('workers');
  const consumer = Buffer.from('first');
  return parts.concat([
    { kind: 'state', lastId, maxDeletedId: 0n, entriesAdded: lastId },
    { kind: 'group', group, lastId, entriesRead: lastId },
    { kind: 'consumer', group, consumer, seenAt: PAST_MS },
    { kind: 'pending', group, consumer, id: 1n, deliveredAt: PAST_MS, deliveries: 2 },
  ]);
}

export interface RandomKeysOptions {
  readonly seed: number;
  readonly keyspace: string;
  readonly count: number;
  /** Adds a collection of each type that is too large for one RESTORE. */
  readonly hasLargeCollections: boolean;
}

export async function generateLines(options: RandomKeysOptions): Promise<string[]> {
  const { count, keyspace, seed } = options;
  const largeTypes = options.hasLargeCollections ? COLLECTION_TYPES : [];
  const example = fc.record({
    prefix: fc.constantFrom('key:', '{same slot}', '\xff\0'),
    type: fc.oneof(fc.constant('string' as const), fc.constantFrom(...COLLECTION_TYPES)),
    values: STRINGS,
    elements: ELEMENTS,
    length: fc.constantFrom(...LENGTHS),
    expiresAt: EXPIRY,
  });
  const examples = await fc.sample(example, { seed, numRuns: count });
  return examples.flatMap((each, index) => {
    const key = Buffer.from(`${each.prefix}${index}`, 'latin1');
    const type = largeTypes[index] ?? each.type;
    if (type === 'string') return formatEntryLine({ keyspace, key, values: each.values });
    const isLarge = index < largeTypes.length;
    const all = createParts(type, each.elements, isLarge ? LARGE_LENGTH : each.length);
    const expiresAt = isLarge && each.expiresAt === PAST_MS ? 0 : each.expiresAt;
    return [...batchesOf(all, BATCH_LIMITS)].map((parts, at, { length }) => {
      const piece = { number: at + 1, hasMore: at + 1 < length };
      return formatEntryLine({ keyspace, key, type, parts, expiresAt, ...piece });
    });
  });
}
