// Three replicas with disagreeing clocks write texts, numbers and expiries to one key, strip
// expired values at any time, and exchange their copies in any order.

import { deepEqual, equal, notEqual } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import type { Effect } from '../../base/write-effect.ts';
import { parseIntegerValue, withClosedContext } from './counter.ts';
import { actorOf } from './dot.ts';
import { stripExpired } from './expired-values.ts';
import { fromMillis } from './hybrid-clock.ts';
import { decodeObject, encodeObject } from './object-format.ts';
import { RACE_WINDOW_MS } from './origin.ts';
import { EMPTY_OBJECT, keepLatest, liveSiblings, mergeObjects, writeSibling } from './siblings.ts';
import type { Sibling, StoredObject } from './stored-object.ts';
import { isStub, STUB_EXPIRY } from './stub.ts';
import { successorOf, type WriteOrder } from './successor.ts';

const START_MS = 1_800_000_000_000;
/** A short expiry. Replicas strip what has expired by this time. */
const SOON_MS = 1_000;
const LATE_MS = 2 * RACE_WINDOW_MS;
const LONG_MS = 100 * RACE_WINDOW_MS;

const WRITES = ['set text', 'set number', 'getset number', 'append', 'incr', 'expire'] as const;

interface Write {
  readonly command: (typeof WRITES)[number] | 'del' | 'getdel' | 'push';
  /** The node number: 1, 2 or 3. */
  readonly node: number;
  /** The clock of the node, in milliseconds since START_MS, as is `untilMs`. */
  readonly atMs: number;
  /** The expiry that SET and EXPIRE write. An EXPIRE without an expiry is a PERSIST. */
  readonly untilMs?: number | undefined;
  readonly incarnation?: number;
  /** False for the stored writes of earlier releases, which did not flag an overwrite. */
  readonly flagsOverwrite?: boolean;
}

let counter = 0;

function run(known: StoredObject, step: Write, forcedOrder?: WriteOrder): StoredObject {
  const { command, node, atMs, untilMs, incarnation = 1, flagsOverwrite = true } = step;
  const nowMs = START_MS + atMs;
  const [old] = liveSiblings(known, nowMs);
  const parsed = old === undefined ? 0 : parseIntegerValue(old.value);
  const number = parsed === undefined ? undefined : BigInt(parsed);
  if (command === 'incr' && number === undefined) return known;
  const isTombstone = command === 'del' || command === 'getdel';
  if (old === undefined && (command === 'expire' || isTombstone)) return known;
  const [order, effect, value]: [WriteOrder, Effect, string] = (
    {
      'set text': ['blind', 'replace', `text${node}`],
      'set number': ['blind', 'replace', `${100 * node}`],
      'getset number': ['derived', 'replace', `${100 * node}`],
      append: ['derived', 'replace', `${old?.value ?? ''}x`],
      push: ['derived', 'replace', `head${node}`],
      incr: ['derived', 1n, `${(number ?? 0n) + 1n}`],
      expire: ['derived', 'expire', `${old?.value}`],
      getdel: ['derived', 'replace', ''],
      del: ['blind-delete', 'replace', ''],
    } satisfies Record<Write['command'], [WriteOrder, Effect, string]>
  )[command];
  const newExpiry = untilMs === undefined || isTombstone ? 0 : START_MS + untilMs;
  const isCollection = command === 'push' || (command === 'expire' && old?.isCollection);
  const write = {
    dot: { actor: actorOf(node, incarnation), counter: ++counter },
    time: fromMillis(nowMs),
    expiresAt: command === 'incr' || command === 'append' ? (old?.expiresAt ?? 0) : newExpiry,
    isTombstone,
    value: Buffer.from(value),
    ...(isCollection && { isCollection }),
  };
  // The slot was purged just now, so that writes to the absent key have equal origins.
  const purgedTime = fromMillis(START_MS - 1);
  const options = { effect, keepsLatest: true, mayCount: true, purgedTime, nowMs };
  const sibling = successorOf(known, write, {
    ...options,
    order: forcedOrder ?? order,
  });
  // A release that set no flag still passed on the flag of the previous version.
  const inheritsFlag = known.siblings[0]?.counter?.order?.isOverwrite === true;
  const isUnflagged = !flagsOverwrite && !inheritsFlag && effect === 'replace';
  const written = isUnflagged ? withoutOverwriteFlag(sibling) : sibling;
  return stored(writeSibling(known, known.context, written));
}

function withoutOverwriteFlag(sibling: Sibling): Sibling {
  const table = sibling.counter;
  if (table?.order === undefined) return sibling;
  return { ...sibling, counter: { ...table, order: { ...table.order, isOverwrite: false } } };
}

function stored(object: StoredObject): StoredObject {
  return decodeObject(encodeObject(keepLatest(object)));
}

function merge(a: StoredObject, b: StoredObject): StoredObject {
  return stored(mergeObjects(a, b));
}

function strip(object: StoredObject): StoredObject {
  return stripExpired(object, START_MS + SOON_MS);
}

/** Returns the object with every expired text as a stub, also the base of a counter. */
function withoutExpiredTexts({ context, siblings }: StoredObject): StoredObject {
  return {
    context,
    siblings: siblings.map((sibling) => {
      const plain = { context, siblings: [{ ...sibling, counter: undefined }] };
      const isExpired = strip(plain).siblings.every(isStub);
      return isExpired ? { ...sibling, expiresAt: STUB_EXPIRY, value: Buffer.alloc(0) } : sibling;
    }),
  };
}

function visibleValue(object: StoredObject, atMs = LATE_MS): string | undefined {
  const [live] = liveSiblings(object, START_MS + atMs);
  return live && `${live.value}${live.expiresAt === 0 ? '' : ' expiring'}`;
}

/** Returns what clients see after the merge, and asserts that neither order nor stubs matter. */
function outcomeOf(text: StoredObject, other: StoredObject): string | undefined {
  notEqual(strip(text).siblings.find(isStub), undefined);
  const outcome = visibleValue(merge(strip(text), other));
  equal(visibleValue(merge(other, strip(text))), outcome);
  equal(visibleValue(merge(text, other)), outcome);
  return outcome;
}

function incrementedAndPersisted(known: StoredObject, atMs: number, order?: WriteOrder) {
  const counted = run(known, { command: 'incr', node: 2, atMs }, order);
  return run(counted, { command: 'expire', node: 2, atMs }, order);
}

const SET_100 = { command: 'set number', node: 1, atMs: 0 } as const;

test('increments that were persisted outlive a text that expired on another replica', () => {
  const first = run(EMPTY_OBJECT, { ...SET_100, untilMs: SOON_MS });
  const appended = run(first, { command: 'append', node: 1, atMs: 1 });
  equal(outcomeOf(appended, incrementedAndPersisted(first, 2)), '1');

  const lasting = run(EMPTY_OBJECT, SET_100);
  const text = run(lasting, { command: 'set text', node: 1, atMs: 1, untilMs: SOON_MS });
  equal(outcomeOf(text, incrementedAndPersisted(lasting, LATE_MS)), '1');
  equal(outcomeOf(text, incrementedAndPersisted(lasting, 2)), undefined, 'a SET wins a race');
});

test('an increment of a stub outlives a concurrent change of the expired text', () => {
  const text = run(EMPTY_OBJECT, { command: 'set text', node: 1, atMs: 0, untilMs: SOON_MS });
  for (const copy of [text, strip(text)]) {
    const counted = run(copy, { command: 'incr', node: 2, atMs: 2 * SOON_MS });
    for (const command of ['append', 'expire'] as const) {
      const changed = run(text, { command, node: 1, atMs: 1 });
      equal(visibleValue(merge(changed, counted)), '1', command);
      equal(visibleValue(merge(counted, strip(changed))), '1', command);
    }
  }
});

test('a value that replaced increments survives a concurrent expiry change', () => {
  const counted = run(run(EMPTY_OBJECT, SET_100), { command: 'incr', node: 1, atMs: 1 });
  const expiring = run(counted, { command: 'expire', node: 2, atMs: 3, untilMs: LONG_MS });
  const outcomesOf = (flagsOverwrite: boolean) => {
    return (['append', 'getset number'] as const).map((command) => {
      const replaced = run(counted, { command, node: 3, atMs: 2, flagsOverwrite });
      return visibleValue(merge(replaced, expiring));
    });
  };
  deepEqual(outcomesOf(true), ['101x', '300']);
  deepEqual(outcomesOf(false), ['101x expiring', '300 expiring']);
});

test('a counter without origins does not revive a stub as an empty value', () => {
  const text = run(EMPTY_OBJECT, { command: 'set text', node: 1, atMs: 0, untilMs: SOON_MS });
  equal(visibleValue(merge(strip(text), incrementedAndPersisted(EMPTY_OBJECT, 1, 'blind'))), '1');
});

/** Generates the copies of three replicas. */
function histories(commands: readonly Write['command'][], marks = [true]) {
  const node = fc.integer({ min: 1, max: 3 });
  const writes = fc.record({
    command: fc.constantFrom(...commands, 'append', 'incr', 'incr', 'expire', 'expire'),
    node: fc.integer({ min: 1, max: 3 }),
    atMs: fc.constantFrom(0, 0, 1, 2, 2 * SOON_MS, LATE_MS, LATE_MS + 1),
    untilMs: fc.constantFrom(undefined, SOON_MS, SOON_MS, LONG_MS),
    flagsOverwrite: fc.constantFrom(...marks),
  });
  const exchanges = fc.record({ to: node, from: node, strips: fc.boolean() });
  const steps = fc.array(fc.oneof(writes, writes, exchanges), { maxLength: 20, size: 'max' });
  return steps.map((all) => {
    const copies = [EMPTY_OBJECT, EMPTY_OBJECT, EMPTY_OBJECT];
    for (const step of all) {
      if ('command' in step) copies[step.node - 1] = run(copies[step.node - 1]!, step);
      else {
        const merged = merge(copies[step.to - 1]!, copies[step.from - 1]!);
        copies[step.to - 1] = step.strips ? strip(merged) : merged;
      }
    }
    return { steps: all, copies: copies as [StoredObject, StoredObject, StoredObject] };
  });
}

test('a merge depends neither on its order nor on which copies are stubs', async () => {
  const property = fc.property(
    histories([...WRITES, 'del', 'getdel'], [true, true, false]),
    ({ copies: [a, b, c] }) => {
      const expected = withoutExpiredTexts(merge(merge(a, b), c));
      const orders = [
        [a, b, c],
        [b, c, a],
        [c, a, b],
      ] as const;
      for (const [x, y, z] of orders) {
        const results = [
          merge(z, merge(y, x)),
          merge(merge(strip(x), y), z),
          merge(strip(merge(strip(y), strip(x))), strip(z)),
          merge(merge(merge(strip(x), y), z), x),
        ];
        for (const result of results) deepEqual(withoutExpiredTexts(result), expected);
      }
      notEqual(visibleValue(expected, 0)?.split(' ')[0], '', 'no write has an empty value');
    },
  );
  await fc.assert(property, casesOf(500));
});

/** Returns what clients see after the copies are merged, which must not depend on the order. */
function outcomeOfAll(...[a, b, c]: [StoredObject, StoredObject, StoredObject]) {
  const merged = merge(merge(a, b), c);
  deepEqual(merge(merge(b, c), a), merged);
  deepEqual(merge(merge(c, a), b), merged);
  return visibleValue(merged);
}

test('a text, a counter and an overwrite on three sides merge into one of their values', () => {
  const base = run(EMPTY_OBJECT, SET_100);
  const counted = run(base, { command: 'incr', node: 2, atMs: 1 });
  const overwritten = run(counted, { command: 'getset number', node: 3, atMs: 2 });
  const text = run(base, { command: 'append', node: 1, atMs: 3 });
  const expiring = run(counted, { command: 'expire', node: 2, atMs: 4, untilMs: LONG_MS });
  equal(outcomeOfAll(text, expiring, overwritten), '300');
});

test('closing a context does not remove the last increment that could replace a text', () => {
  const base = run(EMPTY_OBJECT, SET_100);
  const text = run(base, { command: 'append', node: 1, atMs: 2 });
  const counted = run(base, { command: 'incr', node: 2, atMs: 1 });
  const change = { command: 'expire', node: 2, atMs: 3, untilMs: LONG_MS, incarnation: 2 } as const;
  const expiring = run(counted, change);
  equal(visibleValue(merge(text, withClosedContext(expiring, [1, 2, 3]))), '1 expiring');

  const next = run(expiring, { command: 'incr', node: 2, atMs: 4, incarnation: 2 });
  equal(withClosedContext(next, [1, 2, 3]).context.length, next.context.length - 1);
});

test('concurrent writes of which none deletes or expires never merge into no value', async () => {
  const atMs = fc.oneof({ arbitrary: fc.nat(9), weight: 9 }, fc.constant(LATE_MS));
  const untilMs = fc.constantFrom(undefined, LONG_MS);
  const writesOf = (node: number, ...usual: Write['command'][]) => {
    const any = fc.constantFrom(...WRITES, 'push');
    const command = fc.oneof({ arbitrary: fc.constantFrom(...usual), weight: 2 }, any);
    const write = fc.record({ command, node: fc.constant(node), atMs, untilMs });
    return fc.array(write, { maxLength: 2 });
  };
  const runAll = (known: StoredObject, steps: readonly Write[]) => {
    return steps.reduce((object, step) => run(object, step), known);
  };
  // One side is cut off first. The other two share an increment, and then lose each other too.
  const sides = fc.tuple(
    writesOf(1, 'set number'),
    writesOf(1, 'append', 'push'),
    writesOf(2, 'incr'),
    writesOf(2, 'expire'),
    writesOf(3, 'getset number', 'append'),
  );
  const property = fc.property(sides, ([before, first, shared, second, third]) => {
    const base = runAll(EMPTY_OBJECT, before);
    const counted = runAll(run(base, { command: 'incr', node: 2, atMs: 0 }), shared);
    const outcome = outcomeOfAll(
      runAll(base, first),
      runAll(counted, second),
      runAll(counted, third),
    );
    notEqual(outcome, undefined);
  });
  await fc.assert(property, casesOf(1_000));
});

test('the writes of three replicas never merge into a tombstone without a delete', async () => {
  const property = fc.property(histories(WRITES), ({ copies }) => {
    equal(copies.reduce(merge).siblings[0]?.isTombstone ?? false, false);
  });
  await fc.assert(property, casesOf(500));
});
