// The source files and folders that pages and comments name must exist. A name may leave out the
// leading folders, as in `quorum/write-quorum.ts`. Placeholders are written in capitals.

import type { Document } from './document-rules.ts';
import { type Finding, lineAt } from './source-file.ts';

const FILE = /(?<=[\s(`])(?:[a-z][\w-]*\/)*[a-z][\w.-]*\.ts\b/g;
const FOLDER = /(?<=[\s(`])(?:[a-z][\w-]*\/)+(?=[\s`),;:]|\.\s)/g;
/** The outputs of the build, and the directories of a running node. */
const GENERATED = /^(dist|node_modules|data|process-\d+)\/|\.d\.ts$/;

/** `paths` are all files of the project. */
export function stalePathFindings(texts: readonly Document[], paths: readonly string[]): Finding[] {
  const known = new Set(paths.flatMap(listNames));
  return texts.flatMap(({ path, text }) =>
    [...text.matchAll(FILE), ...text.matchAll(FOLDER)]
      .filter(([name]) => !known.has(name) && !GENERATED.test(name))
      .map((match) => {
        return { path, line: lineAt(text, match.index), rule: `no such path: ${match[0]}` };
      }),
  );
}

/** Lists every name by which a text can refer to the file or to one of its folders. */
function listNames(path: string): string[] {
  const parts = path.split(/(?<=\/)/);
  const names: string[] = [];
  for (let from = 0; from < parts.length; from++) {
    for (let to = from + 1; to <= parts.length; to++) names.push(parts.slice(from, to).join(''));
  }
  return names;
}
