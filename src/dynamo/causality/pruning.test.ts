import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { actorOf } from './dot.ts';
import { decodeObject, encodeObject } from './object-format.ts';
import { ACTORS_MAX, closed, hasEarlierIncarnations, trimmed } from './pruning.ts';
import { EMPTY_OBJECT, mergeObjects, subsumes, writeSibling } from './siblings.ts';
import type { Sibling, StoredObject } from './stored-object.ts';
import { CUT_ACTOR, covers, cutOf, descends, type VersionVector } from './version-vector.ts';

const NODES = 3;

function entry(node: number, incarnation: number, counter = 1) {
  return { actor: actorOf(node, incarnation), counter };
}

function sibling(node: number, incarnation: number, counter = 1): Sibling {
  const value = Buffer.from(`${node}/${incarnation}:${counter}`);
  return {
    dot: entry(node, incarnation, counter),
    time: 1,
    expiresAt: 0,
    isTombstone: false,
    value,
  };
}

test('a closed entry covers the earlier incarnations of its node', () => {
  const context = [entry(1, 1), entry(1, 5), entry(2, 3), entry(3, 1), entry(3, 2), entry(3, 4, 9)];
  assert.ok(hasEarlierIncarnations(context));
  const shorter = closed(context, [], [1, 2, 3]);
  assert.deepEqual(shorter, [
    { ...entry(1, 5), isClosed: true },
    entry(2, 3),
    { ...entry(3, 4, 9), isClosed: true },
  ]);
  assert.ok(!hasEarlierIncarnations(shorter));
  assert.equal(closed(shorter, [], [1, 2, 3]), shorter);
  assert.ok(descends(shorter, context) && !descends(context, shorter));
  assert.ok(covers(shorter, entry(3, 3, 1_000)) && !covers(shorter, entry(3, 5)));
});

test('an entry is not closed while an earlier incarnation has a sibling', () => {
  const context = [entry(1, 1), entry(1, 5), entry(2, 3), entry(2, 4)];
  const kept = closed(context, [sibling(1, 1), sibling(2, 4)], [1, 2]);
  assert.deepEqual(kept, [entry(1, 1), entry(1, 5), { ...entry(2, 4), isClosed: true }]);
});

test('entries of nodes that are not primaries are not closed', () => {
  const context = [entry(1, 1), entry(1, 5), entry(4, 3), entry(4, 4)];
  const kept = closed(context, [], [1, 2, 3]);
  assert.deepEqual(kept, [{ ...entry(1, 5), isClosed: true }, entry(4, 3), entry(4, 4)]);
});

/**
 * Returns an object that was written in sequence by each of the given (node, incarnation) pairs.
 */
function written(
  incarnations: readonly (readonly [node: number, incarnation: number])[],
): StoredObject {
  return incarnations.reduce<StoredObject>(
    (object, [node, incarnation]) =>
      writeSibling(object, object.context, sibling(node, incarnation)),
    EMPTY_OBJECT,
  );
}

const manyIncarnations = Array.from({ length: ACTORS_MAX + 20 }, (_, i) => {
  return [1 + (i % NODES), 10 + i] as const;
});

test('a context that is too long loses its oldest entries and records the cut', () => {
  const whole = written(manyIncarnations.slice(0, ACTORS_MAX));
  assert.equal(whole.context.length, ACTORS_MAX);
  assert.equal(cutOf(whole.context), 0);
  const { context, siblings } = written(manyIncarnations);
  assert.equal(context.length, ACTORS_MAX + 1);
  assert.equal(cutOf(context), 10 + 20);
  assert.deepEqual(siblings.length, 1);
  const [cut, ...entries] = context;
  assert.equal(cut?.actor, CUT_ACTOR);
  const incarnations = manyIncarnations
    .slice(20)
    .map(([node, incarnation]) => entry(node, incarnation).actor);
  assert.deepEqual(
    entries.map(({ actor }) => actor),
    incarnations.sort((a, b) => a - b),
  );
});

test('merging a cut context with an older copy returns the cut copy', () => {
  const before = written(manyIncarnations.slice(0, ACTORS_MAX));
  const after = written(manyIncarnations);
  assert.equal(mergeObjects(before, after), after);
  assert.equal(mergeObjects(after, before), after);
  assert.ok(subsumes(after, before));
  assert.ok(!subsumes(before, after));
});

test('a replaced write that reappears after a cut can be replaced again', () => {
  const [first] = manyIncarnations;
  const stale = written([first!]);
  const merged = mergeObjects(written(manyIncarnations), stale);
  assert.deepEqual(merged.siblings.map(({ value }) => `${value}`).sort(), ['1/10:1', '3/129:1']);
  assert.deepEqual(decodeObject(encodeObject(merged)), merged);
  assert.equal(mergeObjects(merged, stale), merged);
  const resolved = writeSibling(merged, merged.context, sibling(2, 500));
  assert.equal(resolved.siblings.length, 1);
});

test('the latest incarnation of a node is never cut, however old it is', () => {
  const quiet = Array.from({ length: ACTORS_MAX + 5 }, (_, i) => entry(100 + i, 1));
  assert.equal(trimmed(quiet, []), quiet);
});

type Step = { readonly at: number; readonly from: number; readonly kind: number };

/**
 * Generates steps in which replicas crash before most of their writes, so that contexts grow until
 * they are truncated.
 */
const anySteps: fc.Arbitrary<Step[]> = fc.array(
  fc.record({ at: fc.nat(NODES - 1), from: fc.nat(NODES - 1), kind: fc.nat(5) }),
  { minLength: 150, maxLength: 400, size: 'max' },
);

interface Run {
  readonly replicas: readonly StoredObject[];
  readonly newest: readonly string[];
}

function run(steps: readonly Step[]): Run {
  const replicas: StoredObject[] = Array.from({ length: NODES }, () => EMPTY_OBJECT);
  let incarnation = 1;
  for (const { at, from, kind } of steps) {
    if (kind === 0) replicas[at] = mergeObjects(replicas[at]!, replicas[from]!);
    else {
      incarnation += 1;
      const { context } = replicas[at]!;
      replicas[at] = writeSibling(replicas[at]!, context, sibling(at + 1, incarnation));
    }
  }
  // A write that only one replica has seen cannot have been replaced by another write.
  const newest = replicas.flatMap(({ siblings }, i) =>
    siblings
      .filter(({ dot }) => replicas.every((each, j) => i === j || !covers(each.context, dot)))
      .map(({ value }) => `${value}`),
  );
  return { replicas, newest };
}

function mergeInOrder(replicas: readonly StoredObject[], order: readonly number[]): StoredObject {
  return order.map((i) => replicas[i]!).reduce(mergeObjects<Sibling>);
}

test('replicas with cut contexts converge in any order and lose no value', async () => {
  let cuts = 0;
  const orders = [
    [0, 1, 2],
    [2, 1, 0],
    [1, 2, 0, 1, 2],
  ];
  const property = fc.property(anySteps, (steps) => {
    const { replicas, newest } = run(steps);
    const [first, ...others] = orders.map((order) => mergeInOrder(replicas, order));
    for (const other of others) assert.deepEqual(other, first);
    const values = first!.siblings.map(({ value }) => `${value}`);
    for (const value of newest) assert.ok(values.includes(value), value);
    for (const own of replicas) {
      assert.equal(mergeObjects(first!, own), first);
      assert.ok(subsumes(first!, own));
    }
    assert.deepEqual(decodeObject(encodeObject(first!)), first);
    if (cutOf(first!.context) > 0) cuts += 1;
  });
  await fc.assert(property, { numRuns: 100 });
  assert.ok(cuts > 20, `${cuts} of 100 were cut`);
});

test('a context is not cut below what its siblings need', () => {
  const siblings = Array.from({ length: ACTORS_MAX + 10 }, (_, i) => sibling(1, 1 + i));
  const context: VersionVector = siblings.map(({ dot }) => dot);
  assert.equal(trimmed(context, siblings).length, ACTORS_MAX + 10);
});
