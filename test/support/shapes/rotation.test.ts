// Tests how the runner chooses the shapes of a run.

import { deepEqual, throws } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { chooseShapes, SHAPES } from '../../../scripts/test-shapes.js';
import { requires } from '../tools.ts';

const AUTHOR = ['-c', 'user.name=Test', '-c', 'user.email=test@example.org'];

test('consecutive commits take all shapes', requires('the git history'), (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'kvorum-rotation-'));
  t.after(() => rmSync(cwd, { recursive: true }));
  execFileSync('git', ['init', '--quiet'], { cwd });
  const chosen = SHAPES.flatMap(() => {
    execFileSync('git', [...AUTHOR, 'commit', '--allow-empty', '--message=next'], { cwd });
    return chooseShapes(undefined, cwd);
  });
  deepEqual(chosen.toSorted(), SHAPES.toSorted());
});

test('TEST_SHAPE overrides the rotation', () => {
  deepEqual(chooseShapes('all'), SHAPES);
  deepEqual(chooseShapes('on-disk,one-node'), ['on-disk', 'one-node']);
  throws(() => chooseShapes('seven-nodes'), /TEST_SHAPE must be .*six-nodes/);
});
