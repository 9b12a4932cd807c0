// Checks that the error codes in the source match the headings of docs/reference/errors.md, and
// that each code is used. This ensures that every error is documented and that every documented
// error can occur.

import type { Finding, SourceFile } from './source-file.ts';
import { isTestMaterial, lineAt } from './source-file.ts';

const CODES_FILE = 'src/base/errors.ts';
const PAGE = 'docs/reference/errors.md';

export function errorPageFindings(codes: readonly string[], page: string): Finding[] {
  const headings = [...page.matchAll(/^## ([A-Z_]+)$/gm)];
  const described = new Set(headings.map((match) => match[1]));
  const missing = codes
    .filter((code) => !described.has(code))
    .map((code) => ({
      path: PAGE,
      line: 1,
      rule: `an error code is missing its heading: ## ${code}`,
    }));
  const unknown = headings
    .filter((match) => !codes.includes(match[1] as string))
    .map((match) => ({
      path: PAGE,
      line: lineAt(page, match.index),
      rule: `the heading ${match[1]} is not an error code in ${CODES_FILE}`,
    }));
  return [...missing, ...unknown];
}

/** A code counts as used if it is thrown, or appears in brackets at the end of a reply. */
export function unusedCodeFindings(
  codes: readonly string[],
  files: readonly SourceFile[],
): Finding[] {
  const sources = files.filter(({ path }) => {
    return path.startsWith('src/') && path !== CODES_FILE && !isTestMaterial(path);
  });
  return codes
    .filter(
      (code) =>
        !sources.some(({ text }) => text.includes(`'${code}'`) || text.includes(`[${code}]`)),
    )
    .map((code) => ({
      path: CODES_FILE,
      line: 1,
      rule: `an error code is unused in src: ${code}`,
    }));
}
