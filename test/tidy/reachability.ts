// Finds dead files: every file of src must be imported, directly or not, by something that a user
// starts. Imports by tests do not count, so test helpers cannot live in src.

import type { Finding, SourceFile } from './source-file.ts';
import { isTest, isTestMaterial } from './source-file.ts';

const ENTRIES = [
  'src/tools/cli/kvorum.ts',
  'src/server/console/console.ts',
  'sim/main.ts',
  'bench/main.ts',
];
const ENTRY_FOLDERS = ['src/tools/client/', 'src/tools/testing/', 'examples/'];

export function reachabilityFindings(files: readonly SourceFile[]): Finding[] {
  const shipped = reachable(files, ({ path }) => isEntry(path));
  return files
    .filter(({ path }) => path.startsWith('src/') && !isTest(path))
    .filter(({ path }) => !shipped.has(path))
    .map(({ path }) => ({
      path,
      line: 1,
      rule: 'this file is not reachable from any entry point',
    }));
}

function isEntry(path: string): boolean {
  if (isTestMaterial(path)) return false;
  return ENTRIES.includes(path) || ENTRY_FOLDERS.some((folder) => path.startsWith(folder));
}

function reachable(
  files: readonly SourceFile[],
  isStart: (file: SourceFile) => boolean,
): ReadonlySet<string> {
  const byPath = new Map(files.map((file) => [file.path, file]));
  const seen = new Set<string>();
  const open = files.filter(isStart);
  for (let file = open.pop(); file !== undefined; file = open.pop()) {
    if (seen.has(file.path)) continue;
    seen.add(file.path);
    for (const { path } of file.imports) {
      const next = path === undefined ? undefined : byPath.get(path);
      if (next !== undefined) open.push(next);
    }
  }
  return seen;
}
