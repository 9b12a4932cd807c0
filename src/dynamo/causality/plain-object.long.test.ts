// Compares the byte-level functions with their counterparts for decoded objects, using random
// histories of one key.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { hasCode } from '../../base/errors.ts';
import { actorOf, type Dot, nodeNumberOf } from './dot.ts';
import { decodeObject, encodeObject, hasOrigins } from './object-format.ts';
import {
  isReplacedBy,
  PlainObject,
  type PlainPut,
  successorBytesMax,
  writeSuccessor,
} from './plain-object.ts';
import { closed, hasEarlierIncarnations } from './pruning.ts';
import { EMPTY_OBJECT, keepLatest, mergeObjects, writeSibling } from './siblings.ts';
import type { Sibling, StoredObject } from './stored-object.ts';
import { successorOf } from './successor.ts';
import {
  CUT_ACTOR,
  cutOf,
  EMPTY_VECTOR,
  type VectorEntry,
  type VersionVector,
} from './version-vector.ts';

const NODES = 4;
const NUMBERS = [1, 2, 130, 2 ** 21 - 1];
const NO_VALUE = Buffer.alloc(0);
const ONE = Buffer.from('1');

interface Step {
  readonly kind:
    | 'put'
    | 'blind put'
    | 'expiring put'
    | 'delete'
    | 'merge'
    | 'crash'
    | 'close'
    | 'cut';
  readonly at: number;
  readonly from: number;
  /** A timestamp from a small range, so that clocks stall and go backwards. */
  readonly time: number;
  readonly valueLength: number;
}

/** Base values for the numbers in a history, chosen so that varints of every length occur. */
interface Scale {
  readonly counter: number;
  readonly incarnation: number;
  readonly time: number;
}

const anyStep: fc.Arbitrary<Step> = fc.record({
  kind: fc.oneof(
    { arbitrary: fc.constant('put' as const), weight: 20 },
    { arbitrary: fc.constant('merge' as const), weight: 12 },
    { arbitrary: fc.constantFrom('expiring put' as const, 'delete' as const), weight: 4 },
    { arbitrary: fc.constant('crash' as const), weight: 1 },
    { arbitrary: fc.constant('close' as const), weight: 3 },
    { arbitrary: fc.constant('blind put' as const), weight: 1 },
  ),
  at: fc.nat(NODES - 1),
  from: fc.nat(NODES - 1),
  time: fc.nat(12),
  valueLength: fc.constantFrom(0, 1, 24, 25, 127, 128, 300),
});

const anySteps = fc
  .tuple(fc.array(anyStep, { maxLength: 40, size: 'max' }), fc.nat(9))
  .map(([steps, n]): Step[] => {
    // A truncated context stays truncated, so only one history in ten includes a truncation.
    if (n > 0 || steps.length === 0) return steps;
    return steps.with(steps.length >> 1, { ...steps[0]!, kind: 'cut' });
  });

const anyScale: fc.Arbitrary<Scale> = fc.record({
  counter: fc.constantFrom(0, 120, 2 ** 14, 2 ** 28 - 5, 2 ** 31 - 5, 2 ** 42, 2 ** 53 - 100),
  incarnation: fc.constantFrom(1, 31_000_000, 2 ** 32 - 100),
  time: fc.constantFrom(0, 2 ** 32 - 6, 1_800_000_000_000 * 2048, 2 ** 53 - 100),
});

const RULES = [
  { name: 'siblings', resolved: (object: StoredObject) => object },
  { name: 'latest', resolved: (object: StoredObject) => keepLatest(object) },
] as const;

/** Runs the steps and returns the replicas and the affected object after each step. */
function run(steps: readonly Step[], scale: Scale, { resolved }: (typeof RULES)[number]) {
  const replicas = NUMBERS.map((number) => ({
    object: EMPTY_OBJECT,
    actor: actorOf(number, scale.incarnation),
    counter: scale.counter,
  }));
  const states: StoredObject[] = [];
  for (const { kind, at, from, time, valueLength } of steps) {
    const here = replicas[at]!;
    const { context, siblings } = here.object;
    if (kind === 'merge') {
      here.object = resolved(mergeObjects(here.object, replicas[from]!.object));
    } else if (kind === 'crash') {
      here.actor = actorOf(NUMBERS[at]!, (here.actor >>> 0) + 1);
      here.counter = scale.counter;
    } else if (kind === 'close') {
      const all = replicas.map(({ object }) => object).reduce(mergeObjects<Sibling>);
      const { context, siblings } = resolved(all);
      for (const each of replicas) each.object = { context, siblings };
      here.object = { context: closed(context, siblings, NUMBERS), siblings };
    } else if (kind === 'cut') {
      if (cutOf(context) > 0) continue;
      here.object = { context: [{ actor: CUT_ACTOR, counter: 1 }, ...context], siblings };
    } else {
      here.counter += 1;
      const sibling: Sibling = {
        dot: { actor: here.actor, counter: here.counter },
        time: scale.time + time,
        expiresAt: kind === 'expiring put' ? scale.time + 1 : 0,
        isTombstone: kind === 'delete',
        value: kind === 'delete' ? NO_VALUE : Buffer.alloc(valueLength, here.counter),
      };
      const seen = kind === 'blind put' ? EMPTY_VECTOR : context;
      here.object = resolved(writeSibling(here.object, seen, sibling));
    }
    states.push(here.object);
  }
  return { states, replicas };
}

/** Whether PlainObject.read() is specified to accept the object. */
function isPlain({ context, siblings }: StoredObject): boolean {
  return siblings.length === 1 && cutOf(context) === 0 && context.length <= 16;
}

/** Reads the object from the middle of a padded buffer. */
function read(target: PlainObject, bytes: Buffer): boolean {
  const around = Buffer.alloc(20, 0xee);
  return target.read(Buffer.concat([around, bytes, around]), around.length, bytes.length);
}

/** Like read(), but throws if the reader accesses a padding byte. */
function readGuarded(target: PlainObject, bytes: Buffer): boolean {
  const around = Buffer.alloc(20, 0x01);
  const guarded = new Proxy(Buffer.concat([around, bytes, around]), {
    get(whole, name) {
      const at = Number(name);
      assert.ok(
        at >= around.length && at < around.length + bytes.length,
        `out-of-bounds read at offset ${at}`,
      );
      return whole[at];
    },
  });
  return target.read(guarded, around.length, bytes.length);
}

const before = new PlainObject();
const other = new PlainObject();

/**
 * Returns the bytes that writeSuccessor() writes, or undefined if it declines. Asserts that it
 * writes nothing outside its range.
 */
function successor(known: PlainObject | undefined, put: PlainPut): Buffer | undefined {
  const bytesMax = successorBytesMax(known, put);
  const target = Buffer.alloc(bytesMax + 20, 0xee);
  const end = writeSuccessor(target, 10, known, put);
  assert.ok(end <= 10 + bytesMax);
  assert.ok(end === 0 || new PlainObject().read(target, 10, end - 10));
  assert.ok(target.subarray(0, 10).every((byte) => byte === 0xee));
  assert.ok(target.subarray(10 + bytesMax).every((byte) => byte === 0xee));
  return end === 0 ? undefined : target.subarray(10, end);
}

function putOf({ actor, counter }: Dot, time: number, value: Buffer, expiresAt = 0): PlainPut {
  const padded = Buffer.concat([Buffer.from('<'), value, Buffer.from('>')]);
  const span = { value: padded, valueFrom: 1, valueLength: value.length };
  return { actor, counter, time, expiresAt, ...span };
}

/** Returns the expected encoding of the object after the put, computed with siblings.ts. */
function expectedSuccessor(
  known: StoredObject,
  dot: Dot,
  time: number,
  value: Buffer,
  expiresAt = 0,
) {
  const sibling = { dot, time, expiresAt, isTombstone: false, value };
  return encodeObject(writeSibling(known, known.context, sibling));
}

/**
 * Whether the context contains another incarnation of the writing node, or two incarnations of any
 * node.
 */
function hasSeveralIncarnations({ context }: StoredObject, { actor }: Dot): boolean {
  const node = nodeNumberOf(actor);
  const isOther = (each: Dot) => nodeNumberOf(each.actor) === node && each.actor !== actor;
  return hasEarlierIncarnations(context) || context.some(isOther);
}

test('a put over a counter encodes the same as successorOf, or is declined', async () => {
  const anyWrite = fc.record({
    at: fc.nat(1),
    kind: fc.constantFrom('put', 'put', 'add', 'derived add', 'merge'),
    amount: fc.constantFrom(1n, -300n, 2n ** 62n),
    time: fc.nat(12),
  });
  const seen = { written: 0, declined: 0 };
  const property = fc.property(fc.array(anyWrite, { maxLength: 16, size: 'max' }), (writes) => {
    const objects = [EMPTY_OBJECT, EMPTY_OBJECT];
    for (const [step, { at, kind, amount, time }] of writes.entries()) {
      const known = objects[at]!;
      if (kind === 'merge') {
        objects[at] = keepLatest(mergeObjects(known, objects[1 - at]!));
        continue;
      }
      const dot = { actor: actorOf(at + 1, 1), counter: step + 1 };
      const write = { dot, time: time + 1, expiresAt: 0, isTombstone: false, value: ONE };
      const sibling = successorOf(known, write, {
        ...{ keepsLatest: true, mayCount: kind !== 'put', purgedTime: 0, nowMs: 0 },
        order:
          kind === 'derived add' || (kind === 'add' && hasOrigins(known)) ? 'derived' : 'blind',
        effect: kind === 'put' ? undefined : amount,
      });
      objects[at] = writeSibling(known, known.context, sibling);
      if (kind !== 'put' || !read(before, encodeObject(known)) || !before.isCounted) continue;
      const bytes = successor(before, putOf(dot, write.time, ONE));
      if (bytes !== undefined) assert.deepEqual(bytes, encodeObject(objects[at]));
      seen[bytes === undefined ? 'declined' : 'written'] += 1;
    }
  });
  await fc.assert(property, { numRuns: 500 });
  assert.ok(Math.min(seen.written, seen.declined) > 20, JSON.stringify(seen));
});

for (const rule of RULES) {
  test(`rule ${rule.name}: PlainObject.read agrees with decodeObject`, async () => {
    let plain = 0;
    let all = 0;
    const property = fc.property(anySteps, anyScale, (steps, scale) => {
      for (const object of run(steps, scale, rule).states) {
        const bytes = encodeObject(object);
        const isRead = read(before, bytes);
        assert.equal(isRead, isPlain(object));
        if (isRead) assertMatches(before, object);
        plain += isRead ? 1 : 0;
        all += 1;
      }
    });
    await fc.assert(property, { numRuns: 500 });
    assert.ok(plain > all / 2, `${plain} of ${all} objects took the fast path`);
  });

  test(`rule ${rule.name}: writeSuccessor agrees with writeSibling`, async () => {
    let plain = 0;
    let all = 0;
    const value = fc.uint8Array({ maxLength: 200 }).map((bytes) => Buffer.from(bytes));
    const property = fc.property(anySteps, anyScale, fc.nat(12), value, (steps, scale, t, v) => {
      const { replicas } = run(steps, scale, rule);
      const time = scale.time + t;
      for (const { object, actor, counter } of replicas) {
        const dot = { actor, counter: counter + 1 };
        const end = t % 2 === 0 ? 0 : time;
        const isAbsent = object.context.length === 0;
        if (!isAbsent && !read(before, encodeObject(object))) continue;
        const bytes = successor(isAbsent ? undefined : before, putOf(dot, time, v, end));
        assert.equal(bytes === undefined, hasSeveralIncarnations(object, dot));
        if (bytes !== undefined)
          assert.deepEqual(bytes, expectedSuccessor(object, dot, time, v, end));
        plain += bytes === undefined || isAbsent ? 0 : 1;
        all += isAbsent ? 0 : 1;
      }
    });
    await fc.assert(property, { numRuns: 1_000 });
    assert.ok(plain > all / 2, `${plain} of ${all} successors took the fast path`);
  });

  test(`rule ${rule.name}: an absent key behaves like its purge watermark`, async () => {
    const seen = { successors: 0, replaced: 0, kept: 0 };
    const property = fc.property(anySteps, anyScale, fc.nat(), (steps, scale, n) => {
      const { replicas, states } = run(steps, scale, rule);
      for (const { object, actor, counter } of replicas) {
        const absent = { context: object.context, siblings: [] };
        if (absent.context.length === 0 || !before.readAbsent(absent.context)) continue;
        const dot = { actor, counter: counter + 1 };
        const bytes = successor(before, putOf(dot, scale.time + 1, NO_VALUE));
        assert.equal(bytes === undefined, hasSeveralIncarnations(absent, dot));
        if (bytes)
          assert.deepEqual(bytes, expectedSuccessor(absent, dot, scale.time + 1, NO_VALUE));
        seen.successors += bytes ? 1 : 0;
        const earlier = { context: states[n % states.length]!.context, siblings: [] };
        if (!before.readAbsent(earlier.context) || !read(other, encodeObject(object))) continue;
        const isReplaced = isReplacedBy(before, other);
        if (isReplaced) assert.deepEqual(mergeObjects<Sibling>(earlier, object), object);
        seen[isReplaced ? 'replaced' : 'kept'] += 1;
      }
    });
    await fc.assert(property, { numRuns: 300 });
    assert.ok(Math.min(...Object.values(seen)) > 20, JSON.stringify(seen));
  });

  test(`rule ${rule.name}: isReplacedBy agrees with mergeObjects`, async () => {
    let replaced = 0;
    let all = 0;
    const property = fc.property(anySteps, anyScale, fc.nat(), (steps, scale, n) => {
      const { states } = run(steps, scale, rule);
      for (const [i, theirs] of states.entries()) {
        const ours = states[(i + n) % states.length]!;
        const theirBytes = encodeObject(theirs);
        if (!read(before, encodeObject(ours)) || !read(other, theirBytes)) continue;
        const merged = encodeObject(rule.resolved(mergeObjects(ours, theirs)));
        const isReplaced = isReplacedBy(before, other);
        if (isReplaced) assert.deepEqual(merged, theirBytes);
        else if (merged.equals(theirBytes)) {
          // The fast path defers to the general code only if an actor is covered by a closed entry.
          const actors = theirs.context.map(({ actor }) => actor);
          assert.ok(ours.context.some(({ actor }) => !actors.includes(actor)));
        }
        replaced += isReplaced ? 1 : 0;
        all += 1;
      }
    });
    await fc.assert(property, { numRuns: 1_000 });
    assert.ok(replaced > all / 3, `${replaced} of ${all} copies were replaced`);
    assert.ok(replaced < all * 0.9, `${replaced} of ${all} copies were replaced`);
  });
}

function assertMatches(plain: PlainObject, { context, siblings }: StoredObject): void {
  const [{ time, expiresAt, isTombstone, value }] = siblings as [Sibling];
  const { bytes, valueFrom, valueLength, versionEnd } = plain;
  assert.deepEqual(
    [plain.time, plain.expiresAt, plain.isTombstone],
    [time, expiresAt, isTombstone],
  );
  assert.deepEqual(bytes.subarray(valueFrom, valueFrom + valueLength), value);
  const lengthBytes = isTombstone ? 0 : value.length < 128 ? 1 : 2;
  assert.equal(versionEnd + lengthBytes, valueFrom);
  assert.equal(plain.entryCount, context.length);
}

const entries = (count: number) => {
  return Array.from({ length: count }, (_, i) => ({ actor: actorOf(i + 1, 1), counter: 9 }));
};

/** Returns an object whose sibling was written by the actor of one of the context entries. */
function written(context: VersionVector, n = 0): StoredObject {
  const value = Buffer.from('v');
  const { actor, counter } = context[n % context.length]!;
  const dot = { actor, counter: counter - (n % counter) };
  const sibling = { dot, time: 5, expiresAt: 0, isTombstone: false, value };
  return { context, siblings: [sibling] };
}

/** Generates objects that need not be consistent with each other, as can happen after a fault. */
const anyPlainObject: fc.Arbitrary<StoredObject> = fc
  .tuple(
    fc.array(fc.record({ counter: fc.nat(3), isClosed: fc.boolean() }), { minLength: 3 }),
    fc.nat(),
  )
  .map(([facts, n]) => {
    const context = facts.slice(0, 3).flatMap(({ counter, isClosed }, i): VectorEntry[] => {
      if (counter === 0) return [];
      const entry = { actor: actorOf(i + 1, 1), counter };
      return [isClosed ? { ...entry, isClosed } : entry];
    });
    return written(context.length === 0 ? entries(1) : context, n);
  });

test('isReplacedBy agrees with mergeObjects even if both copies lack a write', async () => {
  const property = fc.property(anyPlainObject, anyPlainObject, (ours, theirs) => {
    assert.ok(read(before, encodeObject(ours)) && read(other, encodeObject(theirs)));
    const isReplaced = encodeObject(mergeObjects(ours, theirs)).equals(encodeObject(theirs));
    assert.equal(isReplacedBy(before, other), isReplaced);
  });
  await fc.assert(property, { numRuns: 5_000 });
});

test('the fast path accepts contexts and successors of up to 16 entries', () => {
  assert.ok(!read(before, encodeObject(written(entries(17)))));
  const longest = written(entries(16));
  assert.ok(read(before, encodeObject(longest)));
  const value = Buffer.from('w');
  const known = { actor: actorOf(16, 1), counter: 10 };
  assert.deepEqual(
    successor(before, putOf(known, 5, value)),
    expectedSuccessor(longest, known, 5, value),
  );
  assert.equal(
    successor(before, putOf({ actor: actorOf(99, 1), counter: 1 }, 5, value)),
    undefined,
  );
});

test('writeSuccessor declines a write that the context already covers', () => {
  assert.ok(read(before, encodeObject(written(entries(2)))));
  const [dot] = entries(1) as [Dot];
  assert.equal(successor(before, putOf(dot, 5, NO_VALUE)), undefined);
  assert.ok(successor(before, putOf({ ...dot, counter: 10 }, 5, NO_VALUE)));
});

test('writeSuccessor declines an object with the maximum timestamp', () => {
  const object = written(entries(1));
  const time = Number.MAX_SAFE_INTEGER;
  const last = { ...object, siblings: [{ ...object.siblings[0]!, time }] };
  assert.ok(read(before, encodeObject(last)));
  assert.equal(
    successor(before, putOf({ ...entries(1)[0]!, counter: 10 }, 5, NO_VALUE)),
    undefined,
  );
});

test('mutated objects are rejected, or read the same as by decodeObject', async () => {
  const history: Step[] = (['put', 'put', 'crash', 'put', 'close', 'expiring put'] as const).map(
    (kind, i) => ({ kind, at: i % 3 === 2 ? 0 : i % 3, from: 0, time: i, valueLength: 30 }),
  );
  const scale = { counter: 300, incarnation: 31_000_000, time: 1_800_000_000_000 * 2048 };
  const samples = run(history, scale, RULES[0]).states.filter(isPlain).map(encodeObject);
  samples.push(encodeObject(written([{ actor: actorOf(7, 2), counter: 1_000 }], 500)));
  const dot = { actor: actorOf(7, 3), counter: 2 ** 53 - 1 };
  const value = Buffer.from('w');
  let plain = 0;
  const property = fc.property(mutants(samples), mutants(samples), (bytes, theirs) => {
    const isRead = readGuarded(before, bytes);
    assert.equal(read(before, bytes), isRead);
    const object = tryDecode(bytes);
    // Bytes that decode to an object are not necessarily its canonical encoding.
    const isCanonical = object !== undefined && encodeObject(object).equals(bytes);
    assert.equal(isRead, isCanonical && isPlain(object));
    if (!isRead || object === undefined) return;
    plain += 1;
    assertMatches(before, object);
    const next = successor(before, putOf(dot, 5, value));
    if (next !== undefined) assert.deepEqual(next, expectedSuccessor(object, dot, 5, value));
    if (read(other, theirs)) isReplacedBy(before, other);
  });
  await fc.assert(property, casesOf(10_000));
  assert.ok(plain > 500, `${plain} mutants took the fast path`);
});

function tryDecode(bytes: Buffer): StoredObject | undefined {
  try {
    return decodeObject(bytes);
  } catch (error) {
    assert.ok(hasCode(error, 'BAD_BYTES'), String(error));
    return undefined;
  }
}
