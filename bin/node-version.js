// Decides which Node.js versions can run Kvorum. The oldest is that of @types/node, so the compiler
// finds every use of a later API.

export const NODE_MIN = '26.6';

/** These commands lock a directory or run a node. The others also work under Bun. */
const NODE_COMMANDS = ['start', 'dev', 'init', 'doctor', 'backup'];

/** Returns the name of the runtime if it only imitates Node.js, and cannot run the command. */
export function findUnfitRuntime(command) {
  if (process.versions.deno !== undefined) return 'Deno';
  return process.versions.bun !== undefined && NODE_COMMANDS.includes(command) ? 'Bun' : undefined;
}

/** Whether the current Node.js can run Kvorum. */
export function isAbleNode() {
  const [major, minor] = process.versions.node.split('.').map(Number);
  const [majorMin, minorMin] = NODE_MIN.split('.').map(Number);
  return major > majorMin || (major === majorMin && minor >= minorMin);
}
