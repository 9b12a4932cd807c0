// The subfolders of every folder in src/ form layers too: no two of them import each other, neither
// directly nor through other subfolders. Imports of types count, because a reader follows them too.

import { type Finding, isTestMaterial, type SourceFile } from './source-file.ts';

/** An import from one folder into a sibling folder. */
interface Dependency {
  readonly from: string;
  readonly to: string;
  readonly path: string;
  readonly line: number;
}

/** Reports the first import of each dependency that is part of a cycle. */
export function folderCycleFindings(files: readonly SourceFile[]): Finding[] {
  const dependencies = listDependencies(files);
  const outgoing = Map.groupBy(dependencies, ({ from }) => from);
  return dependencies
    .filter(({ from, to }) => findReachable(to, outgoing).has(from))
    .map(({ from, to, path, line }) => {
      return { path, line, rule: `the folders ${from} and ${to} must not depend on each other` };
    });
}

function listDependencies(files: readonly SourceFile[]): Dependency[] {
  const dependencies = new Map<string, Dependency>();
  for (const { path, imports } of files) {
    if (!path.startsWith('src/') || isTestMaterial(path)) continue;
    const source = listFolders(path);
    for (const imported of imports) {
      const target = listFolders(imported.path ?? '');
      const depth = source.findIndex((folder, index) => folder !== target[index]);
      const from = source[depth];
      const to = target[depth];
      if (from === undefined || to === undefined || dependencies.has(`${from} ${to}`)) continue;
      dependencies.set(`${from} ${to}`, { from, to, path, line: imported.line });
    }
  }
  return [...dependencies.values()];
}

/** Lists the folders that contain a file, the outermost first. */
function listFolders(path: string): string[] {
  return [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index + 1));
}

function findReachable(start: string, outgoing: ReadonlyMap<string, Dependency[]>): Set<string> {
  const reached = new Set([start]);
  for (const folder of reached) {
    for (const { to } of outgoing.get(folder) ?? []) reached.add(to);
  }
  return reached;
}
