// A memtable holds the newest value of every key written since the last flush. It allocates no
// JavaScript object per key: records are stored in an arena, a hash index holds their addresses,
// and each slot has a linked list of its keys. The garbage collector therefore has nothing to
// trace, and the overhead per key is about 35 bytes.
//
//   hash of the key ──► KeyIndex  ──► key record ──► newest value record    (RecordArena)
//   keyspace, slot  ──► SlotLists ──► newest key record ──► the one before …
//
// A put of an existing key overwrites the value in place if the new value needs the same space, and
// otherwise appends it. In both cases the value counts as used memory until the whole memtable is
// released. A removal is stored as a special kind of value, because older tables may contain the
// key. Keys are sorted per slot, and only when a scan needs them. A put whose value is part of an
// earlier value of this memtable stores only a reference (Excerpt in engine-key.ts).
//
// Invariants: the index and the lists contain the same keys, and each key has a value. Returned
// buffers are never views of the arena, because another memtable reuses that memory after the last
// reader has released this memtable.

import { assert } from '../../../base/assert.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';
import type { ChangeView } from '../change-view.ts';
import type { DropMap } from '../drop-map.ts';
import type {
  SampledKey,
  SampleRequest,
  ScanLimits,
  ScanRange,
  SlotRange,
  StoredSpan,
} from '../engine.ts';
import type { CommonSuffix, EngineKey } from '../engine-key.ts';
import { KeySpan, SUFFIX_BYTES_MIN } from '../engine-key.ts';
import {
  type EntryKind,
  engineKeyOf,
  type KeyState,
  TABLE_KEY_PREFIX_BYTES,
  type TableEntry,
} from '../table-entry.ts';
import { hashOf, KeyIndex } from './key-index.ts';
import { type ArenaImage, REFERENCE_BYTES, RecordArena, SHARED } from './record-arena.ts';
import { SlotLists, SlotOrders } from './slot-orders.ts';
import { SuffixBlocks, type SuffixPut } from './suffix-blocks.ts';

const SHARED_COPY_BYTES_MIN = 256 * 1024;
/** The keys of a slot that estimateBytesIn() looks at. All slots then take a few milliseconds. */
const MEASURED_KEYS_MAX = 8;
/** A portion of a scan by prefix ends after the slot in which it has searched this many keys. */
const SEARCHED_KEYS_MAX = 2048;

export class Memtable {
  readonly #seed: number;
  readonly #memory: MemtableMemory;
  readonly #piece: MemoryPiece;
  readonly #arena: RecordArena;
  readonly #index: KeyIndex;
  readonly #lists: SlotLists;
  readonly #orders: SlotOrders;
  readonly #blocks: SuffixBlocks;
  #entries = 0;
  #firstSequence = 0;
  #lastSequence = 0;
  #isSealed = false;
  readonly #lookupKey = new KeySpan();
  /**
   * The address found by the last peek(), or 0. It is cached because most writes follow a read of
   * the same key.
   */
  #peeked = 0;
  /** Repeated reads of a large value share its copy, as they share a read from the disk. */
  #lastLargeCopy: { readonly key: number; readonly state: WeakRef<KeyState> } | undefined;
  #references = 1;

  /** `seed` has 32 random bits that clients cannot know. The creator holds the first reference. */
  constructor(seed: number, memory: MemtableMemory) {
    this.#seed = seed;
    this.#memory = memory;
    this.#piece = memory.take();
    this.#arena = new RecordArena(this.#piece.records);
    this.#index = new KeyIndex(this.#arena, this.#piece.index);
    this.#lists = new SlotLists(this.#arena);
    this.#orders = new SlotOrders(this.#arena, this.#lists);
    this.#blocks = new SuffixBlocks(this.#arena);
  }

  /** Number of keys, including removed keys. */
  get entries(): number {
    return this.#entries;
  }

  get isEmpty(): boolean {
    return this.#entries === 0;
  }

  /** Sequence number of the first put or removal; 0 if there is none. */
  get firstSequence(): number {
    return this.#firstSequence;
  }

  /** Sequence number of the last put, removal or drop; 0 if there is none. */
  get lastSequence(): number {
    return this.#lastSequence;
  }

  /**
   * Memory used by the records, index, lists and sorted keys, excluding the free part of the arena.
   */
  get memoryBytes(): number {
    return this.#arena.bytes + this.#index.bytes + this.#lists.bytes + this.#orders.bytes;
  }

  /** Free space for more records. */
  get freeBytes(): number {
    return this.#arena.freeBytes;
  }

  /** Whether it exceeds the standard size, after a single large write or since that has shrunk. */
  get isOversized(): boolean {
    return this.#arena.image.memory.byteLength > this.#memory.recordBytes;
  }

  /** The data that the flush thread needs to read this memtable. */
  get image(): ArenaImage {
    return this.#arena.image;
  }

  /**
   * Adds a reference. A reader that awaits between two reads must hold a reference and release it
   * afterwards.
   */
  hold(): void {
    assert(this.#references > 0, 'a released memtable is not referenced again');
    this.#references += 1;
  }

  release(): void {
    this.#references -= 1;
    if (this.#references === 0) this.#memory.giveBack(this.#piece);
  }

  /**
   * Applies a change, copying its key and value. Sequence numbers must not decrease. Must not be
   * called after seal().
   */
  apply(change: ChangeView, sequence: number): void {
    const { key, kind, shared, value } = change;
    assert(!this.#isSealed, 'a sealed memtable accepts no writes');
    assert(sequence >= this.#lastSequence, 'sequences never decrease');
    const address = this.#addressOf(key);
    const suffixPut = this.#toSuffixPut(change);
    if (suffixPut === undefined) this.#blocks.forget(address);
    if (suffixPut !== undefined) this.#blocks.store(suffixPut, sequence);
    else if (this.#mayRefer(change)) this.#arena.setReference(address, change, sequence);
    else this.#arena.setValue(address, shared === undefined ? kind : SHARED, value, sequence);
    if (shared !== undefined) {
      shared.sequence = sequence;
      shared.address = this.#arena.valueOf(address);
    }
    this.#firstSequence ||= sequence;
    this.#lastSequence = sequence;
  }

  /** Returns the number of bytes that apply() would store for the key and value of a change. */
  bytesFor(change: ChangeView): number {
    const suffixPut = this.#toSuffixPut(change);
    if (suffixPut !== undefined) return change.key.length + this.#blocks.bytesFor(suffixPut);
    return change.key.length + (this.#mayRefer(change) ? REFERENCE_BYTES : change.value.length);
  }

  /**
   * Whether a put may share `suffix` with the value of a key, which must have been written at
   * `sequenceMin` or later. A value shares only one suffix, because a replay keeps no more of it.
   */
  hasSuffix(at: EngineKey, suffix: Buffer, sequenceMin: number): boolean {
    const key = this.#find(this.#lookupKey.of(at));
    if (key === 0 || suffix.length < SUFFIX_BYTES_MIN) return false;
    if ((this.#blocks.sharedBytesOf(key) ?? suffix.length) !== suffix.length) return false;
    const value = this.#arena.valueOf(key);
    if (this.#arena.sequenceAt(value) < sequenceMin) return false;
    return this.#arena.valueAt(value).subarray(-suffix.length).equals(suffix);
  }

  /** Whether a put of the key would store only its prefix. */
  hasBlockFor(at: EngineKey, suffix: CommonSuffix): boolean {
    const key = this.#find(this.#lookupKey.of(at));
    const source = this.#find(this.#lookupKey.of(suffix.key));
    return this.#blocks.hasBlockFor({ key, source, suffix });
  }

  /** A suffix that was not found gets a block too, because the next put is likely to share it. */
  #toSuffixPut(change: ChangeView): SuffixPut | undefined {
    const { suffix, value } = change;
    if (suffix === undefined) return undefined;
    if (!suffix.found && value.length - suffix.offset < SUFFIX_BYTES_MIN) return undefined;
    const source = suffix.found ? this.#find(this.#lookupKey.of(suffix.key)) : 0;
    return { change, suffix, key: this.#find(change.key), source };
  }

  #find(key: KeySpan): number {
    return this.#index.find(this.hashOf(key), key);
  }

  /** Whether this memtable holds the source of an excerpt, and a reference would save space. */
  #mayRefer({ excerpt, value }: ChangeView): boolean {
    if (excerpt === undefined || value.length <= REFERENCE_BYTES) return false;
    return this.#firstSequence > 0 && excerpt.source.sequence >= this.#firstSequence;
  }

  /**
   * Records that a drop with this sequence number followed the memtable's changes, so that the
   * flush includes the drop.
   */
  noteDrop(sequence: number): void {
    this.#lastSequence = sequence;
  }

  /** Returns the hash of a key, which is the same in all memtables that share the seed. */
  hashOf(key: KeySpan): number {
    return hashOf(key, this.#seed);
  }

  get(at: EngineKey, hash?: number): KeyState | undefined {
    const lookupKey = this.#lookupKey.of(at);
    const key = this.#index.find(hash ?? this.hashOf(lookupKey), lookupKey);
    if (key === 0) return undefined;
    const last = this.#lastLargeCopy?.key === key ? this.#lastLargeCopy.state.deref() : undefined;
    if (last?.sequence === this.#arena.sequenceAt(this.#arena.valueOf(key))) return last;
    const state = this.#arena.stateCopyAt(key);
    if (state.value.length > SHARED_COPY_BYTES_MIN) {
      this.#lastLargeCopy = { key, state: new WeakRef(state) };
    }
    return state;
  }

  /**
   * Returns the kind of the key's newest value, or undefined if the key is absent. Points `found`
   * at the value, which is valid until the next change.
   */
  peek(key: KeySpan, found: StoredSpan, hash = this.hashOf(key)): EntryKind | undefined {
    const address = this.#index.find(hash, key);
    this.#peeked = address;
    return address === 0 ? undefined : this.#arena.peekAt(address, found);
  }

  /** Returns one portion of entries, including removed keys. */
  scan(range: ScanRange, limits: ScanLimits): MemtablePortion {
    const { keyspace, fromSlot, toSlot, after } = range;
    const { changedSince = -1, prefix } = limits;
    const entries: TableEntry[] = [];
    let bytes = 0;
    let searchedKeys = 0;
    for (let slot = fromSlot; slot <= toSlot; slot++) {
      if (this.#lists.headOf(keyspace, slot) === 0) continue;
      if (prefix !== undefined && searchedKeys >= SEARCHED_KEYS_MAX) {
        return { entries, next: { keyspace, fromSlot: slot, toSlot }, hasSearchedLong: true };
      }
      searchedKeys += this.#lists.countOf(keyspace, slot);
      const keys = prefix
        ? this.#orders.keysWithPrefix(keyspace, slot, prefix)
        : this.#orders.keysOf(keyspace, slot);
      const isFirst = slot === fromSlot && after !== undefined;
      const first = isFirst ? this.#orders.indexAfter(keys, after) : 0;
      for (let index = first; index < keys.length; index++) {
        const address = keys[index] as number;
        if (this.#arena.sequenceAt(this.#arena.valueOf(address)) <= changedSince) continue;
        const entry = this.#arena.entryCopyAt(address);
        bytes += entry.key.length - TABLE_KEY_PREFIX_BYTES + entry.value.length;
        const isFull = entries.length >= limits.entriesMax || bytes > limits.bytesMax;
        if (isFull && entries.length > 0) {
          const last = engineKeyOf((entries.at(-1) as TableEntry).key);
          return { entries, next: { keyspace, fromSlot: last.slot, toSlot, after: last.key } };
        }
        entries.push(entry);
      }
    }
    return { entries, next: undefined };
  }

  /** Estimates the size of the keys and values that no drop hides, from a few keys of each slot. */
  estimateBytesIn({ keyspace, fromSlot, toSlot }: SlotRange, drops: DropMap): number {
    const arena = this.#arena;
    let bytes = 0;
    for (let slot = fromSlot; slot <= toSlot; slot++) {
      const count = this.#lists.countOf(keyspace, slot);
      if (count === 0) continue;
      const droppedUpTo = drops.sequenceAt({ keyspace, slot });
      const measured = Math.min(count, MEASURED_KEYS_MAX);
      let key = this.#lists.headOf(keyspace, slot);
      for (let left = measured; left > 0; left--, key = arena.previousOf(key)) {
        const value = arena.valueOf(key);
        if (arena.sequenceAt(value) <= droppedUpTo) continue;
        bytes += ((arena.keyLengthAt(key) + arena.valueLengthAt(value)) * count) / measured;
      }
    }
    return Math.min(bytes, this.memoryBytes);
  }

  /** Returns the addresses of the slot's keys before, and after, the excluded keys. */
  addressesOf({ keyspace, slot, excluded }: SampleRequest): Int32Array[] {
    const keys = this.#orders.keysOf(keyspace, slot);
    return [
      keys.subarray(0, this.#orders.indexAfter(keys, excluded.after)),
      keys.subarray(this.#orders.indexAfter(keys, excluded.before)),
    ];
  }

  /** Returns a copy of the key at an address of addressesOf(). */
  sampledKeyAt(address: number): SampledKey {
    const key = Buffer.from(this.#arena.keyAt(address));
    return { key, sequence: this.#arena.sequenceAt(this.#arena.valueOf(address)) };
  }

  /** Makes this memtable read-only. */
  seal(): void {
    this.#isSealed = true;
    const { touched } = this.#piece;
    const keyBytes = this.#arena.image.keysEnd * 4;
    touched.keyBytes = Math.max(touched.keyBytes, keyBytes);
    touched.valueBytes = Math.max(touched.valueBytes, this.#arena.bytes - keyBytes);
    touched.indexBytes = Math.max(touched.indexBytes, this.#index.bytes);
  }

  /** Returns the address of the key's record, adding the key if it is absent. */
  #addressOf(key: KeySpan): number {
    if (this.#peeked !== 0 && this.#arena.isKeyAt(this.#peeked, key)) return this.#peeked;
    const hash = hashOf(key, this.#seed);
    return this.#index.find(hash, key) || this.#add(key, hash);
  }

  /**
   * Adds a new key and returns its address. The caller must set its value before anything reads it.
   */
  #add(key: KeySpan, hash: number): number {
    const { keyspace, slot } = key;
    assert(slot >= 0 && slot < SLOT_COUNT, 'the slot is between 0 and 16383');
    const address = this.#arena.addKey(key, this.#lists.headOf(keyspace, slot));
    this.#index.add(hash, address);
    this.#lists.push(keyspace, slot, address);
    this.#entries += 1;
    return address;
  }
}

/**
 * Minimum size of the index; a smaller index would have to grow immediately. Otherwise half the
 * size of the records is enough even for the smallest keys, because a key counts at least 40 bytes
 * towards a full memtable and uses 10 to 20 bytes of the index.
 */
const INDEX_BYTES_MIN = 8192;

interface MemoryPiece {
  readonly records: SharedArrayBuffer;
  readonly index: SharedArrayBuffer;
  /**
   * The high-water mark of each region across all memtables that used this piece. These pages stay
   * resident.
   */
  readonly touched: { keyBytes: number; valueBytes: number; indexBytes: number };
}

/**
 * A pool of memory for memtables. Each memtable takes one piece for its records and its index, and
 * returns it when it has been flushed and has no readers left. Pieces are reused for two reasons:
 * the JavaScript garbage collector does not count shared memory and would let unused pieces pile
 * up, and memory that was used before causes no page faults.
 */
export class MemtableMemory {
  /** Called when the pool has let go of a piece of an earlier size. See resize(). */
  onDiscard: (() => void) | undefined;
  #recordBytes: number;
  readonly #piecesMax: number;
  /** All pieces, in use or spare. */
  readonly #pieces = new Set<MemoryPiece>();
  readonly #spares: MemoryPiece[] = [];

  constructor(recordBytes: number, piecesMax: number) {
    this.#recordBytes = recordBytes;
    this.#piecesMax = piecesMax;
  }

  get recordBytes(): number {
    return this.#recordBytes;
  }

  /** Resident memory of all pieces, as of the last seal. */
  get touchedBytes(): number {
    let bytes = 0;
    for (const { records, touched } of this.#pieces) {
      const recordBytes = Math.min(records.byteLength, touched.keyBytes + touched.valueBytes);
      bytes += recordBytes + touched.indexBytes;
    }
    return bytes;
  }

  /** Sets the size of new pieces. The pool discards the other pieces once they are unused. */
  resize(recordBytes: number): void {
    this.#recordBytes = recordBytes;
    for (const spare of this.#spares.splice(0)) this.giveBack(spare);
  }

  /** Returns a piece of memory that is not zeroed. */
  take(): MemoryPiece {
    return this.#spares.pop() ?? this.#newPiece();
  }

  giveBack(piece: MemoryPiece): void {
    if (piece.records.byteLength !== this.#recordBytes) {
      this.#pieces.delete(piece);
      this.onDiscard?.();
      return;
    }
    // An extra piece is allocated when a reader holds an old memtable. The first extra piece is
    // kept, because this happens often and the garbage collector would be slow to free it.
    if (this.#pieces.size > this.#piecesMax + 1) this.#pieces.delete(piece);
    else this.#spares.push(piece);
  }

  /** The operating system allocates the pages of a new piece only when they are first used. */
  #newPiece(): MemoryPiece {
    const indexBytes = Math.max(INDEX_BYTES_MIN, Math.ceil(this.#recordBytes / 8) * 4);
    const piece = {
      records: new SharedArrayBuffer(this.#recordBytes),
      index: new SharedArrayBuffer(indexBytes),
      touched: { keyBytes: 0, valueBytes: 0, indexBytes: 0 },
    };
    this.#pieces.add(piece);
    return piece;
  }
}

export interface MemtablePortion {
  /**
   * The entries in key order; at least one unless the range is empty or `hasSearchedLong` is set.
   * Removed keys are included because they hide older entries in tables.
   */
  readonly entries: readonly TableEntry[];
  /** The range of the next portion; undefined if the scan is complete. */
  readonly next: ScanRange | undefined;
  /** Whether the search for a prefix has ended the portion. `next` then begins a slot. */
  readonly hasSearchedLong?: true;
}
