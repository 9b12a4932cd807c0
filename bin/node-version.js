// Decides which versions of Node.js can run Kvorum. Earlier versions read data beyond the memory
// slowly (src/base/host/disk/ffi.ts).

export const NODE_MIN = '26.10';

/** These commands lock a directory or run a node. The others also work under Bun. */
const NODE_COMMANDS = ['start', 'dev', 'init', 'doctor', 'backup'];

/** Returns the name of the runtime if it only imitates Node.js, and cannot run the command. */
export function findUnfitRuntime(command) {
  if (process.versions.deno !== undefined) return 'Deno';
  return process.versions.bun !== undefined && NODE_COMMANDS.includes(command) ? 'Bun' : undefined;
}

/** Exits with a message if this Node.js is too old. */
export function requireNodeVersion() {
  const [major, minor] = process.versions.node.split('.').map(Number);
  const [majorMin, minorMin] = NODE_MIN.split('.').map(Number);
  if (major > majorMin || (major === majorMin && minor >= minorMin)) return;
  const what = `kvorum needs Node.js ${NODE_MIN} or newer, and this is ${process.version}`;
  process.stderr.write(`error: ${what}
  fix:  install a newer Node.js, or run one with npx:  npx -p node@26 kvorum …\n`);
  process.exit(1);
}
