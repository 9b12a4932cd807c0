// What a comparison with redis-server cannot show: scans during changes, and fair random choices.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryPages, TINY_PAGES } from '../../../test/support/datatypes/test-pages.ts';
import { Collection } from './collection.ts';
import { RandomIndexes } from './random-indexes.ts';
import { MemberSet } from './sets.ts';
import { finish } from './steps.ts';

function setOf(members: readonly string[]) {
  const collection = Collection.create('set', new MemoryPages(), TINY_PAGES);
  const set = new MemberSet(collection);
  set.addAll(members.map((member) => Buffer.from(member)));
  return { set, collection };
}

const named = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, index) => `${prefix}${index}`);

function scanAll(set: MemberSet, count: number, betweenSteps = () => {}): string[][] {
  const steps: string[][] = [];
  let cursor = 0;
  do {
    const step = set.scan(cursor, count);
    steps.push(step.elements.map(String));
    cursor = step.cursor;
    betweenSteps();
  } while (cursor !== 0);
  return steps;
}

test('a pick returns the members at its indexes, also if they repeat or share a page', () => {
  const { set } = setOf(named('member', 400));
  const members = set.slice();
  const indexes = [399, 0, 7, 7, ...Array.from({ length: 60 }, (_, at) => 200 - at), 398, 0];
  assert.deepEqual(
    set.pick(indexes),
    indexes.map((index) => members[index]),
  );
});

test('a scan returns each member that stays exactly once, whatever else changes', () => {
  const leaving = named('leaves', 400);
  const arriving = named('arrives', 400);
  const { set } = setOf([...named('stays', 300), ...leaving]);
  const steps = scanAll(set, 10, () => {
    set.deleteAll(leaving.splice(0, 9).map((member) => Buffer.from(member)));
    set.addAll(arriving.splice(0, 7).map((member) => Buffer.from(member)));
  });
  const stayed = steps.flat().filter((member) => member.startsWith('stays'));
  assert.deepEqual(stayed.sort(), named('stays', 300).sort());
  assert.ok(steps.length > 30);
});

test('members with the same hash are distinct, and are scanned in one step', () => {
  const colliding = ['costarring', 'liquid'];
  const { set } = setOf([...colliding, ...named('m', 200)]);
  assert.deepEqual(
    scanAll(set, 1).filter((step) => step.length > 1),
    [colliding],
  );
  set.deleteAll([Buffer.from('liquid')]);
  assert.deepEqual(set.hasEach(colliding.map((member) => Buffer.from(member))), [true, false]);
});

test('consecutive names share their pages, and a scan still takes small steps', () => {
  const pages = new MemoryPages();
  const collection = Collection.create('set', pages);
  const set = new MemberSet(collection);
  for (let first = 0; first < 20_000; first += 500) {
    const names = Array.from({ length: 500 }, (_, at) => Buffer.from(`job:${first + at}:lock`));
    pages.writes = 0;
    assert.equal(set.addAll([...names, ...names]), 500);
    collection.save();
    assert.ok(pages.writes < 25, `${pages.writes} pages`);
  }
  assert.ok(scanAll(set, 10).every((step) => step.length <= 11));
});

test('a collection of format 1 keeps its hash', () => {
  const head = '0101020101010318190106004d4fa28e61310600b0ab164461330600f9a82a836132';
  const pages = new MemoryPages();
  const old = Collection.open(Buffer.from(head, 'hex'), pages);
  const members = named('a', 500).map((member) => Buffer.from(member));
  assert.equal(new MemberSet(old).addAll(members), 497);
  assert.ok(new MemberSet(Collection.open(old.save(), pages)).hasEach(members).every(Boolean));
});

test('all members are equally likely, also with consecutive seeds', () => {
  const draws = {
    distinct: (random: RandomIndexes) => random.distinct(20, 5),
    withRepeats: (random: RandomIndexes) => random.withRepeats(20, 5),
  };
  for (const [name, draw] of Object.entries(draws)) {
    const counts = new Array<number>(20).fill(0);
    for (let seed = 0; seed < 2000; seed++) {
      for (const index of draw(new RandomIndexes(seed))) counts[index]! += 1;
    }
    const chiSquare = counts.reduce((sum, count) => sum + (count - 500) ** 2 / 500, 0);
    // With 19 degrees of freedom, one fair sample in a thousand exceeds this value.
    assert.ok(chiSquare < 43.8, `${name}: ${chiSquare}`);
  }
});

test('popping returns every member once', () => {
  const { set } = setOf(named('m', 300));
  const popped: string[] = [];
  while (set.size > 0) popped.push(...finish(set.pop(7, new RandomIndexes(set.size))).map(String));
  assert.deepEqual(popped.sort(), named('m', 300).sort());
});

test('integers are returned in ascending order until the set changes its encoding', () => {
  const { set, collection } = setOf(['10', '-2', '9', '-11', '0']);
  assert.deepEqual(set.slice().map(String), ['-11', '-2', '0', '9', '10']);
  const encodings = ['1', '01', 'x'.repeat(65)].map((member) => {
    set.addAll([Buffer.from(member)]);
    return collection.encoding;
  });
  assert.deepEqual(encodings, ['intset', 'listpack', 'hashtable']);
});
