// Finds the declarations on which the detection of a mutant depends, so that a change elsewhere in
// a large file does not select all of its mutants. A declaration is a top-level statement or a
// member of a class.

import { type ESTree, parseSync } from 'rolldown/utils';
import { extractCode } from './submission.ts';

/** The text of a file in the base of a submission, and in the working tree. */
export interface Versions {
  readonly before: string | undefined;
  readonly after: string;
}

const TEST_CALL = /^ *(test|longTest|describe)\(/m;

/** Whether a declaration that overlaps `text` is new or has changed. */
export function hasChangedAround(text: string, { before = '', after }: Versions): boolean {
  const offset = after.indexOf(text);
  if (offset < 0 || !before.includes(text)) return true;
  const around = listDeclarations(after).filter(({ start, end }) => {
    return start < offset + text.length && end > offset;
  });
  return !containsAll(before, around);
}

/**
 * Whether the test with this title, or code that the tests of its file share, has changed. If the
 * title is computed, all tests of the file count. Added declarations never count, because only
 * changed code can use them.
 */
export function hasTestChanged(title: string, { before, after }: Versions): boolean {
  if (before === undefined) return true;
  const isComputed = !before.includes(title);
  const used = listDeclarations(before).filter(({ code }) => {
    return isComputed || code.includes(title) || !TEST_CALL.test(code);
  });
  return !containsAll(after, used);
}

interface Declaration extends ESTree.Span {
  readonly code: string;
}

function containsAll(source: string, declarations: readonly Declaration[]): boolean {
  const codeOfFile = extractCode(source);
  return declarations.every(({ code }) => codeOfFile.includes(code));
}

function listDeclarations(source: string): Declaration[] {
  const spans = parseSync('source.ts', source).program.body.flatMap((statement): ESTree.Span[] => {
    const node = statement.type === 'ExportNamedDeclaration' ? statement.declaration : statement;
    return node?.type === 'ClassDeclaration' ? node.body.body : [statement];
  });
  return spans.map(({ start, end }) => ({
    start,
    end,
    code: extractCode(source.slice(start, end)),
  }));
}
