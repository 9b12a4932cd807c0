// Defines how tables refer to value files. A table stores a pointer in place of each large value.
// At its end, a table lists its uses: the number and total size of the values that it refers to in
// each value file. The manifest repeats these uses. Everything else is derived: a value file is
// kept as long as a table uses it, and its unreferenced records are garbage.
//
//   pointer   file number varint · offset varint · length of the piece varint ·
//             length of the value varint · expiry varint, 0 for none; not in format 3 ·
//             prefix of the value bytes; missing if the pointer stems from a format before 5
//   uses      number of files varint · use*                            ascending by file
//   use       file number varint · values varint · bytes varint

import { ByteReader, ByteSpan, ByteWriter, badBytes } from '../../../base/bytes.ts';
import type { StoredSpan, ValueUse } from '../table-entry.ts';
import { NEVER, POINTER, type TableEntry } from '../table-entry.ts';

/** Length of the field before each piece in a value file; see value-file.ts. */
export const LENGTH_BYTES = 4;

export interface ValuePointer {
  /** Number of the value file. */
  readonly file: number;
  /** Offset of the piece in the file. */
  readonly offset: number;
  readonly pieceBytes: number;
  /**
   * Length of the decoded value. It lets a scan determine how many values fit in a portion before
   * reading them.
   */
  readonly valueBytes: number;
}

/** What a pointer repeats of its value, so that the value file need not be read for it. */
export interface ValueMetadata {
  /** Lets compactions skip the values that have not expired (expiry-filter.ts). */
  readonly expiresAt: number;
  /**
   * The first bytes of the value, for Engine.peekPrefix(). Empty if the value has no prefix, and
   * undefined until a compaction has examined the value of an earlier format.
   */
  readonly prefix: Buffer | undefined;
}

const NO_METADATA: ValueMetadata = { expiresAt: NEVER, prefix: Buffer.alloc(0) };

/** Returns the length of the whole record in the value file. */
export function recordBytesOf({ pieceBytes }: ValuePointer): number {
  return LENGTH_BYTES + pieceBytes;
}

/** Returns an entry with the same key and sequence number that points to `pointer`. */
export function toPointerEntry(
  { key, sequence }: TableEntry,
  pointer: ValuePointer,
  metadata = NO_METADATA,
): TableEntry {
  return { key, kind: POINTER, sequence, value: encodePointer(pointer, metadata) };
}

export function encodePointer(
  { file, offset, pieceBytes, valueBytes }: ValuePointer,
  { expiresAt, prefix } = NO_METADATA,
): Buffer {
  const writer = new ByteWriter(32 + (prefix?.length ?? 0));
  writer.varint(file);
  writer.varint(offset);
  writer.varint(pieceBytes);
  writer.varint(valueBytes);
  writer.varint(expiresAt === NEVER ? 0 : expiresAt);
  if (prefix !== undefined) writer.bytes(prefix);
  return writer.view();
}

/** A value of unknown expiry counts as expired, so that the next compaction examines it. */
const UNKNOWN_EXPIRY = 1;

/** The fields of an encoded pointer. One instance is reused for many pointers. */
export class PointerFields implements ValuePointer {
  file = 0;
  offset = 0;
  pieceBytes = 0;
  valueBytes = 0;
  /** These two are as in ValueMetadata. The prefix lies in the encoded pointer. */
  expiresAt = NEVER;
  prefix: ByteSpan | undefined;
  readonly #prefix = new ByteSpan();
  readonly #reader = new ByteReader(this.#prefix.bytes);

  /** Throws BAD_BYTES if the pointer is malformed. */
  read({ bytes, from, length }: ByteSpan): this {
    const reader = this.#reader;
    const end = from + length;
    reader.pointAt(bytes, from);
    this.file = reader.varint();
    this.offset = reader.varint();
    this.pieceBytes = reader.varint();
    this.valueBytes = reader.varint();
    this.expiresAt = reader.at < end ? reader.varint() || NEVER : UNKNOWN_EXPIRY;
    this.prefix = reader.at < end ? this.#prefix : undefined;
    const prefixBytes = reader.at < end ? reader.varint() : 0;
    if (reader.at + prefixBytes !== end) throw badBytes('a pointer has the wrong length');
    this.#prefix.pointAt(bytes, reader.at, prefixBytes);
    return this;
  }
}

const sharedFields = new PointerFields();
const sharedSpan = new ByteSpan();

function fieldsOf(bytes: Buffer): PointerFields {
  sharedSpan.pointAt(bytes);
  return sharedFields.read(sharedSpan);
}

/** Decodes a value pointer. Throws BAD_BYTES if it is malformed. */
export function decodePointer(bytes: Buffer): ValuePointer {
  const { file, offset, pieceBytes, valueBytes } = fieldsOf(bytes);
  return { file, offset, pieceBytes, valueBytes };
}

/** The prefix is a view of `bytes`. Throws BAD_BYTES. */
export function metadataOfPointer(bytes: Buffer): ValueMetadata {
  const { expiresAt, prefix } = fieldsOf(bytes);
  return { expiresAt, prefix: prefix?.view() };
}

/**
 * Moves `found` from an encoded pointer to the prefix of its value. Returns false if the pointer
 * has no prefix. Throws BAD_BYTES.
 */
export function pointAtPrefix(found: StoredSpan): boolean {
  const { prefix, valueBytes } = sharedFields.read(found);
  if (prefix === undefined || prefix.length === 0) return false;
  found.pointAt(prefix.bytes, prefix.from, prefix.length);
  found.omittedBytes = valueBytes - prefix.length;
  return true;
}

/** Returns the prefix of the value if the encoded pointer has one. Throws BAD_BYTES. */
export function prefixOfValue(pointer: Buffer): Buffer | undefined {
  const { prefix } = fieldsOf(pointer);
  return prefix?.length === 0 ? undefined : prefix?.view();
}

/** Counts the pointers of a table while it is written. */
export class UseCounter {
  readonly #uses = new Map<number, { values: number; bytes: number }>();

  add(pointer: ValuePointer): void {
    let use = this.#uses.get(pointer.file);
    if (use === undefined) {
      use = { values: 0, bytes: 0 };
      this.#uses.set(pointer.file, use);
    }
    use.values += 1;
    use.bytes += recordBytesOf(pointer);
  }

  /** Returns the uses in ascending order of file number. */
  uses(): ValueUse[] {
    return [...this.#uses]
      .map(([file, { values, bytes }]) => ({ file, values, bytes }))
      .sort((one, other) => one.file - other.file);
  }
}

/** Adds the bytes of the uses to the sum of each value file. */
export function sumBytesByFile(
  uses: readonly ValueUse[],
  sums = new Map<number, number>(),
): Map<number, number> {
  for (const { file, bytes } of uses) sums.set(file, (sums.get(file) ?? 0) + bytes);
  return sums;
}

export function encodeUses(writer: ByteWriter, uses: readonly ValueUse[]): void {
  writer.varint(uses.length);
  for (const { file, values, bytes } of uses) {
    writer.varint(file);
    writer.varint(values);
    writer.varint(bytes);
  }
}

/** Decodes a table's list of value-file uses. Throws BAD_BYTES if it is malformed. */
export function decodeUses(reader: ByteReader): ValueUse[] {
  const uses: ValueUse[] = [];
  for (let left = reader.varint(); left > 0; left--) {
    const use = { file: reader.varint(), values: reader.varint(), bytes: reader.varint() };
    if (use.file <= (uses.at(-1)?.file ?? -1))
      throw badBytes('the value file numbers are not in ascending order');
    uses.push(use);
  }
  return uses;
}

export function areSameUses(some: readonly ValueUse[], others: readonly ValueUse[]): boolean {
  return (
    some.length === others.length &&
    some.every(({ file, values, bytes }, at) => {
      const other = others[at] as ValueUse;
      return file === other.file && values === other.values && bytes === other.bytes;
    })
  );
}
