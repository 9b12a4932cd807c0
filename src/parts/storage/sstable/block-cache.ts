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
//
// Metadata comes first. The filters and indexes of lookups have a queue of segments of their own,
// which takes segments from the other queue as it grows. So blocks never displace them, and
// evicting blocks does not copy them. The queue returns the space of tables that were dropped.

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
/** Metadata leaves this fraction of the segments to other blocks, and at least one segment. */
const BLOCKS_SHARE_MIN = 1 / 16;
/** A cache with fewer segments has only one queue. */
const DIVIDED_SEGMENTS_MIN = 4;
/** Metadata reuses its segments instead of taking more, while this fraction of them is garbage. */
const GARBAGE_SHARE_MAX = 1 / 16;
/** Metadata that lookups can do without may fill this fraction of the room for metadata. */
const OPTIONAL_SHARE_MAX = 7 / 8;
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

class SegmentQueue {
  /** The segments in eviction order, oldest first. */
  readonly segments: Segment[] = [];
  /** Size of the records in the segments, including the records of dropped tables. */
  usedBytes = 0;
}

/** Which blocks of a segment survive its compaction. */
type Survivors = 'all' | 'with-turns' | 'none';

function recordBytesOf(length: number): number {
  return HEADER_BYTES + Math.ceil(length / HEADER_BYTES) * HEADER_BYTES;
}

/** How the cache treats a new block. */
export interface Rank {
  readonly isMetadata: boolean;
  /** Number of evictions that the block survives without a hit. */
  readonly turns: number;
}

const LOWEST_RANK: Rank = { isMetadata: false, turns: 0 };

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
  readonly #metadata = new SegmentQueue();
  readonly #others = new SegmentQueue();
  #segmentsMax = 0;
  #metadataSegmentsMax = 0;
  #bytes = 0;
  #metadataBytes = 0;
  #blocks = 0;
  /** Hits and misses of the lookups of entries. Filters and indexes are not counted. */
  hits = 0;
  misses = 0;
  /** The memory beyond its initial size that limitTo() may give the cache. */
  extraBytes = 0;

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
    return this.#segmentCount * this.#segmentBytes;
  }

  /** Whether the cache is large enough to keep metadata apart from other blocks. */
  get isDivided(): boolean {
    return this.#metadataSegmentsMax > 0;
  }

  /** Whether metadata has taken more than half of the cache. */
  get isCrowded(): boolean {
    return 2 * this.#metadata.segments.length > this.#segmentsMax;
  }

  /** Whether this much more metadata would displace no other metadata, and leave room for more. */
  hasRoomForMetadata(bytes: number): boolean {
    const bytesMax = this.#metadataSegmentsMax * this.#segmentBytes;
    return this.#metadataBytes + bytes <= OPTIONAL_SHARE_MAX * bytesMax;
  }

  /**
   * Sets the size of the cache to at most `bytes`, and never above its initial size plus
   * `extraBytes`. Frees the oldest segments if necessary; views of their blocks stay valid.
   */
  limitTo(bytes: number): void {
    const segments = Math.floor(
      Math.min(bytes, this.#bytesMax + this.extraBytes) / this.#segmentBytes,
    );
    this.#segmentsMax = Math.max(0, Math.min(segments, SEGMENTS_MAX));
    const left = Math.ceil(this.#segmentsMax * BLOCKS_SHARE_MIN);
    const isDivided = this.#segmentsMax >= DIVIDED_SEGMENTS_MIN;
    this.#metadataSegmentsMax = isDivided ? this.#segmentsMax - left : 0;
    while (this.#metadata.segments.length > this.#metadataSegmentsMax) this.#free(this.#metadata);
    while (this.#segmentCount > this.#segmentsMax) this.#free(this.#others);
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
    this.#blocks -= table.blocks;
    this.#bytes -= table.bytes;
    this.#metadataBytes -= table.metadataBytes;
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
  put(table: TableCache, block: number, bytes: Buffer, { isMetadata, turns }: Rank): void {
    const recordBytes = recordBytesOf(bytes.length);
    if (table.isDropped || table.has(block)) return;
    if (recordBytes > this.#segmentBytes || this.#segmentsMax === 0) return;
    const queue = isMetadata && this.isDivided ? this.#metadata : this.#others;
    const segment = this.#segmentWithRoom(queue, recordBytes);
    const { end, words } = segment;
    const header = end / 4;
    words[header + TABLE] = table.id;
    words[header + BLOCK] = block;
    words[header + LENGTH] = bytes.length;
    words[header + TURNS] = turns;
    segment.bytes.set(bytes, end + HEADER_BYTES);
    segment.end += recordBytes;
    queue.usedBytes += recordBytes;
    this.#addresses.set(table.id, block, segment.addressOf(end));
    this.#count(queue, table, 1, recordBytes);
  }

  stats(): CacheStats {
    return { hits: this.hits, misses: this.misses, blocks: this.#blocks, bytes: this.#bytes };
  }

  get #segmentCount(): number {
    return this.#metadata.segments.length + this.#others.segments.length;
  }

  #segmentWithRoom(queue: SegmentQueue, recordBytes: number): Segment {
    let newest = queue.segments.at(-1);
    for (let steps = 0; newest === undefined || !this.#fits(newest, recordBytes); steps++) {
      const isLate = steps >= COMPACTIONS_MAX;
      newest =
        queue === this.#metadata ? this.#nextForMetadata(isLate) : this.#nextForOthers(isLate);
      queue.segments.push(newest);
    }
    return newest;
  }

  #fits(segment: Segment, recordBytes: number): boolean {
    return segment.end + recordBytes <= this.#segmentBytes;
  }

  #nextForMetadata(isLate: boolean): Segment {
    const queue = this.#metadata;
    const garbageBytes = queue.usedBytes - this.#metadataBytes;
    if (!isLate && garbageBytes > GARBAGE_SHARE_MAX * queue.usedBytes) {
      return this.#takeOldest(queue, 'all');
    }
    if (queue.segments.length === this.#metadataSegmentsMax) {
      return this.#takeOldest(queue, isLate ? 'none' : 'with-turns');
    }
    if (this.#segmentCount < this.#segmentsMax) return this.#allocateSegment();
    return this.#takeOldest(this.#others, 'none');
  }

  #nextForOthers(isLate: boolean): Segment {
    if (this.#segmentCount < this.#segmentsMax) return this.#allocateSegment();
    const { length } = this.#metadata.segments;
    const spareSegments = length - this.#metadataBytes / this.#segmentBytes;
    // The margin is twice the garbage that metadata tolerates, so no segment goes back and forth.
    const hasSpare = spareSegments >= 2 + 2 * GARBAGE_SHARE_MAX * length;
    const vacated = hasSpare ? this.#vacateMetadataSegment() : undefined;
    return vacated ?? this.#takeOldest(this.#others, isLate ? 'none' : 'with-turns');
  }

  /** Moves the oldest metadata into the newest segment. Returns a segment that is empty then. */
  #vacateMetadataSegment(): Segment | undefined {
    const queue = this.#metadata;
    const oldest = this.#takeOldest(queue, 'all', queue.segments.at(-1));
    if (oldest.end === 0) return oldest;
    queue.segments.push(oldest);
    return undefined;
  }

  #allocateSegment(): Segment {
    const unused = this.#segmentsById.indexOf(undefined, 1);
    const id = unused === -1 ? this.#segmentsById.length : unused;
    const segment = new Segment(id, this.#segmentBytes);
    this.#segmentsById[id] = segment;
    return segment;
  }

  #free(queue: SegmentQueue): void {
    this.#segmentsById[this.#takeOldest(queue, 'none').id] = undefined;
  }

  /**
   * Removes the oldest segment from the queue, and compacts it. The survivors move to the end of
   * `other` if they fit, and otherwise to the start of their own segment.
   */
  #takeOldest(queue: SegmentQueue, survivors: Survivors, other?: Segment): Segment {
    const segment = queue.segments.shift() as Segment;
    const { bytes, end, words } = segment;
    segment.end = 0;
    for (let offset = 0, next = 0; offset < end; offset = next) {
      const header = offset / 4;
      const block = words[header + BLOCK] as number;
      const recordBytes = recordBytesOf(words[header + LENGTH] as number);
      next = offset + recordBytes;
      const id = words[header + TABLE] as number;
      const table = this.#tables.get(id);
      const turns = words[header + TURNS] as number;
      const survives = survivors === 'all' || (survivors === 'with-turns' && turns > 0);
      if (table === undefined || !survives) {
        this.#addresses.delete(id, block);
        queue.usedBytes -= recordBytes;
        if (table !== undefined) this.#count(queue, table, -1, -recordBytes);
        continue;
      }
      if (survivors === 'with-turns') words[header + TURNS] = turns - 1;
      const target = other !== undefined && this.#fits(other, recordBytes) ? other : segment;
      if (target !== segment || target.end !== offset) {
        if (target === segment) bytes.copyWithin(target.end, offset, next);
        else bytes.copy(target.bytes, target.end, offset, next);
        this.#addresses.set(id, block, target.addressOf(target.end));
      }
      target.end += recordBytes;
    }
    return segment;
  }

  #count(queue: SegmentQueue, table: TableCache, blocks: number, bytes: number): void {
    table.blocks += blocks;
    table.bytes += bytes;
    this.#blocks += blocks;
    this.#bytes += bytes;
    if (queue !== this.#metadata) return;
    table.metadataBytes += bytes;
    this.#metadataBytes += bytes;
  }
}

/** The cached blocks of one table. A span of a block is valid until any table adds a block. */
export class TableCache {
  readonly #cache: BlockCache;
  readonly id: number;
  blocks = 0;
  bytes = 0;
  metadataBytes = 0;
  isDropped = false;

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

  put(block: number, bytes: Buffer, rank = LOWEST_RANK): void {
    this.#cache.put(this, block, bytes, rank);
  }

  hasRoomForMetadata(bytes: number): boolean {
    return this.#cache.hasRoomForMetadata(bytes);
  }

  countHit(): void {
    this.#cache.hits += 1;
  }

  countMiss(): void {
    this.#cache.misses += 1;
  }

  drop(): void {
    this.#cache.drop(this);
  }
}
