// The search of XREADGROUP … CLAIM: its order against a model, and the pages that it reads.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { MemoryPages, TINY_PAGES } from '../../../../test/support/datatypes/test-pages.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import { DEFAULT_ENCODING_LIMITS as LIMITS } from '../../../parts/datatypes/encoding-limits.ts';
import { finish } from '../../../parts/datatypes/steps.ts';
import {
  type ConsumerGroup,
  createGroup,
  findGroup,
} from '../../../parts/datatypes/streams/consumer-groups.ts';
import { Stream } from '../../../parts/datatypes/streams/streams.ts';
import { findClaimable } from './pending-entries.ts';

const NAME = Buffer.from('name');
const TIMES = { seenMs: 0, activeMs: 0 };

function createWithEntries(collection: Collection, count: number): ConsumerGroup {
  const stream = new Stream(collection, LIMITS);
  for (let id = 1n; id <= count; id++) stream.add({ id, words: [NAME, NAME] });
  return createGroup(stream, NAME, { lastId: 0n, entriesRead: 0n }) as ConsumerGroup;
}

/** Searches at the time 100. */
function search(group: ConsumerGroup, count: number, idleMsMin: number): bigint[] {
  return finish(findClaimable(group, { nowMs: 100 }, { count, idleMsMin })).map(({ id }) => id);
}

test('released entries are claimed first, and then the longest idle', async () => {
  const step = fc.tuple(fc.nat(9), fc.bigInt(1n, 20n), fc.nat(100));
  const run = fc.property(fc.array(step, { minLength: 30, maxLength: 80 }), (steps) => {
    const collection = Collection.create('stream', new MemoryPages(), TINY_PAGES);
    const group = createWithEntries(collection, 20);
    /** Maps each id to its delivery time, or to a negative number in the order of release. */
    const model = new Map<bigint, number>();
    for (const [at, [kind, id, ms]] of steps.entries()) {
      const owner = group.findConsumer(NAME) ?? group.createConsumer(NAME, TIMES);
      if (kind <= 3) {
        group.setPending({ id, owner, deliveredMs: ms, deliveries: 1n });
        model.set(id, ms);
      } else if (kind === 4) {
        group.setPending({ id, owner: undefined, deliveredMs: 0, deliveries: 1n });
        model.set(id, at - 1_000);
      } else if (kind === 5) equal(group.acknowledge(id), model.delete(id));
      else if (kind === 6) group.stream.delete(id);
      else if (kind === 7 && ms < 20) {
        finish(group.deleteConsumer(owner));
        for (const [each, time] of model) if (time >= 0) model.delete(each);
      } else if (kind === 7) group.extendIdleIndex(2);
      else if (at > 20) {
        const idle = [...model].filter(([each, time]) => time <= ms && group.stream.has(each));
        const ids = idle.sort((a, b) => a[1] - b[1] || Number(a[0] - b[0])).map(([each]) => each);
        deepEqual(search(group, Number(id), 100 - ms), ids.slice(0, Number(id)));
      }
    }
    group.destroy();
    equal(collection.hasTree(7), false);
  });
  await fc.assert(run, casesOf(50));
});

test('a search reads few pages, however many entries are pending or deleted', () => {
  const pages = new MemoryPages();
  let collection = Collection.create('stream', pages);
  const first = createWithEntries(collection, 24_000);
  const owner = first.createConsumer(NAME, TIMES);
  for (let id = 1n; id <= 24_000n; id++) {
    first.setPending({ id, owner, deliveredMs: id === 24_000n ? 60 : 50, deliveries: 1n });
  }
  first.stream.trim({ keep: { length: 12_000 }, isApproximate: false, limit: 24_000 });
  const searchAgain = (idleMsMin: number) => {
    collection = Collection.open(collection.save(), pages);
    pages.reads = 0;
    return search(findGroup(new Stream(collection, LIMITS), NAME) as ConsumerGroup, 2, idleMsMin);
  };
  const [ids, claimable] = [[1, 2, 3].map(() => searchAgain(10)), [12_001n, 12_002n]];
  deepEqual(ids, [[], claimable, claimable]);
  for (const idleMsMin of [10, 90]) {
    deepEqual(searchAgain(idleMsMin), idleMsMin === 10 ? claimable : []);
    ok(pages.reads <= 30, `${pages.reads} pages were read`);
  }
});
