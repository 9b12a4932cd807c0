// An external merge sort of the keys of a source, by position and key. A position is a number that
// stands for a keyspace and a slot. A row for each key would cost ten times the CPU time.
//
// Records gather in memory, and are then stored as a sorted run of blocks:
//
//   u32 length │ u32 position │ u16 key length │ u32 header length │ u32 id of a large value, or 0
//   key │ header │ value, unless it is large
//
// A merge holds one block of each run. So a large value is stored apart from its record, and many
// runs are merged into a longer run. Each run is divided into ranges of positions, which can be
// read independently.

import { assert } from '../../../base/assert.ts';
import { ByteWriter } from '../../../base/bytes.ts';
import { BinaryHeap } from '../../../base/lists/binary-heap.ts';
import { type TemporaryDatabase, toBuffer } from './temporary-database.ts';

export interface SorterLimits {
  readonly runBytes: number;
  readonly blockBytes: number;
  /** This many runs of one level are merged into a run of the next level. */
  readonly mergedRuns: number;
}

/** The first merge comes after 2 GiB, and the second level is complete at 256 GiB. */
const LIMITS: SorterLimits = { runBytes: 16 * 1024 * 1024, blockBytes: 30 * 1024, mergedRuns: 128 };
export const POSITIONS_PER_RANGE = 2_048;

const POSITION_AT = 4;
const KEY_LENGTH_AT = 8;
const HEADER_LENGTH_AT = 10;
const VALUE_ID_AT = 14;
const KEY_AT = 18;
/** The number of a record in its run and its position share the 53 bits of a double. */
const RECORDS_PER_RUN_MAX = 2 ** 24;
const EMPTY = Buffer.alloc(0);

export interface KeyRecord {
  /** A number below 2^29. */
  readonly position: number;
  /** Less than 64 KiB. */
  readonly key: Buffer;
  readonly header: Buffer;
  readonly value: Buffer;
}

export interface SortedRecord extends KeyRecord {
  /** Whether the next record has the same position and key, and was added later. */
  readonly isReplaced: boolean;
}

interface Run {
  readonly level: number;
  /** Maps each range that has records to the ids of its first and last block. */
  readonly ranges: Map<number, { readonly first: number; readonly last: number }>;
}

/** Points at the next record of a run. */
interface Cursor {
  block: Buffer;
  at: number;
  nextId: number;
  readonly lastId: number;
}

export class RecordSorter {
  readonly #database: TemporaryDatabase;
  readonly #limits: SorterLimits;
  readonly #unsorted = new ByteWriter();
  #offsets: number[] = [];
  /** The oldest run comes first. */
  readonly #runs: Run[] = [];
  #lastId = 0;

  constructor(database: TemporaryDatabase, limits = LIMITS) {
    this.#database = database;
    this.#limits = limits;
    database.query('CREATE TABLE blocks (id INTEGER PRIMARY KEY, bytes BLOB)');
  }

  /** Copies the record. Throws IO_ERROR. */
  add({ position, key, header, value }: KeyRecord): void {
    const isLarge = value.length > this.#limits.blockBytes;
    const valueAt = KEY_AT + key.length + header.length;
    const length = valueAt + (isLarge ? 0 : value.length);
    const at = this.#unsorted.length;
    if (at > 0 && at + length > this.#limits.runBytes) {
      this.#storeRun();
      this.add({ position, key, header, value });
      return;
    }
    const bytes = this.#unsorted.reserve(length);
    bytes.writeUInt32LE(length, at);
    bytes.writeUInt32LE(position, at + POSITION_AT);
    bytes.writeUInt16LE(key.length, at + KEY_LENGTH_AT);
    bytes.writeUInt32LE(header.length, at + HEADER_LENGTH_AT);
    bytes.writeUInt32LE(isLarge ? this.#store(value) : 0, at + VALUE_ID_AT);
    bytes.set(key, at + KEY_AT);
    bytes.set(header, at + KEY_AT + key.length);
    if (!isLarge) bytes.set(value, at + valueAt);
    this.#unsorted.advanceTo(at + length);
    this.#offsets.push(at);
  }

  /** Returns the ranges that have records, in ascending order. Throws IO_ERROR. */
  listRanges(): number[] {
    this.#storeRun();
    return listRangesOf(this.#runs);
  }

  /** Yields the records of a range in order. Without `hasValues`, a value may be left empty. */
  read(range: number, { hasValues }: { readonly hasValues: boolean }): Iterable<SortedRecord> {
    this.#storeRun();
    const merge = new RunMerge(this.#runs, range, (id) => this.#load(id));
    return decodeRecords(merge, (id) => (hasValues ? this.#load(id) : EMPTY));
  }

  /** Yields all records in order, and frees their space while it proceeds. */
  *drain(): Generator<SortedRecord, void> {
    const ranges = this.listRanges();
    const runs = this.#runs.splice(0);
    const take = (id: number) => this.#take(id);
    for (const range of ranges) yield* decodeRecords(new RunMerge(runs, range, take), take);
  }

  #storeRun(): void {
    if (this.#offsets.length === 0) return;
    const bytes = this.#unsorted.view();
    this.#runs.push(this.#writeRun(0, listRecords(bytes, sortOffsets(bytes, this.#offsets))));
    this.#unsorted.clear();
    this.#offsets = [];
    const { mergedRuns } = this.#limits;
    for (let level = 0; this.#runs.at(-mergedRuns)?.level === level; level++) {
      const runs = this.#runs.splice(-mergedRuns);
      const records = Iterator.from(listRangesOf(runs)).flatMap((range) => {
        return new RunMerge(runs, range, (id) => this.#take(id)).records();
      });
      this.#runs.push(this.#writeRun(level + 1, records));
    }
  }

  #writeRun(level: number, records: Iterable<Buffer>): Run {
    const ranges: Run['ranges'] = new Map();
    const { blockBytes } = this.#limits;
    const block = new ByteWriter(blockBytes);
    let blockRange = 0;
    const storeBlock = () => {
      if (block.length === 0) return;
      const id = this.#store(block.view());
      ranges.set(blockRange, { first: ranges.get(blockRange)?.first ?? id, last: id });
      block.clear();
    };
    for (const record of records) {
      const range = Math.floor(loadU32(record, POSITION_AT) / POSITIONS_PER_RANGE);
      if (range !== blockRange || block.length + record.length > blockBytes) storeBlock();
      blockRange = range;
      block.raw(record);
    }
    storeBlock();
    return { level, ranges };
  }

  #store(bytes: Buffer): number {
    this.#database.query('INSERT INTO blocks VALUES (?, ?)', ++this.#lastId, bytes);
    return this.#lastId;
  }

  #load(id: number): Buffer {
    const row = this.#database.query('SELECT bytes FROM blocks WHERE id = ?', id);
    assert(row !== undefined, 'the records are neither merged nor drained while they are read');
    return toBuffer(row.bytes);
  }

  #take(id: number): Buffer {
    const bytes = this.#load(id);
    this.#database.query('DELETE FROM blocks WHERE id = ?', id);
    return bytes;
  }
}

/** Merges one range of several runs with a binary heap. Equal keys keep the order of their runs. */
class RunMerge {
  readonly #heap = new BinaryHeap(compareCursors);
  readonly #load: (id: number) => Buffer;

  constructor(runs: readonly Run[], range: number, load: (id: number) => Buffer) {
    this.#load = load;
    for (const { ranges } of runs) {
      const ids = ranges.get(range);
      if (ids === undefined) continue;
      this.#heap.add({ block: load(ids.first), at: 0, nextId: ids.first + 1, lastId: ids.last });
    }
  }

  /** Returns the next record, or undefined after the last. */
  next(): Buffer | undefined {
    const heap = this.#heap;
    const cursor = heap.first;
    if (cursor === undefined) return undefined;
    const record = recordAt(cursor.block, cursor.at);
    cursor.at += record.length;
    if (cursor.at < cursor.block.length) heap.replaceFirst(cursor);
    else if (cursor.nextId <= cursor.lastId) {
      cursor.block = this.#load(cursor.nextId++);
      cursor.at = 0;
      heap.replaceFirst(cursor);
    } else heap.takeFirst();
    return record;
  }

  *records(): Generator<Buffer, void> {
    for (let record = this.next(); record !== undefined; record = this.next()) yield record;
  }
}

/** The blocks of a later run have higher ids. */
function compareCursors(a: Cursor, b: Cursor): number {
  return compareRecords(a.block, a.at, b.block, b.at) || a.lastId - b.lastId;
}

/** Compares in place, because views and Buffer.compare() cost more than the loop over a key. */
function compareRecords(a: Buffer, aAt: number, b: Buffer, bAt: number): number {
  const distance = loadU32(a, aAt + POSITION_AT) - loadU32(b, bAt + POSITION_AT);
  if (distance !== 0) return distance;
  const aLength = loadU16(a, aAt + KEY_LENGTH_AT);
  const bLength = loadU16(b, bAt + KEY_LENGTH_AT);
  const end = KEY_AT + Math.min(aLength, bLength);
  for (let at = KEY_AT; at < end; at++) {
    const difference = a[aAt + at]! - b[bAt + at]!;
    if (difference !== 0) return difference;
  }
  return aLength - bLength;
}

/** Sorts by position without a callback, and then only the few records of each position by key. */
function sortOffsets(bytes: Buffer, offsets: readonly number[]): Uint32Array {
  assert(offsets.length <= RECORDS_PER_RUN_MAX, 'a run has a limited number of records');
  const ranks = new Float64Array(offsets.length);
  for (let index = 0; index < ranks.length; index++) {
    ranks[index] = loadU32(bytes, offsets[index]! + POSITION_AT) * RECORDS_PER_RUN_MAX + index;
  }
  ranks.sort();
  const sorted = new Uint32Array(ranks.length);
  const compare = (a: number, b: number) => compareRecords(bytes, a, bytes, b) || a - b;
  for (let from = 0, to = 0; from < ranks.length; from = to) {
    const lowest = Math.floor(ranks[from]! / RECORDS_PER_RUN_MAX) * RECORDS_PER_RUN_MAX;
    const group: number[] = [];
    while (to < ranks.length && ranks[to]! < lowest + RECORDS_PER_RUN_MAX) {
      group.push(offsets[ranks[to++]! - lowest]!);
    }
    sorted.set(group.sort(compare), from);
  }
  return sorted;
}

function* listRecords(bytes: Buffer, offsets: Uint32Array): Generator<Buffer, void> {
  for (const at of offsets) yield recordAt(bytes, at);
}

function recordAt(bytes: Buffer, at: number): Buffer {
  return bytes.subarray(at, at + loadU32(bytes, at));
}

function* decodeRecords(
  merge: RunMerge,
  loadValue: (id: number) => Buffer,
): Generator<SortedRecord, void> {
  for (let record = merge.next(); record !== undefined;) {
    const next = merge.next();
    const headerAt = KEY_AT + loadU16(record, KEY_LENGTH_AT);
    const valueAt = headerAt + loadU32(record, HEADER_LENGTH_AT);
    const valueId = loadU32(record, VALUE_ID_AT);
    yield {
      position: loadU32(record, POSITION_AT),
      key: record.subarray(KEY_AT, headerAt),
      header: record.subarray(headerAt, valueAt),
      value: valueId === 0 ? record.subarray(valueAt) : loadValue(valueId),
      isReplaced: next !== undefined && compareRecords(record, 0, next, 0) === 0,
    };
    record = next;
  }
}

function listRangesOf(runs: readonly Run[]): number[] {
  return [...new Set(runs.flatMap(({ ranges }) => [...ranges.keys()]))].sort((a, b) => a - b);
}

/** The methods of Buffer check their arguments, which would double the time of a comparison. */
function loadU16(bytes: Buffer, at: number): number {
  return bytes[at]! | (bytes[at + 1]! << 8);
}

function loadU32(bytes: Buffer, at: number): number {
  return (loadU16(bytes, at) | (loadU16(bytes, at + 2) << 16)) >>> 0;
}
