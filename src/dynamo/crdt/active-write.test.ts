// The cases that the random histories of sim/models/active-active/ do not reach: limits, sizes,
// unusual numbers and values, and damaged bytes.

import { deepEqual, equal, notEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import type { ElementChange } from '../../base/write-effect.ts';
import { Collection } from '../../parts/datatypes/collection.ts';
import { elementsOf, type MergeableType, valueOfElements } from '../../parts/datatypes/elements.ts';
import { encodeValue, NO_PAGES } from '../../parts/datatypes/envelope.ts';
import { ABSENT_PAGES } from '../../parts/datatypes/tree/pages.ts';
import { isSeen, withClosedContext } from '../causality/counter.ts';
import { type Actor, actorOf } from '../causality/dot.ts';
import { decodeTable, encodeTable } from '../causality/entry-table-format.ts';
import { fromMillis } from '../causality/hybrid-clock.ts';
import { decodeObject, encodeObject } from '../causality/object-format.ts';
import { isReplacedBy, PlainObject } from '../causality/plain-object.ts';
import { LOG } from '../causality/position.ts';
import { EMPTY_OBJECT } from '../causality/siblings.ts';
import type { StoredObject } from '../causality/stored-object.ts';
import { mergeStored } from './active-merge.ts';
import { type ActiveWrite, needsLog, writeActive } from './active-write.ts';
import { RESETS_MAX } from './table-editor.ts';

const NOW_MS = 1_800_000_000_000;
const EAST = actorOf(1, 1);
const WEST = actorOf(2, 1);
const DELETE = { isTombstone: true, value: Buffer.alloc(0) };

let writeCount = 0;

/** Each write is later than all writes before it. */
function write(
  known: StoredObject,
  actor: Actor,
  fields: Partial<ActiveWrite> & { value: Buffer },
) {
  const counter = ++writeCount;
  const moment = { dot: { actor, counter }, time: fromMillis(NOW_MS + counter), nowMs: NOW_MS };
  const object = writeActive(known, { isTombstone: false, expiresAt: 0, ...fields }, moment);
  return decodeObject(encodeObject(object));
}

type Elements = Record<string, string>;

function read({ siblings: [sibling] }: StoredObject): Elements {
  const elements = sibling?.isCollection ? elementsOf(sibling.value) : [];
  return Object.fromEntries(elements.map(({ name, value }) => [String(name), String(value)]));
}

/** Returns a function that gives elements their new values. */
function editor(type: MergeableType, kind: ElementChange['kind']) {
  return (known: StoredObject, actor: Actor, changed: Elements) => {
    const all = Object.entries({ ...read(known), ...changed }).map(([name, value]) => {
      return { name: Buffer.from(name), value: Buffer.from(value) };
    });
    const elements = Object.keys(changed).map((name) => ({ kind, name: Buffer.from(name) }));
    const changes = { isCleared: false, elements };
    return write(known, actor, { value: valueOfElements(type, all), isCollection: true, changes });
  };
}

const setFields = editor('hash', 'written');
const incrementFields = editor('hash', 'incremented');
const incrementScores = editor('zset', 'incremented');

function numbered(count: number, value: string): Elements {
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`f${1000 + at}`, value]));
}

test('the bytes of an object with a table', () => {
  const moment = {
    dot: { actor: actorOf(5, 1), counter: 300 },
    time: fromMillis(NOW_MS),
    nowMs: 0,
  };
  const increment = { value: Buffer.from('7'), effect: 7, isTombstone: false, expiresAt: 0 };
  const bytes = encodeObject(writeActive(EMPTY_OBJECT, increment, moment));
  const object = '05 010501ac02 01 000000 0d18c2e2800000 01 37';
  const table = '1b 01 0501  01 00ac0201 00 00 00 00 00 00  00  01  08 00 00ac02 00 ac02 00 0137';
  equal(bytes.toString('hex'), `${object}${table}`.replaceAll(' ', ''));
  equal(new PlainObject().readAnyType(bytes, 0, bytes.length), false);
});

test('a SET needs no table, unless it resets the increments of another actor', () => {
  const counted = write(EMPTY_OBJECT, EAST, { value: Buffer.from('1'), effect: 1 });
  equal(write(counted, EAST, { value: Buffer.from('a') }).siblings[0]!.table, undefined);
  notEqual(write(counted, WEST, { value: Buffer.from('a') }).siblings[0]!.table, undefined);
});

test('a table repeats no value, also after a merge', () => {
  const base = setFields(EMPTY_OBJECT, EAST, numbered(100, 'v'.repeat(200)));
  const merged = mergeStored(setFields(base, EAST, { a: '1' }), setFields(base, WEST, { b: '2' }));
  equal(Object.keys(read(merged)).length, 102);
  for (const { siblings } of [base, merged]) ok(siblings[0]!.table!.length < 100 * 15);
});

test('a write decodes only the entries of its names, and leaves the same table', async () => {
  const anyNames = fc.uniqueArray(fc.string({ unit: fc.constantFrom('a', 'b'), maxLength: 3 }));
  const property = fc.property(anyNames, anyNames, (present, wanted) => {
    const all = (names: string[], value: string) =>
      Object.fromEntries(names.map((name) => [name, value]));
    const base = setFields(EMPTY_OBJECT, EAST, all(['c', ...present], '1'));
    const merged = mergeStored(
      incrementFields(base, EAST, all(present, '2')),
      incrementFields(base, WEST, all(present, '3')),
    );
    const { table, time } = merged.siblings[0]!;
    const whole = decodeTable(table!, time);
    const partial = decodeTable(table!, time, wanted.sort());
    deepEqual(
      partial.entries,
      whole.entries.filter(({ name }) => wanted.includes(name)),
    );
    equal(partial.skipped?.nameCount, 1 + present.filter((name) => !wanted.includes(name)).length);
    deepEqual(encodeTable(partial, time), table);
  });
  await fc.assert(property, casesOf(200));
});

test('a successor merges without decoding its table', () => {
  const before = setFields(EMPTY_OBJECT, EAST, { a: '1' });
  const { context, siblings } = setFields(before, WEST, { b: '2' });
  const after = { context, siblings: [{ ...siblings[0]!, table: Buffer.from('no table') }] };
  equal(mergeStored(before, after), after);
  equal(mergeStored(after, before), after);
});

test('increments of floats add up exactly, and keep the rounding of each command', () => {
  const east = incrementScores(EMPTY_OBJECT, EAST, { a: '0.1', big: '1e+308' });
  const west = incrementScores(EMPTY_OBJECT, WEST, { a: '0.2', big: '1e+308' });
  deepEqual(read(mergeStored(east, west)), { a: '0.3', big: 'inf' });
  const rounded = incrementScores(east, EAST, { a: String(0.1 + 0.2) });
  const other = incrementScores(EMPTY_OBJECT, WEST, { b: '1' });
  equal(read(mergeStored(rounded, other)).a, '0.30000000000000004');
});

test('an increment that reaches infinity counts as a write', () => {
  const base = incrementScores(EMPTY_OBJECT, EAST, { a: '1' });
  const east = incrementScores(base, EAST, { a: 'inf' });
  deepEqual(read(mergeStored(east, incrementScores(base, WEST, { a: '2' }))), { a: 'inf' });
});

test('a deleted key remembers a limited number of the totals that it has reset', () => {
  const count = RESETS_MAX + 10;
  const counted = incrementFields(EMPTY_OBJECT, EAST, numbered(count, '10'));
  const deleted = write(counted, WEST, DELETE);
  const merged = mergeStored(deleted, incrementFields(counted, EAST, numbered(count, '11')));
  const values = Object.values(read(merged));
  equal(values.filter((value) => value === '1').length, RESETS_MAX);
  equal(values.filter((value) => value === '11').length, 10);
});

test('the resets of totals that still grow are kept beyond that limit', () => {
  let object = EMPTY_OBJECT;
  for (const prefix of ['a', 'b']) {
    const names = Object.keys(numbered(RESETS_MAX, '')).map((name) => prefix + name);
    const all = (value: string) => Object.fromEntries(names.map((name) => [name, value]));
    const counted = incrementFields(object, EAST, all('10'));
    object = mergeStored(
      setFields(counted, WEST, all('0')),
      incrementFields(counted, EAST, all('11')),
    );
  }
  const merged = mergeStored(
    setFields(object, EAST, { x: '1' }),
    setFields(object, WEST, { y: '1' }),
  );
  deepEqual(new Set(Object.values(read(merged))), new Set(['1']));
});

test("a crashed process's late write takes no element and no total with it", () => {
  const restarted = actorOf(1, 2);
  const acknowledged = incrementFields(setFields(EMPTY_OBJECT, EAST, { f: 'a' }), EAST, { n: '9' });
  const late = incrementFields(setFields(acknowledged, EAST, { f: 'b' }), EAST, { n: '10' });
  const confirmed = setFields(acknowledged, restarted, { g: 'v' });
  const west = setFields(mergeStored(confirmed, late), WEST, { h: 'v' });
  const merged = mergeStored(withClosedContext(confirmed, [1, 2]), west);
  deepEqual(read(merged), { f: 'b', n: '10', g: 'v', h: 'v' });
});

test('a context has seen a merged value only if it has seen each concurrent write', () => {
  const east = setFields(EMPTY_OBJECT, EAST, { a: '1' });
  const west = setFields(EMPTY_OBJECT, WEST, { b: '2' });
  const merged = mergeStored(east, west);
  equal(isSeen(merged.siblings[0]!, west.context), false);
  equal(isSeen(merged.siblings[0]!, merged.context), true);
});

test('a list merges as a whole, and survives the direct writes that have not seen it', () => {
  const head = Collection.create('list', ABSENT_PAGES).savePages();
  const value = encodeValue({ id: NO_PAGES, head });
  const before = setFields(EMPTY_OBJECT, EAST, { a: '1' });
  const list = write(before, LOG, { value, isCollection: true });
  const expiresAt = NOW_MS + writeCount + 1_000;
  const expiring = write(list, LOG, { value, isCollection: true, effect: 'expire', expiresAt });
  const others = [write(before, WEST, DELETE), setFields(before, EAST, { b: '2' })];
  const [sibling] = others.reduce(mergeStored, expiring).siblings;
  deepEqual([sibling!.value, sibling!.isCollection, sibling!.expiresAt], [value, true, expiresAt]);
  ok(needsLog(sibling!));
});

test('an expiry after the last hybrid time survives a merge and a further write', () => {
  const before = setFields(EMPTY_OBJECT, EAST, { a: '1' });
  const { value } = before.siblings[0]!;
  const expiresAt = Number.MAX_SAFE_INTEGER;
  const expiring = write(before, EAST, { value, isCollection: true, effect: 'expire', expiresAt });
  const merged = mergeStored(expiring, setFields(before, WEST, { b: '2' }));
  equal(merged.siblings[0]!.expiresAt, expiresAt);
  deepEqual(read(setFields(merged, WEST, { c: '3' })), { a: '1', b: '2', c: '3' });
});

function sampleObjects(): StoredObject[] {
  const counted = incrementFields(setFields(EMPTY_OBJECT, EAST, { a: '1', b: 'x' }), EAST, {
    a: '2.5',
  });
  const lock = write(EMPTY_OBJECT, LOG, { value: Buffer.from('token'), expiresAt: NOW_MS + 9 });
  const merged = mergeStored(
    setFields(counted, WEST, { a: '9' }),
    incrementFields(counted, EAST, { a: '3' }),
  );
  return [
    counted,
    merged,
    write(merged, WEST, DELETE),
    mergeStored(lock, setFields(merged, WEST, { c: '' })),
  ];
}

test('a mutated object with a table is rejected, or can be encoded again', async () => {
  const property = fc.property(mutants(sampleObjects().map(encodeObject)), (bytes) => {
    const object = readOrExpectedError(() => decodeObject(bytes), ['BAD_BYTES']);
    if (object !== undefined) deepEqual(decodeObject(encodeObject(object)), object);
  });
  await fc.assert(property, casesOf(2_000));
});

test('a mutated table is rejected by its decoder or by a merge, or else merges', async () => {
  const samples = sampleObjects();
  const concurrent = setFields(samples[0]!, actorOf(3, 1), { d: '4' });
  const tables = samples.map(({ siblings }) => siblings[0]!.table!);
  const property = fc.property(mutants(tables), fc.constantFrom(...samples), (table, sample) => {
    const sibling = { ...sample.siblings[0]!, table };
    const { time } = sibling;
    const damaged = { context: sample.context, siblings: [sibling] };
    readOrExpectedError(() => decodeTable(table, time, ['a', 'c']), ['BAD_BYTES']);
    const decoded = readOrExpectedError(() => decodeTable(table, time), ['BAD_BYTES']);
    if (decoded === undefined) return;
    deepEqual(decodeTable(encodeTable(decoded, time), time), decoded);
    readOrExpectedError(() => encodeObject(mergeStored(damaged, concurrent)), ['BAD_BYTES']);
  });
  await fc.assert(property, casesOf(5_000));
});

test('an encoded object replaces a copy only if their merge has exactly its bytes', async () => {
  const step = fc.record({
    at: fc.nat(2),
    from: fc.nat(2),
    kind: fc.constantFrom('fields', 'increment', 'string', 'delete', 'merge'),
  });
  const ours = new PlainObject();
  const theirs = new PlainObject();
  let replacedCount = 0;
  const property = fc.property(fc.array(step, { minLength: 10, maxLength: 30 }), (steps) => {
    const copies = [EAST, WEST, LOG].map((actor) => setFields(EMPTY_OBJECT, actor, { a: '1' }));
    for (const { at, from, kind } of steps) {
      const known = copies[at]!;
      const actor = [EAST, WEST, LOG][at]!;
      const isString = known.siblings[0]?.isCollection !== true && !known.siblings[0]?.isTombstone;
      if (kind === 'merge') copies[at] = mergeStored(known, copies[from]!);
      else if (kind === 'delete' || isString) copies[at] = write(known, actor, DELETE);
      else if (kind === 'string') copies[at] = write(known, actor, { value: Buffer.from('x') });
      else if (kind === 'fields') copies[at] = setFields(known, actor, { [from]: '2' });
      else copies[at] = incrementFields(known, actor, { n: `${writeCount}` });
      const incoming = encodeObject(copies[at]!);
      for (const copy of [known, ...copies]) {
        const stored = encodeObject(copy);
        const areRead =
          ours.readAnyFormat(stored, 0, stored.length) &&
          theirs.readAnyFormat(incoming, 0, incoming.length);
        if (!areRead || !isReplacedBy(ours, theirs)) continue;
        deepEqual(encodeObject(mergeStored(copy, copies[at]!)), incoming);
        const { valueFrom, valueLength } = theirs;
        const value = incoming.subarray(valueFrom, valueFrom + valueLength);
        deepEqual(value, copies[at]!.siblings[0]!.value);
        if (theirs.hasTable && !stored.equals(incoming)) replacedCount += 1;
      }
    }
  });
  await fc.assert(property, casesOf(50));
  ok(replacedCount > 100, `only ${replacedCount} objects with tables have replaced a copy`);
});
