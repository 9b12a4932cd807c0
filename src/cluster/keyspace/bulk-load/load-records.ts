// The form in which a coordinator sends a batch to the replicas: validated keys or pages with the
// values that they will have, in the order of a table, but without dots and times.
//
//   record   u16 slot │ bytes key │ varint index in the batch │ u32 length │ value*, newest first
//   value    u8 1 for a collection, else 0 │ varint expiry │ bytes value

import { ByteReader, ByteSpan, ByteWriter, badBytes } from '../../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { ChunkValue } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import type { TransferRange } from '../../../parts/storage/table-transfer.ts';

interface LoadRecord {
  readonly key: Buffer;
  readonly index: number;
  readonly values: readonly ChunkValue[];
}

/** The value of a record that has no other. */
export interface OnlyValue {
  readonly value: ByteSpan;
  expiresAt: number;
  isCollection: boolean;
}

/** A key as plain data. It has one character for each byte. */
type KeyPosition = readonly [slot: Slot, key: string];

export interface RecordsOutline {
  readonly count: number;
  readonly first: KeyPosition;
  readonly last: KeyPosition;
}

/** The records of one table. */
export interface Records {
  readonly outline: RecordsOutline;
  readonly bytes: Uint8Array;
}

const span = new ByteSpan();

/**
 * Writes each record at once, so that no object of a key outlives a collection of the young
 * generation. Keys usually arrive in order. Otherwise the records of their slot are sorted later.
 */
export class RecordsWriter {
  readonly #writer: ByteWriter;
  #count = 0;
  #first: KeyPosition | undefined;
  #last: KeyPosition | undefined;
  /** The offset of the current slot's first record, and the slot's last key so far. */
  #slotAt = 0;
  #lastKey: Buffer | undefined;
  #isSorted = true;

  constructor(memory: Buffer) {
    this.#writer = new ByteWriter(memory);
  }

  /** The caller must call endSlot() before it adds a record of a later slot. */
  add(slot: Slot, { index, key, values }: LoadRecord): void {
    const w = this.#writer;
    this.#isSorted &&= this.#lastKey === undefined || this.#lastKey.compare(key) < 0;
    this.#lastKey = key;
    this.#count += 1;
    w.u16(slot);
    writeBytes(w, key);
    w.varint(index);
    w.u32(0);
    const valuesAt = w.length;
    for (const { expiresAt, isCollection, value } of values) {
      w.u8(isCollection ? 1 : 0);
      w.varint(expiresAt);
      writeBytes(w, value);
    }
    w.patchU32(valuesAt - 4, w.length - valuesAt);
  }

  /** Throws BAD_BYTES if a key is repeated. */
  endSlot(): void {
    if (this.#lastKey === undefined) return;
    const records = this.#writer.view(this.#slotAt);
    const lastKey = this.#isSorted ? this.#lastKey : sortRecords(records);
    const first = new RecordsReader(records);
    first.next();
    this.#first ??= [first.slot, first.key.view().toString('latin1')];
    this.#last = [first.slot, lastKey.toString('latin1')];
    this.#slotAt = this.#writer.length;
    this.#lastKey = undefined;
    this.#isSorted = true;
  }

  /** Returns undefined if there are no records. */
  finish(): Records | undefined {
    this.endSlot();
    if (this.#first === undefined || this.#last === undefined) return undefined;
    const outline = { count: this.#count, first: this.#first, last: this.#last };
    return { outline, bytes: this.#writer.view() };
  }
}

/** Sorts the records of one slot in place, and returns the last key. Throws BAD_BYTES. */
function sortRecords(records: Buffer): Buffer {
  const unsorted = Buffer.allocUnsafe(records.length);
  records.copy(unsorted);
  const places: { readonly key: Buffer; readonly from: number; readonly to: number }[] = [];
  const reader = new RecordsReader(unsorted);
  while (reader.next()) {
    places.push({ key: reader.key.view(), from: places.at(-1)?.to ?? 0, to: reader.end });
  }
  let at = 0;
  let before: Buffer | undefined;
  for (const { from, key, to } of places.sort((a, b) => a.key.compare(b.key))) {
    if (before?.equals(key)) {
      throw badBytes(`a batch has a key or page of slot ${reader.slot} twice`);
    }
    before = key;
    at += unsorted.copy(records, at, from, to);
  }
  return before as Buffer;
}

/** Like ByteWriter.bytes(), which takes several times as long in shared memory. */
function writeBytes(w: ByteWriter, bytes: Buffer): void {
  w.varint(bytes.length);
  span.pointAt(bytes);
  w.span(span);
}

/** Reads one record after the other. Its methods throw BAD_BYTES. */
export class RecordsReader {
  slot = -1 as Slot;
  index = 0;
  readonly key = new ByteSpan();
  readonly #bytes: Buffer;
  readonly #reader: ByteReader;
  readonly #only: OnlyValue = { value: new ByteSpan(), expiresAt: 0, isCollection: false };
  #valuesAt = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
    this.#reader = new ByteReader(bytes);
  }

  /** The offset after the current record. */
  get end(): number {
    return this.#reader.at;
  }

  /** Advances to the next record. Returns false after the last record. */
  next(): boolean {
    const r = this.#reader;
    if (r.left === 0) return false;
    this.slot = r.u16() as Slot;
    const keyLength = r.varint();
    this.key.pointAt(this.#bytes, r.skip(keyLength), keyLength);
    this.index = r.varint();
    this.#valuesAt = r.skip(r.u32());
    return true;
  }

  /** Advances to the key, and returns whether it has a record. The keys must ascend. */
  seek({ key, slot }: { readonly slot: Slot; readonly key: Buffer }): boolean {
    for (;;) {
      const { from, length } = this.key;
      const order = this.slot - slot || -key.compare(this.#bytes, from, from + length);
      if (order >= 0) return order === 0;
      if (!this.next()) return false;
    }
  }

  /** Returns undefined if the record has several values. The next call overwrites the result. */
  readOnlyValue(): OnlyValue | undefined {
    const only = this.#only;
    const r = new ByteReader(this.#bytes, this.#valuesAt);
    only.isCollection = r.u8() === 1;
    only.expiresAt = r.varint();
    const length = r.varint();
    only.value.pointAt(this.#bytes, r.skip(length), length);
    return r.at === this.end ? only : undefined;
  }

  readValues(): ChunkValue[] {
    const values: ChunkValue[] = [];
    for (const r = new ByteReader(this.#bytes, this.#valuesAt); r.at < this.end;) {
      const isCollection = r.u8() === 1 || undefined;
      values.push({ isCollection, expiresAt: r.varint(), value: r.bytes() });
    }
    return values;
  }
}

/** Returns a range that begins shortly before the first record, and ends with the last record. */
export function rangeOfRecords(keyspace: KeyspaceNumber, outline: RecordsOutline): TransferRange {
  const [fromSlot, firstKey] = outline.first;
  const [toSlot, lastKey] = outline.last;
  const range = { keyspace, fromSlot, toSlot, last: Buffer.from(lastKey, 'latin1') };
  if (firstKey === '') return range;
  return { ...range, after: Buffer.from(firstKey.slice(0, -1), 'latin1') };
}
