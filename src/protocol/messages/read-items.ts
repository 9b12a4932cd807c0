// Encodes a batch of reads from a node that has no copy of the keys (`read-many`), and the entries
// of the reply (`read-copies`).
//
//   item    as in batch-items.ts; its bytes are u8 1 if the value is wanted, or u8 0
//   entry   varint index of the item | varint length of the version | bytes content
//
// The content is the object, or only its version if the value is not wanted.
// For an absent key the version is empty, and the content is the context of the purge watermark.
// Entries come in any order. An item without an entry cannot be answered in a batch.

import { ByteReader, ByteSpan, type ByteWriter, badBytes } from '../../base/bytes.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { BatchItems } from './batch-items.ts';

export function addReadItem(items: BatchItems, key: KeySpan, wantsValue: boolean): void {
  const at = items.begin(key, 1);
  items.buffer[at] = wantsValue ? 1 : 0;
  items.end(at, at + 1);
}

export function isValueWanted({ bytes, from, length }: ByteSpan): boolean {
  return length === 1 && bytes[from] === 1;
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
