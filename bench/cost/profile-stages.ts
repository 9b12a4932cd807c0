// Assigns a call stack to the stage of a request that it serves. A folder does not tell that:
// storage, for example, reads keys for commands, and writes entries for rounds.

type Rule = readonly [file: RegExp, stage: string];

const RUNNER = /^(leader\/execution\/batch-run|commands\/transactions\/transaction-runner)\.ts$/;
/** In both lists, the innermost file that has a rule decides. */
const WITHIN_RUNNER: readonly Rule[] = [
  [/^(lua|commands\/scripts)\//, 'Lua'],
  [/^datatypes\/tree\/|^leader\/.*pages/, 'pages'],
  [/^leader\//, 'keys'],
  [/^(commands|datatypes)\//, 'commands'],
];
const OUTSIDE_RUNNER: readonly Rule[] = [
  [/^replication\/tombstone-gc\//, 'purging'],
  [/^(server|server-state|sessions|routing|services|auth|diagnostics|reports)\//, 'clients'],
  [/^(leader|raft)\//, 'rounds'],
];
/** Frames and syncs begin in callbacks of their own, so no caller shows what they serve. */
const INPUT_AND_OUTPUT = /^(node\/transport|host\/network|host\/disk|storage\/log)\//;

/** `files` are the source files of the stack, the outermost first. */
export function findStage(files: readonly string[]): string {
  const rules = files.some((file) => RUNNER.test(file)) ? WITHIN_RUNNER : OUTSIDE_RUNNER;
  for (const file of files.toReversed()) {
    const rule = rules.find(([pattern]) => pattern.test(file));
    if (rule !== undefined) return rule[1];
  }
  return files.some((file) => INPUT_AND_OUTPUT.test(file)) ? 'rounds' : 'other';
}
