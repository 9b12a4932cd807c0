// The file `settings`, which persists the changes of CONFIG SET. Releases up to 0.4.0 have written
// `maxmemory` and its policy to the file `size-limit`, which is only read. Both have this format:
//
//   magic "KVSL" u32 · format u32 · content · crc32 u32 of everything before
//
// The caller defines the content. A file is replaced as a whole; earlier releases ignore it.

import { hasCode, KvorumError } from '../../../base/errors.ts';
import type { Disk } from '../../../base/host/host.ts';
import { decodeFramed, encodeFramed, readWhole, replaceWhole } from './whole-file.ts';

export const LIMIT_NAME = 'size-limit';
export const SETTINGS_NAME = 'settings';
const FRAME = { magic: 'KVSL', format: 1 };

/**
 * Reads the file's content. Resolves with undefined if the file does not exist. Rejects with
 * CORRUPTION or NEWER_FORMAT.
 */
export async function readSettingsFile(disk: Disk, name: string): Promise<Buffer | undefined> {
  const bytes = await readWhole(disk, name);
  try {
    return bytes && decodeFramed({ name, ...FRAME }, bytes, (reader) => reader.rest());
  } catch (error) {
    if (!hasCode(error, 'CORRUPTION')) throw error;
    const fix = 'Delete that file. The node gets the settings from its peers or from CONFIG SET.';
    throw new KvorumError('CORRUPTION', `${name} in the data directory is corrupt`, fix);
  }
}

/** Replaces the file's content, which is durable when the promise resolves. */
export function writeSettingsFile(disk: Disk, name: string, content: Buffer): Promise<void> {
  const bytes = encodeFramed({ name, ...FRAME }, (writer) => writer.raw(content));
  return replaceWhole(disk, name, bytes);
}
