// Types for table entries, and for the table metadata that is available without opening the table.
//
// Tables sort entries by the key `keyspace u8 · slot u16 · user key`: comparing these bytes
// compares (keyspace, slot, key).

import { asBuffer, ByteSpan } from '../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { EngineKey, KeySpan, Stored } from './engine-key.ts';

/** Length of the keyspace and slot before the user key. */
export const TABLE_KEY_PREFIX_BYTES = 3;
/** Number of the bits that a slot needs. */
export const SLOT_BITS = 14;

export type TableKey = Buffer;

/** The type of an entry. The log and tables contain these numbers. */
export type EntryKind = typeof VALUE | typeof REMOVAL | typeof POINTER;
export const VALUE = 0;
/** Entry kind for a removed key. Older entries of the key are obsolete. */
export const REMOVAL = 1;
/**
 * Entry kind for a pointer to a value in a value file (values/value-pointer.ts). Only tables have
 * such entries.
 */
export const POINTER = 2;

/** The expiry of a value that does not expire. */
export const NEVER = Number.POSITIVE_INFINITY;

/** The location of a stored value in memory. One instance is reused for many lookups. */
export class StoredSpan extends ByteSpan {
  /** Sequence of the write that stored the value. */
  sequence = 0;
  /** Number of bytes of the value that follow the span. Only Engine.peekPrefix() sets it. */
  omittedBytes = 0;
  /** Whether the value was found in a table, and not in a memtable. */
  isInTable = false;
}

/** The newest entry that a memtable or table has for a key. */
export interface KeyState extends Stored {
  readonly kind: EntryKind;
  /**
   * Sequence of the write. It is below 2^51 because it shares a varint with the kind, which is
   * enough for 71 years at a million writes per second.
   */
  readonly sequence: number;
  /** The value; empty for a removal, and a pointer if the value is in a value file. */
  readonly value: Buffer;
}

export interface TableEntry extends KeyState {
  readonly key: TableKey;
}

/**
 * Returns the visible value of a key, or undefined if the key was removed or dropped. `after` is
 * the sequence of the last drop of the key's slot. The value may still be a pointer.
 */
export function storedOf(state: KeyState | undefined, after: number): Stored | undefined {
  return state !== undefined && isVisible(state.kind, state.sequence, after) ? state : undefined;
}

/** Whether the newest entry of a key is a value that no drop hides. */
export function isVisible(kind: EntryKind, sequence: number, after: number): boolean {
  return kind !== REMOVAL && sequence > after;
}

/** Returns the keyspace and slot of a key as one number, which sorts like the key. */
export function slotIndexOf(key: TableKey): number {
  return ((key[0] as number) << SLOT_BITS) | ((key[1] as number) << 8) | (key[2] as number);
}

/** Keys up to this length are compared by a loop, because the built-in's call costs 40 ns. */
const LOOP_KEY_BYTES_MAX = 64;

/** Returns a negative number if `one` sorts before `other`, and 0 if they are equal. */
export function compareTableKeys(one: TableKey, other: TableKey): number {
  const common = Math.min(one.length, other.length);
  if (common > LOOP_KEY_BYTES_MAX) return one.compare(other);
  for (let at = 0; at < common; at++) {
    if (one[at] !== other[at]) return (one[at] as number) - (other[at] as number);
  }
  return one.length - other.length;
}

export function tableKeyOf({ keyspace, slot, key }: EngineKey): TableKey {
  const bytes = Buffer.allocUnsafe(TABLE_KEY_PREFIX_BYTES + key.length);
  bytes[0] = keyspace;
  bytes.writeUInt16BE(slot, 1);
  bytes.set(key, TABLE_KEY_PREFIX_BYTES);
  return bytes;
}

/** Maximum length of a table key for which a preallocated buffer is reused. */
const REUSED_KEY_BYTES_MAX = 128;
/** One reusable buffer per key length, because tables compare whole buffers. */
const reusedKeys = Array.from({ length: REUSED_KEY_BYTES_MAX + 1 }, (_, length) =>
  Buffer.alloc(length),
);

/**
 * Like tableKeyOf(), but the result is valid only until the next call, so that short keys need no
 * allocation.
 */
export function temporaryTableKeyOf(key: KeySpan): TableKey {
  const length = TABLE_KEY_PREFIX_BYTES + key.length;
  const bytes = reusedKeys[length] ?? Buffer.allocUnsafe(length);
  bytes[0] = key.keyspace;
  bytes[1] = key.slot >>> 8;
  bytes[2] = key.slot;
  key.copyTo(bytes, TABLE_KEY_PREFIX_BYTES);
  return bytes;
}

/**
 * Splits a table key into keyspace, slot and user key. The user key is a view of `bytes`, not a
 * copy.
 */
export function engineKeyOf(bytes: TableKey): EngineKey {
  return {
    keyspace: bytes[0] as KeyspaceNumber,
    slot: bytes.readUInt16BE(1) as Slot,
    key: bytes.subarray(TABLE_KEY_PREFIX_BYTES),
  };
}

/** Metadata that is stored in the table file itself. */
export interface TableFile {
  /**
   * Number in the file name, such as table-0000000001.kvtable. A number is never reused in a
   * directory.
   */
  readonly number: number;
  /** Size of the file. */
  readonly bytes: number;
  readonly entries: number;
  /** Number of entries that are removals. */
  readonly removals: number;
  /** How much of each value file the table refers to, ascending by file number. */
  readonly values: readonly ValueUse[];
  /** The key range of the table. Both ends are inclusive. */
  readonly firstKey: TableKey;
  readonly lastKey: TableKey;
  readonly sequenceMin: number;
  readonly sequenceMax: number;
  /** The union of the marks of all entries. A table of an earlier format lacks it. */
  readonly marks?: number;
  /** The earliest expiry in the table's sample, or NEVER. A table of an earlier format lacks it. */
  readonly firstExpiryMs?: number;
}

/** The marks of an entry of which nothing is known (ExpiryFilter.marksOf). */
export const ALL_MARKS = 0xff;

export function hasEarlierFormat({ marks }: TableFile): boolean {
  return marks === undefined;
}

/** The metadata that the manifest records for a table and that compaction planning uses. */
export interface TableInfo extends TableFile {
  /**
   * The table's LSM level. Level 0 holds flushed tables, which may overlap. Within any other level,
   * tables do not overlap.
   */
  readonly level: number;
  /**
   * Drops up to this sequence were applied when the table was written: it has no entries that they
   * hide.
   */
  readonly droppedUpTo: number;
}

export function tableName(number: number): string {
  return `table-${String(number).padStart(10, '0')}.kvtable`;
}

/** Returns the number of a table file, or undefined if `name` is not a table file name. */
export function tableNumberOf(name: string): number | undefined {
  const match = /^table-(\d{10})\.kvtable$/.exec(name);
  return match === null ? undefined : Number(match[1]);
}

/** Restores a TableInfo that was copied between threads, which turns Buffers into Uint8Arrays. */
export function restoreTableInfo(info: TableInfo): TableInfo {
  return { ...info, firstKey: asBuffer(info.firstKey), lastKey: asBuffer(info.lastKey) };
}

/** The values of one value file that a table refers to. */
export interface ValueUse {
  readonly file: number;
  readonly values: number;
  /** Total length of the value records that the table refers to in this file. */
  readonly bytes: number;
}
