// An open table. Its filter and index are in memory, its blocks in the cache or on the disk. A
// lookup checks the filter and then searches one block. It returns at once if that block is in
// memory. If the disk is needed, get() returns a promise, and load() calls a listener.
//
//   Table         lookups, and the check of the whole file
//   TableCursor   entries in the order of their keys, for scans and compactions
//   BlockFile     the blocks that both of them read

import { hasCode } from '../../base/errors.ts';
import type { Disk, DiskFile, ReadListener } from '../../host/host.ts';
import { openPiece } from '../files/piece.ts';
import { decodingAt } from '../storage-errors.ts';
import {
  type EntryKind,
  POINTER,
  StoredSpan,
  type TableEntry,
  type TableFile,
  type TableKey,
  tableName,
} from '../table-entry.ts';
import { areSameUses, decodePointer, UseCounter } from '../values/value-pointer.ts';
import { entriesOf, findInBlock, peekInBlock } from './block.ts';
import type { BlockCache, TableCache } from './block-cache.ts';
import { BlockIndex } from './block-index.ts';
import { Filter } from './filter.ts';
import {
  decodeFooter,
  decodeOrThrowCorruption,
  decodeProperties,
  FOOTER_BYTES,
  type Layout,
  payloadOf,
  type TableProperties,
  tableCorruption,
} from './sstable-format.ts';

export interface TableStats {
  readonly filterChecks: number;
  /** Number of lookups for which the filter ruled out the key. */
  readonly filterNegatives: number;
  /** Number of lookups that searched a block although the key is absent. */
  readonly filterFalsePositives: number;
  /** Number of disk reads for lookups, cursors and verify(). */
  readonly reads: number;
  readonly bytesRead: number;
}

const VERIFY_BYTES = 256 * 1024;

interface Parts {
  readonly layout: Layout;
  readonly filter: Filter;
  readonly index: BlockIndex;
  readonly properties: TableProperties;
}

/** Opens a table. Rejects with CORRUPTION, NEWER_FORMAT, OLDER_FORMAT or IO_ERROR. */
export async function openTable(disk: Disk, number: number, cache: BlockCache): Promise<Table> {
  const file = await disk.open(tableName(number));
  try {
    return new Table(file, number, await readParts(file, number), cache);
  } catch (error) {
    await file.close();
    throw error;
  }
}

async function readParts(file: DiskFile, number: number): Promise<Parts> {
  const size = file.size();
  const footer = await file.read(Math.max(0, size - FOOTER_BYTES), FOOTER_BYTES);
  const layout = decodeFooter(footer, number, size);
  const [filterPart, indexPart, propertiesPart] = partsOf(layout);
  // Each part is read into its own buffer, because the filter keeps using that buffer.
  const filter = await readPart(file, number, filterPart);
  const index = await readPart(file, number, indexPart);
  const properties = await readPart(file, number, propertiesPart);
  return {
    layout,
    filter: decodeOrThrowCorruption(number, filterPart.offset, () => new Filter(filter)),
    index: decodeOrThrowCorruption(
      number,
      indexPart.offset,
      () => new BlockIndex(index, layout.blocksBytes),
    ),
    properties: decodeOrThrowCorruption(number, propertiesPart.offset, () =>
      decodeProperties(properties),
    ),
  };
}

interface Part {
  readonly offset: number;
  readonly length: number;
}

function partsOf(layout: Layout): readonly [Part, Part, Part] {
  const { blocksBytes, filterBytes, indexBytes, propertiesBytes } = layout;
  return [
    { offset: blocksBytes, length: filterBytes },
    { offset: blocksBytes + filterBytes, length: indexBytes },
    { offset: blocksBytes + filterBytes + indexBytes, length: propertiesBytes },
  ];
}

async function readPart(file: DiskFile, number: number, part: Part): Promise<Buffer> {
  return payloadOf(await file.read(part.offset, part.length), number, part.offset);
}

export class Table {
  readonly number: number;
  readonly info: TableFile;
  /** The encoded sample (table-sample.ts); undefined in a table of format 3. */
  readonly sample: Buffer | undefined;
  readonly #file: DiskFile;
  readonly #blocks: BlockFile;
  readonly #filter: Filter;
  readonly #cache: BlockCache;
  #filterChecks = 0;
  #filterNegatives = 0;
  #filterFalsePositives = 0;

  /** This constructor is internal: open a table with openTable(). */
  constructor(file: DiskFile, number: number, parts: Parts, cache: BlockCache) {
    const { rawBytes: _, sample, ...about } = parts.properties;
    this.sample = sample;
    this.number = number;
    this.info = { number, bytes: file.size(), ...about };
    this.#file = file;
    this.#cache = cache;
    this.#filter = parts.filter;
    this.#blocks = new BlockFile(
      file,
      number,
      parts.index,
      cache.forTable(number, parts.index.blocks),
    );
  }

  /**
   * Returns the entry of `key`; `hash` is hashOfTableKey(key). Returns a promise only if a block
   * must be read. Rejects (or throws) with CORRUPTION or IO_ERROR. The key of the entry is `key`
   * itself, and its value is a copy.
   */
  get(key: TableKey, hash: number): TableEntry | undefined | Promise<TableEntry | undefined> {
    if (!this.#mayContain(hash)) return undefined;
    const block = this.#blocks.index.find(key);
    const payload = this.#blocks.get(block);
    if (!(payload instanceof Promise)) return this.#findIn(payload, block, key);
    return payload.then((loaded) => this.#findIn(loaded, block, key));
  }

  /**
   * Like get(), but never waits and starts no asynchronous read; see TableSet.peek. `found` is
   * valid until the next read of any table. Throws if the block is unreadable.
   */
  peek(key: TableKey, hash: number, found: StoredSpan): EntryKind | 'on-disk' | undefined {
    if (!this.#mayContain(hash)) return undefined;
    const block = this.#blocks.index.find(key);
    const payload = this.#blocks.getNow(block);
    if (payload === undefined) return 'on-disk';
    const kind = peekInBlock(payload, key, found);
    if (kind === undefined) this.#filterFalsePositives += 1;
    return kind;
  }

  /**
   * Starts to read the block of the key into the cache, and returns `loading`. It then calls
   * `onLoaded` with whether the table certainly lacks the key. If no read is needed, it returns
   * that answer itself. An unreadable block is not reported, because get() will report it.
   */
  load(key: TableKey, hash: number, onLoaded: (isAbsent: boolean) => void): 'loading' | boolean {
    if (!this.mayHave(hash)) return true;
    const block = this.#blocks.index.find(key);
    const cached = this.#blocks.cache.peek(block);
    if (cached !== undefined) return isAbsentFrom(cached, key);
    this.#blocks.cache.countMissAhead();
    this.#blocks.load(block, (read) =>
      onLoaded(!(read instanceof Error) && isAbsentFrom(read, key)),
    );
    return 'loading';
  }

  /** Checks only the filter, without counting a lookup. `hash` is hashOfTableKey(key). */
  mayHave(hash: number): boolean {
    return this.#filter.mayContain(hash);
  }

  /**
   * Iterates over the entries from `from` to `to`, both inclusive. If `to` is undefined, the range
   * has no end.
   */
  cursor(from: TableKey, to: TableKey | undefined, options: CursorOptions = {}): TableCursor {
    return new TableCursor(this.#blocks, { from, to }, options);
  }

  /** Returns the number of the only block that may contain the key. */
  findBlock(key: TableKey): number {
    return this.#blocks.index.find(key);
  }

  /** Returns the entries of a block. Rejects with CORRUPTION or IO_ERROR. */
  async readBlock(block: number): Promise<TableEntry[]> {
    const read = this.#blocks.get(block);
    const payload = read instanceof Promise ? await read : Buffer.from(read);
    return this.#decoding(block, () => entriesOf(payload));
  }

  /**
   * Reads and verifies the whole file, bypassing the cache. Rejects with CORRUPTION or IO_ERROR.
   * `onRead` is called with the length of each read, and may delay the next read to limit the rate.
   */
  async verify(onRead: (bytes: number) => void | Promise<void> = () => undefined): Promise<void> {
    const { index } = this.#blocks;
    const uses = new UseCounter();
    let entries = 0;
    for (let block = 0; block < index.blocks; ) {
      const run = await this.#blocks.readRun(block, index.blocks - 1, VERIFY_BYTES);
      for (; block <= run.last; block++) {
        const payload = this.#blocks.blockOf(run, block);
        entries += this.#decoding(block, () => countEntries(entriesOf(payload), uses));
      }
      await onRead(run.bytes.length);
    }
    const { layout, properties } = await readParts(this.#file, this.number);
    await onRead(this.info.bytes - layout.blocksBytes);
    if (entries !== properties.entries) {
      throw tableCorruption(
        this.number,
        0,
        `found ${entries} entries, but the table's properties list ${properties.entries}`,
      );
    }
    if (!areSameUses(uses.uses(), properties.values)) {
      throw tableCorruption(
        this.number,
        0,
        "the value pointers do not match the table's properties",
      );
    }
  }

  stats(): TableStats {
    const { count, bytes } = this.#blocks.reads;
    return {
      filterChecks: this.#filterChecks,
      filterNegatives: this.#filterNegatives,
      filterFalsePositives: this.#filterFalsePositives,
      reads: count,
      bytesRead: bytes,
    };
  }

  /** Memory size of the filter, the index and the addresses of cached blocks. */
  get memoryBytes(): number {
    const { index, cache } = this.#blocks;
    return this.#filter.bytes + index.bytes + cache.addresses.byteLength;
  }

  /**
   * Waits for lookups that are in flight, closes the file and removes its blocks from the cache.
   */
  async close(): Promise<void> {
    this.#cache.drop(this.number);
    await this.#blocks.close();
  }

  #mayContain(hash: number): boolean {
    this.#filterChecks += 1;
    if (this.#filter.mayContain(hash)) return true;
    this.#filterNegatives += 1;
    return false;
  }

  #findIn(payload: Buffer, block: number, key: TableKey): TableEntry | undefined {
    const entry = this.#decoding(block, () => findInBlock(payload, key));
    if (entry !== undefined) return { ...entry, value: Buffer.from(entry.value) };
    this.#filterFalsePositives += 1;
    return undefined;
  }

  #decoding<T>(block: number, decode: () => T): T {
    return decodingAt(this.#blocks.name, this.#blocks.index.offset(block), decode);
  }
}

const unusedSpan = new StoredSpan();

/** Whether the block lacks the key. A malformed block may have any key. */
function isAbsentFrom(payload: Buffer, key: TableKey): boolean {
  try {
    return peekInBlock(payload, key, unusedSpan) === undefined;
  } catch (error) {
    if (hasCode(error, 'BAD_BYTES')) return false;
    throw error;
  }
}

/** Returns the number of entries and adds their pointers to `uses`. */
function countEntries(entries: readonly TableEntry[], uses: UseCounter): number {
  for (const { kind, value } of entries) {
    if (kind === POINTER) uses.add(decodePointer(value));
  }
  return entries.length;
}

export interface CursorOptions {
  /**
   * Whether blocks that were read are added to the cache; false for a single pass (default: true).
   */
  readonly fillCache?: boolean;
}

const READ_BYTES_MIN = 16 * 1024;
const READ_BYTES_MAX = 256 * 1024;

/**
 * Iterates over the entries of one table in key order. It returns a block of entries at a time, so
 * that the caller does not wait for each entry. Consecutive blocks are read together. A scan may
 * end soon, so each of its reads is twice as large as the one before; a compaction reads
 * everything, so it starts with the largest reads.
 */
export class TableCursor {
  readonly #file: BlockFile;
  readonly #from: TableKey;
  readonly #to: TableKey | undefined;
  readonly #fillCache: boolean;
  readonly #firstBlock: number;
  readonly #lastBlock: number;
  #block: number;
  #run: BlockRun | undefined;
  #readBytes: number;

  constructor(
    file: BlockFile,
    range: { readonly from: TableKey; readonly to: TableKey | undefined },
    options: CursorOptions,
  ) {
    this.#file = file;
    this.#from = range.from;
    this.#to = range.to;
    this.#fillCache = options.fillCache ?? true;
    this.#readBytes = this.#fillCache ? READ_BYTES_MIN : READ_BYTES_MAX;
    this.#firstBlock = file.index.find(range.from);
    this.#block = this.#firstBlock;
    this.#lastBlock = range.to === undefined ? file.index.blocks - 1 : file.index.find(range.to);
  }

  /**
   * Returns the next entries, at least one, or undefined at the end; without a promise if the block
   * is in memory. Do not call it again before the promise has settled. Rejects (or throws) with
   * CORRUPTION or IO_ERROR; the next call then tries the same block again.
   */
  nextBlock(): readonly TableEntry[] | undefined | Promise<readonly TableEntry[] | undefined> {
    while (this.#block <= this.#lastBlock) {
      const payload = this.#inMemory(this.#block);
      if (payload === undefined) {
        const run = this.#readAhead();
        if (run instanceof Promise) return run.then((each) => this.#startRun(each).nextBlock());
        this.#startRun(run);
        continue;
      }
      const offset = this.#file.index.offset(this.#block);
      const bounds = {
        lowest: this.#block === this.#firstBlock ? this.#from : undefined,
        highest: this.#block === this.#lastBlock ? this.#to : undefined,
      };
      const entries = decodingAt(this.#file.name, offset, () => entriesOf(payload, bounds));
      this.#block += 1;
      if (entries.length > 0) return entries;
    }
    return undefined;
  }

  #inMemory(block: number): Buffer | undefined {
    const run = this.#run;
    if (run === undefined || block < run.first || block > run.last) {
      // Entries are views of their block, and the cache reuses its memory.
      const cached = this.#file.cache.peek(block);
      return cached && Buffer.from(cached);
    }
    const payload = this.#file.blockOf(run, block);
    if (this.#fillCache) this.#file.cache.put(block, payload);
    return payload;
  }

  #readAhead(): BlockRun | Promise<BlockRun> {
    const first = this.#block;
    let last = first;
    const { cache, index } = this.#file;
    const end = index.offset(first) + this.#readBytes;
    while (last < this.#lastBlock && index.offset(last + 1) < end && !cache.has(last + 1)) {
      last += 1;
    }
    return this.#file.readRun(first, last, this.#readBytes);
  }

  #startRun(run: BlockRun): this {
    this.#run = run;
    this.#readBytes = Math.min(READ_BYTES_MAX, 2 * this.#readBytes);
    return this;
  }
}

/** Consecutive blocks that were fetched with a single read. */
interface BlockRun {
  readonly first: number;
  readonly last: number;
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
/** The listeners of a block may do lookups, so that block needs memory of its own. */
const arrivedScratch = createScratch();

/**
 * The blocks of an open table. A block is returned at once if it is in the cache or the page cache,
 * and as a promise if it must be read from the disk. Every block that was read is checked before it
 * is used. A failed check is CORRUPTION, never "not found".
 */
class BlockFile {
  readonly number: number;
  readonly name: string;
  readonly index: BlockIndex;
  readonly cache: TableCache;
  readonly #file: DiskFile;
  /** The listeners of each block that is being read. */
  readonly #loading = new Map<number, ReadListener[]>();
  /** The block whose listeners are being called. They find it even if the cache has no room. */
  #arrived: { readonly block: number; readonly payload: Buffer } | undefined;
  #reads = 0;
  #bytesRead = 0;

  constructor(file: DiskFile, number: number, index: BlockIndex, cache: TableCache) {
    this.#file = file;
    this.number = number;
    this.name = tableName(number);
    this.index = index;
    this.cache = cache;
  }

  /** Number of reads from the disk, and their bytes. */
  get reads(): { readonly count: number; readonly bytes: number } {
    return { count: this.#reads, bytes: this.#bytesRead };
  }

  /**
   * Returns a block for a lookup. A block that is read from the disk is added to the cache. A block
   * that is returned without a promise is valid until the next read of any table.
   */
  get(block: number): Buffer | Promise<Buffer> {
    const cached = this.cache.get(block);
    if (cached !== undefined) return cached;
    const payload = this.#loading.has(block) ? undefined : this.#readNow(block);
    if (payload !== undefined) return payload;
    return new Promise((resolve, reject) => {
      this.load(block, (read) =>
        read instanceof Error ? reject(read) : resolve(Buffer.from(read)),
      );
    });
  }

  /**
   * Like get(), but returns undefined if the disk may be needed. No cache miss is counted in that
   * case, because the caller then calls get() or load().
   */
  getNow(block: number): Buffer | undefined {
    if (this.cache.has(block)) return this.cache.get(block);
    if (this.#arrived?.block === block) return this.#arrived.payload;
    const payload = this.#loading.has(block) ? undefined : this.#readNow(block);
    if (payload !== undefined) this.cache.misses += 1;
    return payload;
  }

  /**
   * Reads a block from the disk into the cache, and calls `listener` with its payload. Concurrent
   * loads of a block share one read.
   */
  load(block: number, listener: ReadListener): void {
    const listeners = this.#loading.get(block);
    if (listeners !== undefined) {
      listeners.push(listener);
      return;
    }
    const length = this.index.length(block);
    this.#count(length);
    this.#loading.set(block, [listener]);
    this.#file.readLater(this.index.offset(block), length, (piece) => this.#deliver(block, piece));
  }

  /** Reads as many of the blocks `first` to `last` as fit into `bytesMax`, but at least one. */
  readRun(first: number, last: number, bytesMax: number): BlockRun | Promise<BlockRun> {
    const start = this.index.offset(first);
    let end = first;
    while (end < last && this.index.offset(end + 2) - start <= bytesMax) end += 1;
    const length = this.index.offset(end + 1) - start;
    this.#count(length);
    const bytes = Buffer.allocUnsafeSlow(length);
    const read = this.#file.readNow(bytes, start);
    if (read !== undefined) return { first, last: end, bytes: bytes.subarray(0, read) };
    return this.#file.read(start, length).then((later) => ({ first, last: end, bytes: later }));
  }

  /** Returns a checked block of `run`. It is a view of the run unless the block was compressed. */
  blockOf(run: BlockRun, block: number): Buffer {
    const offset = this.index.offset(block);
    const from = offset - this.index.offset(run.first);
    const piece = run.bytes.subarray(from, from + this.index.length(block));
    return openPiece(piece, this.name, { number: this.number, offset });
  }

  /** Waits for reads that are in flight, then closes the file. */
  async close(): Promise<void> {
    const loads = [...this.#loading.values()];
    await Promise.all(loads.map((listeners) => new Promise((resolve) => listeners.push(resolve))));
    await this.#file.close();
  }

  /** Reads a block synchronously. Returns undefined if the block cannot be read without waiting. */
  #readNow(block: number): Buffer | undefined {
    const length = this.index.length(block);
    const offset = this.index.offset(block);
    const room = pieceScratch(length);
    const read = this.#file.readNow(room, offset);
    if (read === undefined) return undefined;
    this.#count(length);
    const piece = read === length ? room : room.subarray(0, read);
    const position = { number: this.number, offset };
    return this.#addToCache(block, openPiece(piece, this.name, position, payloadScratch));
  }

  #deliver(block: number, piece: Buffer | Error): void {
    const listeners = this.#loading.get(block) as ReadListener[];
    this.#loading.delete(block);
    const payload = piece instanceof Error ? piece : this.#verify(block, piece);
    if (!(payload instanceof Error)) this.#arrived = { block, payload };
    try {
      for (const listener of listeners) listener(payload);
    } finally {
      this.#arrived = undefined;
    }
  }

  /** Checks a block that was read, and adds it to the cache. Returns its payload or CORRUPTION. */
  #verify(block: number, piece: Buffer): Buffer | Error {
    const position = { number: this.number, offset: this.index.offset(block) };
    try {
      return this.#addToCache(block, openPiece(piece, this.name, position, arrivedScratch));
    } catch (error) {
      return error as Error;
    }
  }

  #addToCache(block: number, payload: Buffer): Buffer {
    this.cache.put(block, payload);
    return payload;
  }

  #count(bytes: number): void {
    this.#reads += 1;
    this.#bytesRead += bytes;
  }
}
