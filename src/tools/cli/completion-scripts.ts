// Generates the scripts that complete `kvorum …` in bash, zsh and fish. Each script determines the
// current command from the words before the cursor, and offers the words that can follow.

/** The possible values of an argument: a fixed list, a file name, or free text. */
export type Value = readonly string[] | 'file' | 'any';

interface Named {
  readonly name: string;
  readonly summary: string;
}

/**
 * The completions of one command, such as `start` or `keyspace list`. The path of the program
 * itself is empty.
 */
export interface CommandCompletions {
  readonly path: string;
  readonly commands: readonly Named[];
  readonly options: readonly {
    readonly names: readonly string[];
    readonly summary: string;
    /** The possible values of the option; undefined if it has no value. */
    readonly value: Value | undefined;
  }[];
  /** The first argument of the command; undefined if the command has no arguments. */
  readonly argument: Value | undefined;
}

export function bashScript(completions: readonly CommandCompletions[]): string {
  const words = completions.map((completion) => {
    return `    ${quote(completion.path)}) words=${quote(wordsAt(completion).join(' '))} ;;\n`;
  });
  return `_kvorum() {
  local cur=\${COMP_WORDS[COMP_CWORD]} prev=\${COMP_WORDS[COMP_CWORD-1]} at= words= files= i
  # bash takes the = of --flag=value for a word.
  if [ "$cur" = = ]; then cur=; elif [ "$prev" = = ]; then prev=\${COMP_WORDS[COMP_CWORD-2]}; fi
  for ((i = 1; i < COMP_CWORD; i++)); do
    case "\${at:+$at }\${COMP_WORDS[i]}" in
      ${pathPattern(completions)}) at="\${at:+$at }\${COMP_WORDS[i]}" ;;
    esac
  done
  case "$at" in
${words.join('')}  esac
  case "$at" in
    ${pathsWithFiles(completions)}) files=yes ;;
  esac
  case "$at $prev" in
${valueCases(completions, {
  choices: (choices) => `words=${quote(choices.join(' '))} files=`,
  file: 'words= files=yes',
  any: 'words= files=',
})}  esac
  COMPREPLY=($(compgen -W "$words" -- "$cur"))
  if [ -n "$files" ]; then
    compopt -o filenames 2>/dev/null
    COMPREPLY+=($(compgen -f -- "$cur"))
  fi
}
complete -F _kvorum kvorum
`;
}

export function zshScript(completions: readonly CommandCompletions[]): string {
  const described = completions.map((completion) => {
    const names = [
      ...completion.commands,
      ...choicesOf(completion.argument).map((name) => ({ name, summary: name })),
      ...completion.options.flatMap(({ names, summary }) =>
        names.map((name) => ({ name, summary })),
      ),
    ];
    const words = names.map(({ name, summary }) => quote(`${name}:${summary}`));
    return `    ${quote(completion.path)}) found=(${words.join(' ')}) ;;\n`;
  });
  return `#compdef kvorum
_kvorum() {
  local at word
  local -a found
  for word in "\${(@)words[2,CURRENT-1]}"; do
    case "\${at:+$at }$word" in
      ${pathPattern(completions)}) at="\${at:+$at }$word" ;;
    esac
  done
  case "$at \${words[CURRENT-1]}" in
${valueCases(completions, {
  choices: (choices) => `compadd -- ${choices.join(' ')}; return`,
  file: '_files; return',
  any: 'return',
})}  esac
  case "$at" in
${described.join('')}  esac
  _describe kvorum found
  case "$at" in
    ${pathsWithFiles(completions)}) _files ;;
  esac
}
if [ "$funcstack[1]" = _kvorum ]; then _kvorum "$@"; else compdef _kvorum kvorum; fi
`;
}

export function fishScript(completions: readonly CommandCompletions[]): string {
  const paths = completions.filter(({ path }) => path !== '').map(({ path }) => quote(path));
  const lines = completions.flatMap((completion) => {
    const here = `complete -c kvorum -n ${quote(`test "$(__kvorum_at)" = "${completion.path}"`)}`;
    return [
      ...completion.commands.map(({ name, summary }) => `${here} -a ${name} -d ${quote(summary)}`),
      ...choicesOf(completion.argument).map((name) => `${here} -a ${name}`),
      ...(completion.argument === 'file' ? [`${here} -F`] : []),
      ...completion.options.map(({ names, summary, value }) => {
        const flags = names.map((name) => name.replace(/^--/, '-l ').replace(/^-(\w)$/, '-s $1'));
        return `${here} ${flags.join(' ')}${fishValue(value)} -d ${quote(summary)}`;
      }),
    ];
  });
  return `function __kvorum_at
    set -l at
    for word in (commandline -opc)[2..]
        if contains -- (string join -- ' ' $at $word) ${paths.join(' ')}
            set -a at $word
        end
    end
    string join -- ' ' $at
end
complete -c kvorum -f
${lines.join('\n')}
`;
}

function fishValue(value: Value | undefined): string {
  if (value === undefined) return '';
  if (value === 'file') return ' -r -F';
  return value === 'any' ? ' -x' : ` -x -a ${quote(value.join(' '))}`;
}

interface Actions {
  readonly choices: (choices: readonly string[]) => string;
  readonly file: string;
  readonly any: string;
}

/** Returns the branches of a shell `case` over the command path and the word before the cursor. */
function valueCases(
  completions: readonly CommandCompletions[],
  { choices, ...actions }: Actions,
): string {
  const lines = completions.flatMap(({ path, options }) => {
    return options.flatMap(({ names, value }) => {
      if (value === undefined) return [];
      const patterns = names.map((name) => quote(`${path} ${name}`)).join('|');
      const action = typeof value === 'string' ? actions[value] : choices(value);
      return [`    ${patterns}) ${action} ;;\n`];
    });
  });
  return lines.join('');
}

function pathPattern(completions: readonly CommandCompletions[]): string {
  const paths = completions.filter(({ path }) => path !== '');
  return paths.map(({ path }) => quote(path)).join('|');
}

function pathsWithFiles(completions: readonly CommandCompletions[]): string {
  const paths = completions.filter(({ argument }) => argument === 'file');
  return paths.map(({ path }) => quote(path)).join('|');
}

function wordsAt({ commands, options, argument }: CommandCompletions): string[] {
  const names = commands.map(({ name }) => name);
  return [...names, ...choicesOf(argument), ...options.flatMap((option) => option.names)];
}

function choicesOf(value: Value | undefined): readonly string[] {
  return value === undefined || typeof value === 'string' ? [] : value;
}

/**
 * Wraps text in single quotes. The three shells escape a quote differently, so quotes in the text
 * are replaced.
 */
function quote(text: string): string {
  return `'${text.replaceAll("'", '’')}'`;
}
