// Rules for documents: the expected pages exist, each page has one title, relative links resolve to
// existing files and headings, and no committed text contains a machine-specific location.

import { posix } from 'node:path';
import { parseHeadings } from '../../src/tools/admin/manual.ts';
import type { Finding } from './source-file.ts';
import { lineAt } from './source-file.ts';

export interface Document {
  /** Path relative to the project root. */
  readonly path: string;
  readonly text: string;
}

export const EXPECTED_DOCUMENTS = [
  'README.md',
  'ARCHITECTURE.md',
  'CONTRIBUTING.md',
  'CHANGELOG.md',
  'docs/reference/errors.md',
  'docs/internals/formats.md',
] as const;

const LINK = /\]\(<?([^)\s>]+)>?(?:\s+"[^"]*")?\)/g;
const TITLE = /^# .+/gm;
/**
 * Matches package registry names, including those in lock files, and machine-specific directories.
 */
const LOCAL_REFERENCES =
  /registry\.npm|"resolved":\s*"http|(?<![\w.~/-])\/(?:work|root|home\/\w+)\//g;

export function missingDocuments(paths: readonly string[]): Finding[] {
  return EXPECTED_DOCUMENTS.filter((path) => !paths.includes(path)).map((path) => {
    return { path, line: 1, rule: 'this page must exist' };
  });
}

export function titleFindings(documents: readonly Document[]): Finding[] {
  return documents.flatMap(({ path, text }) => {
    const titles = [...prose(text).matchAll(TITLE)];
    if (titles.length === 1) return [];
    const line = titles[1] === undefined ? 1 : lineAt(text, titles[1].index);
    return [{ path, line, rule: `a page must have one title (# …), not ${titles.length}` }];
  });
}

/** `paths` are all files and folders of the project. */
export function linkFindings(
  documents: readonly Document[],
  paths: ReadonlySet<string>,
): Finding[] {
  const byPath = new Map(documents.map((document) => [document.path, document]));
  return documents.flatMap(({ path, text }) =>
    [...prose(text).matchAll(LINK)].flatMap((match) => {
      const link = match[1] as string;
      if (/^[a-z]+:/.test(link) || isValidLink(path, link, paths, byPath)) return [];
      return [{ path, line: lineAt(text, match.index), rule: `broken link: ${link}` }];
    }),
  );
}

function isValidLink(
  from: string,
  link: string,
  paths: ReadonlySet<string>,
  byPath: ReadonlyMap<string, Document>,
): boolean {
  const [file, anchor] = link.split('#') as [string, string | undefined];
  const target = file === '' ? from : posix.join(posix.dirname(from), file).replace(/\/$/, '');
  if (!paths.has(target)) return false;
  const document = byPath.get(target);
  if (anchor === undefined || document === undefined) return true;
  return parseHeadings(document.text).some((heading) => heading.anchor === anchor);
}

export function localReferenceFindings(documents: readonly Document[]): Finding[] {
  return documents.flatMap(({ path, text }) =>
    [...text.matchAll(LOCAL_REFERENCES)].map((match) => ({
      path,
      line: lineAt(text, match.index),
      rule: `do not name a registry or a machine-specific path: ${match[0]}`,
    })),
  );
}

/**
 * Returns the page with code blocks and code spans blanked out, because they contain no links or
 * titles.
 */
function prose(text: string): string {
  return withoutFences(text).replace(/`[^`\n]+`/g, blank);
}

function withoutFences(text: string): string {
  return text.replace(/^(```|~~~)[\s\S]*?^\1/gm, blank);
}

function blank(code: string): string {
  return code.replace(/[^\n]/g, ' ');
}
