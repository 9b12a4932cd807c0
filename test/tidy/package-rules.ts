// Rules for the npm package: a user who has nothing else can follow every link in its pages, and
// every reference that its messages, help texts, alerts, examples and deployment files cite.

import { parseHeadings } from '../../src/tools/admin/manual.ts';
import type { Document } from './document-rules.ts';
import { type Finding, lineAt } from './source-file.ts';

/** A file in one of the shipped folders, or any Markdown page, each with an optional anchor. */
const REFERENCE =
  /(?<![\w-])(?:(?:docs|examples|deploy)\/[\w./-]*\w|(?<![./])\w[\w/-]*\.md\b)(?:#[\w-]+)?/g;
/** Files that the user creates or the build writes, and a Kubernetes object. */
const NOT_IN_SOURCES = /\.(secret|mjs)$|^deploy\/kvorum$/;
const COMMENT_LINE = /^\s*(\/\/|\/?\*).*$/gm;

/** Returns whether `npm pack` includes a path. `entries` is the field `files` of package.json. */
export function isPacked(path: string, entries: readonly string[]): boolean {
  const isAlwaysPacked = ['README.md', 'LICENSE', 'package.json'].includes(path);
  return isAlwaysPacked || entries.some((entry) => `${path}/`.startsWith(`${entry}/`));
}

/** `packed` maps the files and folders of the package to their text, which matters for pages. */
export function referenceFindings(
  citing: readonly Document[],
  packed: ReadonlyMap<string, string>,
): Finding[] {
  return citing.flatMap(({ path, text: whole }) => {
    // The bundle has no comments, so those in src/ may cite any file of the checkout.
    const text = path.startsWith('src/') ? whole.replace(COMMENT_LINE, blank) : whole;
    return [...text.matchAll(REFERENCE)].flatMap(({ 0: reference, index }) => {
      if (NOT_IN_SOURCES.test(reference) || leadsSomewhere(reference, packed)) return [];
      return { path, line: lineAt(text, index), rule: `the package lacks ${reference}` };
    });
  });
}

function leadsSomewhere(reference: string, packed: ReadonlyMap<string, string>): boolean {
  const [file = '', anchor] = reference.split('#');
  const page = packed.get(file);
  if (page === undefined) return false;
  return anchor === undefined || parseHeadings(page).some((each) => each.anchor === anchor);
}

function blank(text: string): string {
  return text.replace(/[^\n]/g, ' ');
}
