// The conversion between a head and its elements, the edits that the types record, and the limit.

import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { MemoryPages } from '../../../test/support/datatypes/test-pages.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { Collection } from './collection.ts';
import { ElementEdits } from './element-edits.ts';
import {
  type Element,
  elementCountOf,
  elementOf,
  elementsOf,
  type MergeableType,
  mergeableTypeOf,
  valueOfElements,
} from './elements.ts';
import { decodeValue, encodeValue, NO_PAGES } from './envelope.ts';
import { Hash } from './hashes.ts';
import { RandomIndexes } from './random-indexes.ts';
import { MemberSet } from './sets.ts';
import { SortedSet } from './sorted-sets/sorted-sets.ts';
import { finish } from './steps.ts';
import { ABSENT_PAGES } from './tree/pages.ts';
import { bytesOfElements, ELEMENT_BYTES_MAX, openUnpaged, saveUnpaged } from './unpaged-heads.ts';

const bytes = (text: string) => Buffer.from(text, 'latin1');
const elementFrom = (name: string, value = '') => ({ name: bytes(name), value: bytes(value) });
const textOf = ({ name, value }: Element) => `${name.toString('hex')}=${value.toString('latin1')}`;
const numbered = (count: number, value: string) =>
  Array.from({ length: count }, (_, at) => elementFrom(`name:${at}`, value));

const NAMES = fc.oneof(fc.integer().map(String), fc.string({ maxLength: 80, size: 'max' }));
const SCORES = fc.double({ noNaN: true }).map((score) => `${score}`.replace('Infinity', 'inf'));
const VALUES = { hash: NAMES, set: fc.constant(''), zset: SCORES };

/** Opens a value as a command in an active-active keyspace does. */
function open(type: MergeableType, elements: readonly Element[], elementCount = 1) {
  const { head } = decodeValue(valueOfElements(type, elements));
  const options = { keyspace: 'sites', bytesBefore: bytesOfElements(head) };
  const collection = openUnpaged(head, ABSENT_PAGES, elementCount);
  const edits = new ElementEdits();
  collection.edits = edits;
  return {
    collection,
    listEdits: () => edits.elements.map(({ kind, name }) => `${kind} ${name}`),
    save: () => encodeValue({ id: NO_PAGES, head: saveUnpaged(collection, options) }),
  };
}

for (const type of ['hash', 'set', 'zset'] as const) {
  test(`a ${type} has exactly the elements from which it was made`, async () => {
    const pairs = fc.uniqueArray(fc.tuple(NAMES, VALUES[type]), {
      selector: ([name]) => name,
      minLength: 1,
      maxLength: 200,
      size: 'max',
    });
    const property = fc.property(pairs, (chosen) => {
      const elements = chosen.map(([name, value]) => elementFrom(name, value));
      const value = valueOfElements(type, elements);
      equal(mergeableTypeOf(value), type);
      equal(elementCountOf(value), elements.length);
      deepEqual(elementsOf(value).map(textOf).sort(), elements.map(textOf).sort());
      for (const each of elements) deepEqual(elementOf(value, each.name), each.value);
      equal(elementOf(value, bytes('\xff absent')), undefined);
    });
    await fc.assert(property, casesOf(20));
  });
}

test('a merged collection has no pages at any size, and a small hash keeps its order', () => {
  equal(mergeableTypeOf(valueOfElements('zset', numbered(20_000, '1'))), 'zset');
  const fields = [elementFrom('z', '1'), elementFrom('a', '2'), elementFrom('m', '3')];
  deepEqual(elementsOf(valueOfElements('hash', fields)), fields);
});

test('lists, collections with pages and hashes with expiring fields are not mergeable', () => {
  const typeOf = (collection: Collection) =>
    mergeableTypeOf(encodeValue({ id: NO_PAGES, head: collection.savePages() }));
  equal(typeOf(Collection.create('list', ABSENT_PAGES)), undefined);
  const paged = Collection.create('set', new MemoryPages());
  new MemberSet(paged).addAll(numbered(1_000, '').map(({ name }) => name));
  equal(typeOf(paged), undefined);
  const { collection, save } = open('hash', [elementFrom('a', '1')]);
  new Hash(collection).set(bytes('b'), bytes('2'), Date.UTC(2100));
  throws(save, { code: 'BAD_OPTION' });
  equal(typeOf(collection), undefined);
});

test('a hash records writes of equal values, increments, and only removals that occur', () => {
  const { collection, listEdits } = open('hash', [elementFrom('a', '1'), elementFrom('b', '1')]);
  const hash = new Hash(collection);
  hash.setAll([{ key: bytes('a'), value: bytes('1') }]);
  hash.setSum(bytes('c'), bytes('5'));
  hash.deleteAll([bytes('b'), bytes('absent')]);
  deepEqual(listEdits(), ['written a', 'incremented c', 'removed b']);
});

test('adding a present member changes a set, and a pop records its members', () => {
  const { collection, listEdits } = open('set', [elementFrom('a')]);
  const set = new MemberSet(collection);
  equal(set.addAll([bytes('a')]), 0);
  ok(collection.isChanged);
  finish(set.pop(5, new RandomIndexes(1)));
  deepEqual(listEdits(), ['written a', 'removed a']);
});

test('a sorted set records an unchanged score, but no member that a condition skips', () => {
  const { collection, listEdits } = open('zset', [elementFrom('a', '1'), elementFrom('b', '2')]);
  const set = new SortedSet(collection);
  set.addAll([{ member: bytes('a'), score: 1 }]);
  set.addAll([{ member: bytes('a'), score: 0 }], { direction: 'greater' });
  set.addAll([{ member: bytes('b'), score: 9 }], { only: 'new' });
  set.addAll([{ member: bytes('b'), score: 1 }], { isIncrement: true });
  set.removeRange({ start: 0, end: 1 });
  deepEqual(listEdits(), ['written a', 'incremented b', 'removed a']);
});

test('a command with many elements uses pages in memory, and has the same result', () => {
  const names = numbered(900, '').map(({ name }) => name);
  const added = names.slice(300);
  const edits: Record<MergeableType, (collection: Collection) => unknown> = {
    hash: (each) => new Hash(each).setAll(added.map((key) => ({ key, value: key }))),
    set: (each) => new MemberSet(each).addAll(added),
    zset: (each) => new SortedSet(each).addAll(added.map((member, score) => ({ member, score }))),
  };
  const Types = { hash: Hash, set: MemberSet, zset: SortedSet };
  for (const type of ['hash', 'set', 'zset'] as const) {
    for (const removedCount of [100, 890]) {
      const [linear, paged] = [1, names.length].map((elementCount) => {
        const { collection, save } = open(type, numbered(600, '1'), elementCount);
        equal(collection.tree(0).isInline, elementCount === 1);
        equal(collection.isChanged, false);
        edits[type](collection);
        new Types[type](collection).deleteAll(names.slice(0, removedCount));
        return save();
      }) as [Buffer, Buffer];
      equal(mergeableTypeOf(paged), type);
      equal(elementCountOf(paged), names.length - removedCount);
      deepEqual(elementsOf(paged), elementsOf(linear));
      deepEqual(elementOf(paged, names[899]!), elementOf(linear, names[899]!));
    }
  }
});

test('above the limit, a collection may change and shrink, but not grow', () => {
  const value = 'v'.repeat(1_000);
  const write = (count: number, field: string, written: string) => {
    const { collection, save } = open('hash', numbered(count, value));
    new Hash(collection).set(bytes(field), bytes(written));
    save();
  };
  const fittingCount = Math.floor(ELEMENT_BYTES_MAX / 1_015);
  write(fittingCount - 1, 'new', value);
  throws(() => write(fittingCount, 'new', value), { code: 'VALUE_TOO_LARGE' });
  write(5 * fittingCount, 'name:1', value.toUpperCase());
  write(5 * fittingCount, 'name:1', '');
  throws(() => write(5 * fittingCount, 'name:1', `${value}v`), { code: 'VALUE_TOO_LARGE' });
});
