// The data files of a backup. Each file holds the objects of some slots, as the cluster sent them,
// followed by an index. It is written under a temporary name and renamed once complete.
//
//   "KVBK" │ u32 format = 1 │ part* (replication/scan/slot-part.ts) │ index
//   index   entry* │ u32 number of entries │ u32 length of the entries │ u32 crc32 of the entries
//   entry   u8 keyspace │ u16 slot │ u64 digest │ varint keys │ varint offset │ varint length
//
// A large slot is stored as several consecutive parts.

import { createHash } from 'node:crypto';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { crc32 } from '../../base/checksum.ts';
import { KvorumError, messageOf } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { Disk, DiskFile } from '../../host/host.ts';
import { readPart, type SlotPart } from '../../node/store.ts';

/** A part of a slot and its position in a data file. */
export interface StoredPart {
  readonly file: string;
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  /**
   * The part's 64-bit digest. The XOR of the digests of all parts of a slot is the slot's digest.
   */
  readonly digest: bigint;
  /** Number of keys that had a live value. */
  readonly keys: number;
  readonly offset: number;
  readonly length: number;
}

/** A data file's entry in the manifest. */
export interface ManifestFile {
  readonly name: string;
  readonly bytes: number;
  readonly sha256: string;
}

const MAGIC = Buffer.from('KVBK');
const FORMAT = 1;
const HEAD_BYTES = 8;
const FOOT_BYTES = 12;
const CHUNK_BYTES = 1024 * 1024;

export class SlotFileWriter {
  readonly parts: StoredPart[] = [];
  readonly #disk: Disk;
  readonly #name: string;
  readonly #file: DiskFile;
  readonly #hash = createHash('sha256');
  /** Whether the last slot is complete. The file may only be finished while this is true. */
  isSlotComplete = true;

  private constructor(disk: Disk, name: string, file: DiskFile) {
    this.#disk = disk;
    this.#name = name;
    this.#file = file;
  }

  static async create(disk: Disk, name: string): Promise<SlotFileWriter> {
    const writer = new SlotFileWriter(disk, name, await disk.create(temporaryName(name)));
    const head = new ByteWriter(HEAD_BYTES);
    head.raw(MAGIC);
    head.u32(FORMAT);
    await writer.#append(head.view());
    return writer;
  }

  get bytes(): number {
    return this.#file.size();
  }

  /** Appends the parts of a page and returns them. Rejects with BAD_BYTES or a disk error. */
  async add(keyspace: KeyspaceNumber, page: Buffer): Promise<SlotPart[]> {
    const start = this.bytes;
    const reader = new ByteReader(page);
    const added: SlotPart[] = [];
    while (reader.left > 0) {
      const from = reader.at;
      const part = readPart(reader);
      const { slot, digest, keys, isLast } = part;
      added.push(part);
      const [offset, length] = [start + from, reader.at - from];
      const digits = (BigInt(digest.high >>> 0) << 32n) | BigInt(digest.low >>> 0);
      this.parts.push({ file: this.#name, keyspace, slot, digest: digits, keys, offset, length });
      this.isSlotComplete = isLast;
    }
    await this.#append(page);
    return added;
  }

  /**
   * Writes the index and renames the file. The file is durable under its final name when this
   * resolves.
   */
  async finish(): Promise<ManifestFile> {
    const w = new ByteWriter();
    for (const { keyspace, slot, digest, keys, offset, length } of this.parts) {
      w.u8(keyspace);
      w.u16(slot);
      w.u32(Number(digest >> 32n));
      w.u32(Number(digest & 0xffff_ffffn));
      w.varint(keys);
      w.varint(offset);
      w.varint(length);
    }
    const [size, sum] = [w.length, crc32(w.view())];
    w.u32(this.parts.length);
    w.u32(size);
    w.u32(sum);
    await this.#append(w.view());
    await this.#file.sync();
    await this.#file.close();
    await this.#disk.rename(temporaryName(this.#name), this.#name);
    await this.#disk.syncDirectory();
    return { name: this.#name, bytes: this.bytes, sha256: this.#hash.digest('hex') };
  }

  /** Closes and removes an unfinished file. */
  async abandon(): Promise<void> {
    await this.#file.close();
    await this.#disk.remove(temporaryName(this.#name));
  }

  async #append(bytes: Buffer): Promise<void> {
    this.#hash.update(bytes);
    await this.#file.append(bytes);
  }
}

export function temporaryName(name: string): string {
  return `${name}.new`;
}

/** Reads the index of a file. Rejects with CORRUPTION, which names the file. */
export async function readIndex(directory: string, name: string): Promise<StoredPart[]> {
  return await withFile(directory, name, async (file) => {
    const { size } = await file.stat();
    const head = new ByteReader(await readBytes(file, 0, HEAD_BYTES));
    if (!head.raw(MAGIC.length).equals(MAGIC)) throw new Error('it is not a backup data file');
    const format = head.u32();
    if (format !== FORMAT) throw new Error(`it has format ${format}, and this release reads 1`);
    const foot = new ByteReader(await readBytes(file, size - FOOT_BYTES, FOOT_BYTES));
    const [count, length, sum] = [foot.u32(), foot.u32(), foot.u32()];
    const entries = await readBytes(file, size - FOOT_BYTES - length, length);
    if (crc32(entries) !== sum) throw new Error('its index fails its checksum');
    const r = new ByteReader(entries);
    return Array.from({ length: count }, (): StoredPart => {
      const [keyspace, slot] = [r.u8() as KeyspaceNumber, r.u16() as Slot];
      const digest = (BigInt(r.u32()) << 32n) | BigInt(r.u32());
      const [keys, offset, size] = [r.varint(), r.varint(), r.varint()];
      return { file: name, keyspace, slot, digest, keys, offset, length: size };
    });
  });
}

/** Reads consecutive parts of one file. Rejects with CORRUPTION. */
export async function readParts(
  directory: string,
  parts: readonly [StoredPart, ...StoredPart[]],
): Promise<Buffer> {
  const [{ file: name, offset }] = parts;
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  return await withFile(directory, name, (file) => readBytes(file, offset, length));
}

/** Rejects with CORRUPTION unless the file's hash matches the manifest. */
export async function checkFile(
  directory: string,
  { name, sha256 }: ManifestFile,
  onBytes?: (count: number) => void,
): Promise<void> {
  const found = await hashFile(directory, name, onBytes);
  if (found.sha256 !== sha256) throw corruptionError(name, 'it fails its checksum');
}

/** Computes the size and SHA-256 hash of a file. Rejects with CORRUPTION. */
export async function hashFile(
  directory: string,
  name: string,
  onBytes: (count: number) => void = () => undefined,
): Promise<ManifestFile> {
  return await withFile(directory, name, async (file) => {
    const hash = createHash('sha256');
    let bytes = 0;
    const stream = file.createReadStream({ highWaterMark: CHUNK_BYTES, autoClose: false });
    for await (const chunk of stream) {
      hash.update(chunk);
      bytes += chunk.length;
      onBytes(chunk.length);
    }
    return { name, bytes, sha256: hash.digest('hex') };
  });
}

async function withFile<T>(
  directory: string,
  name: string,
  read: (file: FileHandle) => Promise<T>,
): Promise<T> {
  let file: FileHandle | undefined;
  try {
    file = await open(join(directory, name), 'r');
    return await read(file);
  } catch (error) {
    throw corruptionError(name, messageOf(error));
  } finally {
    await file?.close();
  }
}

async function readBytes(file: FileHandle, offset: number, length: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafe(length);
  if (offset < 0) throw new Error('it is truncated');
  const { bytesRead } = await file.read(bytes, 0, length, offset);
  if (bytesRead < length) throw new Error('it is truncated');
  return bytes;
}

export function corruptionError(name: string, why: string): KvorumError {
  const fix = 'Take the file from another copy of the backup, or restore an earlier one: --list.';
  return new KvorumError('CORRUPTION', `${name}: ${why}`, fix);
}
