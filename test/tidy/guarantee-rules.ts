// The rule for docs/concepts/guarantees.md: every guarantee has a test that exists and that CI
// runs. A guarantee is a paragraph that begins in bold, and guarantee-tests.ts names its tests.

import type { Document } from './document-rules.ts';
import type { GuaranteeTests, NamedTest } from './guarantee-tests.ts';
import { type Finding, lineAt, type SourceFile } from './source-file.ts';

const GUARANTEE = /(?<=\n\n)\*\*.+(?:\n.+)*/g;
/** The sections before this heading are examples, and need not state a guarantee. */
const LIST_HEADING = '\n## What holds\n';
const SECTION = /^###? .+(?:\n(?!###? ).*)*/gm;
const TITLE = /^\s*test\(\s*(['"`])((?:(?!\1).)+)\1/gm;
const RUN_BY_CI = /(?<!\.release)\.test\.ts$/;

export function guaranteeFindings(
  page: Document,
  tests: GuaranteeTests,
  files: readonly SourceFile[],
): Finding[] {
  const { path, text } = page;
  const finding = (index: number, rule: string) => ({ path, line: lineAt(text, index), rule });
  const listStart = text.indexOf(LIST_HEADING) + 1;
  const emptySections = [...text.matchAll(SECTION)]
    .filter(({ index }) => index > listStart)
    .filter(([section]) => section.match(GUARANTEE) === null)
    .map(({ index }) => finding(index, 'a section must state a guarantee, in bold'));
  const unmatched = new Set(Object.keys(tests));
  const untested = [...text.matchAll(GUARANTEE)].flatMap(({ 0: paragraph, index }) => {
    const guarantee = paragraph.replaceAll('\n', ' ');
    const key = [...unmatched].find((each) => guarantee.startsWith(`**${each}`)) ?? '';
    unmatched.delete(key);
    return listProblems(tests[key] ?? [], files).map((rule) => finding(index, rule));
  });
  const unstated = [...unmatched].map((key) => finding(0, `no guarantee begins with "${key}"`));
  return [...emptySections, ...untested, ...unstated];
}

function listProblems(tests: readonly NamedTest[], files: readonly SourceFile[]): string[] {
  if (tests.length === 0) return ['a guarantee needs a test in test/tidy/guarantee-tests.ts'];
  return tests.flatMap(([path, title]) => {
    const file = files.find((each) => each.path === path);
    if (file === undefined) return `${path} does not exist`;
    if (!RUN_BY_CI.test(path)) return `CI does not run ${path}`;
    return listTitles(file).includes(title) ? [] : `${path} has no test "${title}"`;
  });
}

function listTitles({ text }: SourceFile): string[] {
  return [...text.matchAll(TITLE)].map(([, , title = '']) => title.replaceAll(/\$\{.*?\}/g, '…'));
}
