// Reads a file, an append-only directory or standard input. The format is detected from the first
// bytes, not from the name: a Redis file or JSON, either of them optionally gzip-compressed.

import { fstatSync, type Stats } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Readable } from 'node:stream';
import { badOption } from '../../../../base/errors.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import { formatInteger } from '../../progress.ts';
import {
  type AofDirectory,
  cannotOpen,
  findAofDirectory,
  isNamedLikeAofPart,
  listManifests,
} from './aof-manifest.ts';
import { AofReplay } from './aof-replay.ts';
import { readJson } from './json-source.ts';
import { type OpenInput, openInput, PIECE_BYTES } from './open-input.ts';
import { isRedisFile, type RedisFileEnd, RedisFileReader } from './redis-file.ts';

const FORMATS =
  'Import reads JSON lines as kvorum export writes them, RDB files and append-only files.';

/** Common but unsupported formats, recognized by their first bytes. */
const UNSUPPORTED_FORMATS: readonly (readonly [RegExp, string, string])[] = [
  [/^file /, 'the manifest of an append-only directory', 'Specify the directory instead.'],
  [/^PK/, 'a zip archive', 'Unpack it first.'],
  [/^\x28\xb5\x2f\xfd/, 'compressed by zstd', 'Unpack it first: zstd -d FILE.'],
  [/^\xfd7zXZ/, 'compressed by xz', 'Unpack it first: xz -d FILE.'],
  [/^BZh/, 'compressed by bzip2', 'Unpack it first: bunzip2 FILE.'],
];

/**
 * Reads the source at `path`, or standard input for `-`. Rejects with BAD_OPTION, NEWER_FORMAT or
 * IO_ERROR.
 */
export async function readFileSource(path: string, content: SourceContent): Promise<void> {
  if (path === '-') {
    noteFile(fstatSync(process.stdin.fd), content);
    return readSingleFile(process.stdin, 'standard input', content);
  }
  const directory = await findAofDirectory(path);
  if (directory !== undefined) return readAofDirectory(directory, content);
  await using file = await open(path).catch((error) => {
    throw cannotOpen(path, error);
  });
  noteFile(await file.stat(), content);
  await readSingleFile(streamOf(file), path, content);
  const siblingDirectory = join(dirname(path), 'appendonlydir');
  if (path.endsWith('.rdb') && (await listManifests(siblingDirectory)).length > 0) {
    content.gap ??= `the append-only directory ${siblingDirectory} may have later writes`;
  }
}

async function readSingleFile(
  stream: Readable,
  name: string,
  content: SourceContent,
): Promise<void> {
  content.name = name;
  const input = await openInput(countBytes(stream, content), name);
  const [, what, fix] = UNSUPPORTED_FORMATS.find(([pattern]) => pattern.test(input.head)) ?? [];
  if (what !== undefined && fix !== undefined) throw badOption(`${name} is ${what}`, fix);
  if (input.head === '') throw badOption(`${name} is empty`, FORMATS);
  if (!isRedisFile(input.head)) return await readJson(input, content);
  const end = await readRedisFile(input, content, new AofReplay(content));
  recordTruncation(name, end, content);
  if (end.isBareBase || isNamedLikeAofPart(name)) {
    content.gap = 'it is one file of an append-only directory, and no manifest beside it lists it';
    const reason =
      'the other files of the append-only directory (specify the directory to read its whole log)';
    content.omissions.add(reason, name);
  }
  // The end marker of an RDB file proves that it is complete.
  if (!end.hasCommands) content.mayBeCutOff = false;
}

async function readAofDirectory(directory: AofDirectory, content: SourceContent): Promise<void> {
  const { manifest, files: paths } = directory;
  content.name = dirname(manifest);
  content.notes.add(`Read all ${paths.length} files that ${manifest} lists.`);
  await using opened = new AsyncDisposableStack();
  const files: FileHandle[] = [];
  // All files are opened first, because a running server deletes them when it rewrites its log.
  for (const path of paths) {
    const fix = 'Copy the whole directory again, while the server is not rewriting it.';
    const file = await open(path).catch((error) => {
      throw badOption(`cannot open ${path}, which ${manifest} lists`, fix, error);
    });
    files.push(opened.use(file));
    content.expected.fileBytes += (await file.stat()).size;
  }
  const replay = new AofReplay(content);
  for (const [index, file] of files.entries()) {
    const name = paths[index] as string;
    const input = await openInput(countBytes(streamOf(file), content), name);
    const end = await readRedisFile(input, content, replay);
    // An empty base file in command format means an empty server, but a valid RDB file is never
    // empty.
    const isCutOff =
      (end.truncatedBytes > 0 && index < files.length - 1) ||
      (input.head === '' && name.endsWith('.rdb'));
    if (isCutOff) throw badOption(`${name} is truncated`, 'Copy the complete file again.');
    recordTruncation(name, end, content);
  }
}

async function readRedisFile(
  { name, pieces }: OpenInput,
  content: SourceContent,
  replay: AofReplay,
): Promise<RedisFileEnd> {
  const reader = new RedisFileReader(name, content, replay);
  for await (const piece of pieces) reader.push(piece);
  return reader.end();
}

/** Records a truncated tail, which may come from a server crash or from an interrupted copy. */
function recordTruncation(name: string, { truncatedBytes }: RedisFileEnd, content: SourceContent) {
  if (truncatedBytes === 0) return;
  content.truncatedTail = `the last ${formatInteger(truncatedBytes)} bytes of ${name}`;
  content.gap ??= 'its log is truncated';
}

function noteFile(stats: Stats, content: SourceContent): void {
  content.mayBeCutOff = !stats.isFile();
  if (stats.isFile()) content.expected.fileBytes = stats.size;
}

async function* countBytes(stream: Readable, content: SourceContent): AsyncGenerator<Buffer, void> {
  for await (const piece of stream) {
    content.countFileBytes(piece.length);
    yield piece;
  }
}

function streamOf(file: FileHandle): Readable {
  return file.createReadStream({ highWaterMark: PIECE_BYTES, autoClose: false });
}
