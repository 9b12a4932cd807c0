// Finds the files of an append-only directory (Redis 7 and later). Its manifest lists them:
//
//   file appendonly.aof.2.base.rdb seq 2 type b         the base: an RDB file, or commands
//   file appendonly.aof.2.incr.aof seq 2 type i         the commands since then, in this order
//   file appendonly.aof.1.incr.aof seq 1 type h         history, which is about to be deleted
//
// Each file holds only part of the data, so all files are read regardless of which file the user
// names.

import { readdir, readFile, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { badOption, KvorumError } from '../../../../base/errors.ts';
import { splitInlineWords } from '../../../../base/inline-words.ts';

/** Maximum manifest size, enough for ten thousand files. */
const MANIFEST_BYTES_MAX = 1024 * 1024;
const PART_NAME = /\.\d+\.(base\.(rdb|aof)|incr\.aof)(\.gz)?$/;

export interface AofDirectory {
  readonly manifest: string;
  /** The paths of the base file and the incremental files, in replay order. */
  readonly files: readonly string[];
}

/** Whether the file has the name of a base or an incremental file. */
export function isNamedLikeAofPart(path: string): boolean {
  return PART_NAME.test(path);
}

/**
 * Returns the append-only directory if `path` is such a directory, its manifest or a file listed in
 * its manifest; otherwise undefined. Rejects with BAD_OPTION or IO_ERROR.
 */
export async function findAofDirectory(path: string): Promise<AofDirectory | undefined> {
  const stats = await stat(path).catch((error) => {
    throw cannotOpen(path, error);
  });
  if (stats.isDirectory()) return readManifest(await findOnlyManifest(path));
  if (path.endsWith('.manifest')) return readManifest(path);
  for (const manifest of await listManifests(dirname(path))) {
    if (!basename(path).startsWith(basename(manifest, '.manifest'))) continue;
    const directory = await readManifest(manifest);
    if (directory.files.some((file) => basename(file) === basename(path))) return directory;
  }
  return undefined;
}

export function cannotOpen(path: string, cause: unknown): KvorumError {
  return new KvorumError('IO_ERROR', `cannot open ${path}`, 'Check the path.', cause);
}

/**
 * Lists the manifests in a directory, or none if it cannot be listed. Skips `temp-…` files, which a
 * server writes before renaming them.
 */
export async function listManifests(directory: string): Promise<string[]> {
  const names = await readdir(directory).catch(() => []);
  const manifests = names.filter((name) => name.endsWith('.manifest') && !/^(temp-|\.)/.test(name));
  return manifests.map((name) => join(directory, name));
}

async function findOnlyManifest(directory: string): Promise<string> {
  const manifests = await listManifests(directory);
  if (manifests.length === 1) return manifests[0] as string;
  if (manifests.length > 1) {
    throw badOption(
      `${directory} has several manifests`,
      `Specify one of them: ${manifests.join(', ')}.`,
    );
  }
  const fix =
    'Specify the append-only directory (appendonlydir) if the server has one, or else its ' +
    'dump.rdb.';
  throw badOption(`${directory} is a directory without the manifest of an append-only file`, fix);
}

async function readManifest(manifest: string): Promise<AofDirectory> {
  const text = await stat(manifest)
    .then(({ size }) => (size > MANIFEST_BYTES_MAX ? '' : readFile(manifest, 'latin1')))
    .catch((error) => {
      throw cannotOpen(manifest, error);
    });
  const names = parseManifest(text, manifest);
  return { manifest, files: names.map((name) => join(dirname(manifest), name)) };
}

/** Returns the file names in replay order. Throws BAD_OPTION. */
export function parseManifest(text: string, path: string): string[] {
  const fix = 'Copy the whole directory again.';
  const files = { b: [] as string[], i: [] as string[], h: [] as string[] };
  const lines = text.replace(/^\xef\xbb\xbf/, '').split(/\r\n?|\n/);
  for (const [index, line] of lines.entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    const words = splitInlineWords(Buffer.from(line, 'latin1'))?.map(String) ?? [];
    const field = (name: string) => words.find((_, at) => at % 2 === 1 && words[at - 1] === name);
    const name = field('file');
    const type = field('type');
    const isType = type === 'b' || type === 'i' || type === 'h';
    if (!isType || name === undefined || name !== basename(name) || name.includes('\0')) {
      throw badOption(`${path}:${index + 1}: this line does not name a file and its type`, fix);
    }
    files[type].push(name);
  }
  const names = [...files.b, ...files.i];
  if (files.b.length > 1 || names.length === 0 || new Set(names).size < names.length) {
    throw badOption(`${path} is not a valid manifest of an append-only directory`, fix);
  }
  return names;
}
