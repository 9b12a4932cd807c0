// Chooses the shapes of cluster on which a run of the differential and client tests takes place.
// test/support/shapes/shaped-cluster.ts defines the shapes.

import { spawnSync } from 'node:child_process';
import { ROOT } from './checkout.js';

export const SHAPES = /** @type {const} */ ([
  'one-node',
  'three-nodes',
  'six-nodes',
  'processes',
  'load-balancer',
  'on-disk',
]);

/**
 * Returns the shapes that `wanted` names, which is `all` or a comma-separated list. Without
 * `wanted`, each commit has the shape after that of its parent.
 */
export function chooseShapes(wanted, root = ROOT) {
  if (!wanted) return [SHAPES[findCommitNumber(root) % SHAPES.length]];
  if (wanted === 'all') return [...SHAPES];
  const names = wanted.split(',');
  if (names.every((name) => SHAPES.includes(name))) return names;
  throw new Error(`TEST_SHAPE must be 'all' or some of ${SHAPES.join()}, but is '${wanted}'.`);
}

/** Returns 0 outside a repository. */
function findCommitNumber(root) {
  const git = (...args) => spawnSync('git', args, { cwd: root, encoding: 'utf8' }).stdout?.trim();
  // The commits of a shallow clone cannot be counted, so the hash decides.
  if (git('rev-parse', '--is-shallow-repository') === 'true') {
    return Number.parseInt(git('rev-parse', 'HEAD').slice(0, 8), 16);
  }
  return Number(git('rev-list', '--count', 'HEAD') ?? 0);
}
