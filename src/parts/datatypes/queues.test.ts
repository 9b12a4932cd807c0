// Lists and streams on tiny pages, against arrays. test/differential/ compares their commands with
// redis-server.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { MemoryPages, TINY_PAGES } from '../../../test/support/datatypes/test-pages.ts';
import { checkTrees } from '../../../test/support/datatypes/test-tree-check.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { Collection } from './collection.ts';
import { DEFAULT_ENCODING_LIMITS as LIMITS } from './encoding-limits.ts';
import { List } from './lists.ts';
import { finish } from './steps.ts';
import { ALL_IDS, type ConsumerGroup, createGroup, findGroup } from './streams/consumer-groups.ts';
import { Stream } from './streams/streams.ts';

const text = (value: unknown) => Buffer.from(`${value}`);

/** Saves and reopens a collection, and checks that exactly its pages are stored. */
function reopen(collection: Collection, pages: MemoryPages): Collection {
  const head = collection.save();
  equal(checkTrees(head, (page) => pages.read(page)).size, pages.stored.size);
  return Collection.open(head, pages, TINY_PAGES);
}

test('a list behaves like an array', async () => {
  const end = fc.constantFrom('left', 'right');
  const step = fc.tuple(fc.nat(4), end, fc.nat(40), fc.nat(5));
  const run = fc.property(fc.array(step, { minLength: 10, maxLength: 30 }), (steps) => {
    const pages = new MemoryPages();
    let collection = Collection.create('list', pages, TINY_PAGES);
    let model: string[] = [];
    for (const [kind, from, count, value] of steps) {
      const list = new List(collection, LIMITS);
      // The model is seen from the chosen end.
      if (from === 'right') model.reverse();
      if (kind <= 1) {
        const values = Array.from({ length: count }, (_, at) => `${(value * at) % 4}`);
        list.push(from, values.map(text));
        model.unshift(...values.reverse());
      } else if (kind === 2 && count === 1 && model.length > 0) {
        deepEqual(String(list.pop(from)), model.shift());
      } else if (kind === 2) {
        deepEqual(list.sliceFrom(from, 0, count).map(String), model.splice(0, count));
        list.drop(from, count);
      } else if (kind === 3) {
        let removed = 0;
        model = model.filter((each) => each !== `${value}` || removed > count || !++removed);
        equal(finish(list.remove(text(value), from, count + 1)), removed);
      } else {
        list.trim(value, -1 - value);
        model = model.slice(value, Math.max(0, model.length - value));
      }
      if (from === 'right') model.reverse();
      collection = reopen(collection, pages);
      deepEqual(new List(collection, LIMITS).range(0, -1).map(String), model);
    }
  });
  await fc.assert(run, casesOf(30));
});

test('a stream through which many jobs have passed is as small as at the start', () => {
  const pages = new MemoryPages();
  let collection = Collection.create('stream', pages, TINY_PAGES);
  const limits = { ...LIMITS, streamNodeEntries: 10 };
  createGroup(new Stream(collection, limits), text('g'), { lastId: 0n, entriesRead: 0n });
  const sizes: number[] = [];
  for (let round = 0, id = 0n; round < 20; round++) {
    const stream = new Stream(collection, limits);
    const group = findGroup(stream, text('g')) as ConsumerGroup;
    const owner =
      group.findConsumer(text(round % 2)) ??
      group.createConsumer(text(round % 2), { seenMs: round, activeMs: 0 });
    for (let count = 0; count < 30; count++) stream.add({ id: ++id, words: [text('f'), text(id)] });
    const earlier = group.pending(ALL_IDS);
    for (const entry of group.readNew(100)) {
      group.setPending({ id: entry.id, owner, deliveredMs: round, deliveries: 1n });
    }
    for (const entry of earlier) ok(group.acknowledge(entry.id));
    stream.trim({ keep: { length: 25 }, isApproximate: true, limit: 1_000 });
    deepEqual([stream.length, stream.blockCount, group.lag], [30, 3, 0n]);
    deepEqual([group.pendingCount(), group.pendingCount(owner)], [30, 30]);
    collection = reopen(collection, pages);
    sizes.push(pages.stored.size);
  }
  ok((sizes.at(-1) as number) <= 1.5 * (sizes[1] as number), `the pages grew: ${sizes}`);
  (findGroup(new Stream(collection, limits), text('g')) as ConsumerGroup).destroy();
  new Stream(collection, limits).trim({ keep: { length: 0 }, isApproximate: false, limit: 1_000 });
  reopen(collection, pages);
  equal(pages.stored.size, 0);
});
