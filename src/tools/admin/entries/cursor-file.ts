// The file from which `kvorum export --follow` resumes. It holds one JSON object, and is replaced
// atomically.

import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { badOption, KvorumError } from '../../../base/errors.ts';
import { errnoOf } from '../../../base/host/disk/node-disk-file.ts';
import { handOverFile } from '../file-owner.ts';

export interface SavedCursor {
  readonly consumer: string;
  /** The position in the feed. After a reset it is undefined until the first page is applied. */
  readonly cursor?: string | undefined;
  /** Identifies the database to which an import has applied the changes. */
  readonly target?: string | undefined;
}

/** Resolves with undefined if the file is missing or empty. Rejects with BAD_OPTION. */
export async function readCursorFile(path: string): Promise<SavedCursor | undefined> {
  let cause: unknown;
  try {
    const text = await readFile(path, 'utf8');
    if (text === '') return undefined;
    const saved = JSON.parse(text);
    if (typeof saved.consumer === 'string') return saved;
  } catch (error) {
    if (errnoOf(error) === 'ENOENT') return undefined;
    // The parser quotes the file, which may have secrets if the path is wrong.
    if (!(error instanceof SyntaxError)) cause = error;
  }
  const fix = 'Check the path. With a new file, the export starts from a full copy.';
  throw badOption(`${path} cannot be read as a cursor file`, fix, cause);
}

/** Saves the cursor in the file. Rejects with IO_ERROR. */
export async function writeCursorFile(path: string, saved: SavedCursor): Promise<void> {
  const part = `${path}.part`;
  try {
    // A killed run of another user may have left this file.
    await rm(part, { force: true });
    await writeFile(part, `${JSON.stringify(saved)}\n`, { flag: 'wx', mode: 0o600, flush: true });
    handOverFile(part, path);
    await rename(part, path);
  } catch (error) {
    const fix = 'Choose a file in a directory that exists, is writable and has free space.';
    throw new KvorumError('IO_ERROR', `cannot write the cursor file ${path}`, fix, error);
  }
}
