// Encodes a batch of reads from a node that has no copy of the keys (`read-many`), and the entries
// of the reply (`read-copies`).
//
//   item    as in batch-items.ts; its bytes are one of
//             u8 0             only the version is wanted
//             u8 1             the value is wanted
//             u8 2 | version   the value is wanted unless it has this version, which may be empty
//           4 is added to 1 or 2 if the bytes of a paged string should follow its object
//   entry   varint index of the item | varint length of the version | bytes content
//
// The content is the object, or only its version if the value is not wanted. The third kind of
// item, a conditional read, also gets only the version if the value does not fit into the reply.
// For an absent key the version is empty, and the content is the context of the purge watermark.
// Entries come in any order. An item without an entry cannot be answered in a batch.

import { ByteReader, ByteSpan, type ByteWriter, badBytes } from '../../../base/bytes.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import type { BatchItems } from './batch-items.ts';

const CONDITIONAL = 2;
const WITH_STRING = 4;

/** Whether a read asks for the stored object, or for the bytes of a paged string too. */
export type ReadExtent = 'object' | 'string';

export function addReadItem(items: BatchItems, key: KeySpan, wanted: ReadExtent | 'version'): void {
  const at = items.begin(key, 1);
  items.buffer[at] = wanted === 'version' ? 0 : 1 + flagOf(wanted);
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
  if (length === 0 || (bytes[from]! & ~WITH_STRING) !== CONDITIONAL) return undefined;
  return bytes.subarray(from + 1, from + length);
}

export function isValueWanted({ bytes, from, length }: ByteSpan): boolean {
  return length === 1 && (bytes[from]! & ~WITH_STRING) === 1;
}

export function isStringWanted({ bytes, from, length }: ByteSpan): boolean {
  return length > 0 && (bytes[from]! & WITH_STRING) !== 0;
}

export function writeEntry(
  w: ByteWriter,
  index: number,
  versionLength: number,
  content: ByteSpan,
): void {
  w.varint(index);
  w.varint(versionLength);
  w.varint(content.length);
  w.advanceTo(content.copyTo(w.reserve(content.length), w.length));
}

/** Reads entries one after the other. The fields are valid until the next call of next(). */
export class EntryReader {
  index = 0;
  /** Length of the version in bytes; 0 if the key is absent. */
  versionLength = 0;
  readonly content = new ByteSpan();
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
    this.index = r.varint();
    this.versionLength = r.varint();
    const length = r.varint();
    if (this.versionLength > length) throw badBytes('a version is longer than its object');
    this.content.pointAt(this.#entries, r.skip(length), length);
    return true;
  }
}
