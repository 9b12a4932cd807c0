// Random histories of one slot on three primaries: writes, deletes, late and lost copies, nodes
// that restart as new actors, and purges that only some nodes complete. Replicas that erase
// dead data must return the same values as replicas with the same history that erase nothing.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { type Actor, actorOf, type Dot } from '../../causality/dot.ts';
import { deadFrom, EMPTY_OBJECT, mergeObjects, writeSibling } from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import {
  CUT_ACTOR,
  covers,
  EMPTY_VECTOR,
  type VersionVector,
} from '../../causality/version-vector.ts';
import {
  isCoveredByWatermark,
  isErasable,
  raisedWatermark,
} from '../../objects/watermark-rules.ts';

const PRIMARIES = 3;
const KEYS = 2;

type Step =
  | { readonly kind: 'write'; readonly at: number; readonly key: number; readonly dies: boolean }
  | { readonly kind: 'send'; readonly from: number; readonly at: number; readonly key: number }
  /** A delayed copy that was sent `age` messages ago arrives. */
  | { readonly kind: 'late'; readonly age: number; readonly at: number }
  | { readonly kind: 'crash'; readonly at: number }
  | { readonly kind: 'erase'; readonly at: number }
  /**
   * A purge. The primary `missing` does not receive its result; if `missing` is PRIMARIES,
   * all primaries do.
   */
  | { readonly kind: 'purge'; readonly missing: number };

const at = fc.nat(PRIMARIES - 1);
const key = fc.nat(KEYS - 1);
const anySteps: fc.Arbitrary<Step[]> = fc.array(
  fc.oneof(
    {
      weight: 3,
      arbitrary: fc.record({ kind: fc.constant('write' as const), at, key, dies: fc.boolean() }),
    },
    { weight: 3, arbitrary: fc.record({ kind: fc.constant('send' as const), from: at, at, key }) },
    {
      weight: 2,
      arbitrary: fc.record({ kind: fc.constant('late' as const), age: fc.nat(40), at }),
    },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('crash' as const), at }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('erase' as const), at }) },
    {
      weight: 2,
      arbitrary: fc.record({ kind: fc.constant('purge' as const), missing: fc.nat(PRIMARIES) }),
    },
  ),
  { maxLength: 60 },
);

class Primary {
  readonly objects = new Map<number, StoredObject>();
  watermark: VersionVector = EMPTY_VECTOR;
  #counter = 0;
  #incarnation = 1;
  readonly #number: number;
  readonly #erases: boolean;

  constructor(number: number, erases: boolean) {
    this.#number = number + 1;
    this.#erases = erases;
  }

  get last(): Dot {
    return { actor: this.#actor, counter: this.#counter };
  }

  get #actor(): Actor {
    return actorOf(this.#number, this.#incarnation);
  }

  objectOf(key: number): StoredObject {
    return this.objects.get(key) ?? { context: this.watermark, siblings: [] };
  }

  write(key: number, isTombstone: boolean): void {
    this.#counter += 1;
    const before = this.objectOf(key);
    const facts = { dot: this.last, time: 1, expiresAt: 0, isTombstone };
    const sibling: Sibling = { ...facts, value: Buffer.alloc(0) };
    this.objects.set(key, writeSibling(before, before.context, sibling));
  }

  merge(key: number, copy: StoredObject): void {
    const merged = mergeObjects(this.objectOf(key), copy);
    if (this.objects.has(key) || merged.siblings.length > 0) this.objects.set(key, merged);
  }

  crash(): void {
    this.#incarnation += 1;
    this.#counter = 0;
  }

  raise(watermark: VersionVector): void {
    this.watermark = watermark;
    this.erase();
  }

  erase(): void {
    if (!this.#erases) return;
    for (const [key, object] of this.objects) {
      if (isErasable(object, this.watermark, 0)) this.objects.delete(key);
    }
  }
}

class Slot {
  readonly primaries: Primary[];
  readonly #frames: [key: number, copy: StoredObject][] = [];

  constructor(erases: boolean) {
    this.primaries = Array.from({ length: PRIMARIES }, (_, number) => new Primary(number, erases));
  }

  take(step: Step): void {
    if (step.kind === 'purge') this.#purge(step.missing);
    else {
      const primary = this.primaries[step.at] as Primary;
      if (step.kind === 'write') primary.write(step.key, step.dies);
      else if (step.kind === 'crash') primary.crash();
      else if (step.kind === 'erase') primary.erase();
      else if (step.kind === 'late') this.#late(step.age, primary);
      else this.#send(step.key, this.primaries[step.from] as Primary, primary);
    }
  }

  syncAll(): void {
    for (let key = 0; key < KEYS; key++) {
      const merged = this.primaries
        .map((primary) => primary.objectOf(key))
        .reduce((one, other) => mergeObjects(one, other), EMPTY_OBJECT);
      for (const primary of this.primaries) primary.merge(key, merged);
    }
  }

  /** Returns, for each primary, the names of the live siblings of all keys. */
  liveSiblings(): string[][] {
    return this.primaries.map((primary) => {
      const names: string[] = [];
      for (let key = 0; key < KEYS; key++) {
        for (const { dot, isTombstone } of primary.objectOf(key).siblings) {
          if (!isTombstone) names.push(`${key}: ${dot.actor}/${dot.counter}`);
        }
      }
      return names;
    });
  }

  #send(key: number, from: Primary, to: Primary): void {
    const copy = from.objectOf(key);
    this.#frames.push([key, copy]);
    to.merge(key, copy);
  }

  #late(age: number, to: Primary): void {
    const frame = this.#frames[this.#frames.length - 1 - age];
    if (frame !== undefined) to.merge(...frame);
  }

  #purge(missing: number): void {
    const reached = this.primaries.map(({ last, watermark }) => ({ last, watermark }));
    this.syncAll();
    const watermark = raisedWatermark(reached);
    this.primaries.forEach((primary, index) => {
      if (index !== missing) primary.raise(watermark);
    });
  }
}

test('replicas that purge return the same values as replicas that never purge', async () => {
  await fc.assert(
    fc.property(anySteps, (steps) => {
      const [erasing, keeping] = [new Slot(true), new Slot(false)];
      for (const step of steps) {
        erasing.take(step);
        keeping.take(step);
      }
      erasing.syncAll();
      keeping.syncAll();
      deepEqual(erasing.liveSiblings(), keeping.liveSiblings());
    }),
    { numRuns: 3_000 },
  );
});

test('a completed purge erases all data that was dead when it began', async () => {
  await fc.assert(
    fc.property(anySteps, (steps) => {
      const slot = new Slot(true);
      for (const step of steps) slot.take(step);
      slot.take({ kind: 'purge', missing: PRIMARIES });
      for (const { objects } of slot.primaries) {
        for (const object of objects.values()) equal(deadFrom(object), Number.POSITIVE_INFINITY);
      }
    }),
    { numRuns: 1_000 },
  );
});

test('a watermark covers the reported dots, and earlier incarnations only of primaries', () => {
  const old = [{ actor: actorOf(9, 4), counter: 7 }];
  const watermark = raisedWatermark([
    { last: { actor: actorOf(2, 5), counter: 0 }, watermark: old },
    { last: { actor: actorOf(1, 3), counter: 8 }, watermark: EMPTY_VECTOR },
  ]);
  for (const [number, incarnation, counter, isCovered] of [
    [1, 3, 8, true],
    [1, 3, 9, false],
    [1, 2, 99, true],
    [1, 4, 1, false],
    [2, 4, 1, true],
    [2, 5, 1, false],
    [9, 4, 7, true],
    [9, 3, 1, false],
    [7, 1, 1, false],
  ] as const) {
    equal(covers(watermark, { actor: actorOf(number, incarnation), counter }), isCovered);
  }
});

test('an object is dead when all its siblings have expired or are tombstones', () => {
  const dot = { actor: actorOf(1, 1), counter: 1 };
  const sibling = (isTombstone: boolean, expiresAt: number) => ({
    dot,
    time: 1,
    isTombstone,
    expiresAt,
  });
  const from = (...siblings: ReturnType<typeof sibling>[]) =>
    deadFrom({ context: [dot], siblings });
  equal(from(), 0);
  equal(from(sibling(true, 0)), 0);
  equal(from(sibling(false, 5)), 5);
  equal(from(sibling(false, 5), sibling(true, 0), sibling(false, 7)), 7);
  equal(from(sibling(false, 5), sibling(false, 0)), Number.POSITIVE_INFINITY);
});

test('a watermark covers a truncated context if it covers its remaining nodes', () => {
  const entry = { actor: actorOf(3, 9), counter: 2 };
  const cut = [{ actor: CUT_ACTOR, counter: 8 }, entry];
  ok(isCoveredByWatermark(cut, [{ ...entry, isClosed: true }]));
  ok(!isCoveredByWatermark(cut, [{ actor: actorOf(3, 9), counter: 1, isClosed: true }]));
  ok(
    !isCoveredByWatermark(
      [...cut, { actor: actorOf(4, 1), counter: 1 }],
      [{ ...entry, isClosed: true }],
    ),
  );
});
