// Messages suggest commands as `kvorum status`. A user of npx or of `npm start` has no such program
// on the path, and needs `npx kvorum status`.

const COMMAND = /(?<![\w/.-]|npx )kvorum(?= (?:--)?[a-z])/g;
/** Matches what npm runs for `npx kvorum`, for `npm start`, and for a script of an application. */
const NPM_SCRIPT = /^['"]?kvorum\b|^node scripts\/start\.js\b/;

/** Rewrites the commands in a message, so that they run in the user's shell. */
export function adaptCommands(message: string, env: NodeJS.ProcessEnv = process.env): string {
  const isRunByNpm = NPM_SCRIPT.test(env.npm_lifecycle_script ?? '');
  return isRunByNpm ? message.replaceAll(COMMAND, 'npx kvorum') : message;
}
