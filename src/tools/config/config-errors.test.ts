import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { didYouMean, nearestName } from './config-errors.ts';

const KNOWN = ['node-id', 'listen', 'http', 'capacity', 'cluster', 'cluster-name'];

test('suggests the nearest name if at most a third of the letters differ', () => {
  const cases = [
    ['lisen', 'listen'],
    ['listne', 'listen'], // Swapping two adjacent letters counts as one edit.
    ['LISTEN', 'listen'],
    ['nodeid', 'node-id'],
    ['capasity', 'capacity'],
    ['clustername', 'cluster-name'],
    ['zebra', undefined],
    ['port', undefined],
    ['', undefined],
  ] as const;
  for (const [typed, nearest] of cases) equal(nearestName(typed, KNOWN), nearest, typed);
});

test('lists all names when none is close', () => {
  equal(didYouMean('htpp', KNOWN), 'Did you mean http?');
  equal(didYouMean('zebra', ['a1', 'b2']), 'Valid names: a1, b2.');
  equal(didYouMean('on', ['off', 'required']), 'Valid names: off, required.');
});
