// Reads the pieces of a table through the block cache: blocks, indexes and filters. A piece is
// returned at once if it is in the cache or the page cache, and later if it must be read from the
// disk. Every piece that was read is checked before it is used. A failed check is CORRUPTION, never
// "not found". No caller relies on the cache to keep a piece, so a cache of any size works.

import { ByteSpan } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { ReadListener } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { ImmutableFile } from '../files/open-files.ts';
import { openPiece } from '../files/piece.ts';
import { corruptionAt, decodingAt } from '../storage-errors.ts';
import type { Rank, TableCache } from './block-cache.ts';
import { checkIndex, type Extent } from './block-index.ts';
import { compactIndex } from './compact-index.ts';
import { checkPartition } from './filter.ts';
import type { TableOutline } from './table-outline.ts';

export const BLOCK = 0;
export const INDEX = 1;
export const DIRECTORY = 2;
export const FILTER = 3;
export const PROPERTIES = 4;
/** An index in the form that lookups use (compact-index.ts). It is read from the same bytes. */
export const COMPACT_INDEX = 5;
/** A partition of the filter of a lookup's last table, without which it reads one block too. */
export const OLDEST_FILTER = 6;
export type PieceKind =
  | typeof BLOCK
  | typeof INDEX
  | typeof DIRECTORY
  | typeof FILTER
  | typeof PROPERTIES
  | typeof COMPACT_INDEX
  | typeof OLDEST_FILTER;

/**
 * By kind, the rank of a piece that was read, and the number of evictions that it survives after a
 * hit. A filter saves a read for thousands of keys, an index for hundreds, and a block for a few.
 */
const RANKS: readonly Rank[] = [
  { isMetadata: false, turns: 0 },
  { isMetadata: false, turns: 1 },
  { isMetadata: true, turns: 3 },
  { isMetadata: true, turns: 3 },
  { isMetadata: false, turns: 0 },
  { isMetadata: true, turns: 3 },
  { isMetadata: true, turns: 0 },
];
const TURNS_AFTER_HIT = [1, 3, 12, 12, 1, 12, 1];

/** Cache keys are piece offsets divided by this unit. No piece is shorter, so keys are unique. */
const OFFSET_UNIT = 8;
const FILE_BYTES_MAX = OFFSET_UNIT * 2 ** 32;

/** Consecutive bytes of the file that were fetched with a single read. */
export interface Stretch {
  readonly offset: number;
  readonly bytes: Buffer;
}

/** Returns a function that provides buffers, each of which overwrites the previous buffer. */
function createScratch(): (length: number) => Buffer {
  let memory = Buffer.alloc(0);
  return (length) => {
    if (memory.length < length) memory = Buffer.allocUnsafeSlow(2 * length);
    return memory.subarray(0, length);
  };
}

/** Synchronous lookups allocate nothing: all of them read and decompress into the same memory. */
const pieceScratch = createScratch();
const payloadScratch = createScratch();
/** The listeners of a piece may do lookups, so that piece needs memory of its own. */
const arrivedScratch = createScratch();
const ownSpan = new ByteSpan();

/** A span of a piece is valid until the next read of any table. */
export class TablePieces {
  readonly number: number;
  readonly outline: TableOutline;
  readonly cache: TableCache;
  readonly #file: ImmutableFile;
  /** The listeners of each piece that is being read, by placeOf(); undefined if there is none. */
  #loading: Map<number, ReadListener[]> | undefined;
  /** Number of reads of blocks from the disk, and their bytes. */
  blockReads = 0;
  blockBytesRead = 0;

  constructor(file: ImmutableFile, number: number, outline: TableOutline, cache: TableCache) {
    this.#file = file;
    this.number = number;
    this.outline = outline;
    this.cache = cache;
  }

  /** Points `span` at a piece that is in memory, without counting a hit or protecting it. */
  peek(offset: number, span: ByteSpan, turns = 0): boolean {
    const { converted, fileBytes } = this.outline;
    if (converted !== undefined && offset >= fileBytes) {
      span.pointAt(converted[offset - fileBytes] as Buffer);
      return true;
    }
    return offset < FILE_BYTES_MAX && this.cache.find(cacheKeyOf(offset), turns, span);
  }

  /**
   * Points `span` at a piece for a lookup, and returns false if the disk may be needed. No miss is
   * counted in that case, because the caller then calls read() or load().
   */
  findNow(kind: PieceKind, extent: Extent, span: ByteSpan): boolean {
    if (this.findCached(kind, extent, span)) {
      if (kind === BLOCK) this.cache.countHit();
      return true;
    }
    const payload = this.#readNow(kind, extent);
    if (payload === undefined) return false;
    if (kind === BLOCK) this.cache.countMiss();
    span.pointAt(payload);
    return true;
  }

  /** Like findNow(), but looks only in the cache, and counts nothing. */
  findCached(kind: PieceKind, { offset }: Extent, span: ByteSpan): boolean {
    return this.peek(placeOf(kind, offset), span, TURNS_AFTER_HIT[kind]);
  }

  /** Like findNow(), but returns false for an unreadable piece too, which load() then reports. */
  readAhead(kind: PieceKind, extent: Extent, span: ByteSpan): boolean {
    try {
      return this.findNow(kind, extent, span);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return false;
    }
  }

  /** Reads a piece for which findNow() has returned false. Resolves with a copy. */
  read(kind: PieceKind, extent: Extent): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      this.load(kind, extent, (read) =>
        read instanceof Error ? reject(read) : resolve(Buffer.from(read)),
      );
    });
  }

  /** Reads a piece into the cache. */
  preload(kind: PieceKind, extent: Extent): MaybePromise<unknown> {
    return this.findNow(kind, extent, ownSpan) || this.read(kind, extent);
  }

  /** Returns a copy of a piece. */
  copyOf(kind: PieceKind, extent: Extent): MaybePromise<Buffer> {
    if (!this.findNow(kind, extent, ownSpan)) return this.read(kind, extent);
    return Buffer.from(ownSpan.view());
  }

  /**
   * Reads a piece from the disk into the cache, and calls `listener` with its payload. Concurrent
   * loads of a piece share one read.
   */
  load(kind: PieceKind, { offset, length }: Extent, listener: ReadListener): void {
    const loading = (this.#loading ??= new Map<number, ReadListener[]>());
    const place = placeOf(kind, offset);
    const listeners = loading.get(place);
    if (kind === BLOCK) this.cache.countMiss();
    if (listeners !== undefined) {
      listeners.push(listener);
      return;
    }
    if (kind === BLOCK) this.#count(length);
    loading.set(place, [listener]);
    this.#file.readLater(offset, length, (piece) => this.#deliver(kind, offset, piece));
  }

  /** Reads several pieces at once, bypassing the cache. */
  readStretch({ offset, length }: Extent): MaybePromise<Stretch> {
    this.#count(length);
    const bytes = Buffer.allocUnsafeSlow(length);
    const read = this.#file.readNow(bytes, offset);
    if (read !== undefined) return { offset, bytes: bytes.subarray(0, read) };
    return this.#file.read(offset, length).then((later) => ({ offset, bytes: later }));
  }

  /** Returns a checked piece of `stretch`. It is a view unless the piece was compressed. */
  pieceOf(stretch: Stretch, kind: PieceKind, { offset, length }: Extent): Buffer {
    const from = offset - stretch.offset;
    return this.#check(kind, offset, stretch.bytes.subarray(from, from + length));
  }

  addToCache(kind: PieceKind, offset: number, payload: Buffer): Buffer {
    const place = placeOf(kind, offset);
    const isLikeBlock = kind === OLDEST_FILTER && !this.cache.hasRoomForMetadata(payload.length);
    const rank = RANKS[isLikeBlock ? BLOCK : kind];
    if (place < FILE_BYTES_MAX) this.cache.put(cacheKeyOf(place), payload, rank);
    return payload;
  }

  /** Runs `decode`, and reports undecodable bytes as CORRUPTION at this offset. */
  decoding<T>(offset: number, decode: () => T): T {
    return decodingAt(this.#file.name, offset, decode);
  }

  /** Returns undefined if the piece cannot be read without waiting. */
  #readNow(kind: PieceKind, { offset, length }: Extent): Buffer | undefined {
    if (this.#loading?.has(placeOf(kind, offset))) return undefined;
    const room = pieceScratch(length);
    const read = this.#file.readNow(room, offset);
    if (read === undefined) return undefined;
    if (kind === BLOCK) this.#count(length);
    const piece = read === length ? room : room.subarray(0, read);
    return this.addToCache(kind, offset, this.#check(kind, offset, piece, payloadScratch));
  }

  #deliver(kind: PieceKind, offset: number, piece: Buffer | Error): void {
    const loading = this.#loading as Map<number, ReadListener[]>;
    const place = placeOf(kind, offset);
    const listeners = loading.get(place) as ReadListener[];
    loading.delete(place);
    if (loading.size === 0) this.#loading = undefined;
    const payload = piece instanceof Error ? piece : this.#accept(kind, offset, piece);
    // The lookups of one listener may compact other indexes, before the next listener gets this.
    const isShared = kind === COMPACT_INDEX && !(payload instanceof Error);
    const result = isShared ? Buffer.from(payload) : payload;
    for (const listener of listeners) listener(result);
    // Discarded storage of the map may keep this array until a full garbage collection.
    listeners.length = 0;
  }

  /** Checks a piece that has arrived, and adds it to the cache. Returns it or CORRUPTION. */
  #accept(kind: PieceKind, offset: number, piece: Buffer): Buffer | Error {
    try {
      return this.addToCache(kind, offset, this.#check(kind, offset, piece, arrivedScratch));
    } catch (error) {
      return error as Error;
    }
  }

  /** Returns the payload. Indexes and filters are validated here, and not by each search. */
  #check(kind: PieceKind, offset: number, piece: Buffer, allocate?: (length: number) => Buffer) {
    const { name } = this.#file;
    if (piece.length < OFFSET_UNIT) throw corruptionAt(name, offset, 'a piece is too short');
    const payload = openPiece(piece, name, { number: this.number, offset }, allocate);
    if (kind === FILTER || kind === OLDEST_FILTER) {
      this.decoding(offset, () => checkPartition(payload));
    }
    if (kind === INDEX || kind === DIRECTORY || kind === COMPACT_INDEX) {
      this.decoding(offset, () => checkIndex(payload, this.outline.filtersOffset));
    }
    return kind === COMPACT_INDEX ? compactIndex(payload) : payload;
  }

  #count(bytes: number): void {
    this.blockReads += 1;
    this.blockBytesRead += bytes;
  }
}

/** An index is longer than two units, so its compact form can have the key of its second unit. */
function placeOf(kind: PieceKind, offset: number): number {
  return kind === COMPACT_INDEX ? offset + OFFSET_UNIT : offset;
}

function cacheKeyOf(offset: number): number {
  return Math.floor(offset / OFFSET_UNIT);
}
