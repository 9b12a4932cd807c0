// Hashes, sets and sorted sets as an active-active keyspace merges them: as named elements in one
// head without pages. This file converts between such a head and its elements.
//
//   type   name     value
//   hash   field    its value
//   set    member   empty
//   zset   member   f64 score

import type { CollectionType } from '../../base/data-types.ts';
import { integer64, isInteger64 } from '../../base/integer64.ts';
import { Collection } from './collection.ts';
import { decodeScore, type ElementType, encodeScore } from './element-edits.ts';
import { decodeValue, encodeValue, isPagedString, NO_PAGES } from './envelope.ts';
import { Hash } from './hashes.ts';
import type { Head } from './head.ts';
import { MemberSet } from './sets.ts';
import { compareScored, SortedSet } from './sorted-sets/sorted-sets.ts';
import { finish } from './steps.ts';
import { formatLongDouble, parseLongDouble, sumOf } from './strings/long-double.ts';
import { isLeaf, NO_BYTES } from './tree/node.ts';
import { ABSENT_PAGES, PAGE_SIZES, type PageSizes } from './tree/pages.ts';

export type { ElementType };

export interface Element {
  readonly name: Buffer;
  readonly value: Buffer;
}

export interface Elements {
  readonly type: ElementType;
  readonly elements: readonly Element[];
}

interface Conversion {
  read(collection: Collection): Element[];
  /** Fills an empty collection with elements whose names ascend. */
  fill(collection: Collection, elements: readonly Element[]): void;
  /** Returns undefined unless both values and their sum are numbers. */
  add(value: Buffer, amount: Buffer): Buffer | undefined;
}

/** With these sizes a tree never gets pages. */
const UNPAGED: PageSizes = { ...PAGE_SIZES, inlineBytes: Number.POSITIVE_INFINITY };

const CONVERSIONS: Readonly<Record<ElementType, Conversion>> = {
  hash: {
    read: (collection) =>
      new Hash(collection).map(0, collection.count, (entry, skipped) => {
        return { name: entry.key(skipped), value: entry.value() };
      }),
    fill(collection, elements) {
      finish(new Hash(collection).fill(elements.map(({ name, value }) => ({ key: name, value }))));
    },
    add: addTexts,
  },
  set: {
    read: (collection) =>
      new MemberSet(collection).slice().map((name) => ({ name, value: NO_BYTES })),
    fill(collection, elements) {
      finish(new MemberSet(collection).fill(elements.map(({ name }) => name)));
    },
    add: () => undefined,
  },
  zset: {
    read: (collection) =>
      new SortedSet(collection).slice().map(({ member, score }) => {
        return { name: member, value: encodeScore(score) };
      }),
    fill(collection, elements) {
      const scored = elements.map(({ name, value }) => {
        return { member: name, score: decodeScore(value) };
      });
      finish(new SortedSet(collection).fill(scored.sort(compareScored)));
    },
    add(value, amount) {
      const sum = decodeScore(value) + decodeScore(amount);
      return Number.isNaN(sum) ? undefined : encodeScore(sum);
    },
  },
};

export function isElementType(type: CollectionType): type is ElementType {
  return type in CONVERSIONS;
}

/**
 * Returns the type of a collection's value (envelope.ts) if its elements can be merged. They cannot
 * if it has another type, pages, or expiring fields. Throws BAD_BYTES.
 */
export function elementTypeOf(value: Buffer): ElementType | undefined {
  return decodeMergeable(value)?.type;
}

/** Returns undefined where elementTypeOf() does. The elements are views of `value`. */
export function elementsOf(value: Buffer): Elements | undefined {
  const head = decodeMergeable(value);
  if (head === undefined) return undefined;
  const { type } = head;
  return { type, elements: CONVERSIONS[type].read(new Collection(head, ABSENT_PAGES, UNPAGED)) };
}

function decodeMergeable(value: Buffer): (Head & { readonly type: ElementType }) | undefined {
  if (isPagedString({ value, isCollection: true })) return undefined;
  const { head } = decodeValue(value);
  const isWhole = head.expiries === undefined && head.roots.every(({ node }) => isLeaf(node));
  return isWhole && isElementType(head.type) ? (head as Head & { type: ElementType }) : undefined;
}

/**
 * Returns the value of a collection with these elements, whose names must be distinct. The bytes
 * depend neither on the order of the elements nor on the settings of the node.
 */
export function encodeElements(type: ElementType, elements: readonly Element[]): Buffer {
  const collection = Collection.create(type, ABSENT_PAGES, UNPAGED);
  const sorted = elements.toSorted((a, b) => a.name.compare(b.name));
  CONVERSIONS[type].fill(collection, sorted);
  return encodeValue({ id: NO_PAGES, head: collection.savePages() });
}

/**
 * Adds to the value of an element, as HINCRBY, HINCRBYFLOAT and ZINCRBY do. An amount has the form
 * of a value, so this also sums amounts. Returns undefined unless both and their sum are numbers.
 */
export function addToElement(
  type: ElementType,
  value: Buffer | undefined,
  amount: Buffer,
): Buffer | undefined {
  return value === undefined ? amount : CONVERSIONS[type].add(value, amount);
}

/** The sum of two integers is exact. It is a float for Redis if it does not fit into 64 bits. */
function addTexts(value: Buffer, amount: Buffer): Buffer | undefined {
  const first = integer64(value);
  const second = integer64(amount);
  if (first !== undefined && second !== undefined && isInteger64(first + second)) {
    return Buffer.from(String(first + second), 'latin1');
  }
  const old = parseLongDouble(value.toString('latin1'));
  const added = parseLongDouble(amount.toString('latin1'));
  const sum = old === undefined || added === undefined ? 'infinite' : sumOf(old, added);
  return sum === 'infinite' ? undefined : Buffer.from(formatLongDouble(sum), 'latin1');
}
