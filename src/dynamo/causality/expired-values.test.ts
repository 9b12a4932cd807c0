import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { actorOf } from './dot.ts';
import { firstStrippableMs, stripExpired } from './expired-values.ts';
import { decodeObject, encodeObject } from './object-format.ts';
import { EMPTY_OBJECT, keepLatest, liveSiblings, mergeObjects, writeSibling } from './siblings.ts';
import type { StoredObject } from './stored-object.ts';
import { isStub } from './stub.ts';
import { EMPTY_VECTOR } from './version-vector.ts';

const HORIZON_MS = 1_000;

function siblingOf(node: number, counter: number, text: string, expiresAt: number) {
  const dot = { actor: actorOf(node, 1), counter };
  return { dot, time: 10 * counter, expiresAt, isTombstone: false, value: Buffer.from(text) };
}

function objectOf(text: string, expiresAt: number): StoredObject {
  return writeSibling(EMPTY_OBJECT, EMPTY_VECTOR, siblingOf(1, 1, text, expiresAt));
}

test('only values that have expired by the horizon become stubs, in the same format', () => {
  const object = [0, HORIZON_MS, HORIZON_MS + 1].reduce((known, expiresAt, index) => {
    return writeSibling(known, EMPTY_VECTOR, siblingOf(index + 1, 1, 'text', expiresAt));
  }, EMPTY_OBJECT);
  equal(firstStrippableMs(object), HORIZON_MS);
  const stripped = stripExpired(object, HORIZON_MS);
  deepEqual(stripped.siblings.map(isStub), [false, true, false]);
  equal(firstStrippableMs(stripped), HORIZON_MS + 1);
  equal(liveSiblings(stripped, 1).length, 2, 'a stub has expired on every clock');
  const encoded = encodeObject(stripped);
  equal(encoded[0], 1, 'every release can read a stub');
  deepEqual(decodeObject(encoded).context, decodeObject(encodeObject(object)).context);
});

test('intents and integers keep their values', () => {
  for (const object of [objectOf('an intent', 1), objectOf('-17', 500)]) {
    equal(firstStrippableMs(object), Number.POSITIVE_INFINITY);
    deepEqual(stripExpired(object, HORIZON_MS), object);
  }
});

test('stripping at any time gives the same result as stripping at the end', async () => {
  const replica = fc.nat(2);
  const step = fc.oneof(
    fc.record({ write: replica, expiresAt: fc.constantFrom(0, 500, 2_000) }),
    fc.record({ merge: replica, from: replica }),
    fc.record({ strip: replica }),
  );
  const property = fc.property(
    fc.array(step, { maxLength: 20 }),
    fc.boolean(),
    (steps, isLatest) => {
      const [whole, stripping] = [false, true].map((strips) => {
        const copies = [EMPTY_OBJECT, EMPTY_OBJECT, EMPTY_OBJECT];
        for (const [index, each] of steps.entries()) {
          if ('write' in each) {
            const own = copies[each.write]!;
            const sibling = siblingOf(each.write + 1, index + 1, `v${index}`, each.expiresAt);
            copies[each.write] = writeSibling(own, own.context, sibling);
          } else if ('merge' in each) {
            const merged = mergeObjects(copies[each.merge]!, copies[each.from]!);
            copies[each.merge] = isLatest ? keepLatest(merged) : merged;
          } else if (strips) copies[each.strip] = stripExpired(copies[each.strip]!, HORIZON_MS);
        }
        return copies.map((copy) => stripExpired(copy, HORIZON_MS));
      });
      deepEqual(stripping, whole);
    },
  );
  await fc.assert(property, { numRuns: 200 });
});

test('merging a stub with its unstripped value changes neither copy', () => {
  const whole = objectOf('text', 500);
  const stub = stripExpired(whole, HORIZON_MS);
  equal(mergeObjects(whole, stub), whole);
  equal(mergeObjects(stub, whole), stub);
});
