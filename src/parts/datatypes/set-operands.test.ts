// Operations on many sets: their results, and that they let other work run in between.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryPages, TINY_PAGES } from '../../../test/support/datatypes/test-pages.ts';
import { Collection } from './collection.ts';
import { countCommonMembers, intersectSets, MemberSet, subtractSets, uniteSets } from './sets.ts';
import {
  countIntersection,
  intersectScored,
  subtractScored,
  uniteScored,
} from './sorted-sets/algebra.ts';
import { finish } from './steps.ts';

function createMultiples(factor: number, count: number): MemberSet {
  const set = new MemberSet(Collection.create('set', new MemoryPages(), TINY_PAGES));
  set.addAll(Array.from({ length: count }, (_, index) => Buffer.from(`m${factor * index}`)));
  return set;
}

function toOperands(sets: readonly (MemberSet | undefined)[]) {
  return sets.map((set) => ({ set, weight: 1 }));
}

test('a difference leaves out the members of small, large and missing sets', () => {
  const first = createMultiples(1, 1_500);
  const small = [3, 5, 7, 11, 13].map((factor) => createMultiples(factor, 150));
  const others = [createMultiples(17, 2_000), undefined, ...small, createMultiples(2, 1_100)];
  const kept = first.slice().filter((member) => !others.some((set) => set?.has(member)));
  ok(kept.length > 100);
  deepEqual(finish(subtractSets([first, ...others])), kept);
  const scored = finish(subtractScored(toOperands([first, ...others])));
  deepEqual(
    scored.map(({ member }) => member),
    kept.sort(Buffer.compare),
  );
});

test('an operation on many small sets takes many steps', () => {
  const sets = new Array<MemberSet>(100).fill(createMultiples(2, 200));
  const operands = toOperands(sets);
  const operations = {
    sunion: uniteSets(sets),
    sinter: intersectSets(sets),
    sintercard: countCommonMembers(sets, 1_000),
    sdiff: subtractSets([createMultiples(1_001, 200), ...sets]),
    zunion: uniteScored(operands, 'sum'),
    zinter: intersectScored(operands, 'sum'),
    zintercard: countIntersection(operands, 1_000),
    zdiff: subtractScored(toOperands([createMultiples(1_001, 300), ...sets])),
  };
  for (const [name, steps] of Object.entries(operations)) ok([...steps].length >= 15, name);
});
