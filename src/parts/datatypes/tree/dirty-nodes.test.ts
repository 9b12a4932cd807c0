// Batches that edit nodes in place, against a map that is copied for each command.
// log/leader/pages/edits-in-place.long.test.ts does the same with the commands and the leader
// of a cluster.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { MemoryPages, TINY_PAGES } from '../../../../test/support/datatypes/test-pages.ts';
import { checkTrees } from '../../../../test/support/datatypes/test-tree-check.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { Collection } from '../collection.ts';
import { encodeHead, type Head } from '../head.ts';
import { DirtyNodes } from './dirty-nodes.ts';
import { PAGE_SIZES, type PageSizes } from './pages.ts';
import { type Tree, valueEntry } from './tree.ts';

/** One tree with its model, as the runs of batches see it. */
class Batches extends MemoryPages {
  dirtyNodes = new DirtyNodes();
  head: Head = Collection.create('list', this).savePages();
  model = new Map<string, string>();

  /** Returns a function that restores the references to the nodes, but none of their bytes. */
  remember(): () => void {
    const { head } = this;
    const model = new Map(this.model);
    const stored = new Map(this.stored);
    return () => {
      this.head = head;
      this.model = new Map(model);
      this.stored.clear();
      for (const [page, node] of stored) this.stored.set(page, node);
    };
  }

  use(action: (tree: Tree) => void, sizes: PageSizes = PAGE_SIZES): void {
    const collection = new Collection(this.head, this, sizes);
    action(collection.tree(0));
    this.head = collection.savePages();
  }
}

const keyOf = (number: number) => String(number).padStart(3, '0');
const entryOf = (key: string, value: string) => ({
  key: Buffer.from(key),
  value: Buffer.from(value),
});

const EDIT = fc.record({
  kind: fc.constantFrom('set', 'set', 'batch', 'delete', 'range'),
  first: fc.nat(40),
  count: fc.integer({ min: 1, max: 8 }),
  value: fc.constantFrom('', 'a', 'b', 'a'.repeat(9), 'a'.repeat(300), 'b'.repeat(300)),
});
type Edit = typeof EDIT extends fc.Arbitrary<infer Value> ? Value : never;

function apply({ kind, first, count, value }: Edit, tree: Tree, model: Map<string, string>): void {
  let keys = Array.from({ length: count }, (_, at) => keyOf(first + at));
  if (kind === 'range') {
    keys = [...model.keys()].sort().slice(first, first + count);
    if (keys.length > 0) tree.removeRange(first, first + keys.length);
  }
  if (kind === 'batch') tree.setAll(keys.map((key) => entryOf(key, value)));
  for (const key of keys) {
    if (kind === 'set') tree.set(Buffer.from(key), Buffer.from(value));
    if (kind === 'delete') tree.delete(Buffer.from(key));
    if (kind === 'set' || kind === 'batch') model.set(key, value);
    else model.delete(key);
  }
}

test('no edit, undo or repeated run changes a reply or a logged node', async () => {
  const ending = fc.constantFrom(
    'save',
    'save',
    'discard',
    'undo',
    'keep',
    'keep',
    'log',
    'repeat',
  );
  const commands = fc.array(fc.tuple(fc.array(EDIT, { maxLength: 3 }), ending), { size: 'medium' });
  const property = fc.property(commands, fc.constantFrom(TINY_PAGES, PAGE_SIZES), (all, sizes) => {
    const batches = new Batches();
    const immutable = new Map<Buffer, string>();
    const watch = (bytes: Buffer) =>
      immutable.has(bytes) || immutable.set(bytes, bytes.toString('hex'));
    let restoreLogged = batches.remember();
    let restoreKept = restoreLogged;
    for (const [edits, end] of all) {
      const restore = batches.remember();
      const collection = new Collection(batches.head, batches, sizes);
      const tree = collection.tree(0);
      for (const edit of edits) apply(edit, tree, batches.model);
      const entries = tree.slice();
      const found = entries.map(({ key, value }) => [String(key), String(value)]);
      deepEqual(found, [...batches.model].sort());
      for (const { key, value } of entries) [key, value].forEach(watch);
      if (end === 'discard') {
        collection.discard();
        restore();
      } else batches.head = collection.savePages();
      if (end === 'undo') {
        batches.dirtyNodes.undoTo(0);
        restoreKept();
      } else if (end === 'log') {
        batches.dirtyNodes.close();
        batches.stored.forEach(watch);
        restoreLogged = batches.remember();
      } else if (end === 'repeat') restoreLogged();
      if (end === 'log' || end === 'repeat') batches.dirtyNodes = new DirtyNodes();
      if (end === 'save' || end === 'discard') continue;
      batches.dirtyNodes.keepEdits();
      restoreKept = batches.remember();
    }
    const used = checkTrees(encodeHead(batches.head), (page) => batches.read(page));
    equal(used.size, batches.stored.size);
    for (const [bytes, hex] of immutable) equal(bytes.toString('hex'), hex);
  });
  await fc.assert(property, casesOf(40));
});

test('the commands of a batch copy a page at most twice', () => {
  const batches = new Batches();
  const job = valueEntry(Buffer.alloc(100));
  batches.use((tree) => tree.append(new Array(35).fill(job)));
  batches.dirtyNodes = new DirtyNodes();
  const places = new Set<number>();
  for (let round = 0; round < 20; round++) {
    batches.use((tree) => tree.insertAt(32, [job]));
    places.add(batches.read(4).byteOffset);
    batches.use((tree) => tree.removeAt(33));
  }
  ok(places.size <= 2, `${places.size} copies`);
});

test('a transaction with more edits than undo records is undone completely', () => {
  const batches = new Batches();
  const key = Buffer.from('key');
  batches.use((tree) => tree.set(key, Buffer.from('kept')));
  const restore = batches.remember();
  for (let count = 0; count < 5_000; count++) {
    batches.use((tree) => tree.set(key, Buffer.from(String(count))));
  }
  ok(batches.dirtyNodes.editCount < 5_000);
  batches.dirtyNodes.undoTo(0);
  restore();
  batches.use((tree) => equal(String(tree.get(key)), 'kept'));
});

test('a page is saved if a batch of entries restores it and then changes it again', () => {
  const batches = new Batches();
  const entries = Array.from({ length: 900 }, (_, at) => entryOf(keyOf(at), 'a'));
  batches.use((tree) => tree.append(entries));
  batches.use((tree) => {
    tree.setAll([entryOf('000', 'b')]);
    tree.setAll([entryOf('000', 'a'), entryOf('001', 'b')]);
  });
  batches.use((tree) => equal(String(tree.at(1)?.value), 'b'));
});
