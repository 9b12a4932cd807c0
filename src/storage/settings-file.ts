// The files that persist the changes of CONFIG SET: `size-limit` for `maxmemory` and its policy,
// and `settings` for all other parameters:
//
//   magic "KVSL" u32 · format u32 · content · crc32 u32 of everything before
//
// The caller defines the content. A file is replaced as a whole; earlier releases ignore it.

import { ByteWriter } from '../base/bytes.ts';
import { crc32 } from '../base/checksum.ts';
import { KvorumError } from '../base/errors.ts';
import type { Disk } from '../host/host.ts';
import { checkFormat } from './storage-errors.ts';
import { readWhole, replaceWhole } from './whole-file.ts';

export const LIMIT_NAME = 'size-limit';
export const SETTINGS_NAME = 'settings';
const FORMAT = 1;
/** The ASCII bytes "KVSL". */
const MAGIC = 0x4b56534c;
const HEAD_BYTES = 8;

/**
 * Reads the file's content. Resolves with undefined if the file does not exist. Rejects with
 * CORRUPTION or NEWER_FORMAT.
 */
export async function readSettingsFile(disk: Disk, name: string): Promise<Buffer | undefined> {
  const bytes = await readWhole(disk, name);
  if (bytes === undefined) return undefined;
  const body = bytes.subarray(0, -4);
  const isIntact = body.length >= HEAD_BYTES && crc32(body) === bytes.readUInt32BE(body.length);
  if (!isIntact || body.readUInt32BE(0) !== MAGIC) {
    const fix = 'Delete that file. The node gets the settings from its peers or from CONFIG SET.';
    throw new KvorumError('CORRUPTION', `${name} in the data directory is corrupt`, fix);
  }
  checkFormat(name, body.readUInt32BE(4), FORMAT);
  return body.subarray(HEAD_BYTES);
}

/** Replaces the file's content, which is durable when the promise resolves. */
export function writeSettingsFile(disk: Disk, name: string, content: Buffer): Promise<void> {
  const writer = new ByteWriter(64);
  writer.u32(MAGIC);
  writer.u32(FORMAT);
  writer.raw(content);
  writer.u32(crc32(writer.view()));
  return replaceWhole(disk, name, writer.copy());
}
