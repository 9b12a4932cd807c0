// The block cache holds verified, decompressed blocks of all tables, with their filters and
// indexes, up to a total size. Blocks are copied into a few large, reused segments, so a block
// needs no JavaScript object and eviction creates no work for the garbage collector or malloc.
//
//   segment   record*, each at a multiple of 16 bytes
//   record    table u32 · block u32 · length u32 · turns left u32 · bytes of the block
//
// Eviction is FIFO with reinsertion (generalized CLOCK), one segment at a time. Blocks are appended
// to the newest segment, and a hit only sets the number of turns that the block survives. When no
// segment can be added, the oldest segment is compacted: blocks with turns left move to its start
// and lose a turn, and the other blocks are evicted. That segment then becomes the newest.

import type { ByteSpan } from '../../../base/bytes.ts';
import { BlockAddresses } from './block-addresses.ts';

const HEADER_BYTES = 16;
const TABLE = 0;
const BLOCK = 1;
const LENGTH = 2;
const TURNS = 3;
/** After compacting this many segments in vain, the cache empties the next, to bound the delay. */
const COMPACTIONS_MAX = 32;
/** Maximum size of a cache segment. Compacting a segment of this size takes about 0.1 ms. */
const SEGMENT_BYTES_MAX = 1024 * 1024;
/** Minimum segment size: twice the size of the largest typical block. */
const SEGMENT_BYTES_MIN = 64 * 1024;
/**
 * Compacting a segment evicts at most this fraction of the cache, unless the cache is very small.
 */
const SEGMENT_SHARE = 1 / 16;
/** An address is (segment id << 16 | offset / 16). Id 0 is unused, so address 0 means none. */
const OFFSET_BITS = 16;
const OFFSET_MASK = 2 ** OFFSET_BITS - 1;
const SEGMENTS_MAX = 2 ** 16 - 1;

class Segment {
  readonly id: number;
  readonly bytes: Buffer;
  readonly words: Uint32Array;
  /** Offset after the last record. */
  end = 0;

  constructor(id: number, length: number) {
    this.id = id;
    this.bytes = Buffer.allocUnsafeSlow(length);
    this.words = new Uint32Array(this.bytes.buffer);
  }

  addressOf(offset: number): number {
    return this.id * 2 ** OFFSET_BITS + offset / HEADER_BYTES;
  }
}

function recordBytesOf(length: number): number {
  return HEADER_BYTES + Math.ceil(length / HEADER_BYTES) * HEADER_BYTES;
}

export interface CacheStats {
  readonly hits: number;
  readonly misses: number;
  readonly blocks: number;
  /** Size of the records of all cached blocks. */
  readonly bytes: number;
}

export class BlockCache {
  readonly #bytesMax: number;
  readonly #segmentBytes: number;
  /** The tables that have not been dropped, by their ids. */
  readonly #tables = new Map<number, TableCache>();
  readonly #addresses = new BlockAddresses();
  #nextId = 1;
  readonly #segmentsById: (Segment | undefined)[] = [undefined];
  /** The segments in eviction order, oldest first. */
  readonly #queue: Segment[] = [];
  #segmentsMax = 0;
  #bytes = 0;
  #blocks = 0;
  /** Hits and misses of the lookups of entries. Filters and indexes are not counted. */
  hits = 0;
  misses = 0;

  constructor(bytesMax: number) {
    const wanted = Math.max(SEGMENT_BYTES_MIN, bytesMax * SEGMENT_SHARE);
    const segmentBytes = Math.min(bytesMax, wanted, SEGMENT_BYTES_MAX);
    this.#bytesMax = bytesMax;
    this.#segmentBytes = Math.max(1, Math.floor(segmentBytes / HEADER_BYTES)) * HEADER_BYTES;
    this.limitTo(bytesMax);
  }

  get bytesMax(): number {
    return this.#segmentsMax * this.#segmentBytes;
  }

  /** Memory of all segments, including their free space. */
  get allocatedBytes(): number {
    return this.#queue.length * this.#segmentBytes;
  }

  /**
   * Sets the size of the cache to at most `bytes`, and never above its initial size. Frees the
   * oldest segments if necessary; views of their blocks stay valid.
   */
  limitTo(bytes: number): void {
    const segments = Math.floor(Math.min(bytes, this.#bytesMax) / this.#segmentBytes);
    this.#segmentsMax = Math.max(0, Math.min(segments, SEGMENTS_MAX));
    while (this.#queue.length > this.#segmentsMax) {
      const oldest = this.#queue.shift() as Segment;
      this.#compact(oldest, false);
      this.#segmentsById[oldest.id] = undefined;
    }
  }

  /** Returns a new, empty part of the cache for a table. */
  addTable(): TableCache {
    const table = new TableCache(this, this.#nextId++);
    this.#tables.set(table.id, table);
    return table;
  }

  /** Removes all blocks of the table. A compaction of their segment reuses the space. */
  drop(table: TableCache): void {
    if (!this.#tables.delete(table.id)) return;
    this.#count(table, -table.blocks, -table.bytes);
    table.isDropped = true;
  }

  /** Returns 0 if the block is not cached. */
  addressOf(table: TableCache, block: number): number {
    return table.isDropped ? 0 : this.#addresses.get(table.id, block);
  }

  /**
   * Points `span` at the block at `address`, where it stays until the next put(). The block then
   * survives at least `turns` compactions.
   */
  read(address: number, turns: number, span: ByteSpan): void {
    const { bytes, words } = this.#segmentsById[address >>> OFFSET_BITS] as Segment;
    const offset = (address & OFFSET_MASK) * HEADER_BYTES;
    const header = offset / 4;
    if ((words[header + TURNS] as number) < turns) words[header + TURNS] = turns;
    span.pointAt(bytes, offset + HEADER_BYTES, words[header + LENGTH] as number);
  }

  /** Copies a block into the cache, unless it is larger than a segment. */
  put(table: TableCache, block: number, bytes: Buffer, turns: number): void {
    const recordBytes = recordBytesOf(bytes.length);
    if (table.isDropped || table.has(block)) return;
    if (recordBytes > this.#segmentBytes || this.#segmentsMax === 0) return;
    const segment = this.#segmentWithRoom(recordBytes);
    const { end, words } = segment;
    const header = end / 4;
    words[header + TABLE] = table.id;
    words[header + BLOCK] = block;
    words[header + LENGTH] = bytes.length;
    words[header + TURNS] = turns;
    segment.bytes.set(bytes, end + HEADER_BYTES);
    segment.end += recordBytes;
    this.#addresses.set(table.id, block, segment.addressOf(end));
    this.#count(table, 1, recordBytes);
  }

  stats(): CacheStats {
    return { hits: this.hits, misses: this.misses, blocks: this.#blocks, bytes: this.#bytes };
  }

  #segmentWithRoom(recordBytes: number): Segment {
    let newest = this.#queue.at(-1);
    let compactions = 0;
    while (newest === undefined || newest.end + recordBytes > this.#segmentBytes) {
      if (this.#queue.length < this.#segmentsMax) newest = this.#allocateSegment();
      else {
        newest = this.#queue.shift() as Segment;
        this.#compact(newest, compactions++ < COMPACTIONS_MAX);
      }
      this.#queue.push(newest);
    }
    return newest;
  }

  #allocateSegment(): Segment {
    const unused = this.#segmentsById.indexOf(undefined, 1);
    const id = unused === -1 ? this.#segmentsById.length : unused;
    const segment = new Segment(id, this.#segmentBytes);
    this.#segmentsById[id] = segment;
    return segment;
  }

  /** Evicts a segment's blocks. With `keepsHits`, blocks protected by find() move to its start. */
  #compact(segment: Segment, keepsHits: boolean): void {
    const { bytes, words } = segment;
    let end = 0;
    for (let offset = 0, next = 0; offset < segment.end; offset = next) {
      const header = offset / 4;
      const block = words[header + BLOCK] as number;
      const recordBytes = recordBytesOf(words[header + LENGTH] as number);
      next = offset + recordBytes;
      const id = words[header + TABLE] as number;
      const table = this.#tables.get(id);
      const turns = words[header + TURNS] as number;
      if (table !== undefined && keepsHits && turns > 0) {
        words[header + TURNS] = turns - 1;
        if (end !== offset) {
          bytes.copyWithin(end, offset, next);
          this.#addresses.set(id, block, segment.addressOf(end));
        }
        end += recordBytes;
      } else {
        this.#addresses.delete(id, block);
        if (table !== undefined) this.#count(table, -1, -recordBytes);
      }
    }
    segment.end = end;
  }

  #count(table: TableCache, blocks: number, bytes: number): void {
    table.blocks += blocks;
    table.bytes += bytes;
    this.#blocks += blocks;
    this.#bytes += bytes;
  }
}

/** The cached blocks of one table. A span of a block is valid until any table adds a block. */
export class TableCache {
  readonly #cache: BlockCache;
  readonly id: number;
  blocks = 0;
  bytes = 0;
  isDropped = false;
  /** Number of coming lookups that have already been counted as misses. */
  #missesAhead = 0;

  constructor(cache: BlockCache, id: number) {
    this.#cache = cache;
    this.id = id;
  }

  has(block: number): boolean {
    return this.#cache.addressOf(this, block) !== 0;
  }

  /** Points `span` at a block, and protects it from `turns` evictions. Returns false on a miss. */
  find(block: number, turns: number, span: ByteSpan): boolean {
    const address = this.#cache.addressOf(this, block);
    if (address === 0) return false;
    this.#cache.read(address, turns, span);
    return true;
  }

  put(block: number, bytes: Buffer, turns = 0): void {
    this.#cache.put(this, block, bytes, turns);
  }

  countHit(): void {
    if (this.#missesAhead > 0) this.#missesAhead -= 1;
    else this.#cache.hits += 1;
  }

  countMiss(): void {
    this.#cache.misses += 1;
  }

  /** Counts a lookup that is repeated when its block has arrived, and must not be a hit then. */
  countMissAhead(): void {
    this.countMiss();
    this.#missesAhead += 1;
  }

  drop(): void {
    this.#cache.drop(this);
  }
}
