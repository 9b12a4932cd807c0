// The key, change and stored-value types that the storage engine and its components exchange.

import { ByteSpan } from '../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';

export interface EngineKey {
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  readonly key: Buffer;
}

export interface SlotRange {
  readonly keyspace: KeyspaceNumber;
  readonly fromSlot: Slot;
  /** The last slot of the range (inclusive). */
  readonly toSlot: Slot;
}

export interface ScanRange extends SlotRange {
  /** The scan of `fromSlot` starts after this key. */
  readonly after?: Buffer;
}

/** A change to one key. The engine copies the key and value before write() returns. */
export type Change = Put | Removal;

export interface Put extends EngineKey {
  readonly kind: 'put';
  readonly value: Buffer;
  readonly growth: Growth;
  readonly digest?: Digest;
  /** Lets later puts refer to parts of this value. Each put needs a new instance. */
  readonly shared?: SharedValue | undefined;
  readonly excerpt?: Excerpt | undefined;
}

/**
 * Identifies a written value that contains the keys and values of later puts, as an entry of a
 * replicated log does. The engine records here where it has stored the value.
 */
export class SharedValue {
  /** The commit log numbers its shared values from 1. */
  number = 0;
  /** The sequence of the write; 0 if no memtable has received it. */
  sequence = 0;
  /** The address of the value in its memtable. */
  address = 0;
}

/** Identifies bytes of a put that the engine already stores, so that it need not copy them. */
export type Excerpt = SharedPart | CommonSuffix;

/**
 * Says that a shared value contains the key of a put at `offset`, directly followed by the value of
 * that put. The log segment and the memtable that hold the shared value then store a reference, and
 * all others store a copy. The put is not affected by later changes to the shared value's own key.
 */
export interface SharedPart {
  readonly source: SharedValue;
  readonly offset: number;
}

/**
 * Minimum length of a suffix that is shared instead of copied. Log replay depends on this value.
 */
export const SUFFIX_BYTES_MIN = 16 * 1024;

/**
 * Says that the value of a put, from `offset` on, is probably the end of the present value of a
 * key. If that value is in the current log segment and memtable, the engine compares the bytes, and
 * stores them only once. The put is not affected by later changes to that key.
 */
export class CommonSuffix {
  readonly key: EngineKey;
  readonly offset: number;
  /** The suffix, if the engine has found it. The value of a replayed put ends before it. */
  found: Buffer | undefined;

  constructor(key: EngineKey, offset: number) {
    this.key = key;
    this.offset = offset;
  }
}

/**
 * Removes the key from this node as if it had never existed; compaction frees its bytes later. A
 * delete that other replicas must learn of is a tombstone, which the engine stores as a value.
 */
export interface Removal extends EngineKey {
  readonly kind: 'removal';
  readonly growth: Growth;
  readonly digest?: Digest;
}

/**
 * The change in the number of live keys in the slot. The writer supplies it because the writer has
 * just read the key, whereas the engine would need a disk read to find out.
 */
export type Growth = -1 | 0 | 1;

/**
 * 64 bits as two 32-bit words. The digest of a change is XORed into the digest of its slot; a
 * change without one leaves the slot's digest as it is. The writer defines what a digest covers.
 */
export interface Digest {
  readonly high: number;
  readonly low: number;
}

export interface Stored {
  /** The stored bytes. The engine owns this buffer, so callers must not modify it. */
  readonly value: Buffer;
  /** Sequence number of the write that stored the value. */
  readonly sequence: number;
}

/**
 * The purpose of a write, which determines how much free disk space it needs. `data` needs more
 * than the reserve. `upkeep` (deletes and the writes that they cause) allows space to be freed
 * later, so half of the reserve is enough. `drop` erases data permanently, or accompanies such a
 * write, and is accepted until the disk is completely full.
 */
export type SpaceUse = 'data' | 'upkeep' | 'drop';

export class KeySpan extends ByteSpan {
  keyspace = 0 as KeyspaceNumber;
  slot = 0 as Slot;

  /** Points this span at `key` and returns it. */
  of({ keyspace, slot, key }: EngineKey): this {
    this.keyspace = keyspace;
    this.slot = slot;
    this.pointAt(key);
    return this;
  }
}
