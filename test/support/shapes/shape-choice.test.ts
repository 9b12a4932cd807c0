// Tests how the runner chooses the shapes of a run.

import { deepEqual, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { chooseShapes, SHAPES } from '../../../scripts/test-shapes.js';

test('a run has three nodes, unless TEST_SHAPE names other shapes', () => {
  deepEqual(chooseShapes(undefined), ['three-nodes']);
  deepEqual(chooseShapes('all'), SHAPES);
  deepEqual(chooseShapes('on-disk,one-node'), ['on-disk', 'one-node']);
  throws(() => chooseShapes('seven-nodes'), /TEST_SHAPE must be .*six-nodes/);
});
