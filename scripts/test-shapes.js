// Chooses the shapes of cluster on which a run of the differential and client tests takes place.
// test/support/shapes/shaped-cluster.ts defines the shapes.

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
 * `wanted`, the shape is the cluster that the guarantees assume.
 */
export function chooseShapes(wanted) {
  if (!wanted) return ['three-nodes'];
  if (wanted === 'all') return [...SHAPES];
  const names = wanted.split(',');
  if (names.every((name) => SHAPES.includes(name))) return names;
  throw new Error(`TEST_SHAPE must be 'all' or some of ${SHAPES.join()}, but is '${wanted}'.`);
}
