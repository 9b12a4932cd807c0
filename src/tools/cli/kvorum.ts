// The entry point of the command line: `kvorum COMMAND …`, with the commands of commands.ts. A
// failed action throws; the error is printed here and determines the exit code.

import { enableCompileCache } from 'node:module';
import { join } from 'node:path';
import { Command, CommanderError } from 'commander';
import { badOption, hasCode, KvorumError } from '../../base/errors.ts';
import { KVORUM_VERSION } from '../../base/versions.ts';
import { adviseOnRedisSetting } from '../config/redis-settings.ts';
import { PACKAGE_ROOT } from '../package-root.ts';
import { COMMANDS, type CommandRow, INTERNAL_COMMANDS } from './commands.ts';
import { EXIT, EXIT_CODES_HELP, exitCodeOf } from './terminal/exit-code.ts';
import { printError } from './terminal/output.ts';
import { adaptCommands } from './terminal/suggested-commands.ts';

/**
 * Directory of the compile cache, which halves the startup time. It is under node_modules rather
 * than /tmp, because its contents are executed.
 */
const COMPILE_CACHE = join(PACKAGE_ROOT, 'node_modules/.cache/kvorum');

const HELP = `
First steps:
  $ kvorum dev                     three nodes on this machine; leave it running
  $ kvorum put greeting hello      in another terminal
  OK
  $ kvorum get greeting --url redis://127.0.0.1:7003
  hello
  $ kvorum status
  $ redis-cli -p 7001              any Redis client works

--help shows the examples of a command. All commands except completion take --json.
Messages cite files in docs/, examples/ and deploy/: kvorum docs FILE prints them.
Settings: flags override KVORUM_… variables, which override the --config file.

${EXIT_CODES_HELP}`;

function program(): Command {
  const root = new Command('kvorum')
    .description('A distributed key-value store: any Redis client, no single point of failure.')
    .version(KVORUM_VERSION, '-V, --version', 'print the version')
    .configureHelp({ showGlobalOptions: false })
    .helpCommand('help [command]', 'show the help of a command')
    .addHelpText('after', HELP);
  const rows = new Map<Command, CommandRow>();
  for (const row of COMMANDS) rows.set(root.command(row.name).description(row.summary), row);
  for (const row of INTERNAL_COMMANDS) {
    rows.set(root.command(row.name, { hidden: true }).description(row.summary), row);
  }
  root.hook('preSubcommand', async (_, command) => {
    const define = await rows.get(command)?.load();
    define?.(command);
  });
  for (const command of [root, ...rows.keys()]) {
    command.exitOverride().configureOutput({
      outputError: () => undefined,
      writeOut: (help) => process.stdout.write(adaptCommands(help)),
      writeErr: (help) => process.stderr.write(adaptCommands(help)),
    });
  }
  return root;
}

/** Maps command names known from other systems to advice on the Kvorum equivalent. */
const COMMAND_ADVICE = new Map([
  ['join', 'kvorum start --join HOST:PORT starts a node that joins.'],
  ['replace', 'kvorum plan --add NEW --replace OLD shows how to replace a node with a new one.'],
  ['remove', 'kvorum leave NODE removes a node.'],
]);

/** Commands that accept node settings as flags. */
const NODE_COMMANDS = ['start', 'dev', 'config', 'doctor'];

/** Returns advice if an unknown flag of a node is the name of a setting in other programs. */
async function adviseOnNodeFlag(command: string, flag: string): Promise<string | undefined> {
  if (!NODE_COMMANDS.includes(command)) return undefined;
  const { translateSetting } = await import('../config/node-setting.ts');
  // kvorum dev chooses the names and addresses of its nodes itself.
  const meant = command === 'dev' ? undefined : translateSetting(flag.replace(/^-+|=.*/gs, ''));
  if (meant === undefined) return adviseOnRedisSetting(flag);
  return `Did you mean --${meant}${meant === 'listen' ? ' HOST:PORT' : ''}?`;
}

/** Converts a commander usage error to a BAD_OPTION error. */
async function usageError(error: CommanderError): Promise<Error> {
  const [what = '', suggestion] = error.message.replace(/^error: /, '').split('\n');
  const command = COMMANDS.find(({ name }) => name === process.argv[2])?.name;
  const help = ['kvorum', ...(command === undefined ? [] : [command]), '--help'].join(' ');
  const unknownCommand = /^unknown command '(.*)'$/.exec(what)?.[1] ?? '';
  const option = /^unknown option '(.*)'$/.exec(what)?.[1] ?? '';
  const fix =
    COMMAND_ADVICE.get(unknownCommand) ??
    (await adviseOnNodeFlag(command ?? '', option)) ??
    suggestion?.replace(/^\((.*)\)$/, '$1') ??
    `See ${help} for usage.`;
  return badOption(what, fix);
}

async function commandError(error: unknown): Promise<unknown> {
  const { hasManyWrites = false } = COMMANDS.find(({ name }) => name === process.argv[2]) ?? {};
  // A node that fails loads no module, because its installation may have been replaced by then.
  if (!hasManyWrites && !hasCode(error, 'LOGIN_REFUSED')) return error;
  const { adaptError } = await import('./terminal/command-errors.ts');
  return adaptError(error, { hasManyWrites, environment: process.env });
}

function handleOutputError(error: Error): void {
  // The reader of the pipe has closed it (kvorum get big | head -1). That is not an error.
  if ('code' in error && error.code === 'EPIPE') process.exit(EXIT.ok);
  const fix = 'Free disk space, or write to another file.';
  const failure = new KvorumError('IO_ERROR', 'cannot write to standard output', fix, error);
  printError(failure, process.argv.includes('--json'));
  process.exit(EXIT.failed);
}

/**
 * Rejects arguments that are not valid UTF-8. Node.js replaces every invalid byte with U+FFFD, so
 * the command would use a different key, value or file than intended.
 */
function rejectInvalidUtf8(words: readonly string[]): void {
  const lost = words.find((word) => word.includes('\uFFFD'));
  if (lost === undefined) return;
  const fix =
    'Use UTF-8. For other bytes, kvorum put KEY - reads a value from standard input, and ' +
    'redis-cli accepts any key.';
  throw badOption(`"${lost}" on the command line is not UTF-8`, fix);
}

/** A shell keeps the carriage returns if it reads a file of variables with CRLF line ends. */
function trimCarriageReturns(environment: NodeJS.ProcessEnv): void {
  for (const [name, value] of Object.entries(environment)) {
    if (name.startsWith('KVORUM_') && value?.endsWith('\r')) environment[name] = value.slice(0, -1);
  }
}

async function main(): Promise<void> {
  // The cache path is set in the environment so that child processes use the cache from their first
  // module on.
  process.env.NODE_COMPILE_CACHE ??= COMPILE_CACHE;
  enableCompileCache(process.env.NODE_COMPILE_CACHE);
  process.stdout.on('error', handleOutputError);
  // An error that cannot be printed still determines the exit code.
  process.stderr.on('error', () => undefined);
  trimCarriageReturns(process.env);
  const root = program();
  if (process.argv.length <= 2) {
    root.outputHelp();
    return;
  }
  try {
    rejectInvalidUtf8(process.argv.slice(2));
    await root.parseAsync();
  } catch (error) {
    // Commander reports --help and --version as errors with exit code 0.
    if (error instanceof CommanderError && error.exitCode === 0) return;
    const shown =
      error instanceof CommanderError ? await usageError(error) : await commandError(error);
    printError(shown, process.argv.includes('--json'));
    process.exitCode = error instanceof CommanderError ? EXIT.usage : exitCodeOf(error);
  }
}

await main();
