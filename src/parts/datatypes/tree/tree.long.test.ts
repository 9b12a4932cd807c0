// The tree against an array, with pages so small that every kind of split and merge occurs.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { MemoryPages, TINY_PAGES } from '../../../../test/support/datatypes/test-pages.ts';
import { checkTrees } from '../../../../test/support/datatypes/test-tree-check.ts';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { Collection } from '../collection.ts';
import { pageBytesOfHead, pagesOfHead } from '../head.ts';
import { childPagesOf, type Entry } from './node.ts';
import { PAGE_SIZES, type PageNumber, type PageSizes } from './pages.ts';
import { type Tree, valueEntry } from './tree.ts';

/** A tree that is opened and saved for each edit, as by a command. */
class StoredTree {
  readonly pages: MemoryPages;
  head: Buffer;
  readonly #sizes: PageSizes;

  constructor(sizes: PageSizes, pages = new MemoryPages()) {
    this.#sizes = sizes;
    this.pages = pages;
    this.head = Collection.create('list', pages, sizes).save();
  }

  use<T>(action: (tree: Tree) => T): T {
    const collection = Collection.open(this.head, this.pages, this.#sizes);
    const result = action(collection.tree(0));
    this.head = collection.save();
    return result;
  }

  check(): void {
    const used = checkTrees(this.head, (page) => this.pages.read(page));
    assert.equal(this.pages.stored.size, used.size, 'no page is left over');
  }
}

const text = ({ key, value }: Entry) => `${key}=${value}`;
const numbered = (count: number, first = 0): Entry[] =>
  Array.from({ length: count }, (_, i) => valueEntry(Buffer.from(String(first + i))));
const keyOf = (number: number) => Buffer.from(String(number).padStart(8, '0'));
const scattered = (number: number) => keyOf((number * 7919) % 100_003);
const valueLength = fc.oneof({ arbitrary: fc.nat(12), weight: 12 }, fc.nat(200));

test('a sorted tree agrees with a sorted array', async () => {
  const kind = fc.constantFrom('set', 'set', 'batch', 'batch', 'delete', 'delete', 'range');
  const step = fc.tuple(kind, fc.nat(400), fc.integer({ min: 1, max: 60 }), valueLength);
  const prefix = fc.constantFrom('', 'p'.repeat(40));
  const property = fc.property(fc.array(step, { size: 'medium' }), prefix, (steps, shared) => {
    const stored = new StoredTree(TINY_PAGES);
    const model = new Map<string, string>();
    for (const [kind, first, count, length] of steps) {
      const before = [...model.keys()].sort();
      stored.use((tree) => {
        if (kind === 'range') {
          const start = first % (before.length + 1);
          const removed = before.splice(start, count * count);
          tree.removeRange(start, start + removed.length);
          for (const key of removed) model.delete(key);
        }
        const value = 'v'.repeat(length);
        const keys = Array.from({ length: count }, (_, i) => shared + ((first + i * length) % 600));
        if (kind === 'batch') {
          const sorted = [...new Set(keys)].sort();
          tree.setAll(sorted.map((key) => ({ key: Buffer.from(key), value: Buffer.from(value) })));
          for (const key of keys) model.set(key, value);
        }
        for (const key of kind === 'set' || kind === 'delete' ? keys : []) {
          const bytes = Buffer.from(key);
          const old = kind === 'set' ? tree.set(bytes, Buffer.from(value)) : tree.delete(bytes);
          assert.equal(old?.toString(), model.get(key));
          if (kind === 'set') model.set(key, value);
          else model.delete(key);
        }
      });
    }
    stored.check();
    const keys = [...model.keys()].sort();
    stored.use((tree) => {
      const expected = keys.map((key) => `${key}=${model.get(key)}`);
      assert.deepEqual(tree.slice().map(text), expected);
      keys.forEach((key, index) => {
        assert.equal(tree.get(Buffer.from(key))?.toString(), model.get(key));
        assert.equal(tree.rank(Buffer.from(key)), index);
        assert.equal(tree.rank(Buffer.from(`${key}!`)), index + 1);
      });
    });
  });
  await fc.assert(property, casesOf(30));
});

test('a sequence agrees with an array', async () => {
  const kind = fc.constantFrom('insert', 'insert', 'front', 'back', 'replace', 'remove', 'range');
  const step = fc.tuple(kind, fc.nat(5000), fc.oneof(fc.nat(4), fc.nat(500)), valueLength);
  const property = fc.property(fc.array(step, { size: 'medium' }), (steps) => {
    const stored = new StoredTree(TINY_PAGES);
    const model: Entry[] = [];
    for (const [number, [kind, position, count, length]] of steps.entries()) {
      const index = position % (model.length + 1);
      stored.use((tree) => {
        if (kind === 'range') {
          tree.removeRange(index, index + model.splice(index, count).length);
        } else if (kind === 'remove') {
          assert.deepEqual(tree.removeAt(index), model.splice(index, 1)[0]);
        } else if (kind !== 'replace') {
          const at = { insert: index, front: 0, back: model.length }[kind];
          tree.insertAt(at, numbered(count, number * 1000));
          model.splice(at, 0, ...numbered(count, number * 1000));
        } else if (index < model.length) {
          model[index] = valueEntry(Buffer.alloc(length, 'r'));
          tree.replaceAt(index, model[index].value);
        }
        const expected = model.slice(index, index + 30).map(text);
        assert.deepEqual(
          Array.from(tree.cells(index, index + 30), (cell) => cell.entry()).map(text),
          expected,
        );
        const reversed = Array.from(tree.cellsReversed(index, index + 30), (cell) => cell.entry());
        assert.deepEqual(reversed.map(text), expected.reverse());
      });
    }
    stored.check();
    assert.deepEqual(stored.use((tree) => tree.slice()).map(text), model.map(text));
  });
  await fc.assert(property, casesOf(25));
});

test('a queue keeps its size, and leaves no page behind', () => {
  const stored = new StoredTree(TINY_PAGES);
  stored.use((tree) => tree.append(numbered(100, 10_000)));
  const pagesAtStart = stored.pages.stored.size;
  for (const job of numbered(3000, 20_000)) {
    stored.use((tree) => tree.insertAt(0, [job]));
    stored.use((tree) => tree.removeAt(tree.count - 1));
    assert.ok(stored.pages.stored.size <= pagesAtStart + 4);
  }
  while (stored.use((tree) => tree.removeAt(0)) !== undefined);
  assert.equal(stored.pages.stored.size, 0);
  assert.equal(pageBytesOfHead(stored.head), 0);
});

test('pages are merged when most elements are deleted', () => {
  const stored = new StoredTree(PAGE_SIZES);
  stored.use((tree) => {
    for (let i = 0; i < 10_000; i++) tree.set(scattered(i), keyOf(i));
    for (let i = 500; i < 10_000; i++) tree.delete(scattered(i));
  });
  stored.check();
  assert.ok(stored.pages.stored.size <= (4 * pageBytesOfHead(stored.head)) / PAGE_SIZES.pageBytes);
});

test('scattered insertions divide full pages, so that later updates write less', () => {
  const stored = new StoredTree(PAGE_SIZES);
  let updates = 1;
  const measureUpdates = () => {
    stored.pages.writtenBytes = 0;
    for (let i = 0; i < 100; i++)
      stored.use((tree) => tree.set(keyOf(1_000 * i), keyOf(updates++)));
    return stored.pages.writtenBytes / 100;
  };
  const entries = Array.from({ length: 2_000 }, (_, i) => ({
    key: keyOf(50 * i),
    value: keyOf(0),
  }));
  stored.use((tree) => tree.append(entries));
  assert.ok(measureUpdates() > 0.9 * PAGE_SIZES.pageBytes);
  for (let i = 0; i < 2_000; i++) stored.use((tree) => tree.set(scattered(i), keyOf(0)));
  assert.ok(measureUpdates() < 0.5 * PAGE_SIZES.pageBytes);
  stored.check();
});

test('an edit of a large tree touches one path, and a trim two', () => {
  const stored = new StoredTree(PAGE_SIZES);
  const { pages } = stored;
  const costOf = (action: (tree: Tree) => unknown) => {
    pages.reads = pages.writes = 0;
    stored.use(action);
    return { reads: pages.reads, writes: pages.writes };
  };
  const entries = numbered(50_000).map(({ value }, i) => ({ key: keyOf(i), value }));
  stored.use((tree) => tree.append(entries));
  assert.ok(pages.writtenBytes / pages.writes > 0.95 * PAGE_SIZES.pageBytes, 'pages are full');
  const update = costOf((tree) => tree.set(keyOf(31_000), Buffer.from('other')));
  assert.deepEqual(update, { reads: 2, writes: 1 });
  const removal = costOf((tree) => tree.delete(keyOf(31_000)));
  assert.deepEqual(removal, { reads: 2, writes: 2 });
  assert.ok(costOf((tree) => tree.removeRange(777, 49_000)).reads < 20);
  stored.check();
});

test('a large element is not written again when its neighbours change', () => {
  const stored = new StoredTree(PAGE_SIZES);
  stored.use((tree) => tree.set(keyOf(50), Buffer.alloc(100_000)));
  stored.pages.writtenBytes = 0;
  for (const number of [49, 51, 48, 52]) stored.use((tree) => tree.set(keyOf(number), keyOf(0)));
  assert.ok(stored.pages.writtenBytes + stored.head.length < 1000);
});

test('a scan or a batch on pages on disk is repeated only a few times', () => {
  class DiskPages extends MemoryPages {
    readonly loaded = new Set<PageNumber>();
    readonly wanted = new Set<PageNumber>();
    override prefetch(page: PageNumber): boolean {
      this.wanted.add(page);
      return this.loaded.has(page);
    }
    override read(page: PageNumber): Buffer {
      if (!this.prefetch(page)) throw new RangeError('not in memory');
      return super.read(page);
    }
  }
  const entries = numbered(3000).map(({ value }, i) => ({ key: keyOf(i), value }));
  const scans = [
    (tree: Tree) => tree.slice(),
    (tree: Tree) => Array.from(tree.cells(), (cell) => cell.entry()),
    (tree: Tree) => Array.from(tree.cellsReversed(), (cell) => cell.entry()),
    (tree: Tree) => {
      tree.setAll(entries.map(({ key }) => ({ key, value: key })));
      return entries;
    },
  ];
  for (const scan of scans) {
    const pages = new DiskPages();
    const stored = new StoredTree(TINY_PAGES, pages);
    stored.use((tree) => tree.append(entries));
    let runs = 0;
    for (let count = 0; count < 3000; runs++) {
      try {
        count = stored.use(scan).length;
      } catch (error) {
        if (!(error instanceof RangeError)) throw error;
        for (const page of pages.wanted) pages.loaded.add(page);
      }
    }
    assert.ok(runs < 30 && pages.stored.size > 300, `${runs} runs`);
  }
});

test('the check detects a wrong count', () => {
  const stored = new StoredTree(TINY_PAGES);
  stored.use((tree) => tree.append(numbered(100)));
  const old = new Map(stored.pages.stored);
  stored.use((tree) => tree.removeAt(50));
  assert.throws(() => checkTrees(stored.head, (page) => old.get(page)!), /as many elements/);
});

test('a damaged head or page is an error, and no crash', async () => {
  const stored = new StoredTree(TINY_PAGES);
  stored.use((tree) => tree.append(numbered(400)));
  const samples = [stored.head, ...stored.pages.stored.values()];
  const property = fc.property(mutants([stored.head]), mutants(samples), (head, page) => {
    readOrExpectedError(() => pagesOfHead(head), ['BAD_BYTES']);
    readOrExpectedError(() => childPagesOf(page), ['BAD_BYTES']);
  });
  await fc.assert(property, casesOf(300));
});
