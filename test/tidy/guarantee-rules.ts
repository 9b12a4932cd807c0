// The rule for docs/concepts/guarantees.md: every guarantee names a test that exists and that CI
// runs. A guarantee is a paragraph that begins in bold, and ends like this:
//
//   Test: `sim/tests/NAME.test.ts`, "the title, seed …".
//
// An ellipsis stands for a substitution in the title's template literal.

import type { Document } from './document-rules.ts';
import { type Finding, lineAt, type SourceFile } from './source-file.ts';

const GUARANTEE = /(?<=\n\n)\*\*.+(?:\n.+)*/g;
/** The sections before this heading are examples, and need not state a guarantee. */
const LIST_HEADING = '\n## The exact list\n';
const SECTION = /^###? .+(?:\n(?!###? ).*)*/gm;
const NAMED_TEST = /Test: `([^`]+)`, "([^"]+)"/g;
const TITLE = /^\s*test\(\s*(['"`])((?:(?!\1).)+)\1/gm;
const RUN_BY_CI = /(?<!\.release)\.test\.ts$/;

export function guaranteeFindings(page: Document, files: readonly SourceFile[]): Finding[] {
  const { path, text } = page;
  const finding = (index: number, rule: string) => ({ path, line: lineAt(text, index), rule });
  const listStart = text.indexOf(LIST_HEADING) + 1;
  const emptySections = [...text.matchAll(SECTION)]
    .filter(({ index }) => index > listStart)
    .filter(([section]) => section.match(GUARANTEE) === null)
    .map(({ index }) => finding(index, 'a section must state a guarantee, in bold'));
  const untested = [...text.matchAll(GUARANTEE)].flatMap(({ 0: guarantee, index }) =>
    listProblems(guarantee, files).map((rule) => finding(index, rule)),
  );
  return [...emptySections, ...untested];
}

function listProblems(guarantee: string, files: readonly SourceFile[]): string[] {
  const tests = [...guarantee.replaceAll('\n', ' ').matchAll(NAMED_TEST)];
  if (tests.length === 0) return ['a guarantee must name its test: Test: `FILE`, "TITLE"'];
  return tests.flatMap(([, path = '', title = '']) => {
    const file = files.find((each) => each.path === path);
    if (file === undefined) return `${path} does not exist`;
    if (!RUN_BY_CI.test(path)) return `CI does not run ${path}`;
    return listTitles(file).includes(title) ? [] : `${path} has no test "${title}"`;
  });
}

function listTitles({ text }: SourceFile): string[] {
  return [...text.matchAll(TITLE)].map(([, , title = '']) => title.replaceAll(/\$\{.*?\}/g, '…'));
}
