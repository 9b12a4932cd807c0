import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { COPIES_MAX } from '../../../dynamo/protocol/keyspace.ts';
import { PendingRequests } from './pending-requests.ts';

const keyspace = 0 as KeyspaceNumber;
const request = { kind: 'count-keys', keyspace, slots: Buffer.alloc(2_048) } as const;
const KEY = Buffer.from('k');
const REQUEST = { request, budgetMs: 5, onResponse() {} } as const;

test('each member settles a request once, and the last member closes it', () => {
  const table = new PendingRequests(7);
  const { id } = table.open([2, 5], REQUEST, 10);
  equal(table.settle(id, 3), undefined);
  equal(table.settle(id + 1, 2), undefined);
  equal(table.settle(id, 5), REQUEST);
  equal(table.settle(id, 5), undefined);
  equal(table.size, 1);
  equal(table.settle(id, 2), REQUEST);
  equal(table.settle(id, 2), undefined);
  deepEqual([table.size, table.list()], [0, []]);
});

test('a response from a member behind a delegate counts as relayed', () => {
  const table = new PendingRequests(0);
  const copy = { kind: 'store-copy', keyspace, slot: 0 as Slot, key: KEY, object: KEY } as const;
  const call = { ...REQUEST, request: copy };
  const open = table.open([1, 2], call, 0);
  open.relay = { delegate: 1, isRepeated: false, dueMs: 9, repeatedTo: [] };
  deepEqual([table.isRelayed(open.id, 1), table.isRelayed(open.id, 2)], [false, true]);
  equal(table.isRelayed(open.id + 1, 2), false);
  open.relay = undefined;
  equal(table.isRelayed(open.id, 2), false);
});

test('a request has a deadline, and a time for onSlow only if it has slowAfterMs', () => {
  const table = new PendingRequests(0);
  const plain = table.open([1], REQUEST, 10);
  const hedged = table.open([1], { ...REQUEST, slowAfterMs: 3 }, 10);
  deepEqual([plain.deadlineMs, plain.slowMs], [15, Number.POSITIVE_INFINITY]);
  deepEqual([hedged.deadlineMs, hedged.slowMs], [15, 13]);
});

test('ids wrap around and skip those of pending requests', () => {
  const table = new PendingRequests(0xfffffffe);
  const first = table.open([1], REQUEST, 0);
  equal(first.id, 0xffffffff);
  const ids = new Set([first.id]);
  for (let n = 0; n < 1000; n++) {
    const { id } = table.open([1], REQUEST, 0);
    ok(!ids.has(id) && id < 2 ** 32);
    ids.add(id);
    table.settle(id, 1);
  }
  deepEqual(table.list(), [first]);
});

test('a request has at least one member and at most one for each bit', () => {
  const table = new PendingRequests(0);
  const members = Array.from({ length: COPIES_MAX }, (_, member) => member);
  const { id } = table.open(members, REQUEST, 0);
  for (const member of members) equal(table.settle(id, member), REQUEST);
  equal(table.size, 0);
  throws(() => table.open([...members, 31], REQUEST, 0));
  throws(() => table.open([], REQUEST, 0));
});

test('the table behaves like a map of sets', async () => {
  const step = fc.record({ members: fc.uniqueArray(fc.nat(5), { minLength: 1 }), old: fc.nat() });
  const property = fc.property(fc.array(step, { maxLength: 400 }), (steps) => {
    const table = new PendingRequests(3);
    const model = new Map<number, Set<number>>();
    for (const { members, old } of steps) {
      const { id } = table.open(members, REQUEST, 0);
      ok(!model.has(id));
      model.set(id, new Set(members));
      const settled = [...model.keys()][old % model.size] as number;
      const waiting = model.get(settled) as Set<number>;
      for (let member = 0; member <= old % 6; member++) {
        const isKnown = waiting.delete(member);
        equal(table.settle(settled, member) !== undefined, isKnown);
      }
      if (waiting.size === 0) model.delete(settled);
    }
    deepEqual(new Set(table.list().map(({ id }) => id)), new Set(model.keys()));
    equal(table.size, model.size);
  });
  await fc.assert(property, { numRuns: 300 });
});
