// Rejects two forms whose only purpose is to keep the formatter from using a line for each item:
// the spread of a literal, and assignments through an array literal.

import { type Finding, isTestMaterial, lineAt, type SourceFile } from './source-file.ts';

interface Form {
  /** Matches up to and including the opening bracket of the literal. */
  readonly before: RegExp;
  /** Matches after the closing bracket, unless the literal is part of a larger expression. */
  readonly after: RegExp;
  readonly rule: string;
}

const FORMS: readonly Form[] = [
  {
    before: /\.\.\.\(?[[{]/g,
    after: /^(?: as const)?\)?(?:,|\s*[\]}])/,
    rule: 'write the items of a literal in place instead of spreading it',
  },
  {
    before: /(?:^ *|\b(?:const|let|else) |\) )\[.*\] = \[/gm,
    after: /^(?: as const)?;/,
    rule: 'write a declaration or an assignment for each name instead of destructuring a literal',
  },
];

export function plainFormFindings(files: readonly SourceFile[]): Finding[] {
  return files
    .filter(({ path }) => path.startsWith('src/') && !isTestMaterial(path))
    .flatMap((file) => FORMS.flatMap((form) => findForm(file, form)));
}

function findForm({ code, path }: SourceFile, { after, before, rule }: Form): Finding[] {
  return [...code.matchAll(before)]
    .filter((match) => after.test(codeAfterLiteral(code, match.index + match[0].length)))
    .map((match) => ({ path, line: lineAt(code, match.index), rule }));
}

/** `start` is the offset after the opening bracket. */
function codeAfterLiteral(code: string, start: number): string {
  let at = start;
  for (let depth = 1; depth > 0 && at < code.length; at++) {
    if ('[{'.includes(code.charAt(at))) depth += 1;
    if (']}'.includes(code.charAt(at))) depth -= 1;
  }
  return code.slice(at);
}
