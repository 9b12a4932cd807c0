// The data files of a backup. Each file holds the objects of some slots, as the cluster sent them,
// followed by an index.
//
//   "KVBK" │ u32 format = 2 │ part* (keyspace/slot-reads/slot-part.ts) │ hash │ index
//   hash    the SHA-256 of all preceding bytes, which verifies a file that no manifest lists yet
//   index   entry* │ u32 number of entries │ u32 length of the entries │ u32 crc32 of the entries
//   entry   u8 keyspace │ u16 slot │ u64 digest │ varint keys │ varint offset │ varint length
//           │ u8 kind: 0 chunked, 1 whole, 2 delta
//
// A large slot is stored as several consecutive parts. Format 1 has no kinds: its parts are
// chunked. Releases up to 0.2.0 write no hash, and skip it because no entry points to it.

import { createHash, type Hash } from 'node:crypto';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { messageOf } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { type SlotPart, writePart } from '../../../cluster/keyspace/slot-reads/slot-part.ts';
import { joinDigest } from '../../../cluster/node/backup-format.ts';
import {
  type BackupStore,
  corruptionError,
  type PendingFile,
  readAhead,
  type StoreWriter,
} from './backup-store.ts';

const PART_KINDS = ['chunked', 'whole', 'delta'] as const;

/** See keyspace/slot-reads/slot-part.ts. */
export type PartKind = (typeof PART_KINDS)[number];

/** A part of a slot and its position in a data file. */
export interface StoredPart {
  readonly file: string;
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  readonly kind: PartKind;
  /**
   * The part's 64-bit digest. The XOR of the digests of a slot's parts in one file is the slot's
   * digest.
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
  /** The tag that the store gave the file when it had this hash. */
  readonly etag?: string | undefined;
  /** When the file was written or last verified. Absent in format 1, like the next field. */
  readonly checkedAtMs?: number;
  /** The number of the latest backup whose changes the file's run has (run-writer.ts). */
  readonly run?: number;
  /** The release that its keys need (needed-release.ts). Absent up to release 0.6.0. */
  readonly neededRelease?: number;
}

const MAGIC = Buffer.from('KVBK');
const FORMAT = 2;
const HEAD_BYTES = 8;
const FOOT_BYTES = 12;
const HASH_BYTES = 32;
const APPEND_BYTES = 1024 * 1024;
const CHUNK_BYTES = 4 * 1024 * 1024;

export class SlotFileWriter {
  readonly parts: StoredPart[] = [];
  readonly #name: string;
  readonly #file: PendingFile;
  readonly #hash = createHash('sha256');
  readonly #unwritten = new ByteWriter();
  #writtenBytes = 0;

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

  get bytes(): number {
    return this.#writtenBytes + this.#unwritten.length;
  }

  /** Appends a part. Rejects with an error of the store. */
  async add(keyspace: KeyspaceNumber, kind: PartKind, part: SlotPart): Promise<StoredPart> {
    const { slot, keys } = part;
    // A slot that begins again as a whole replaces its unfinished delta.
    const isReplaced = (last?: StoredPart) => {
      return last?.keyspace === keyspace && last.slot === slot && last.kind !== kind;
    };
    while (isReplaced(this.parts.at(-1))) this.parts.pop();
    const offset = this.bytes;
    writePart(this.#unwritten, part);
    const length = this.bytes - offset;
    const digest = joinDigest(part.digest);
    const stored = { file: this.#name, keyspace, slot, kind, digest, keys, offset, length };
    this.parts.push(stored);
    if (this.#unwritten.length >= APPEND_BYTES) await this.#flush();
    return stored;
  }

  /** Writes the index and publishes the file, which is durable when this resolves. */
  async finish(): Promise<ManifestFile> {
    await this.#flush();
    await this.#append(this.#hash.copy().digest());
    const w = new ByteWriter();
    for (const { keyspace, slot, kind, digest, keys, offset, length } of this.parts) {
      w.u8(keyspace);
      w.u16(slot);
      w.u32(Number(digest >> 32n));
      w.u32(Number(digest & 0xffff_ffffn));
      w.varint(keys);
      w.varint(offset);
      w.varint(length);
      w.u8(PART_KINDS.indexOf(kind));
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

  async #flush(): Promise<void> {
    const bytes = this.#unwritten.view();
    this.#unwritten.clear();
    if (bytes.length > 0) await this.#append(bytes);
  }

  async #append(bytes: Buffer): Promise<void> {
    this.#hash.update(bytes);
    this.#writtenBytes += bytes.length;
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
  if (format < 1 || format > FORMAT) {
    throw corruptionError(name, `it has format ${format}, and this release reads up to ${FORMAT}`);
  }
  const foot = new ByteReader(await read(size - FOOT_BYTES, FOOT_BYTES));
  const count = foot.u32();
  const length = foot.u32();
  const sum = foot.u32();
  const entries = await read(size - FOOT_BYTES - length, length);
  if (crc32(entries) !== sum) throw corruptionError(name, 'its index fails its checksum');
  const r = new ByteReader(entries);
  try {
    if (count > length) throw new Error('its index has too few entries');
    const parts = Array.from({ length: count }, (): StoredPart => {
      const keyspace = r.u8() as KeyspaceNumber;
      const slot = r.u16() as Slot;
      const digest = (BigInt(r.u32()) << 32n) | BigInt(r.u32());
      const keys = r.varint();
      const offset = r.varint();
      const size = r.varint();
      const kind = PART_KINDS[format === 1 ? 0 : r.u8()];
      if (kind === undefined) throw new Error('a part has an unknown kind');
      return { file: name, keyspace, slot, kind, digest, keys, offset, length: size };
    });
    if (r.left > 0) throw new Error('its index has too many entries');
    return parts;
  } catch (error) {
    throw corruptionError(name, messageOf(error));
  }
}

/** Rejects with CORRUPTION unless the file's hash matches the manifest. */
export async function checkFile(
  store: BackupStore,
  { name, bytes, sha256 }: ManifestFile,
  onBytes?: (count: number) => void,
): Promise<void> {
  const size = await store.sizeOf(name);
  if (size !== bytes) throw corruptionError(name, `it has ${size} bytes instead of ${bytes}`);
  const hash = await hashStart(store, { name, bytes }, onBytes);
  if (hash.digest('hex') !== sha256) throw corruptionError(name, 'it fails its checksum');
}

/**
 * Verifies a file with these parts by its own hash, and returns its entry for a manifest. Rejects
 * with CORRUPTION.
 */
export async function checkUnlistedFile(
  store: BackupStore,
  name: string,
  parts: readonly StoredPart[],
): Promise<ManifestFile> {
  const bytes = await store.sizeOf(name);
  const last = parts.at(-1);
  const end = last === undefined ? HEAD_BYTES : last.offset + last.length;
  const hash = await hashStart(store, { name, bytes: end });
  const rest = await store.read(name, end, bytes - end);
  if (!hash.copy().digest().equals(rest.subarray(0, HASH_BYTES))) {
    throw corruptionError(name, 'it fails its checksum');
  }
  return { name, bytes, sha256: hash.update(rest).digest('hex') };
}

/** Hashes the first `bytes` of a file. Rejects with CORRUPTION. */
async function hashStart(
  store: BackupStore,
  { name, bytes }: Pick<ManifestFile, 'name' | 'bytes'>,
  onBytes?: (count: number) => void,
): Promise<Hash> {
  const hash = createHash('sha256');
  const offsets = Array.from({ length: Math.ceil(bytes / CHUNK_BYTES) }, (_, i) => i * CHUNK_BYTES);
  const hashed: Buffer[] = [];
  const read = (offset: number) => {
    return store.read(name, offset, Math.min(CHUNK_BYTES, bytes - offset), hashed.pop());
  };
  for await (const chunk of readAhead(offsets, read)) {
    hash.update(chunk);
    onBytes?.(chunk.length);
    hashed.push(chunk);
  }
  return hash;
}
