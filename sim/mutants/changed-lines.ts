// Asks git which lines a change has touched. The change is all that differs between the files on
// disk and a base: the commit in TEST_BASE, or else the parent of the last commit.

import { spawnSync } from 'node:child_process';

/** The first and the last of adjacent lines, counted from 1 in the present file. */
export type LineRange = readonly [first: number, last: number];
/** By the path of each changed file, relative to the project root. */
export type ChangedLines = ReadonlyMap<string, readonly LineRange[]>;

export interface Change {
  readonly base: string;
  readonly lines: ChangedLines;
}

/** These options override the settings of git that would change the format. */
const DIFF = ['diff', '--unified=0', '--no-color', '--no-ext-diff', '--no-prefix', '--relative'];

/**
 * Returns undefined if there is no base, as in a shallow clone or an archive. A named base is
 * ignored if the clone lacks it, as after a forced push.
 */
export function readChange(root: string, namedBase: string | undefined): Change | undefined {
  const git = (...args: string[]) => {
    const run = spawnSync('git', args, { cwd: root, encoding: 'utf8', maxBuffer: Infinity });
    return run.status === 0 ? run.stdout : undefined;
  };
  // The named commit may have moved on since the change has branched off from it.
  const findFork = (commit: string) => git('merge-base', '--', commit, 'HEAD')?.trim();
  const base = (namedBase ? findFork(namedBase) : undefined) ?? findFork('HEAD^');
  const diff = base === undefined ? undefined : git(...DIFF, '--no-renames', base, '--');
  return base === undefined || diff === undefined ? undefined : { base, lines: parseDiff(diff) };
}

function parseDiff(diff: string): ChangedLines {
  const lines = new Map<string, LineRange[]>();
  for (const section of diff.split(/^diff --git /m)) {
    const file = /^\+\+\+ (.*?)\t?$/m.exec(section)?.[1];
    if (file === undefined || file === '/dev/null') continue;
    const ranges = [...section.matchAll(/^@@ \S+ \+(\d+)(?:,(\d+))? @@/gm)].map(
      ([, first, count = '1']): LineRange => {
        // A deletion has no lines, and names the line before it.
        return [Number(first), Number(first) + Math.max(0, Number(count) - 1)];
      },
    );
    lines.set(file, ranges);
  }
  return lines;
}
