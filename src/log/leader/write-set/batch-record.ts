// What one batch knows about a key or page: its object before the batch, and the version that the
// current run has written. A batch has one record for each name, which all its runs share.
//
//   unread ──► loading ──► read          A page may be written while it is unread.
//      ▲──────────┘ the read is slow, or the batch has no room for it

import { toByteString } from '../../../base/byte-strings.ts';
import { type ByteWriter, LOOP_BYTES_MAX } from '../../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { isSameDot } from '../../../dynamo/causality/dot.ts';
import { isMerged, type StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { MergedValues } from '../../../dynamo/objects/merged-values.ts';
import type { KeyAt, SlotAt, SlotKey } from '../../../dynamo/protocol/addressing.ts';
import type { RepeatedValue } from '../../../dynamo/protocol/messages/repeated-values.ts';
import { type PageAt, pageAt } from '../../../dynamo/protocol/page-keys.ts';
import { SUFFIX_BYTES_MIN } from '../../../parts/storage/engine-key.ts';
import { ITEM_HEAD_BYTES } from '../log/items.ts';

export function nameOfKey(key: Buffer): string {
  return toByteString(key);
}

/**
 * No key has the name of a page, because its first character is not a byte. Each further character
 * holds 16 bits of a number, which is far cheaper than decimal digits.
 */
export function nameOfPage({ slot, id, page }: PageAt): string {
  return String.fromCharCode(
    0x100,
    slot,
    id & 0xffff,
    (id / 2 ** 16) & 0xffff,
    (id / 2 ** 32) & 0xffff,
    (id / 2 ** 48) & 0xffff,
    page & 0xffff,
    (page / 2 ** 16) & 0xffff,
    (page / 2 ** 32) & 0xffff,
  );
}

export function nameOfSlotKey(at: SlotKey): string {
  const page = pageAt(at);
  return page === undefined ? nameOfKey(at.key) : nameOfPage(page);
}

export abstract class BatchRecord<Version = unknown> implements SlotAt {
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  /** Identifies the key or page within its keyspace, also for locks and waiters. */
  readonly name: string;
  state: 'unread' | 'loading' | 'read' = 'unread';
  /** The object before the batch, once it is read. It is replaced when the entry is encoded. */
  object: StoredObject | undefined;
  /** Approximate size of the encoded object before the batch. */
  readBytes = 0;
  /** Only the write set changes this and the following fields. */
  written: Version | undefined;
  /** At least the size of the encoded object of `written`. */
  writtenBytes = 0;
  /** The write set's number of checkpoints at the last write; 0 if the run has made no write. */
  checkpoint = 0;

  constructor(keyspace: KeyspaceNumber, slot: Slot, name: string) {
    this.keyspace = keyspace;
    this.slot = slot;
    this.name = name;
  }

  abstract get isPage(): boolean;
  /** Whether this is a page of a collection that the same large transaction has created. */
  abstract get isNew(): boolean;
  abstract get at(): KeyAt;
  abstract get keyLength(): number;
  /** Returns the written version as it is logged. */
  abstract toObject(): StoredObject;
  protected abstract writeKey(w: ByteWriter): void;

  /** The size of the record's item in the entry; 0 if it has none. */
  get entryBytes(): number {
    return this.written === undefined ? 0 : this.itemBytes(this.writtenBytes);
  }

  itemBytes(objectBytes: number): number {
    return ITEM_HEAD_BYTES + this.keyLength + objectBytes;
  }

  /** Describes the value of an item that ends at `end`, if it is large and has not changed. */
  findRepeatedValue(logged: StoredObject, end: number): RepeatedValue | undefined {
    const last = logged.siblings[logged.siblings.length - 1];
    if (last === undefined || last.value.length < SUFFIX_BYTES_MIN) return undefined;
    if (this.object === undefined || isMerged(this.object) || isMerged(logged)) return undefined;
    const { value } = last;
    const earlier = this.object.siblings.find((each) => each.value.equals(value));
    // A version is logged unchanged only because followers may lack it.
    if (earlier === undefined || isSameDot(earlier.dot, last.dot)) return undefined;
    const { key, slot } = this.at;
    const { dot, time } = earlier;
    const { length } = value;
    return { slot, key, dot, time, length, itemOffset: end - length, replyOffsets: [] };
  }

  /** Writes an item with the record's key, and encodes its content in place. */
  writeItem<Content>(
    w: ByteWriter,
    content: Content,
    writeContent: (w: ByteWriter, content: Content) => void,
  ): void {
    w.u16(this.slot);
    w.u16(this.keyLength);
    const lengthAt = w.length;
    w.u32(0);
    this.writeKey(w);
    const from = w.length;
    writeContent(w, content);
    w.patchU32(lengthAt, w.length - from);
  }
}

/** The record of a client's key. Its name is its only copy of the key. */
export class KeyRecord extends BatchRecord<StoredObject> {
  /** The result of the keyspace's merge function, and the object for which it has run. */
  merged: { readonly object: StoredObject; readonly result: MergedValues } | undefined;

  get isPage(): boolean {
    return false;
  }

  get isNew(): boolean {
    return false;
  }

  /** Allocates a buffer. */
  get at(): KeyAt {
    return { keyspace: this.keyspace, slot: this.slot, key: Buffer.from(this.name, 'latin1') };
  }

  get keyLength(): number {
    return this.name.length;
  }

  toObject(): StoredObject {
    return this.written as StoredObject;
  }

  protected writeKey(w: ByteWriter): void {
    const { name } = this;
    const from = w.length;
    const bytes = w.reserve(name.length);
    if (name.length > LOOP_BYTES_MAX) bytes.write(name, from, 'latin1');
    else for (let at = 0; at < name.length; at++) bytes[from + at] = name.charCodeAt(at);
    w.advanceTo(from + name.length);
  }
}
