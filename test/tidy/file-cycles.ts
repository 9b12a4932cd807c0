// No file imports itself through other files. Imports of types count, because a reader follows them
// too. One depth-first search is enough, whereas the rule of Biome searches from each import.

import type { Finding, SourceFile } from './source-file.ts';

/** Reports the imports that close a cycle. */
export function fileCycleFindings(files: readonly SourceFile[]): Finding[] {
  const unvisited = new Map(files.map((file) => [file.path, file]));
  const chain: string[] = [];
  const findings: Finding[] = [];
  const visit = ({ path, imports }: SourceFile) => {
    unvisited.delete(path);
    chain.push(path);
    for (const { line, path: target = '' } of imports.filter(({ isUrl }) => !isUrl)) {
      const next = unvisited.get(target);
      if (next !== undefined) visit(next);
      else if (chain.includes(target)) {
        const cycle = [...chain.slice(chain.indexOf(target)), target].join(' → ');
        findings.push({ path, line, rule: `imports must not form a cycle: ${cycle}` });
      }
    }
    chain.pop();
  };
  for (const file of unvisited.values()) visit(file);
  return findings;
}
