// Selects the mutants and canaries that a run tries: those that depend on code of the submission,
// and a rotating share of all others. The release suite tries all.
//
// The rotation needs no stored state. Each name hashes to one of 1,000 positions, and the nth
// commit of the history has position n mod 1,000. A run tries the positions of the submitted
// commits, and at least those of the last 100 commits. Every commit belongs to a submission, so
// every name is tried at least once in 1,000 commits, however the commits are split into runs.

import { globSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { crc32 } from 'node:zlib';
import type { Versions } from './declarations.ts';
import { findSubmission, type Submission } from './submission.ts';

export const ROTATION_COMMITS = 1_000;
const SHARE_COMMITS_MIN = 100;
const ROOT = fileURLToPath(new URL('../..', import.meta.url));

export interface Candidate {
  readonly name: string;
  /** The files whose change may let the defect go undetected. */
  readonly files: readonly string[];
  /** Whether the recorded killer differs from the killer in the base. */
  readonly hasNewKiller?: boolean;
  readonly hasNewDefinition?: boolean;
}

export interface Selection {
  readonly submission: Submission | undefined;
  readonly description: string;
}

/** Returns the selection of this run. Without a submission, everything is selected. */
export function currentSelection(selectsAll: boolean): Selection {
  if (selectsAll) return { submission: undefined, description: 'all, because the run is thorough' };
  const submission = findSubmission(process.env.TEST_BASE);
  return { submission, description: submission?.description ?? 'all, because there is no base' };
}

/** Returns why the candidate is selected, or undefined if it is not. */
export function reasonToTry(
  { name, files, hasNewKiller, hasNewDefinition }: Candidate,
  submission: Pick<Submission, 'files' | 'baseCount' | 'headCount'> | undefined,
): string | undefined {
  if (submission === undefined) return 'all are tried';
  const changed = files.find((file) => submission.files.has(file));
  if (changed !== undefined) return `${changed} has changed`;
  if (hasNewKiller) return 'its killer has changed';
  if (hasNewDefinition) return 'its definition has changed';
  const { baseCount, headCount } = submission;
  const position = crc32(name) % ROTATION_COMMITS;
  const commitsAgo = (headCount + ROTATION_COMMITS - position) % ROTATION_COMMITS;
  return commitsAgo < Math.max(headCount - baseCount, SHARE_COMMITS_MIN) ? 'rotation' : undefined;
}

/** Whether the entry with this name differs from the base. Its neighbours do not count. */
export function isRedefined(
  name: string,
  submission: Pick<Submission, 'files' | 'readBaseFile'>,
): boolean {
  return filesWithString(name).some((file) => {
    if (!submission.files.has(file)) return false;
    const entry = findEntry(name, readFileSync(`${ROOT}/${file}`, 'utf8'));
    return entry === undefined || entry !== findEntry(name, submission.readBaseFile(file) ?? '');
  });
}

/** Returns both versions of a file, or undefined if the submission does not change the file. */
export function readVersions(
  file: string,
  submission: Submission | undefined,
): Versions | undefined {
  if (!submission?.files.has(file)) return undefined;
  return { before: submission.readBaseFile(file), after: readFileSync(`${ROOT}/${file}`, 'utf8') };
}

/** Returns the object literal with this name. Its path is left out, because a move changes it. */
function findEntry(name: string, source: string): string | undefined {
  const entries = source.match(/^ {2}\{$[\s\S]*?^ {2}\}/gm);
  const entry = entries?.find((each) => /name:\s+.(.*).,$/m.exec(each)?.[1] === name);
  return entry?.replace(/^ +file: .*/m, '');
}

let sources: (readonly [file: string, text: string])[] | undefined;

/** Returns the files of the simulator, other than tests, with a string that begins with `start`. */
export function filesWithString(start: string): string[] {
  sources ??= globSync('sim/**/*.ts', { cwd: ROOT })
    .filter((file) => !file.endsWith('.test.ts'))
    .map((file) => [file, readFileSync(`${ROOT}/${file}`, 'utf8')]);
  const literals = [...'\'"`'].map((quote) => `${quote}${start}`);
  const hasLiteral = (text: string) => literals.some((literal) => text.includes(literal));
  return sources.filter(([, text]) => hasLiteral(text)).map(([file]) => file);
}

/** Returns the files that report the findings with which `pattern` begins: `/^(lost|stale):/`. */
export function filesOfOracle(pattern: RegExp): string[] {
  const labels = /[a-z][a-z |-]*/.exec(pattern.source)?.[0].split('|') ?? [];
  return labels.flatMap((label) => filesWithString(`${label}:`));
}
