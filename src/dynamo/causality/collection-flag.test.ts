// The flag that tells the head of a collection from a string must stay with its value.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorOf } from './dot.ts';
import { decodeObject, encodeObject } from './object-format.ts';
import { PlainObject } from './plain-object.ts';
import { EMPTY_OBJECT, mergeObjects, writeSibling } from './siblings.ts';
import type { Sibling, StoredObject } from './stored-object.ts';
import { successorOf } from './successor.ts';

function write(node: number, time: number, text: string, effect?: bigint): StoredObject {
  const dot = { actor: actorOf(node, 1), counter: 1 };
  const plain = { dot, time, expiresAt: 0, isTombstone: false, value: Buffer.from(text) };
  const flagged: Sibling = text === 'head' ? { ...plain, isCollection: true } : plain;
  const options = { effect, keepsLatest: true, mayCount: true, purgedTime: 0, nowMs: 0 };
  const order = effect === undefined ? 'blind' : 'derived';
  return writeSibling(EMPTY_OBJECT, [], successorOf(EMPTY_OBJECT, flagged, { ...options, order }));
}

test('a head keeps its flag when it is encoded, and the fast path leaves it alone', () => {
  const bytes = encodeObject(write(1, 5, 'head'));
  const { context, siblings } = write(1, 5, 'head');
  const head = { ...siblings[0], origin: undefined, deleted: undefined, counter: undefined };
  assert.deepEqual(decodeObject(bytes), { context, siblings: [head] });
  assert.equal(new PlainObject().read(bytes, 0, bytes.length), false);
  const copy = new PlainObject();
  assert.ok(copy.readAnyType(bytes, 0, bytes.length) && copy.isCollection);
  assert.equal(bytes.toString('latin1', copy.valueFrom), 'head');
});

test('the flag follows the value through a merge with a counter', () => {
  const counted = mergeObjects(write(1, 5, 'head'), write(2, 3, '1', 1n));
  const shownBy = (object: StoredObject) => {
    const [only] = decodeObject(encodeObject(object)).siblings;
    return [String(only?.value), only?.isCollection];
  };
  assert.deepEqual(shownBy(counted), ['head', true]);
  assert.deepEqual(shownBy(mergeObjects(counted, write(3, 9, 'text'))), ['text', undefined]);
});
