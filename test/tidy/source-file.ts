// A source file for the rules: its text, its code without comments and literals, and its imports. A
// rule is a function from files to findings, so canaries can give it files that do not exist.

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { fileURLToPath } from 'node:url';
import { strippedText } from './stripped-text.ts';

export const ROOT = fileURLToPath(new URL('../..', import.meta.url)).replace(/\/$/, '');

export interface SourceFile {
  /** Path from the root of the project: `src/dynamo/ring/slot.ts`. */
  readonly path: string;
  readonly text: string;
  readonly code: string;
  readonly comments: string;
  readonly imports: readonly Import[];
}

export interface Import {
  readonly line: number;
  readonly specifier: string;
  /** Path from the root if the specifier is relative. */
  readonly path: string | undefined;
  /** True for `import type`, which does not exist at run time. */
  readonly isTypeOnly: boolean;
  /** True for the URL of a module that another thread or process loads. */
  readonly isUrl: boolean;
}

export interface Finding {
  readonly path: string;
  readonly line: number;
  /** The violated rule, in one sentence. */
  readonly rule: string;
}

/** A match must not begin in a line comment, from where it would swallow the next import. */
const IMPORT = /\b(?:import|export)(?<!\/\/.*)\s(type\s)?[^;'"]*?\bfrom\s*['"]([^'"\n]+)['"]/g;
/** Matches `import 'x'` and `import('x')`. */
const BARE_IMPORT = /\bimport\s*\(?\s*()['"]([^'"\n]+)['"]/g;
/** URL of a module for a worker thread, which counts as an import. */
const WORKER_URL = /\bnew URL\(\s*()['"](\.[^'"\n]+\.ts)['"],\s*import\.meta\.url/g;

export function sourceFile(path: string, text: string): SourceFile {
  const { code, comments } = strippedText(text);
  return { path, text, code, comments, imports: importsOf(path, text, code) };
}

/** Reads all .ts and .js files in the folders. */
export function readSources(folders: readonly string[]): SourceFile[] {
  const paths = folders.flatMap((folder) => pathsUnder(folder)).filter(isSource);
  return paths.map((path) => sourceFile(path, readFileSync(`${ROOT}/${path}`, 'utf8')));
}

/**
 * Returns the sorted paths of all files in `folder`, relative to the project root. Returns no paths
 * if the folder does not exist.
 */
export function pathsUnder(folder: string, { isDeep = true } = {}): string[] {
  if (!existsSync(`${ROOT}/${folder}`)) return [];
  const entries = readdirSync(`${ROOT}/${folder}`, { withFileTypes: true, recursive: isDeep });
  return (
    entries
      .filter((entry) => entry.isFile())
      .map((entry) => posix.join(posix.relative(ROOT, entry.parentPath), entry.name))
      // Skip installed packages, because bench/rivals has its own node_modules.
      .filter((path) => !path.includes('node_modules/'))
      .sort()
  );
}

export function isTest(path: string): boolean {
  return path.endsWith('.test.ts');
}

/** Whether the file is a test, a contract suite, or exists only for tests: `test-store.ts`. */
export function isTestMaterial(path: string): boolean {
  return /\.(test|contract)\.ts$|\/test-[^/]+\.ts$/.test(path);
}

export function lineAt(text: string, offset: number): number {
  let line = 1;
  for (let at = text.indexOf('\n'); at >= 0 && at < offset; at = text.indexOf('\n', at + 1)) line++;
  return line;
}

/**
 * Returns a finding for every match of `pattern` (with the g flag) in `text`, a part of the file.
 */
export function matches(file: SourceFile, text: string, pattern: RegExp, rule: string): Finding[] {
  return [...text.matchAll(pattern)].map((match) => ({
    path: file.path,
    line: lineAt(text, match.index),
    rule,
  }));
}

function isSource(path: string): boolean {
  return /\.(ts|js)$/.test(path);
}

function importsOf(path: string, text: string, code: string): Import[] {
  const found = [IMPORT, BARE_IMPORT, WORKER_URL].flatMap((form) => [...text.matchAll(form)]);
  return found
    .filter((match) => code[match.index] !== ' ') // Ignore matches inside a comment or a string.
    .map((match) => {
      const specifier = match[2] as string;
      return {
        line: lineAt(text, match.index),
        specifier,
        path: specifier.startsWith('.') ? posix.join(posix.dirname(path), specifier) : undefined,
        isTypeOnly: match[1]?.startsWith('type') === true,
        isUrl: match[0].startsWith('new URL'),
      };
    });
}
