// Hashes, sets and sorted sets as an active-active keyspace merges them: as named elements in one
// head without pages. This file converts between the value of such a key (envelope.ts) and its
// elements. The functions that read a value throw BAD_BYTES.
//
//   type   name     value
//   hash   field    its value
//   set    member   empty
//   zset   member   its score as decimal text, `inf` or `-inf`

import { assert } from '../../base/assert.ts';
import { NO_BYTES } from '../../base/bytes.ts';
import type { CollectionType } from '../../base/data-types.ts';
import { Collection } from './collection.ts';
import { decodeValue, encodeValue, isPagedString, NO_PAGES } from './envelope.ts';
import { Hash } from './hashes.ts';
import { countOfHead } from './head.ts';
import { MemberSet } from './sets.ts';
import { compareScored, SortedSet } from './sorted-sets/sorted-sets.ts';
import { finish } from './steps.ts';
import { isLeaf } from './tree/node.ts';
import { ABSENT_PAGES, UNPAGED_SIZES } from './tree/pages.ts';
import type { LazyEntry } from './tree/tree.ts';

export type MergeableType = 'hash' | 'set' | 'zset';

export interface Element {
  readonly name: Buffer;
  readonly value: Buffer;
}

interface Conversion {
  list(collection: Collection): Element[];
  find(collection: Collection, name: Buffer): Buffer | undefined;
  /** The collection is empty. */
  fill(collection: Collection, elements: readonly Element[]): void;
}

const CONVERSIONS: Readonly<Record<MergeableType, Conversion>> = {
  hash: {
    list: (collection) => new Hash(collection).map(0, collection.count, elementAt),
    find: (collection, name) => new Hash(collection).get(name),
    fill(collection, elements) {
      finish(new Hash(collection).fill(elements.map(({ name, value }) => ({ key: name, value }))));
    },
  },
  set: {
    list(collection) {
      return new MemberSet(collection).slice().map((name) => ({ name, value: NO_BYTES }));
    },
    find: (collection, name) => (new MemberSet(collection).has(name) ? NO_BYTES : undefined),
    fill(collection, elements) {
      finish(new MemberSet(collection).fill(elements.map(({ name }) => name)));
    },
  },
  zset: {
    list(collection) {
      const members = new SortedSet(collection).slice();
      return members.map(({ member, score }) => ({ name: member, value: encodeScore(score) }));
    },
    find(collection, name) {
      const score = new SortedSet(collection).scoreOf(name);
      return score === undefined ? undefined : encodeScore(score);
    },
    fill(collection, elements) {
      const members = elements.map(({ name, value }) => {
        return { member: name, score: decodeScore(value) };
      });
      finish(new SortedSet(collection).fill(members.sort(compareScored)));
    },
  },
};

export function isMergeableType(type: CollectionType): type is MergeableType {
  return type in CONVERSIONS;
}

/** Returns undefined if the value has another type, pages, or expiring fields. */
export function mergeableTypeOf(value: Buffer): MergeableType | undefined {
  if (isPagedString({ value, isCollection: true })) return undefined;
  const { expiries, roots, type } = decodeValue(value).head;
  const isWhole = expiries === undefined && roots.every(({ node }) => isLeaf(node));
  return isWhole && isMergeableType(type) ? type : undefined;
}

/** Returns the elements of a mergeable value in their order. They may be views of the value. */
export function elementsOf(value: Buffer): Element[] {
  return listElements(open(value));
}

export function listElements(collection: Collection): Element[] {
  return conversionOf(collection).list(collection);
}

/** Returns the value of one element of a mergeable value, or undefined if it is absent. */
export function elementOf(value: Buffer, name: Buffer): Buffer | undefined {
  const collection = open(value);
  return conversionOf(collection).find(collection, name);
}

export function elementCountOf(value: Buffer): number {
  return countOfHead(decodeValue(value).head);
}

/**
 * Returns the value of a collection with these elements, whose names must be distinct. It has no
 * pages at any size, and depends on no setting. A small hash or set keeps their order.
 */
export function valueOfElements(type: MergeableType, elements: readonly Element[]): Buffer {
  const collection = Collection.create(type, ABSENT_PAGES, UNPAGED_SIZES);
  CONVERSIONS[type].fill(collection, elements);
  return encodeValue({ id: NO_PAGES, head: collection.savePages() });
}

function open(value: Buffer): Collection {
  return new Collection(decodeValue(value).head, ABSENT_PAGES, UNPAGED_SIZES);
}

function conversionOf({ type }: Collection): Conversion {
  assert(isMergeableType(type), 'only a hash, set or sorted set has named elements');
  return CONVERSIONS[type];
}

function elementAt(entry: LazyEntry, skipped: number): Element {
  return { name: entry.key(skipped), value: entry.value() };
}

function encodeScore(score: number): Buffer {
  return Buffer.from(String(score).replace('Infinity', 'inf'), 'latin1');
}

/** Rounds to the nearest score. A text beyond the range of scores is an infinity. */
function decodeScore(value: Buffer): number {
  const score = Number(value.toString('latin1').replace(/inf$/, 'Infinity'));
  assert(!Number.isNaN(score), 'a score is a number');
  return score;
}
