// Limits that keep files readable: sizes of files, lines and folders; a header that describes the
// file; meaningful names; and no work left for later. Biome limits the length of functions.

import { posix } from 'node:path';
import type { Finding, SourceFile } from './source-file.ts';
import { isTest, isTestMaterial, matches } from './source-file.ts';

export const LIMITS = {
  fileLines: 800,
  testFileLines: 1000,
  columns: 100,
  headerLines: 40,
  /** Maximum number of source files in a folder, not counting tests. */
  folderFiles: 29,
} as const;

/** The formatter breaks neither a URL nor the import of a single name. */
const UNBREAKABLE = /https?:\/\/|^(import|export) (type )?\{ [\w ]+ \} from '.*';$/;
const TODO_MARKER = /\b(TODO|FIXME|XXX)\b/g;
const KEBAB = /^[a-z0-9]+(-[a-z0-9]+)*(\.test|\.long\.test|\.release\.test|\.contract)?\.(ts|js)$/;
/**
 * VAGUE_WORDS are too vague for any part of a file name. VAGUE_NAMES are forbidden only as whole
 * names.
 */
const VAGUE_WORDS = new Set(['util', 'utils', 'helper', 'helpers', 'manager', 'service', 'impl']);
const VAGUE_NAMES = new Set(['common', 'types', 'index', 'misc', 'shared', 'lib']);

export function sizeFindings(files: readonly SourceFile[]): Finding[] {
  return [...files.flatMap(fileSize), ...files.flatMap(columns), ...folderSizes(files)];
}

function fileSize(file: SourceFile): Finding[] {
  const lines = file.text.trimEnd().split('\n').length;
  const maxLines = isTest(file.path) ? LIMITS.testFileLines : LIMITS.fileLines;
  if (lines <= maxLines) return [];
  return [
    {
      path: file.path,
      line: maxLines + 1,
      rule: `a file has at most ${maxLines} lines, not ${lines}`,
    },
  ];
}

function columns(file: SourceFile): Finding[] {
  return file.text.split('\n').flatMap((text, index) => {
    const width = [...text].length;
    if (width <= LIMITS.columns || UNBREAKABLE.test(text)) return [];
    const rule = `a line has at most ${LIMITS.columns} columns, not ${width}`;
    return [{ path: file.path, line: index + 1, rule }];
  });
}

function folderSizes(files: readonly SourceFile[]): Finding[] {
  const shipped = files.filter((file) => !isTestMaterial(file.path));
  const folders = Map.groupBy(shipped, (file) => posix.dirname(file.path));
  return [...folders].flatMap(([folder, inside]) => {
    if (inside.length <= LIMITS.folderFiles) return [];
    const rule = `a folder has at most ${LIMITS.folderFiles} source files, not ${inside.length}`;
    return [{ path: folder, line: 1, rule }];
  });
}

export function headerFindings(files: readonly SourceFile[]): Finding[] {
  return files.flatMap((file) => {
    // A test file needs no header, because the file under test has one.
    if (isTest(file.path)) return [];
    const lines = headerLines(file.text);
    if (lines >= 1 && lines <= LIMITS.headerLines) return [];
    const rule = `a file needs a header comment of 1 to ${LIMITS.headerLines} lines, not ${lines}`;
    return [{ path: file.path, line: 1, rule }];
  });
}

function headerLines(text: string): number {
  const lines = text.split('\n');
  const first = lines[0]?.startsWith('#!') ? 1 : 0;
  const end = lines.findIndex((line, index) => index >= first && !line.startsWith('//'));
  return (end < 0 ? lines.length : end) - first;
}

export function nameFindings(files: readonly SourceFile[]): Finding[] {
  return files.flatMap(({ path }) => {
    const name = posix.basename(path);
    const noun = name.replace(/(\.test|\.long\.test|\.release\.test|\.contract)?\.(ts|js)$/, '');
    if (!KEBAB.test(name)) return [{ path, line: 1, rule: 'file names must be kebab-case' }];
    const isEmpty = VAGUE_NAMES.has(noun) || noun.split('-').some((word) => VAGUE_WORDS.has(word));
    return isEmpty ? [{ path, line: 1, rule: `"${noun}" does not say what is in the file` }] : [];
  });
}

export function todoFindings(files: readonly SourceFile[]): Finding[] {
  return files.flatMap((file) =>
    matches(
      file,
      file.comments,
      TODO_MARKER,
      'do not leave work for later: do it, or open an issue',
    ),
  );
}
