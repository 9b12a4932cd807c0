// A sorted set against a map, and the agreement of its two trees.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { MemoryPages, TINY_PAGES } from '../../../../test/support/datatypes/test-pages.ts';
import { checkTrees } from '../../../../test/support/datatypes/test-tree-check.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { Collection } from '../collection.ts';
import { finish } from '../steps.ts';
import { PAGE_SIZES, type PageSizes } from '../tree/pages.ts';
import { compareScored, type Scored, SortedSet } from './sorted-sets.ts';

/** Returns a function that opens and saves the set around an action, as a command does. */
function storedSet(sizes: PageSizes) {
  const pages = new MemoryPages();
  let head = Collection.create('zset', pages, sizes).save();
  const use = <T>(action: (set: SortedSet, collection: Collection) => T): T => {
    const collection = Collection.open(head, pages, sizes);
    const result = action(new SortedSet(collection), collection);
    head = collection.save();
    return result;
  };
  const check = () => {
    assert.equal(checkTrees(head, (page) => pages.read(page)).size, pages.stored.size);
  };
  return { pages, use, check };
}

const memberOf = (number: number) => Buffer.from(`m${number}`);
const text = ({ member, score }: Scored) => `${member}=${score}`;
const ascending = (count: number) =>
  Array.from({ length: count }, (_, score) => ({ member: memberOf(score), score }));

function scanAll(set: SortedSet): string[] {
  const found: string[] = [];
  let cursor = 0;
  do {
    const step = set.scan(cursor, 50);
    found.push(...step.elements.map(text));
    cursor = step.cursor;
  } while (cursor !== 0);
  return found.sort();
}

test('a sorted set agrees with a map', async () => {
  const score = fc.oneof(fc.integer({ min: -3, max: 3 }), fc.double({ noNaN: true }));
  const kind = fc.constantFrom('add', 'add', 'add', 'delete', 'range');
  const step = fc.tuple(kind, fc.nat(200), fc.nat(40), score);
  const property = fc.property(fc.array(step, { size: 'small', maxLength: 20 }), (steps) => {
    const { use, check } = storedSet(TINY_PAGES);
    const model = new Map<string, Scored>();
    const sorted = () => [...model.values()].sort(compareScored);
    for (const [kind, first, count, score] of steps) {
      const members = Array.from({ length: count }, (_, index) => memberOf(first + index));
      if (kind === 'add') {
        // In every other batch, a member occurs twice.
        const replaced = members.slice(0, first % 2).map((member) => ({ member, score: 7 }));
        use((set) => set.addAll([...replaced, ...members.map((member) => ({ member, score }))]));
        for (const member of members) model.set(`${member}`, { member, score });
      } else if (kind === 'delete') {
        const existing = members.filter((member) => model.delete(`${member}`));
        assert.equal(
          use((set) => set.deleteAll(members)),
          existing.length,
        );
      } else {
        const start = first % (model.size + 1);
        const removed = sorted().slice(start, start + count);
        use((set) => set.removeRange({ start, end: start + removed.length }));
        for (const { member } of removed) model.delete(`${member}`);
      }
      const bound = { value: score, isExclusive: false };
      const below = sorted().filter((each) => each.score < score).length;
      const upTo = sorted().filter((each) => each.score <= score).length;
      const range = use((set) => set.rangeOfScores(bound, bound));
      assert.deepEqual(range, { start: below, end: upTo });
    }
    check();
    use((set, collection) => {
      assert.deepEqual(set.slice().map(text), sorted().map(text));
      assert.deepEqual(scanAll(set), sorted().map(text).sort());
      for (const [rank, { member }] of sorted().entries()) assert.equal(set.rankOf(member), rank);
      assert.equal(collection.tree(1).count, collection.tree(0).isInline ? 0 : model.size);
    });
  });
  await fc.assert(property, casesOf(25));
});

test('a long range is removed in a few writes, and later writes clean the index', () => {
  const { pages, use, check } = storedSet(PAGE_SIZES);
  const elements = ascending(9000);
  use((set) => finish(set.fill(elements)));
  pages.writes = 0;
  use((set) => set.removeRange({ start: 100, end: 4600 }));
  assert.ok(pages.writes < 12, `${pages.writes} writes`);
  use((set) => {
    assert.deepEqual(set.scoresOf([99, 100, 4599, 4600].map(memberOf)), [
      99,
      undefined,
      undefined,
      4600,
    ]);
    assert.equal(set.deleteAll([memberOf(200)]), 0);
    assert.deepEqual(scanAll(set), elements.toSpliced(100, 4500).map(text).sort());
    const outcomes = set.addAll([{ member: memberOf(300), score: 5 }], { isIncrement: true });
    assert.deepEqual(outcomes, [{ kind: 'added', score: 5 }]);
  });
  for (let score = 0; score < 9000 / 8; score++) {
    use((set) => set.addAll([{ member: memberOf(0), score: -1 - score }]));
  }
  use((_, collection) => assert.equal(collection.tree(1).count, 4501));
  check();
});

test('a batch of numbered members reads few pages, and replaces stale index entries', () => {
  const { pages, use, check } = storedSet(PAGE_SIZES);
  const elements = ascending(11_000);
  use((set) => finish(set.fill(elements.slice(0, 10_000))));
  pages.reads = 0;
  use((set) => set.addAll(elements.slice(10_000)));
  assert.ok(pages.reads < 30, `${pages.reads} reads`);
  use((set) => set.removeRange({ start: 0, end: 5_000 }));
  const outcomes = use((set) => set.addAll(elements.slice(4_998, 5_002)));
  assert.deepEqual(
    outcomes.map(({ kind }) => kind),
    ['added', 'added', 'unchanged', 'unchanged'],
  );
  use((set) => assert.deepEqual(scanAll(set), elements.slice(4_998).map(text).sort()));
  check();
});

test('the index shrinks at once if few members remain', () => {
  const { pages, use, check } = storedSet(PAGE_SIZES);
  use((set) => finish(set.fill(ascending(5000))));
  use((set) => set.removeRange({ start: 0, end: 4990 }));
  assert.equal(
    use((set) => set.rankOf(memberOf(4995))),
    5,
  );
  assert.ok(pages.stored.size <= 3);
  check();
});
