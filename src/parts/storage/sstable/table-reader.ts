// A table that can be read. It costs no read and no descriptor until it is used. A lookup reads a
// partition of the filter and, unless that rules out the key, the directory, an index and a block
// (key-search.ts). It returns at once if these are in memory. If the disk is needed, get() returns
// a promise, and load() calls a listener.
//
// The filters of the oldest tables are by far the largest, and reading one costs as much as the
// block that it may save. So a lookup reads such a filter only if the cache has room to keep it, or
// if nearly all recent lookups were for absent keys. Otherwise it goes straight to the block.

import { ByteSpan } from '../../../base/bytes.ts';
import { hasCode } from '../../../base/errors.ts';
import type { Disk } from '../../../base/host/host.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { type ImmutableFile, OpenFiles } from '../files/open-files.ts';
import {
  type EntryKind,
  hasEarlierFormat,
  StoredSpan,
  type TableEntry,
  type TableFile,
  type TableKey,
  tableName,
} from '../table-entry.ts';
import { BLOCK_BYTES, entriesOf, findInBlock, peekInBlock } from './block.ts';
import type { BlockCache } from './block-cache.ts';
import { BlockIndex, INDEX_BLOCKS } from './block-index.ts';
import { mayContain } from './filter.ts';
import { filterOffsetOf, KeySearch } from './key-search.ts';
import { decodeProperties } from './sstable-format.ts';
import { checkPieces, type OnRead } from './table-check.ts';
import { type CursorOptions, TableCursor } from './table-cursor.ts';

import { readOutline, readTableEnd, type TableOutline } from './table-outline.ts';
import {
  BLOCK,
  COMPACT_INDEX,
  DIRECTORY,
  FILTER,
  INDEX,
  OLDEST_FILTER,
  PROPERTIES,
  TablePieces,
} from './table-pieces.ts';

export type { TableCursor };

export class FilterCounts {
  filterChecks = 0;
  /** Number of lookups for which the filter ruled out the key. */
  filterNegatives = 0;
  /** Number of lookups that searched a block although the key is absent. */
  filterFalsePositives = 0;
}

/** The counts of the filters include all tables with the same resources. */
export interface TableStats extends FilterCounts {
  /** Number of disk reads for the blocks of lookups and cursors, and for verify(). */
  readonly reads: number;
  readonly bytesRead: number;
}

/** What the tables of an engine or a job share. */
export interface TableResources {
  readonly files: OpenFiles;
  readonly cache: BlockCache;
  readonly counts: FilterCounts;
  /** Called once for a table whose file turns out to be missing, or to have a damaged end. */
  readonly onDamage?: (table: Table, damage: Error) => void;
}

/**
 * Opens a table that no manifest describes, with a descriptor of its own. Rejects with CORRUPTION,
 * NEWER_FORMAT, OLDER_FORMAT or IO_ERROR.
 */
export async function openTable(disk: Disk, number: number, cache: BlockCache): Promise<Table> {
  const files = new OpenFiles(disk, 1);
  const file = files.file(tableName(number));
  try {
    const { info, outline } = await file.use((each) => readTableEnd(each, number));
    return new Table(info, { files, cache, counts: new FilterCounts() }, { file, outline });
  } catch (error) {
    await file.close();
    throw error;
  }
}

/** Heap that the objects of a table take, in the table set and here, apart from its keys. */
const OBJECT_BYTES = 1600;
const VALUE_USE_BYTES = 56;
/** The usual size of a compact index in the cache. */
const COMPACT_INDEX_BYTES = 8 * INDEX_BLOCKS;
const FILTER_BYTES_PER_KEY = 1.4;
/** Beyond this share of absent keys, a lookup reads a filter even if the cache cannot keep it. */
const MOSTLY_ABSENT_SHARE = 15 / 16;
/** The weight of one lookup in that share. */
const LOOKUP_WEIGHT = 1 / 16;

const piece = new ByteSpan();
const peekSearch = new KeySearch(Buffer.alloc(0), 0);
const loadedSpan = new StoredSpan();

type FoundEntry = TableEntry | undefined;

/** The kind of a key's entry, or undefined if the table certainly lacks the key. */
export type Loaded = EntryKind | undefined | 'unreadable';

export interface HashedKey {
  readonly key: TableKey;
  /** The result of hashOfTableKey(key). */
  readonly hash: number;
}

/** `found` points at the value of the entry, until the next read of any table. */
export type LoadListener = (loaded: Loaded, found: StoredSpan) => void;

export class Table {
  readonly info: TableFile;
  /** The CORRUPTION that has prevented opening the table. Every read fails with it. */
  damage: Error | undefined;
  readonly #resources: TableResources;
  #file: ImmutableFile | undefined;
  #pieces: TablePieces | undefined;
  #opening: Promise<TablePieces> | undefined;
  /** The moving average of the share of lookups whose key the table lacks. */
  #absentShare = 0;
  /** Number of indexes, or 0 before the directory has been read. */
  #indexCount = 0;

  /** The first read checks that the file matches `info`. */
  constructor(
    info: TableFile,
    resources: TableResources,
    opened?: { readonly file: ImmutableFile; readonly outline: TableOutline },
  ) {
    this.info = info;
    this.#resources = resources;
    this.#file = opened?.file;
    if (opened !== undefined) this.#setOutline(opened.outline);
  }

  get number(): number {
    return this.info.number;
  }

  /**
   * Reads the end of the file, unless that has been done. Rejects with CORRUPTION, NEWER_FORMAT,
   * OLDER_FORMAT or IO_ERROR.
   */
  open(): MaybePromise<TablePieces> {
    if (this.#pieces !== undefined) return this.#pieces;
    if (this.damage !== undefined) return Promise.reject(this.damage);
    this.#opening ??= this.#open().finally(() => {
      this.#opening = undefined;
    });
    return this.#opening;
  }

  /**
   * Caches the metadata of a new table, which the next lookups need, as far as it displaces no
   * other metadata. Rejects like open().
   */
  async preload(isOldest: boolean): Promise<void> {
    const pieces = await this.open();
    const { cache } = this.#resources;
    const { converted, filterBytes, filters, filtersOffset } = pieces.outline;
    if (converted !== undefined || !cache.isDivided) return;
    const directory = await readDirectory(pieces);
    this.#indexCount = directory.count;
    const indexBytes = directory.count * COMPACT_INDEX_BYTES;
    const indexCount = cache.hasRoomForMetadata(indexBytes) ? directory.count : 0;
    const filterCount = cache.hasRoomForMetadata(indexBytes + filters * filterBytes) ? filters : 0;
    const indexes = Array.from({ length: indexCount }, async (_, at) => {
      await pieces.preload(COMPACT_INDEX, directory.extent(at));
    });
    const partitions = Array.from({ length: filterCount }, async (_, at) => {
      const extent = { offset: filtersOffset + at * filterBytes, length: filterBytes };
      await pieces.preload(isOldest ? OLDEST_FILTER : FILTER, extent);
    });
    await Promise.all([...indexes, ...partitions]);
  }

  /**
   * Returns the entry of `key`; `hash` is hashOfTableKey(key). `isOldest` says that no other table
   * is searched after this table. Returns a promise only if the disk is needed. Rejects (or throws)
   * with CORRUPTION or IO_ERROR. The key of the entry is `key` itself, and its value is a copy.
   */
  get(key: TableKey, hash: number, isOldest = false): MaybePromise<FoundEntry> {
    const pieces = this.open();
    if (pieces instanceof Promise) return pieces.then(() => this.get(key, hash, isOldest));
    return this.#get(pieces, this.#begin(pieces, new KeySearch(key, hash), isOldest));
  }

  /**
   * Like get(), but never waits and starts no asynchronous read; see TableSet.peek. `found` is
   * valid until the next read of any table. Throws if a piece is unreadable.
   */
  peek(
    { key, hash }: HashedKey,
    isOldest: boolean,
    found: StoredSpan,
  ): EntryKind | 'on-disk' | undefined {
    const pieces = this.#pieces;
    if (pieces === undefined) return 'on-disk';
    const search = this.#begin(pieces, peekSearch.of(key, hash), isOldest);
    while (pieces.findNow(search.kind, search, piece)) {
      if (search.kind === BLOCK) return this.#peekInBlock(search, found);
      if (!this.#advance(pieces, search)) return undefined;
    }
    return 'on-disk';
  }

  /**
   * Looks up the key, and calls the listener once: at once if no read is needed. The error of an
   * unreadable piece is not reported, because get() will report it.
   */
  load(wanted: HashedKey, isOldest: boolean, listener: LoadListener): void {
    const pieces = this.open();
    if (pieces instanceof Promise) {
      pieces.then(
        () => this.load(wanted, isOldest, listener),
        () => listener('unreadable', loadedSpan),
      );
    } else {
      const search = this.#begin(pieces, new KeySearch(wanted.key, wanted.hash), isOldest);
      this.#load(pieces, search, listener);
    }
  }

  /** Checks only the filter, without counting a lookup. Fails like get(). */
  mayHave(hash: number): MaybePromise<boolean> {
    const pieces = this.open();
    if (pieces instanceof Promise) return pieces.then(() => this.mayHave(hash));
    const { outline } = pieces;
    const extent = { offset: filterOffsetOf(outline, hash), length: outline.filterBytes };
    if (pieces.findNow(FILTER, extent, piece)) return mayContain(piece.bytes, piece.from, hash);
    return pieces.read(FILTER, extent).then((payload) => mayContain(payload, 0, hash));
  }

  /** Returns the encoded sample (table-sample.ts) of a table of this format. Fails like get(). */
  readSample(): MaybePromise<Buffer> {
    return thenOrNow(this.open(), (pieces) => {
      const { properties } = pieces.outline;
      return thenOrNow(pieces.copyOf(PROPERTIES, properties), (payload) => {
        return pieces.decoding(properties.offset, () => decodeProperties(payload).sample as Buffer);
      });
    });
  }

  /**
   * Iterates over the entries from `from` to `to`, both inclusive. If `to` is undefined, the range
   * has no end.
   */
  cursor(from: TableKey, to: TableKey | undefined, options: CursorOptions = {}): TableCursor {
    return new TableCursor(() => this.open(), { from, to }, options);
  }

  /** Returns the number of the only block that may contain the key. Rejects like get(). */
  async findBlock(key: TableKey): Promise<number> {
    const pieces = await this.open();
    const directory = await readDirectory(pieces);
    const at = directory.find(key);
    return at * INDEX_BLOCKS + (await readIndex(pieces, directory, at)).find(key);
  }

  /** Returns the entries of a block that findBlock() can return. Rejects like get(). */
  async readBlock(block: number): Promise<TableEntry[]> {
    const pieces = await this.open();
    const directory = await readDirectory(pieces);
    const index = await readIndex(pieces, directory, Math.floor(block / INDEX_BLOCKS));
    const extent = index.extent(block % INDEX_BLOCKS);
    const payload = await pieces.copyOf(BLOCK, extent);
    return pieces.decoding(extent.offset, () => entriesOf(payload));
  }

  /** Reads and verifies the whole file, bypassing the cache. Rejects like get(). */
  async verify(
    onRead: OnRead = () => undefined,
    onEntry?: (entry: TableEntry) => void,
  ): Promise<void> {
    let bytesLeft = this.info.bytes;
    const countRead = (bytes: number) => {
      bytesLeft -= bytes;
      return onRead(bytes);
    };
    await checkPieces(await this.open(), this.info, countRead, onEntry);
    await readOutline(this.#ownFile, this.info);
    await onRead(bytesLeft);
  }

  stats(): TableStats {
    return {
      ...this.#resources.counts,
      reads: this.#pieces?.blockReads ?? 0,
      bytesRead: this.#pieces?.blockBytesRead ?? 0,
    };
  }

  /** Estimated memory that the table takes outside the cache. */
  get memoryBytes(): number {
    const { firstKey, lastKey, values } = this.info;
    const converted = this.#pieces?.outline.converted;
    const convertedBytes = converted?.reduce((sum, { length }) => sum + length, 0) ?? 0;
    const infoBytes = firstKey.length + lastKey.length + VALUE_USE_BYTES * values.length;
    return OBJECT_BYTES + infoBytes + convertedBytes;
  }

  /** Estimated size in the cache of the filters and indexes that lookups cannot do without. */
  metadataBytes(isOldest: boolean): number {
    const { bytes, entries } = this.info;
    if (hasEarlierFormat(this.info)) return 0;
    // A compressed table has more blocks than its size suggests. Its directory shows how many.
    const indexes = this.#indexCount || bytes / (BLOCK_BYTES * INDEX_BLOCKS);
    return indexes * COMPACT_INDEX_BYTES + (isOldest ? 0 : entries * FILTER_BYTES_PER_KEY);
  }

  /** Waits for reads that are in flight, closes the file and removes its pieces from the cache. */
  async close(): Promise<void> {
    await this.#ownFile.close();
    await this.#opening?.catch(() => undefined);
    this.#pieces?.cache.drop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #ownFile(): ImmutableFile {
    this.#file ??= this.#resources.files.file(tableName(this.number));
    return this.#file;
  }

  /** An error of the disk may pass, so the next read tries again. */
  async #open(): Promise<TablePieces> {
    try {
      return this.#setOutline(await readOutline(this.#ownFile, this.info));
    } catch (error) {
      if (hasCode(error, 'CORRUPTION')) {
        this.damage = error as Error;
        this.#resources.onDamage?.(this, this.damage);
      }
      throw error;
    }
  }

  #setOutline(outline: TableOutline): TablePieces {
    const cache = this.#resources.cache.addTable();
    this.#pieces = new TablePieces(this.#ownFile, this.number, outline, cache);
    return this.#pieces;
  }

  /** Begins the search at the filter, or after a filter that is not worth a read. */
  #begin(pieces: TablePieces, search: KeySearch, isOldest: boolean): KeySearch {
    const { cache } = this.#resources;
    search.begin(pieces.outline, isOldest && cache.isDivided);
    if (search.kind === FILTER || this.#absentShare > MOSTLY_ABSENT_SHARE) return search;
    if (!cache.hasRoomForMetadata(search.length) && !pieces.peek(search.offset, piece)) {
      search.skipFilter(pieces.outline);
    }
    return search;
  }

  /** Passes `piece` to the search, and counts the result of a filter. */
  #advance({ outline }: TablePieces, search: KeySearch): boolean {
    if (search.isAtFilter) this.#resources.counts.filterChecks += 1;
    if (search.advance(outline, piece)) return true;
    this.#resources.counts.filterNegatives += 1;
    this.#countOutcome(search, false);
    return false;
  }

  /** Searches the block in `piece`. Throws BAD_BYTES. */
  #peekInBlock(search: KeySearch, found: StoredSpan): EntryKind | undefined {
    const kind = peekInBlock(piece.view(), search.key, found);
    this.#countOutcome(search, kind !== undefined);
    return kind;
  }

  #countOutcome({ hasPassedFilter }: KeySearch, isFound: boolean): void {
    this.#absentShare += ((isFound ? 0 : 1) - this.#absentShare) * LOOKUP_WEIGHT;
    if (hasPassedFilter && !isFound) this.#resources.counts.filterFalsePositives += 1;
  }

  /** `arrived` is the piece that the search needs, if the caller has it. */
  #get(pieces: TablePieces, search: KeySearch, arrived?: Buffer): MaybePromise<FoundEntry> {
    if (arrived !== undefined) piece.pointAt(arrived);
    let hasPiece = arrived !== undefined;
    while (hasPiece || pieces.findNow(search.kind, search, piece)) {
      if (search.kind === BLOCK) return this.#copyFromBlock(pieces, search);
      if (!this.#advance(pieces, search)) return undefined;
      hasPiece = false;
    }
    return pieces.read(search.kind, search).then((read) => this.#get(pieces, search, read));
  }

  #copyFromBlock(pieces: TablePieces, search: KeySearch): FoundEntry {
    const entry = pieces.decoding(search.offset, () => findInBlock(piece.view(), search.key));
    this.#countOutcome(search, entry !== undefined);
    return entry === undefined ? undefined : { ...entry, value: Buffer.from(entry.value) };
  }

  #load(pieces: TablePieces, search: KeySearch, listener: LoadListener, arrived?: Buffer): void {
    if (arrived !== undefined) piece.pointAt(arrived);
    let hasPiece = arrived !== undefined;
    // The caller has just tried the page cache for the first missing piece, but not for the others.
    while (
      hasPiece ||
      (arrived === undefined
        ? pieces.findCached(search.kind, search, piece)
        : pieces.readAhead(search.kind, search, piece))
    ) {
      if (search.kind === BLOCK || !this.#advance(pieces, search)) {
        listener(search.kind === BLOCK ? this.#loadFromBlock(search) : undefined, loadedSpan);
        return;
      }
      hasPiece = false;
    }
    pieces.load(search.kind, search, (read) => {
      if (read instanceof Error) listener('unreadable', loadedSpan);
      else this.#load(pieces, search, listener, read);
    });
  }

  #loadFromBlock(search: KeySearch): Loaded {
    try {
      return this.#peekInBlock(search, loadedSpan);
    } catch (error) {
      if (hasCode(error, 'BAD_BYTES')) return 'unreadable';
      throw error;
    }
  }
}

/** Returns the error that has prevented opening a table, at the start or later. */
export function damageOf(content: Table | Error): Error | undefined {
  return content instanceof Error ? content : content.damage;
}

async function readDirectory(pieces: TablePieces): Promise<BlockIndex> {
  return new BlockIndex().pointAt(await pieces.copyOf(DIRECTORY, pieces.outline.directory));
}

async function readIndex(pieces: TablePieces, directory: BlockIndex, at: number) {
  return new BlockIndex().pointAt(await pieces.copyOf(INDEX, directory.extent(at)));
}
