// Decides which Node.js versions can run Kvorum. Kvorum needs SQLite, which locks data directories,
// and type stripping for TypeScript merge functions. Both must be available without a flag.

export const NODE_MIN = '22.18';

/** Whether the current Node.js can run Kvorum. */
export function isAbleNode() {
  const [major, minor] = process.versions.node.split('.').map(Number);
  const [majorMin, minorMin] = NODE_MIN.split('.').map(Number);
  return major > majorMin || (major === majorMin && minor >= minorMin);
}
