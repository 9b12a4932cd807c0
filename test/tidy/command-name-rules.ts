// Rejects knowledge about commands outside their rows: lists of command names, and decisions that
// depend on the name of a command. Such knowledge is a trait (src/redis/commands/traits.ts).

import { COMMANDS } from '../../src/server/resp/command-table.ts';
import { type Finding, isTestMaterial, lineAt, type SourceFile } from './source-file.ts';

const NAMES = new Set(
  COMMANDS.flatMap((command) => [command, ...(command.subcommands ?? [])]).map(({ name }) => name),
);

/** Words that also name options, properties and log levels. A list of commands needs three. */
const COMMON_WORD =
  /^(cluster|command|copy|debug|digest|expire|function|get|info|keys|object|set|time|type)$/;

/** The names in these folders and files do not describe the commands of the table. */
const EXEMPT = [
  'src/tools/admin/import/', // It interprets what another server has logged or replicated.
  'src/tools/client/', // It runs in other programs, without the table.
  'src/server/console/', // It runs in browsers, and names the commands that its pages send.
  'src/redis/commands/keyspace-events.ts', // Events are named like commands.
  'src/parts/datatypes/strings/bit-fields.ts', // So are the operations of BITFIELD.
  'src/server/http/feed/feed-routes.ts', // A route names the rights that it requires.
  // The grammar of the fast path. command-traits.test.ts compares it with the rows.
  'src/server/resp/protocol/resp-parser.ts',
];

/** Each form is a pattern for a whole list, and a pattern that captures each of its words. */
const LIST_FORMS: readonly (readonly [list: RegExp, word: RegExp])[] = [
  // ['a', 'b']
  [/\[(?:\s*(?:'[^'\n]*'|\.\.\.\w+),?)+\s*\]/g, /'(.*?)'/g],
  // ['a', A], ['b', B]
  [/(?:\['[^'\n]*', [^\]\n]*\],?\s*){2,}/g, /\['(.*?)'/g],
  // { a: A, b: B }
  [/\{(?:\s*'?[\w.|-]+'?: [^,;{}\n]+(?:,|(?=\})))+\s*\}/g, /([\w.|-]+)'?: /g],
  // 'a b'
  [/['`][a-z_.|-]+(?:\s+[a-z_.|-]+)+['`]/g, /([a-z_.|-]+)/g],
  // /^(a|b)$/
  [/\/\^?\(.*\|.*\)\$?\//g, /(\w+)/g],
  // x === 'a' || x === 'b'
  [/(?:[!=]== '[^'\n]*'(?: (?:\|\||&&)\s+[\w.?]+ )?){2,}/g, /'(.*?)'/g],
  // switch (x) { case 'a': … case 'b': … }
  [/^( *)switch [\s\S]*?\n\1\}/gm, /case '(.*?)'/g],
];

const NAME = String.raw`\b(?:command|spec)\??\.name`;
const NAME_TEST = new RegExp(
  String.raw`${NAME}(?: [!=]== ['(]|\.(?:starts|ends)With)|` +
    String.raw`(?:switch |\.(?:has|includes|test))\([\w.]*${NAME}\)`,
  'g',
);

export function commandNameFindings(files: readonly SourceFile[]): Finding[] {
  return files
    .filter(({ path }) => path.startsWith('src/') && !isTestMaterial(path))
    .filter(({ path }) => !EXEMPT.some((place) => path.startsWith(place)))
    .flatMap((file) => [...findLists(file), ...findNameTests(file)]);
}

function findLists({ comments, path, text }: SourceFile): Finding[] {
  const source = text.replace(/\/\/.*|^ *\/?\*.*/gm, (found, at: number) => {
    return comments.startsWith(found, at) ? '' : found;
  });
  return LIST_FORMS.flatMap(([list, word]) => {
    return [...source.matchAll(list)].flatMap((match) => {
      const words = new Set([...match[0].matchAll(word)].map((each) => each[1] as string));
      const names = [...words].filter((each) => NAMES.has(each));
      const countMin = names.every((name) => COMMON_WORD.test(name)) ? 3 : 2;
      if (names.length < countMin || 2 * names.length <= words.size) return [];
      const rule = `give the rows a trait instead of listing commands: ${names.join(', ')}`;
      return { path, line: lineAt(source, match.index), rule };
    });
  });
}

function findNameTests({ code, path }: SourceFile): Finding[] {
  const rule = 'test a trait of the command instead of its name';
  return [...code.matchAll(NAME_TEST)].map(({ index }) => ({
    path,
    line: lineAt(code, index),
    rule,
  }));
}
