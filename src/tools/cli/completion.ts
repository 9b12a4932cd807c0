// `kvorum completion SHELL` prints a script with which the shell completes commands, flags and
// their values. The script is generated from the command definitions, so it matches --help.

import { Argument, type Command } from 'commander';
import {
  bashScript,
  type CommandCompletions,
  fishScript,
  type Value,
  zshScript,
} from './completion-scripts.ts';
import { printData } from './terminal/output.ts';

const HELP = `
Examples:
  $ source <(kvorum completion bash)                                   # in ~/.bashrc
  $ source <(kvorum completion zsh)                                    # in ~/.zshrc, after compinit
  $ kvorum completion fish > ~/.config/fish/completions/kvorum.fish`;

const SCRIPTS = { bash: bashScript, zsh: zshScript, fish: fishScript };
/** Placeholders, as in `--config <file>`, that stand for file names. */
const FILES = ['file', 'path', 'directory', 'program', 'source'];

export function defineCompletion(command: Command, wholeProgram: () => Promise<Command>): void {
  const shell = new Argument('<shell>', 'the shell to generate a script for').choices(
    Object.keys(SCRIPTS),
  );
  command
    .addArgument(shell)
    .addHelpText('after', HELP)
    .action(async (name: keyof typeof SCRIPTS) => {
      printData(SCRIPTS[name](collectCompletions(await wholeProgram())));
    });
}

/** Collects the completions of a command and of all its subcommands. */
function collectCompletions(command: Command, path = ''): CommandCompletions[] {
  const help = command.createHelp();
  const options = help.visibleOptions(command).map((option) => ({
    names: [option.short, option.long].filter((name) => name !== undefined),
    summary: option.description,
    value: option.flags.includes('<') ? classifyValue(option.flags, option.argChoices) : undefined,
  }));
  const commands = help.visibleCommands(command).map((each) => {
    return { name: each.name(), summary: each.description() };
  });
  const [argument] = command.registeredArguments;
  const completions: CommandCompletions = {
    path,
    options,
    commands,
    argument: argument && classifyValue(`<${argument.name()}>`, argument.argChoices),
  };
  const nested = command.commands.flatMap((each) => {
    return collectCompletions(each, path === '' ? each.name() : `${path} ${each.name()}`);
  });
  return [completions, ...nested];
}

function classifyValue(flags: string, choices: readonly string[] | undefined): Value {
  if (choices !== undefined) return choices;
  const [, placeholder = ''] = /<([^>]+)>/.exec(flags) ?? [];
  return FILES.includes(placeholder) ? 'file' : 'any';
}
