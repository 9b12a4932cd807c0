// Small files that are read and replaced as a whole, such as the identity and the manifest.
// Replacing writes NAME.new, syncs it, renames it to NAME and syncs the directory. So after a crash
// NAME has either the old content or the new one, never a mixture, and it is never missing.
//
// The binary files among them share one frame, which every future format must keep:
//
//   magic u32 · format u32 · content · crc32 u32 of everything before

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { hasCode } from '../../../base/errors.ts';
import type { Disk, DiskFile } from '../../../base/host/host.ts';
import { checkFormat, corruption } from '../storage-errors.ts';

/** A kind of framed file. */
export interface Frame {
  readonly name: string;
  /** Four ASCII characters. */
  readonly magic: string;
  readonly format: number;
  /** The earlier formats that are also read. */
  readonly earlierFormats?: readonly number[];
}

const FRAME_BYTES = 12;

export function encodeFramed(
  { magic, format }: Frame,
  writeContent: (writer: ByteWriter) => void,
): Buffer {
  const writer = new ByteWriter();
  writer.raw(Buffer.from(magic));
  writer.u32(format);
  writeContent(writer);
  writer.u32(crc32(writer.view()));
  return writer.copy();
}

/**
 * Like encodeFramed(), for content that takes long to encode. A part ends wherever `writeContent`
 * yields, and is valid until the next part is requested.
 */
export function* encodeFramedParts(
  { magic, format }: Frame,
  writeContent: (writer: ByteWriter) => Iterable<void>,
): Generator<Buffer, void> {
  const writer = new ByteWriter();
  let sum = 0;
  writer.raw(Buffer.from(magic));
  writer.u32(format);
  for (const _ of writeContent(writer)) {
    sum = crc32(writer.view(), sum);
    yield writer.view();
    writer.clear();
  }
  writer.u32(crc32(writer.view(), sum));
  yield writer.view();
}

/** `readContent` must read all of the content. Throws CORRUPTION, NEWER_FORMAT or OLDER_FORMAT. */
export function decodeFramed<Content>(
  { name, magic, format, earlierFormats }: Frame,
  bytes: Buffer,
  readContent: (reader: ByteReader, format: number) => Content,
): Content {
  const body = bytes.subarray(0, -4);
  if (bytes.length < FRAME_BYTES || crc32(body) !== bytes.readUInt32BE(body.length)) {
    throw corruption(name, `its checksum is wrong (bytes 0 to ${bytes.length - 1})`);
  }
  const reader = new ByteReader(body);
  if (!reader.skipIfNext(Buffer.from(magic))) {
    throw corruption(name, 'it is another kind of file (offset 0)');
  }
  const found = reader.u32();
  if (!earlierFormats?.includes(found)) checkFormat(name, found, format);
  try {
    const content = readContent(reader, found);
    reader.end();
    return content;
  } catch (error) {
    if (!hasCode(error, 'BAD_BYTES')) throw error;
    throw corruption(name, `it cannot be read at offset ${reader.at}`, error);
  }
}

/** Reads a whole file. Resolves with undefined if the file does not exist. */
export async function readWhole(disk: Disk, name: string): Promise<Buffer | undefined> {
  if (!(await disk.list()).includes(name)) return undefined;
  const file = await disk.open(name);
  try {
    return await file.read(0, file.size());
  } finally {
    await file.close();
  }
}

/**
 * Atomically replaces a file. The new content is durable when the promise resolves. After a
 * rejection the file may have either the old or the new content, and a power cut may still change
 * which, so the caller must replace the file again.
 */
export async function replaceWhole(
  disk: Disk,
  name: string,
  content: Buffer | Generator<Buffer, void>,
): Promise<void> {
  const parts = Buffer.isBuffer(content) ? [content] : content;
  await disk.rename(await writeNew(disk, name, parts), name);
  await disk.syncDirectory();
}

/** Returns the name of the temporary file, which a crash may leave behind. */
export function temporaryNameOf(name: string): string {
  return `${name}.new`;
}

async function writeNew(disk: Disk, name: string, parts: Iterable<Buffer>): Promise<string> {
  const newName = temporaryNameOf(name);
  const file = await disk.create(newName).catch(async (error) => {
    // Listing a large directory takes long, so a leftover is looked for only after a failure.
    if (!hasCode(error, 'IO_ERROR') || !(await disk.list()).includes(newName)) throw error;
    await disk.remove(newName);
    return disk.create(newName);
  });
  try {
    for (const part of parts) await file.append(part);
    await file.sync();
  } finally {
    await file.close();
  }
  return newName;
}

export type AppendedFile = Pick<DiskFile, 'append' | 'size' | 'sync'>;

/** Number of bytes between syncs, which a disk writes in a few milliseconds. */
const SYNC_BYTES = 2 * 1024 * 1024;

/**
 * Appends to a large file and syncs it every SYNC_BYTES. A single sync at the end would block the
 * commit log's disk access for its whole duration.
 */
export async function appendInSteps(file: AppendedFile, bytes: Buffer): Promise<void> {
  const stepsBefore = Math.floor(file.size() / SYNC_BYTES);
  await file.append(bytes);
  if (Math.floor(file.size() / SYNC_BYTES) > stepsBefore) await file.sync();
}
