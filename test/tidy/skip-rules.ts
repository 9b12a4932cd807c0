// A skipped test leaves CI green without checking anything. Only test/support/tools.ts may skip a
// test, because it fails instead under CI=true.

import { type Finding, isTestMaterial, matches, type SourceFile } from './source-file.ts';

const CALL = /\b(?:t|test|it|describe|suite|context|owner)\.(?:skip|todo)\b/g;
const OPTION = /[{,]\s*(?:skip|todo)\s*[:,}]/g;
const RULE =
  'a test must declare its needs with requires() from test/support/tools.ts, not skip itself';

export function skipFindings(files: readonly SourceFile[]): Finding[] {
  return files
    .filter(({ path }) => isTestMaterial(path) || path.startsWith('test/'))
    .filter(({ path }) => path !== 'test/support/tools.ts')
    .flatMap((file) => [CALL, OPTION].flatMap((form) => matches(file, file.code, form, RULE)));
}
