// A table that can be read. It costs no read and no descriptor until it is used. A lookup reads a
// partition of the filter and, unless that rules out the key, the directory, an index and a block
// (key-search.ts). It returns at once if these are in memory. If the disk is needed, get() returns
// a promise, and load() calls a listener.

import { ByteSpan } from '../../../base/bytes.ts';
import { hasCode } from '../../../base/errors.ts';
import type { Disk } from '../../../base/host/host.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { type ImmutableFile, OpenFiles } from '../files/open-files.ts';
import {
  type EntryKind,
  StoredSpan,
  type TableEntry,
  type TableFile,
  type TableKey,
  tableName,
} from '../table-entry.ts';
import { entriesOf, findInBlock, peekInBlock } from './block.ts';
import type { BlockCache } from './block-cache.ts';
import { BlockIndex, INDEX_BLOCKS } from './block-index.ts';
import { mayContain } from './filter.ts';
import { filterOffsetOf, KeySearch } from './key-search.ts';
import { decodeProperties } from './sstable-format.ts';
import { checkPieces, type OnRead } from './table-check.ts';
import { type CursorOptions, TableCursor } from './table-cursor.ts';
import { readOutline, readTableEnd, type TableOutline } from './table-outline.ts';
import { BLOCK, DIRECTORY, FILTER, INDEX, PROPERTIES, TablePieces } from './table-pieces.ts';

export type { TableCursor };

export interface TableStats {
  readonly filterChecks: number;
  /** Number of lookups for which the filter ruled out the key. */
  readonly filterNegatives: number;
  /** Number of lookups that searched a block although the key is absent. */
  readonly filterFalsePositives: number;
  /** Number of disk reads for the blocks of lookups and cursors, and for verify(). */
  readonly reads: number;
  readonly bytesRead: number;
}

/** What the tables of an engine or a job share. */
export interface TableResources {
  readonly files: OpenFiles;
  readonly cache: BlockCache;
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
    return new Table(info, { files, cache }, { file, outline });
  } catch (error) {
    await file.close();
    throw error;
  }
}

/** Heap that the objects of a table take, in the table set and here, apart from its keys. */
const OBJECT_BYTES = 1600;
const VALUE_USE_BYTES = 56;
/** A filter is preloaded only if it takes at most this share of the cache. */
const PRELOADED_SHARE_MAX = 1 / 8;

const piece = new ByteSpan();
const peekSearch = new KeySearch(Buffer.alloc(0), 0);
const unusedSpan = new StoredSpan();

type FoundEntry = TableEntry | undefined;

export class Table {
  readonly info: TableFile;
  /** The CORRUPTION that has prevented opening the table. Every read fails with it. */
  damage: Error | undefined;
  readonly #resources: TableResources;
  #file: ImmutableFile | undefined;
  #pieces: TablePieces | undefined;
  #opening: Promise<TablePieces> | undefined;
  #filterChecks = 0;
  #filterNegatives = 0;
  #filterFalsePositives = 0;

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
   * Caches the filter and the directory of a new table, which the next lookups need, unless they
   * would displace much else. The indexes follow while the cache has room. Rejects like open().
   */
  async preload(): Promise<void> {
    const pieces = await this.open();
    const { cache } = this.#resources;
    const { filterBytes, filters, filtersOffset } = pieces.outline;
    if (filters * filterBytes > PRELOADED_SHARE_MAX * cache.bytesMax) return;
    const directory = await readDirectory(pieces);
    const hasRoom = cache.allocatedBytes < cache.bytesMax;
    const indexes = Array.from({ length: hasRoom ? directory.count : 0 }, async (_, at) => {
      await pieces.preload(INDEX, directory.extent(at));
    });
    const partitions = Array.from({ length: filters }, async (_, at) => {
      await pieces.preload(FILTER, {
        offset: filtersOffset + at * filterBytes,
        length: filterBytes,
      });
    });
    await Promise.all([...indexes, ...partitions]);
  }

  /**
   * Returns the entry of `key`; `hash` is hashOfTableKey(key). Returns a promise only if the disk
   * is needed. Rejects (or throws) with CORRUPTION or IO_ERROR. The key of the entry is `key`
   * itself, and its value is a copy.
   */
  get(key: TableKey, hash: number): MaybePromise<FoundEntry> {
    const pieces = this.open();
    if (pieces instanceof Promise) return pieces.then(() => this.get(key, hash));
    return this.#get(pieces, new KeySearch(key, hash).begin(pieces.outline));
  }

  /**
   * Like get(), but never waits and starts no asynchronous read; see TableSet.peek. `found` is
   * valid until the next read of any table. Throws if a piece is unreadable.
   */
  peek(key: TableKey, hash: number, found: StoredSpan): EntryKind | 'on-disk' | undefined {
    const pieces = this.#pieces;
    if (pieces === undefined) return 'on-disk';
    const search = peekSearch.of(key, hash).begin(pieces.outline);
    while (pieces.findNow(search.kind, search, piece)) {
      if (search.kind === BLOCK) {
        const kind = peekInBlock(piece.view(), key, found);
        if (kind === undefined) this.#filterFalsePositives += 1;
        return kind;
      }
      if (!this.#advance(pieces, search)) return undefined;
    }
    return 'on-disk';
  }

  /**
   * Starts to read the pieces of the key into the cache, and returns `loading`. It then calls
   * `onLoaded` with whether the table certainly lacks the key. If no read is needed, it returns
   * that answer itself. An unreadable piece is not reported, because get() will report it.
   */
  load(key: TableKey, hash: number, onLoaded: (isAbsent: boolean) => void): 'loading' | boolean {
    const pieces = this.open();
    if (!(pieces instanceof Promise)) {
      return this.#load(pieces, new KeySearch(key, hash).begin(pieces.outline), onLoaded);
    }
    const resume = () => {
      const isAbsent = this.load(key, hash, onLoaded);
      if (isAbsent !== 'loading') onLoaded(isAbsent);
    };
    pieces.then(resume, () => onLoaded(false));
    return 'loading';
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
      filterChecks: this.#filterChecks,
      filterNegatives: this.#filterNegatives,
      filterFalsePositives: this.#filterFalsePositives,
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

  /** Waits for reads that are in flight, closes the file and removes its pieces from the cache. */
  async close(): Promise<void> {
    await this.#ownFile.close();
    await this.#opening?.catch(() => undefined);
    this.#pieces?.cache.drop();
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

  /** Passes `piece` to the search, and counts the result of a filter. */
  #advance({ outline }: TablePieces, search: KeySearch): boolean {
    if (search.kind === FILTER) this.#filterChecks += 1;
    if (search.advance(outline, piece)) return true;
    this.#filterNegatives += 1;
    return false;
  }

  /** `arrived` is the piece that the search needs, if the caller has it. */
  #get(pieces: TablePieces, search: KeySearch, arrived?: Buffer): MaybePromise<FoundEntry> {
    if (arrived !== undefined) piece.pointAt(arrived);
    let hasPiece = arrived !== undefined;
    while (hasPiece || pieces.findNow(search.kind, search, piece)) {
      if (search.kind === BLOCK) return this.#findIn(pieces, search, piece.view());
      if (!this.#advance(pieces, search)) return undefined;
      hasPiece = false;
    }
    return pieces.read(search.kind, search).then((read) => this.#get(pieces, search, read));
  }

  #findIn(pieces: TablePieces, { key, offset }: KeySearch, payload: Buffer): FoundEntry {
    const entry = pieces.decoding(offset, () => findInBlock(payload, key));
    if (entry !== undefined) return { ...entry, value: Buffer.from(entry.value) };
    this.#filterFalsePositives += 1;
    return undefined;
  }

  #load(
    pieces: TablePieces,
    search: KeySearch,
    onLoaded: (isAbsent: boolean) => void,
    arrived?: Buffer,
  ): 'loading' | boolean {
    if (arrived !== undefined) piece.pointAt(arrived);
    let hasPiece = arrived !== undefined;
    // The caller has just tried the page cache for the first missing piece, but not for the others.
    while (
      hasPiece ||
      pieces.peek(search.offset, piece) ||
      (arrived !== undefined && pieces.readAhead(search.kind, search, piece))
    ) {
      if (search.kind === BLOCK) return isAbsentFrom(piece.view(), search.key);
      if (!search.advance(pieces.outline, piece)) return true;
      hasPiece = false;
    }
    if (search.kind === BLOCK) pieces.cache.countMissAhead();
    pieces.load(search.kind, search, (read) => {
      const isAbsent = !(read instanceof Error) && this.#load(pieces, search, onLoaded, read);
      if (isAbsent !== 'loading') onLoaded(isAbsent);
    });
    return 'loading';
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

/** Whether the block lacks the key. A malformed block may have any key. */
function isAbsentFrom(payload: Buffer, key: TableKey): boolean {
  try {
    return peekInBlock(payload, key, unusedSpan) === undefined;
  } catch (error) {
    if (hasCode(error, 'BAD_BYTES')) return false;
    throw error;
  }
}
