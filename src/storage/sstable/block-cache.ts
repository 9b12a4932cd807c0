// The block cache holds verified, decompressed blocks of all tables, up to a total size. Blocks are
// copied into a few large, reused segments, so a block needs no JavaScript object and eviction
// creates no work for the garbage collector or malloc.
//
//   segment   record*, each at a multiple of 16 bytes
//   record    table u32 · block u32 · length u32 · hit u32 · bytes of the block
//
// Eviction is FIFO with reinsertion (CLOCK), one segment at a time. Blocks are appended to the
// newest segment, and a hit only sets a flag. When no segment can be added, the oldest segment is
// compacted: flagged blocks move to its start and have their flag cleared, and the other blocks are
// evicted. That segment then becomes the newest.
//
// Each open table has an array with the addresses of its blocks, so a hit needs no hashing.

const HEADER_BYTES = 16;
const TABLE = 0;
const BLOCK = 1;
const LENGTH = 2;
const HIT = 3;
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
  readonly #tables = new Map<number, TableCache>();
  readonly #segmentsById: (Segment | undefined)[] = [undefined];
  /** The segments in eviction order, oldest first. */
  readonly #queue: Segment[] = [];
  #segmentsMax = 0;
  #bytes = 0;
  #blocks = 0;
  /** Hits and misses of tables that were dropped. */
  #droppedTableHits = 0;
  #droppedTableMisses = 0;

  constructor(bytesMax: number) {
    const wanted = Math.max(SEGMENT_BYTES_MIN, bytesMax * SEGMENT_SHARE);
    const segmentBytes = Math.min(bytesMax, wanted, SEGMENT_BYTES_MAX);
    this.#bytesMax = bytesMax;
    this.#segmentBytes = Math.max(1, Math.floor(segmentBytes / HEADER_BYTES)) * HEADER_BYTES;
    this.limitTo(bytesMax);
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

  /**
   * Returns the cache of table `number`, which has `blocks` blocks. The same object is returned
   * until drop() is called.
   */
  forTable(number: number, blocks: number): TableCache {
    const table = this.#tables.get(number) ?? new TableCache(this, number, blocks);
    this.#tables.set(number, table);
    return table;
  }

  /** Removes all blocks of table `number`. A compaction of their segment reuses the space. */
  drop(number: number): void {
    const table = this.#tables.get(number);
    if (table === undefined) return;
    this.#tables.delete(number);
    this.#droppedTableHits += table.hits;
    this.#droppedTableMisses += table.misses;
    this.#blocks -= table.blocks;
    this.#bytes -= table.bytes;
    table.addresses.fill(0);
    table.isDropped = true;
  }

  /** Returns a view of the block at `address`, which is valid until the next put(). */
  read(address: number, isHit: boolean): Buffer {
    const { bytes, words } = this.#segmentsById[address >>> OFFSET_BITS] as Segment;
    const offset = (address & OFFSET_MASK) * HEADER_BYTES;
    const header = offset / 4;
    if (isHit) words[header + HIT] = 1;
    const from = offset + HEADER_BYTES;
    return bytes.subarray(from, from + (words[header + LENGTH] as number));
  }

  /** Copies a block into the cache, unless it is larger than a segment. */
  put(table: TableCache, block: number, bytes: Buffer): void {
    const recordBytes = recordBytesOf(bytes.length);
    if (table.isDropped || table.has(block)) return;
    if (recordBytes > this.#segmentBytes || this.#segmentsMax === 0) return;
    const segment = this.#segmentWithRoom(recordBytes);
    const { end, words } = segment;
    const header = end / 4;
    words[header + TABLE] = table.number;
    words[header + BLOCK] = block;
    words[header + LENGTH] = bytes.length;
    words[header + HIT] = 0;
    segment.bytes.set(bytes, end + HEADER_BYTES);
    segment.end += recordBytes;
    table.addresses[block] = segment.addressOf(end);
    this.#count(table, 1, recordBytes);
  }

  stats(): CacheStats {
    let hits = this.#droppedTableHits;
    let misses = this.#droppedTableMisses;
    for (const table of this.#tables.values()) {
      hits += table.hits;
      misses += table.misses;
    }
    return { hits, misses, blocks: this.#blocks, bytes: this.#bytes };
  }

  #segmentWithRoom(recordBytes: number): Segment {
    let newest = this.#queue.at(-1);
    // This loop ends within two passes, because the first pass clears all hit flags.
    while (newest === undefined || newest.end + recordBytes > this.#segmentBytes) {
      if (this.#queue.length < this.#segmentsMax) newest = this.#allocateSegment();
      else {
        newest = this.#queue.shift() as Segment;
        this.#compact(newest, true);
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

  /** Evicts the blocks of a segment. With `keepsHits`, blocks that were hit move to its start. */
  #compact(segment: Segment, keepsHits: boolean): void {
    const { bytes, words } = segment;
    let end = 0;
    for (let offset = 0, next = 0; offset < segment.end; offset = next) {
      const header = offset / 4;
      const block = words[header + BLOCK] as number;
      const recordBytes = recordBytesOf(words[header + LENGTH] as number);
      next = offset + recordBytes;
      const table = this.#tables.get(words[header + TABLE] as number);
      if (table?.addresses[block] !== segment.addressOf(offset)) continue;
      if (keepsHits && words[header + HIT] === 1) {
        words[header + HIT] = 0;
        if (end !== offset) bytes.copyWithin(end, offset, next);
        table.addresses[block] = segment.addressOf(end);
        end += recordBytes;
      } else {
        table.addresses[block] = 0;
        this.#count(table, -1, -recordBytes);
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

/** The cached blocks of one table. A view of a block is valid until any table adds a block. */
export class TableCache {
  readonly #cache: BlockCache;
  readonly number: number;
  /** Maps each block of the table to its address in the cache, or to 0 if it is not cached. */
  readonly addresses: Uint32Array;
  hits = 0;
  misses = 0;
  blocks = 0;
  bytes = 0;
  isDropped = false;
  /** Number of coming lookups that have already been counted as misses. */
  #missesAhead = 0;

  constructor(cache: BlockCache, number: number, blocks: number) {
    this.#cache = cache;
    this.number = number;
    this.addresses = new Uint32Array(blocks);
  }

  has(block: number): boolean {
    return this.addresses[block] !== 0;
  }

  /**
   * Returns a block for a lookup: counts the hit or miss, and protects the block from the next
   * eviction.
   */
  get(block: number): Buffer | undefined {
    if (!this.has(block)) {
      this.misses += 1;
      return undefined;
    }
    if (this.#missesAhead > 0) this.#missesAhead -= 1;
    else this.hits += 1;
    return this.#cache.read(this.addresses[block] as number, true);
  }

  /** Counts a lookup that is repeated when its block has arrived, and must not be a hit then. */
  countMissAhead(): void {
    this.misses += 1;
    this.#missesAhead += 1;
  }

  /** Returns a block for a scan, without counting a hit or protecting the block from eviction. */
  peek(block: number): Buffer | undefined {
    return this.has(block) ? this.#cache.read(this.addresses[block] as number, false) : undefined;
  }

  put(block: number, bytes: Buffer): void {
    this.#cache.put(this, block, bytes);
  }
}
