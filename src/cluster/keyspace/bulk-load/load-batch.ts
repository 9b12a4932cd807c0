// The batches in which an import or a restore hands its keys to a node. A batch has entries, never
// objects or tables, so a node builds and validates all that it stores.
//
//   batch     section*, by ascending slot
//   section   u16 slot │ u8 kind │ u32 length │ body
//
//   kind 0    entry*, where entry is bytes key │ varint count │ content
//             count > 0: that many strings, newest first: varint expiry │ bytes value
//             count = 0: a collection: varint expiry │ u8 RDB version │ bytes DUMP payload
//   kind 1    the items of a backup's part (slot-reads/slot-part.ts)
//   kind 2    one chunk of a collection's pages (protocol/messages/collection-chunks.ts)
//
// A DUMP payload has no footer here, only the type and the value, as in an RDB file. The main
// thread of a node reads only the headers of the sections.

import { ByteReader, ByteWriter, badBytes } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { oneOf, readSlot } from '../../../dynamo/protocol/field-codec.ts';
import { type Chunk, writeChunk } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';

/** A sender ends a batch at this size, or at this number of keys. It becomes about one table. */
export const BATCH_TARGET = { bytes: 16 * 1024 * 1024, keys: 100_000 } as const;
/** The target, and one more key with the largest values. */
export const BATCH_BYTES_MAX = 40 * 1024 * 1024;
/** A node holds an object for each key and each string, however few bytes they have. */
export const BATCH_KEYS_MAX = 500_000;
const ENTRY_STRINGS_MAX = 100_000;

const SECTION_KINDS = ['entries', 'saved-items', 'chunk'] as const;
const SECTION_HEADER_BYTES = 7;

export type SectionKind = (typeof SECTION_KINDS)[number];

export interface Section {
  readonly slot: Slot;
  readonly kind: SectionKind;
  readonly body: Buffer;
  /** The offset of the section's header in its batch. */
  readonly offset: number;
}

/** `expiresAt` is in milliseconds since 1970, and 0 if the value has no expiry. */
export interface LoadedString {
  readonly value: Buffer;
  readonly expiresAt: number;
}

export interface DumpPayload {
  readonly expiresAt: number;
  /** The RDB version that gives the payload's type its meaning. */
  readonly version: number;
  readonly payload: Buffer;
}

export type BatchEntry = { readonly key: Buffer } & (
  | { readonly strings: readonly LoadedString[] }
  | DumpPayload
);

/**
 * Why a key was not written as it was sent. `kept`: the key has a value, or a client has deleted it
 * during the load. `absent`: a backup has only a tombstone. `siblings-dropped`: only the newest
 * value was written. `unmergeable`: an active-active keyspace cannot store the collection.
 */
export const LOAD_EXCEPTIONS = [
  'kept',
  'expired',
  'absent',
  'siblings-dropped',
  'too-large',
  'too-many-siblings',
  'unmergeable',
] as const;

export type LoadException = (typeof LOAD_EXCEPTIONS)[number];

export interface BatchResult {
  /** The number of keys in the batch. A collection in chunks counts with its last chunk. */
  readonly keys: number;
  /** The index of each key that was not simply written, in ascending order, and the reason. */
  readonly exceptions: readonly (readonly [index: number, exception: LoadException])[];
}

/** Writes a batch. The slots must not descend, and each key may be added once. */
export class BatchWriter {
  #writer: ByteWriter;
  /** The last section, while it takes further entries. */
  #open: { readonly slot: Slot; readonly bodyAt: number } | undefined;

  /** The batch is written to `memory`, as long as it fits. */
  constructor(memory?: Buffer) {
    this.#writer = new ByteWriter(memory);
  }

  get length(): number {
    return this.#writer.length;
  }

  addStrings(key: Buffer, strings: readonly LoadedString[], slot = slotOf(key)): void {
    const w = this.#beginEntry(slot, key, strings.length);
    for (const { expiresAt, value } of strings) {
      w.varint(expiresAt);
      w.bytes(value);
    }
  }

  addDumpPayload(key: Buffer, collection: DumpPayload, slot = slotOf(key)): void {
    const w = this.#beginEntry(slot, key, 0);
    w.varint(collection.expiresAt);
    w.u8(collection.version);
    w.bytes(collection.payload);
  }

  addSavedItems(slot: Slot, items: Buffer): void {
    const bodyAt = this.#beginSection(slot, 'saved-items');
    this.#writer.raw(items);
    this.#endSection(bodyAt);
  }

  /** The token of a chunk must be unique among the collections of its slot. */
  addChunk(chunk: Chunk): void {
    const bodyAt = this.#beginSection(slotOf(chunk.key), 'chunk');
    writeChunk(this.#writer, chunk);
    this.#endSection(bodyAt);
  }

  /** Returns the batch, and begins the next batch in `memory`. */
  take(memory?: Buffer): Buffer {
    this.#endEntries();
    const batch = this.#writer.view();
    this.#writer = new ByteWriter(memory);
    return batch;
  }

  #beginEntry(slot: Slot, key: Buffer, count: number): ByteWriter {
    if (this.#open?.slot !== slot) {
      this.#open = { slot, bodyAt: this.#beginSection(slot, 'entries') };
    }
    this.#writer.bytes(key);
    this.#writer.varint(count);
    return this.#writer;
  }

  #beginSection(slot: Slot, kind: SectionKind): number {
    this.#endEntries();
    const w = this.#writer;
    w.u16(slot);
    w.u8(SECTION_KINDS.indexOf(kind));
    w.u32(0);
    return w.length;
  }

  #endEntries(): void {
    if (this.#open !== undefined) this.#endSection(this.#open.bodyAt);
    this.#open = undefined;
  }

  #endSection(bodyAt: number): void {
    this.#writer.patchU32(bodyAt - 4, this.#writer.length - bodyAt);
  }
}

/** Yields sections whose bodies are views of the batch. Throws BAD_BYTES. */
export function* readSections(batch: Buffer): Generator<Section, void> {
  let lastSlot = 0;
  for (const r = new ByteReader(batch); r.left > 0;) {
    const slot = readSlot(r);
    if (slot < lastSlot) throw badBytes(`a batch has slot ${slot} after slot ${lastSlot}`);
    lastSlot = slot;
    const kind = oneOf(SECTION_KINDS, r.u8(), 'section');
    const length = r.u32();
    const offset = r.at - SECTION_HEADER_BYTES;
    yield { slot, kind, offset, body: r.raw(length) };
  }
}

/**
 * Whether a batch has objects or pages as they are stored, which only a user who may restore a
 * backup may send. Throws BAD_BYTES.
 */
export function hasStoredFormats(batch: Buffer): boolean {
  return readSections(batch).some(({ kind }) => kind !== 'entries');
}

/** Reads the next entry of a section as views of its body. Throws BAD_BYTES. */
export function readEntry(r: ByteReader): BatchEntry {
  const key = r.bytes();
  const count = r.varint();
  if (count === 0) return { key, expiresAt: r.varint(), version: r.u8(), payload: r.bytes() };
  if (count > ENTRY_STRINGS_MAX) throw badBytes(`a key has ${count} values`);
  const strings: LoadedString[] = [];
  while (strings.length < count) strings.push({ expiresAt: r.varint(), value: r.bytes() });
  return { key, strings };
}
