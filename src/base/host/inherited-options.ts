// Decides which flags and variables of Node.js a child process or a worker thread inherits. Test
// runners and debuggers pass their own on to every process, where they would change what a node
// does: a debugger makes it wait, and coverage slows its scripts until they exceed their limit.

/** Matches the flags that wait for a debugger or take a fixed port, and the flag of watch mode. */
const RUNNER_FLAG = /^"?--(inspect(?!=(.*:)?0"?$)|inspect[-_](brk|wait)|watch)(=.*)?"?$/;
/** Matches one word of NODE_OPTIONS, which may have spaces within double quotes. */
const OPTION_WORD = /(?:"(?:\\.|[^"\\])*"|[^\s"])+/g;
const RUNNER_VARIABLE = /^(WATCH_REPORT_DEPENDENCIES|NODE_TEST_\w+|VSCODE_INSPECTOR_OPTIONS)$/;

/** Under Yarn's Plug'n'Play, the package cannot be read without the preloaded modules. */
export const NEEDS_PRELOADED_MODULES = process.versions.pnp !== undefined;

/** An operator's flags stay, such as the size of the heap or the module of a monitoring agent. */
export function withoutRunnerFlags(flags: readonly string[]): string[] {
  return flags.filter((flag) => !RUNNER_FLAG.test(flag));
}

export function withoutRunnerVariables(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const kept = Object.entries(environment).filter(([name]) => !RUNNER_VARIABLE.test(name));
  const options = environment.NODE_OPTIONS?.match(OPTION_WORD) ?? [];
  return {
    ...Object.fromEntries(kept),
    NODE_OPTIONS: withoutRunnerFlags(options).join(' '),
    // Node.js restores this variable if it is missing.
    NODE_V8_COVERAGE: '',
  };
}

/** Also removes the rest of NODE_OPTIONS, with its loaders and preloaded modules. */
export function withoutNodeOptions(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const kept = withoutRunnerVariables(environment);
  return NEEDS_PRELOADED_MODULES ? kept : { ...kept, NODE_OPTIONS: '' };
}
