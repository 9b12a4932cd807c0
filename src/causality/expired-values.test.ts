import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import type { Effect } from './counter.ts';
import { actorOf } from './dot.ts';
import { firstStrippableMs, stripExpired } from './expired-values.ts';
import { fromMillis } from './hybrid-clock.ts';
import { decodeObject, encodeObject } from './object-format.ts';
import { EMPTY_OBJECT, keepLatest, liveSiblings, mergeObjects, writeSibling } from './siblings.ts';
import type { Sibling, StoredObject } from './stored-object.ts';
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
  equal(encoded[0], 1, 'every release can read a stub');
  deepEqual(decodeObject(encoded).context, decodeObject(encodeObject(object)).context);
});

test('intents and integers keep their values', () => {
  for (const object of [objectOf('an intent', 1), objectOf('-17', 500)]) {
    equal(firstStrippableMs(object), Number.POSITIVE_INFINITY);
    deepEqual(stripExpired(object, HORIZON_MS), object);
  }
});

test('stripping at any time gives the same result as stripping at the end', () => {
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

test('merging a stub with its unstripped value changes neither copy', () => {
  const whole = objectOf('text', 500);
  const stub = stripExpired(whole, HORIZON_MS);
  equal(mergeObjects(whole, stub), whole);
  equal(mergeObjects(stub, whole), stub);
});

/** The object after a derived write at `nowMs`. */
function after(known: StoredObject, write: Sibling, effect?: Effect, nowMs = 2): StoredObject {
  const options = { order: 'derived', keepsLatest: true, mayCount: true, purgedTime: 0 } as const;
  const sibling = successorOf(known, write, { ...options, effect, nowMs });
  return writeSibling(known, known.context, sibling);
}

/** Two concurrent successors of an expiring number: a text, and a counter without an expiry. */
function textAndCounter() {
  const first = objectOf('5', 500);
  const counted = after(first, siblingOf(2, 8, '6', 500), 1n);
  return {
    appended: after(first, siblingOf(1, 2, '5x', 500)),
    persisted: after(counted, siblingOf(2, 9, '6', 0), 'expire'),
  };
}

function liveValuesOf(object: StoredObject): string[] {
  return liveSiblings(object, HORIZON_MS).map(({ value }) => String(value));
}

test('a counter persisted on another node does not revive a stub as an empty value', () => {
  const { appended, persisted } = textAndCounter();
  const whole = mergeObjects(appended, persisted);
  deepEqual(liveValuesOf(whole), ['5x'], 'the base is from one side and the expiry from the other');
  const merged = mergeObjects(stripExpired(appended, HORIZON_MS), persisted);
  ok(merged.siblings.every(isStub));
});

test('a value that replaced a stub lives, in whichever order it is merged with a counter', () => {
  const { appended, persisted } = textAndCounter();
  const stub = stripExpired(appended, HORIZON_MS);
  const replaced = after(stub, siblingOf(1, 3, 'new', 0));
  const merged = mergeObjects(replaced, persisted);
  deepEqual(liveValuesOf(merged), ['new']);
  deepEqual(mergeObjects(mergeObjects(stub, persisted), replaced), merged);
});

test('an increment of a stub replaces the text, also on a replica with a concurrent write', () => {
  const write = { ...siblingOf(2, 2, 'text', 500), time: fromMillis(100) };
  const text = writeSibling(EMPTY_OBJECT, EMPTY_VECTOR, write);
  const stub = stripExpired(text, HORIZON_MS);
  const counted = after(stub, siblingOf(2, 3, '1', 0), 1n, HORIZON_MS);
  for (const copy of [text, stub]) {
    const other = keepLatest(mergeObjects(copy, objectOf('older', 0)));
    deepEqual(liveValuesOf(mergeObjects(other, counted)), ['1']);
  }
});
