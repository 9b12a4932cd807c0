// The data files of a backup. Each file holds the objects of some slots, as the cluster sent them,
// followed by an index.
//
//   "KVBK" │ u32 format = 1 │ part* (replication/scan/slot-part.ts) │ index
//   index   entry* │ u32 number of entries │ u32 length of the entries │ u32 crc32 of the entries
//   entry   u8 keyspace │ u16 slot │ u64 digest │ varint keys │ varint offset │ varint length
//
// A large slot is stored as several consecutive parts.

import { createHash } from 'node:crypto';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { crc32 } from '../../base/checksum.ts';
import { messageOf } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { readPart, type SlotPart } from '../../node/store.ts';
import {
  type BackupStore,
  corruptionError,
  type PendingFile,
  readAhead,
  type StoreWriter,
} from './backup-store.ts';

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
  /** The tag that object storage gave the file when it had this hash. */
  readonly etag?: string | undefined;
}

const MAGIC = Buffer.from('KVBK');
const FORMAT = 1;
const HEAD_BYTES = 8;
const FOOT_BYTES = 12;
const CHUNK_BYTES = 4 * 1024 * 1024;

export class SlotFileWriter {
  readonly parts: StoredPart[] = [];
  readonly #name: string;
  readonly #file: PendingFile;
  readonly #hash = createHash('sha256');
  /** Whether the last slot is complete. The file may only be finished while this is true. */
  isSlotComplete = true;
  bytes = 0;

  private constructor(name: string, file: PendingFile) {
    this.#name = name;
    this.#file = file;
  }

  static async create(store: StoreWriter, name: string): Promise<SlotFileWriter> {
    const writer = new SlotFileWriter(name, await store.create(name));
    const head = new ByteWriter(HEAD_BYTES);
    head.raw(MAGIC);
    head.u32(FORMAT);
    await writer.#append(head.view());
    return writer;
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
      const offset = start + from;
      const length = reader.at - from;
      const digits = (BigInt(digest.high >>> 0) << 32n) | BigInt(digest.low >>> 0);
      this.parts.push({ file: this.#name, keyspace, slot, digest: digits, keys, offset, length });
      this.isSlotComplete = isLast;
    }
    await this.#append(page);
    return added;
  }

  /** Writes the index and publishes the file, which is durable when this resolves. */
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
    const size = w.length;
    const sum = crc32(w.view());
    w.u32(this.parts.length);
    w.u32(size);
    w.u32(sum);
    await this.#append(w.view());
    const etag = await this.#file.commit();
    const sha256 = this.#hash.digest('hex');
    return { name: this.#name, bytes: this.bytes, sha256, ...(etag && { etag }) };
  }

  /** Removes an unfinished file. */
  abandon(): Promise<void> {
    return this.#file.abandon();
  }

  async #append(bytes: Buffer): Promise<void> {
    this.#hash.update(bytes);
    this.bytes += bytes.length;
    await this.#file.append(bytes);
  }
}

/** Reads the index of a file. Rejects with CORRUPTION, which names the file. */
export async function readIndex(store: BackupStore, name: string): Promise<StoredPart[]> {
  const size = await store.sizeOf(name);
  const read = (offset: number, length: number) => {
    if (offset < 0) throw corruptionError(name, 'it is truncated');
    return store.read(name, offset, length);
  };
  const head = new ByteReader(await read(0, HEAD_BYTES));
  if (!head.raw(MAGIC.length).equals(MAGIC)) {
    throw corruptionError(name, 'it is not a backup data file');
  }
  const format = head.u32();
  if (format !== FORMAT) {
    throw corruptionError(name, `it has format ${format}, and this release reads 1`);
  }
  const foot = new ByteReader(await read(size - FOOT_BYTES, FOOT_BYTES));
  const count = foot.u32();
  const length = foot.u32();
  const sum = foot.u32();
  const entries = await read(size - FOOT_BYTES - length, length);
  if (crc32(entries) !== sum) throw corruptionError(name, 'its index fails its checksum');
  const r = new ByteReader(entries);
  try {
    return Array.from({ length: count }, (): StoredPart => {
      const keyspace = r.u8() as KeyspaceNumber;
      const slot = r.u16() as Slot;
      const digest = (BigInt(r.u32()) << 32n) | BigInt(r.u32());
      const keys = r.varint();
      const offset = r.varint();
      const size = r.varint();
      return { file: name, keyspace, slot, digest, keys, offset, length: size };
    });
  } catch (error) {
    throw corruptionError(name, messageOf(error));
  }
}

/** Consecutive parts of one file. */
export type PartRun = readonly [StoredPart, ...StoredPart[]];

/** Rejects with CORRUPTION. */
export function readParts(store: BackupStore, parts: PartRun): Promise<Buffer> {
  const [{ file: name, offset }] = parts;
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  return store.read(name, offset, length);
}

/** Rejects with CORRUPTION unless the file's hash matches the manifest. */
export async function checkFile(
  store: BackupStore,
  { name, sha256 }: ManifestFile,
  onBytes?: (count: number) => void,
): Promise<void> {
  const found = await hashFile(store, name, onBytes);
  if (found.sha256 !== sha256) throw corruptionError(name, 'it fails its checksum');
}

/** Computes the size and SHA-256 hash of a file. Rejects with CORRUPTION. */
export async function hashFile(
  store: BackupStore,
  name: string,
  onBytes: (count: number) => void = () => undefined,
): Promise<ManifestFile> {
  const bytes = await store.sizeOf(name);
  const hash = createHash('sha256');
  const offsets = Array.from({ length: Math.ceil(bytes / CHUNK_BYTES) }, (_, i) => i * CHUNK_BYTES);
  const read = (offset: number) => store.read(name, offset, Math.min(CHUNK_BYTES, bytes - offset));
  for await (const chunk of readAhead(offsets, read)) {
    hash.update(chunk);
    onBytes(chunk.length);
  }
  return { name, bytes, sha256: hash.digest('hex') };
}
