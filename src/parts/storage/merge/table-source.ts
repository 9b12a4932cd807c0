// Reads tables for a merge: sequentially, without the block cache, and into memory that is reused.
// Every piece is checked before it is used. A run of tables that do not overlap is one source,
// which has one table open at a time.

import { NO_BYTES } from '../../../base/bytes.ts';
import { hasCode, messageOf } from '../../../base/errors.ts';
import type { Disk } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { JOB_BUFFER_BYTES, returnJobBuffer, takeJobBuffer } from '../files/job-buffers.ts';
import { type ImmutableFile, JOB_OPEN_FILES_MAX, OpenFiles } from '../files/open-files.ts';
import { openPiece } from '../files/piece.ts';
import type { KeyBounds } from '../scan-merge.ts';
import { BlockCursor } from '../sstable/block.ts';
import { BlockIndex, checkIndex, type Extent } from '../sstable/block-index.ts';
import { readOutline, type TableOutline } from '../sstable/table-outline.ts';
import { corruptionAt, decodingAt } from '../storage-errors.ts';
import { type TableInfo, tableName } from '../table-entry.ts';
import type { MergeSource } from './entry-merge.ts';

/** The input tables of a job. */
export class TableSources {
  readonly #files: OpenFiles;
  readonly #sources: RunSource[] = [];

  constructor(disk: Disk) {
    this.#files = new OpenFiles(disk, JOB_OPEN_FILES_MAX);
  }

  /**
   * Returns sources of the tables' entries within the bounds. The tables of each level from 1 on
   * form one source. Level-0 tables overlap, so each is a source of its own. A source fails with
   * CORRUPTION or IO_ERROR.
   */
  open(tables: readonly TableInfo[], bounds?: KeyBounds): MergeSource[] {
    const runs = [...Map.groupBy(tables, ({ level }) => level)].flatMap(([level, each]) => {
      each.sort((one, other) => one.firstKey.compare(other.firstKey));
      return level === 0 ? each.map((table) => [table]) : [each];
    });
    const sources = runs.map((run) => new RunSource(this.#files, run, bounds));
    this.#sources.push(...sources);
    return sources;
  }

  /** No source may be used afterwards. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const source of this.#sources.splice(0)) await source.close();
  }
}

/** The pieces of an index that may have keys within the bounds, from `at` to `last`. */
class PieceRange {
  readonly index: BlockIndex;
  readonly last: number;
  at: number;

  constructor(payload: Buffer, bounds: KeyBounds | undefined) {
    this.index = new BlockIndex().pointAt(payload);
    this.at = bounds === undefined ? 0 : this.index.find(bounds.from);
    this.last = bounds === undefined ? this.index.count - 1 : this.index.find(bounds.to);
  }

  endOf(piece: number): number {
    return this.index.offset(piece) + this.index.length(piece);
  }
}

interface OpenTable {
  readonly number: number;
  readonly file: ImmutableFile;
  readonly outline: TableOutline;
}

class RunSource implements MergeSource {
  readonly #cursor = new BlockCursor();
  readonly entry = this.#cursor.entry;
  readonly #files: OpenFiles;
  readonly #unread: TableInfo[];
  readonly #bounds: KeyBounds | undefined;
  #file: ImmutableFile | undefined;
  #table: OpenTable | undefined;
  #indexes: PieceRange | undefined;
  #blocks: PieceRange | undefined;
  #buffer: Buffer | undefined;
  /** The bytes of the blocks before `#stretchEnd` in `#blocks`, and their offset in the file. */
  #stretch = NO_BYTES;
  #stretchOffset = 0;
  #stretchEnd = 0;
  #decompressed = NO_BYTES;
  #blockOffset = 0;
  /** Whether keys must be compared with the lower bound, and with the upper bound. */
  #mayBeBelow: boolean;
  #mayBeAbove = false;

  constructor(files: OpenFiles, tables: TableInfo[], bounds: KeyBounds | undefined) {
    this.#files = files;
    this.#unread = tables;
    this.#bounds = bounds;
    this.#mayBeBelow = bounds !== undefined;
  }

  next(): MaybePromise<boolean> {
    return this.#nextInMemory() ?? this.#readNext();
  }

  async close(): Promise<void> {
    await this.#file?.close();
    if (this.#buffer !== undefined) returnJobBuffer(this.#buffer);
    this.#buffer = undefined;
  }

  /** Returns undefined if the next entry must be read. */
  #nextInMemory(): boolean | undefined {
    const bounds = this.#bounds as KeyBounds;
    try {
      do {
        while (!this.#cursor.next()) if (!this.#openBlock()) return undefined;
        this.#mayBeBelow &&= this.entry.key.compare(bounds.from) < 0;
      } while (this.#mayBeBelow);
    } catch (error) {
      if (!hasCode(error, 'BAD_BYTES')) throw error;
      const { name } = this.#file as ImmutableFile;
      throw corruptionAt(name, this.#blockOffset, messageOf(error), error);
    }
    return !this.#mayBeAbove || this.entry.key.compare(bounds.to) < 0;
  }

  /** Points the cursor at the next block. Returns false if that is not in memory. */
  #openBlock(): boolean {
    const blocks = this.#blocks;
    if (blocks === undefined || blocks.at >= this.#stretchEnd) return false;
    const { file, number } = this.#table as OpenTable;
    const offset = blocks.index.offset(blocks.at);
    const from = offset - this.#stretchOffset;
    const piece = this.#stretch.subarray(from, from + blocks.index.length(blocks.at));
    this.#blockOffset = offset;
    this.#cursor.pointAt(openPiece(piece, file.name, { number, offset }, this.#allocate));
    this.#mayBeAbove = this.#bounds !== undefined && blocks.at === blocks.last;
    blocks.at += 1;
    return true;
  }

  readonly #allocate = (length: number): Buffer => {
    if (this.#decompressed.length < length) this.#decompressed = Buffer.allocUnsafeSlow(2 * length);
    return this.#decompressed.subarray(0, length);
  };

  async #readNext(): Promise<boolean> {
    for (;;) {
      const blocks = this.#blocks;
      const indexes = this.#indexes;
      if (blocks !== undefined && blocks.at <= blocks.last) {
        await this.#readStretch(blocks);
        const hasEntry = this.#nextInMemory();
        if (hasEntry !== undefined) return hasEntry;
      } else if (indexes !== undefined && indexes.at <= indexes.last) {
        this.#blocks = await this.#readIndex(indexes.index.extent(indexes.at++));
      } else if (!(await this.#openTable())) return false;
    }
  }

  /** Returns false after the last table. */
  async #openTable(): Promise<boolean> {
    await this.#file?.close();
    const info = this.#unread.shift();
    if (info === undefined) return false;
    const file = this.#files.file(tableName(info.number));
    this.#file = file;
    const outline = await readOutline(file, info);
    this.#table = { number: info.number, file, outline };
    this.#indexes = await this.#readIndex(outline.directory);
    return true;
  }

  async #readIndex({ offset, length }: Extent): Promise<PieceRange> {
    const { file, number, outline } = this.#table as OpenTable;
    const converted = outline.converted?.[offset - outline.fileBytes];
    if (converted !== undefined) return new PieceRange(converted, this.#bounds);
    const payload = openPiece(await file.read(offset, length), file.name, { number, offset });
    decodingAt(file.name, offset, () => checkIndex(payload, outline.filtersOffset));
    return new PieceRange(payload, this.#bounds);
  }

  /** Reads as many blocks as fit into the buffer, but at least one. */
  async #readStretch(blocks: PieceRange): Promise<void> {
    const offset = blocks.index.offset(blocks.at);
    let last = blocks.at;
    while (last < blocks.last && blocks.endOf(last + 1) - offset <= JOB_BUFFER_BYTES) last += 1;
    const length = blocks.endOf(last) - offset;
    const room = (this.#buffer ??= takeJobBuffer());
    const { file } = this.#table as OpenTable;
    this.#stretch = await file.use((each) => each.read(offset, length, room));
    this.#stretchOffset = offset;
    this.#stretchEnd = last + 1;
  }
}
