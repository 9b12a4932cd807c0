// Encodes a batch of reads from a node that has no copy of the keys (`read-many`), and the entries
// of the reply (`read-copies`).
//
//   item    as in batch-items.ts; its bytes are one of
//             u8 0             only the version is wanted
//             u8 1             the value is wanted
//             u8 2 | version   the value is wanted unless it has this version, which may be empty
//           4 is added to 1 or 2 if the bytes of a paged string should follow its object
//           8 is added if the sender understands digests (reads/vouching.ts)
//   entry   varint index of the item | varint length of the version | bytes content
//           2²⁰ is added to the index if the u64 digest of the key's slot follows the content
//
// The content is the object, or only its version if the value is not wanted. The third kind of
// item, a conditional read, also gets only the version if the value does not fit into the reply.
// For an absent key the version is empty, and the content is the context of the purge watermark.
// An entry with a digest and without content stands for a version that has not been read.
// Entries come in any order. An item without an entry cannot be answered in a batch.

import { ByteReader, ByteSpan, type ByteWriter, badBytes } from '../../../base/bytes.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import type { Digest } from '../../../parts/storage/engine-key.ts';
import type { BatchItems } from './batch-items.ts';

const CONDITIONAL = 2;
const WITH_STRING = 4;
const WITH_DIGEST = 8;
const FLAGS = WITH_STRING | WITH_DIGEST;
/** No batch has this many items. */
const DIGEST_INDEX_OFFSET = 2 ** 20;

/** Whether a read asks for the stored object, or for the bytes of a paged string too. */
export type ReadExtent = 'object' | 'string';

export function addReadItem(
  items: BatchItems,
  key: KeySpan,
  wanted: ReadExtent | 'version',
  acceptsDigest = false,
): void {
  const at = items.begin(key, 1);
  const kind = wanted === 'version' ? 0 : 1 + flagOf(wanted);
  items.buffer[at] = acceptsDigest ? kind + WITH_DIGEST : kind;
  items.end(at, at + 1);
}

export function addConditionalItem(
  items: BatchItems,
  key: KeySpan,
  wanted: ReadExtent,
  known?: Buffer,
): void {
  const length = 1 + (known?.length ?? 0);
  const at = items.begin(key, length);
  items.buffer[at] = CONDITIONAL + flagOf(wanted);
  known?.copy(items.buffer, at + 1);
  items.end(at, at + length);
}

function flagOf(wanted: ReadExtent): number {
  return wanted === 'string' ? WITH_STRING : 0;
}

/** Returns the version that a conditional read names, or undefined for any other item. */
export function knownVersionOf({ bytes, from, length }: ByteSpan): Buffer | undefined {
  if (length === 0 || (bytes[from]! & ~FLAGS) !== CONDITIONAL) return undefined;
  return bytes.subarray(from + 1, from + length);
}

export function isValueWanted({ bytes, from, length }: ByteSpan): boolean {
  return length === 1 && (bytes[from]! & ~FLAGS) === 1;
}

export function isStringWanted({ bytes, from, length }: ByteSpan): boolean {
  return length > 0 && (bytes[from]! & WITH_STRING) !== 0;
}

export function isDigestAccepted({ bytes, from, length }: ByteSpan): boolean {
  return length > 0 && (bytes[from]! & WITH_DIGEST) !== 0;
}

export function writeEntry(
  w: ByteWriter,
  index: number,
  versionLength: number,
  content: ByteSpan,
  digest?: Digest,
): void {
  w.varint(digest === undefined ? index : index + DIGEST_INDEX_OFFSET);
  w.varint(versionLength);
  w.varint(content.length);
  w.advanceTo(content.copyTo(w.reserve(content.length), w.length));
  if (digest === undefined) return;
  w.u32(digest.high >>> 0);
  w.u32(digest.low >>> 0);
}

/** Reads entries one after the other. The fields are valid until the next call of next(). */
export class EntryReader {
  index = 0;
  /** Length of the version in bytes; 0 if the key is absent. */
  versionLength = 0;
  readonly content = new ByteSpan();
  digest: Digest | undefined;
  readonly #entries: Buffer;
  readonly #reader: ByteReader;

  constructor(entries: Buffer) {
    this.#entries = entries;
    this.#reader = new ByteReader(entries);
  }

  /**
   * Advances to the next entry. Returns false after the last entry. Throws BAD_BYTES if the entry
   * is malformed.
   */
  next(): boolean {
    const r = this.#reader;
    if (r.left === 0) return false;
    const index = r.varint();
    this.index = index % DIGEST_INDEX_OFFSET;
    this.versionLength = r.varint();
    const length = r.varint();
    if (this.versionLength > length) throw badBytes('a version is longer than its object');
    this.content.pointAt(this.#entries, r.skip(length), length);
    this.digest = index === this.index ? undefined : { high: r.u32() | 0, low: r.u32() | 0 };
    return true;
  }
}
