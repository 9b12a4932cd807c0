// Finds the commits and files that are being submitted. Their base is the first of these that
// exists:
//
//   1. the commit that the variable TEST_BASE names
//   2. the merge base with the upstream branch, unless that is HEAD
//   3. the last commit that is four hours older than HEAD, because CI may run in a clone whose
//      upstream already has the submission
//
// The result depends on the repository only, and not on the present time.

import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';

export interface Submission {
  /** Names the base and says why it was chosen. */
  readonly description: string;
  /** The number of commits in the history of the base. */
  readonly baseCount: number;
  /** The number of commits in the history of HEAD. */
  readonly headCount: number;
  /** The files whose code differs from the base. Moves, imports and comments do not count. */
  readonly files: ReadonlySet<string>;
  /** Returns the text that a file has in the base, or undefined if the base lacks the file. */
  readonly readBaseFile: (file: string) => string | undefined;
}

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
/** The commits of a submission are made within about three hours. */
const SUBMISSION_HOURS = 4;
const UPSTREAMS = ['@{upstream}', 'origin/main'];
const IMPORT = /^import [^;']* from '[^']*';$/gm;
const COMMENT_LINE = /^ *(\/\/.*|\/\*\*|\/\*\* .*\*\/|\*|\* .*|\*\/)$/gm;

/** Returns undefined if the history has no base. Throws if `wanted` is not a commit. */
export function findSubmission(wanted: string | undefined, root = ROOT): Submission | undefined {
  const git = gitIn(root);
  const base = findBase(git, wanted);
  if (base === undefined) return undefined;
  const { commit, reason } = base;
  const [baseCount, headCount] = [commit, 'HEAD'].map((each) => {
    return Number(git('rev-list', '--count', each));
  }) as [number, number];
  const files = findChangedFiles(git, commit);
  const size = `${headCount - baseCount} commits and ${files.size} files`;
  const description = `${size} since ${commit.slice(0, 8)}, ${reason}`;
  const basePaths = findBasePaths(git, commit);
  const baseFiles = new Map<string, string | undefined>();
  const readBaseFile = (file: string) => {
    const path = basePaths.get(file) ?? file;
    if (!baseFiles.has(path)) baseFiles.set(path, git('show', `${commit}:${path}`));
    return baseFiles.get(path);
  };
  return { description, baseCount, headCount, files, readBaseFile };
}

/** Returns the in-process test files that changed in the commit that added a mutant. */
export function findTestsAddedWith(mutantName: string): string[] {
  const git = gitIn(ROOT);
  const search = ['-1', '--format=%H', `-S${mutantName}`, '--', 'sim/mutants/*-mutants.ts'];
  const commit = git('log', ...search);
  const tests = ['sim/*.test.ts', 'src/*.test.ts'];
  return (
    (commit && git('show', '--name-only', '--format=', commit, '--', ...tests))?.split('\n') ?? []
  );
}

/** Returns the output of a git command, or undefined if the command fails or prints nothing. */
type Git = (...args: string[]) => string | undefined;

function gitIn(root: string): Git {
  return (...args) => {
    const { status, stdout } = spawnSync('git', args, {
      cwd: root,
      encoding: 'utf8',
      maxBuffer: Number.POSITIVE_INFINITY,
    });
    return (status === 0 && stdout.trim()) || undefined;
  };
}

/** Maps each file that has moved to its path in the base. */
function findBasePaths(git: Git, base: string): Map<string, string> {
  const changes = git('diff', '--find-renames', '--name-status', base, '--') ?? '';
  const moves = [...changes.matchAll(/^R\d+\t(.*)\t(.*)$/gm)];
  return new Map(moves.map(([, before = '', after = '']) => [after, before]));
}

function findChangedFiles(git: Git, base: string): Set<string> {
  // With this much context, a patch has both versions of its file in full.
  const format = ['--unified=1000000', '--no-prefix', '--no-color', '--no-ext-diff'];
  const patches = git('diff', '--find-renames', ...format, base, '--')?.split(/^diff --git /m);
  const files = new Set<string>();
  for (const patch of patches ?? []) {
    const [, file, lines = ''] = /^\+\+\+ (.*)\n@@.*\n([\s\S]*)/m.exec(patch) ?? [];
    if (file === undefined || file === '/dev/null') continue;
    if (extractSide(lines, '-') !== extractSide(lines, '+')) files.add(file);
  }
  return files;
}

/** Returns the code of the old or new side of a patch. */
function extractSide(patch: string, side: '-' | '+'): string {
  const lines = patch.split('\n').filter((line) => line[0] === ' ' || line[0] === side);
  return extractCode(lines.map((line) => line.slice(1)).join('\n'));
}

/** Returns the source without imports, comments and empty lines. */
export function extractCode(source: string): string {
  return source.replace(IMPORT, '').replace(COMMENT_LINE, '').replace(/\n+/g, '\n').trim();
}

function findBase(git: Git, wanted: string | undefined) {
  if (wanted) {
    const commit = git('rev-parse', '--verify', `${wanted}^{commit}`);
    if (commit !== undefined) return { commit, reason: 'which TEST_BASE names' };
    throw new Error(`TEST_BASE must name a commit of this repository, but is '${wanted}'.`);
  }
  // The commits of a shallow clone cannot be counted.
  if (git('rev-parse', '--is-shallow-repository') !== 'false') return undefined;
  for (const upstream of UPSTREAMS) {
    const commit = git('merge-base', 'HEAD', upstream);
    if (commit === undefined || commit === git('rev-parse', 'HEAD')) continue;
    return { commit, reason: `the merge base with ${upstream}` };
  }
  const seconds = Number(git('log', '-1', '--format=%ct')) - SUBMISSION_HOURS * 3_600;
  const commit = git('rev-list', '-1', '--first-parent', `--min-age=${seconds}`, 'HEAD');
  if (commit === undefined) return undefined;
  return { commit, reason: `the last commit that is ${SUBMISSION_HOURS} hours older than HEAD` };
}
