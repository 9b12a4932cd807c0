import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { actorOf } from './dot.ts';
import { firstStrippableMs, stripExpired } from './expired-values.ts';
import { decodeObject, encodeObject } from './object-format.ts';
import {
  EMPTY_OBJECT,
  keepLatest,
  liveSiblings,
  mergeObjects,
  type StoredObject,
  writeSibling,
} from './siblings.ts';
import { isStub } from './stub.ts';
import { successorOf } from './successor.ts';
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
  equal(encoded[0], 1, 'every release reads it');
  deepEqual(decodeObject(encoded).context, decodeObject(encodeObject(object)).context);
});

test('intents and integers keep their values', () => {
  for (const object of [objectOf('an intent', 1), objectOf('-17', 500)]) {
    equal(firstStrippableMs(object), Number.POSITIVE_INFINITY);
    deepEqual(stripExpired(object, HORIZON_MS), object);
  }
});

test('replicas that strip at any time hold what the others hold after stripping', () => {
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
  fc.assert(property, { numRuns: 200 });
});

test('a stub and its whole value change neither copy when they meet', () => {
  const whole = objectOf('text', 500);
  const stub = stripExpired(whole, HORIZON_MS);
  equal(mergeObjects(whole, stub), whole);
  equal(mergeObjects(stub, whole), stub);
});

test('a counter that was made to last elsewhere does not revive a stub as an empty value', () => {
  const options = {
    order: 'derived',
    keepsLatest: true,
    mayCount: true,
    purgedTime: 0,
    nowMs: 2,
  } as const;
  const after = (
    known: StoredObject,
    write: ReturnType<typeof siblingOf>,
    effect?: bigint | 'expire',
  ) => {
    return writeSibling(known, known.context, successorOf(known, write, { ...options, effect }));
  };
  const first = objectOf('5', 500);
  const appended = after(first, siblingOf(1, 2, '5x', 500));
  const counted = after(first, siblingOf(2, 3, '6', 500), 1n);
  const persisted = after(counted, siblingOf(2, 4, '6', 0), 'expire');
  const [revived] = liveSiblings(mergeObjects(appended, persisted), HORIZON_MS);
  equal(String(revived?.value), '5x', 'the base is from one side and the expiry from the other');
  const merged = mergeObjects(stripExpired(appended, HORIZON_MS), persisted);
  ok(merged.siblings.every(isStub));
});
