// A summary of all writes that the engine can load without reading them: the live key count and
// digest of each slot, and the newest timestamp. Startup time therefore does not depend on the
// amount of data.
//
// Each change updates the summary. Sealing a memtable encodes the summary, and the manifest that
// lists the memtable's table contains that encoding. Recovery loads it and applies the rest of the
// log, so the summary is exact even after a crash.
//
// More facts about slots can be kept the same way if a change can update them in constant time.

import { ByteReader, ByteWriter, badBytes, storeU32, storeVarint } from '../../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { ChangeView } from './change-view.ts';
import { CHANGES_SLOTS, type DigestTable, type SlotRange } from './engine.ts';
import type { EngineKey } from './engine-key.ts';
import type { TableTotals } from './table-transfer.ts';

/** An immutable, encoded copy of a summary. */
export interface SealedSummary {
  readonly bytes: Buffer;
  readonly liveKeys: number;
  /** The keyspaces that were ever written to, even if all their keys have been removed. */
  readonly keyspaces: readonly number[];
}

export class Summary {
  readonly counts: SlotCounts;
  readonly digests: SlotDigests;
  #newestTime: number;

  constructor(counts = new SlotCounts(), digests = new SlotDigests(), newestTime = 0) {
    this.counts = counts;
    this.digests = digests;
    this.#newestTime = newestTime;
  }

  /** The greatest timestamp of any write; 0 if there is none. */
  get newestTime(): number {
    return this.#newestTime;
  }

  apply({ key, growth, digestHigh, digestLow }: ChangeView): void {
    this.counts.grow(key, growth);
    this.digests.fold(key, digestHigh, digestLow);
  }

  /** Adds the keys of a table from another node. */
  add({ keyspace, slots, time }: TableTotals): this {
    for (const { slot, count, high, low } of slots) {
      this.counts.grow({ keyspace, slot }, count);
      this.digests.fold({ keyspace, slot }, high, low);
    }
    this.noteTime(time);
    return this;
  }

  drop(range: SlotRange): void {
    this.counts.clear(range);
    this.digests.clear(range);
  }

  noteTime(time: number): void {
    if (time > this.#newestTime) this.#newestTime = time;
  }

  sealed(): SealedSummary {
    const writer = new ByteWriter(256);
    writer.varint(this.#newestTime);
    this.counts.writeTo(writer);
    this.digests.writeTo(writer);
    const { counts } = this;
    return { bytes: writer.copy(), liveKeys: counts.total(), keyspaces: counts.keyspaces() };
  }

  /** Returns a mutable summary that continues from a sealed summary. */
  static from({ bytes }: SealedSummary): Summary {
    return Summary.readFrom(new ByteReader(bytes));
  }

  /** Decodes a summary. Throws BAD_BYTES if the input is malformed. */
  static readFrom(reader: ByteReader): Summary {
    const newestTime = reader.varint();
    const counts = SlotCounts.readFrom(reader);
    return new Summary(counts, SlotDigests.readFrom(reader), newestTime);
  }
}

const COUNT_MAX = 2 ** 31 - 1;

/**
 * Number of live keys in each slot: the sum of the `growth` of all changes. The counts reflect what
 * was written, not what is still readable, so a corrupt table does not change them. Each count is
 * encoded as a varint.
 *
 * The counts of one keyspace take 64 KiB of memory, and at most 48 KiB encoded as long as every
 * slot has fewer than 16,384 keys.
 */
export class SlotCounts {
  readonly #table: SlotTable;
  #total: number;

  constructor(table = new SlotTable(1), total = 0) {
    this.#table = table;
    this.#total = total;
  }

  of(keyspace: KeyspaceNumber, slot: Slot): number {
    return this.#table.words(keyspace)?.[slot] ?? 0;
  }

  sumOf({ keyspace, fromSlot, toSlot }: SlotRange): number {
    const counts = this.#table.words(keyspace);
    if (counts === undefined) return 0;
    let sum = 0;
    for (let slot: number = fromSlot; slot <= toSlot; slot++) sum += counts[slot] as number;
    return sum;
  }

  keyspaces(): number[] {
    return this.#table.keyspaces();
  }

  total(): number {
    return this.#total;
  }

  grow({ keyspace, slot }: Omit<EngineKey, 'key'>, growth: number): void {
    const counts = this.#table.wordsToChange(keyspace);
    if (growth === 0 || (growth < 0 && counts[slot] === 0)) return;
    counts[slot] = (counts[slot] as number) + growth;
    this.#total += growth;
  }

  clear(range: SlotRange): void {
    this.#total -= this.sumOf(range);
    this.#table.clear(range);
  }

  writeTo(writer: ByteWriter): void {
    this.#table.writeTo(writer, writeCount);
  }

  /** Decodes the counts. Throws BAD_BYTES if the input is malformed. */
  static readFrom(reader: ByteReader): SlotCounts {
    let total = 0;
    const table = SlotTable.readFrom(reader, 1, (_, counts, at) => {
      readCount(reader, counts, at);
      total += counts[at] as number;
    });
    return new SlotCounts(table, total);
  }
}

function writeCount(bytes: Buffer, to: number, counts: Int32Array, at: number): number {
  return storeVarint(bytes, to, counts[at] as number);
}

function readCount(reader: ByteReader, counts: Int32Array, at: number): void {
  const count = reader.varint();
  if (count === 0 || count > COUNT_MAX) throw badBytes(`invalid key count ${count} in slot ${at}`);
  counts[at] = count;
}

/**
 * A 64-bit digest of each slot: the XOR of the digests of its keys. A change XORs in the difference
 * that it makes, so the order of changes does not matter. The writer defines the digest of a key;
 * two replicas of a slot are equal if their digests are. Like the counts, digests cover what was
 * written, not what can still be read. Each is encoded as a u64.
 *
 * The digests of one keyspace take 128 KiB of memory, and at most 144 KiB encoded.
 *
 * Source: "Tictac" trees of Riak (github.com/martinsumner/leveled, docs/TICTAC.md): a tree of XORed
 * hashes of key and version, updated without reading the other keys.
 */
export class SlotDigests {
  readonly #table: SlotTable;
  /**
   * The change counters of each keyspace (see DigestTable). They are not persisted, so they reset
   * when the process restarts.
   */
  readonly #changes: (Float64Array | undefined)[] = [];

  constructor(table = new SlotTable(2)) {
    this.#table = table;
  }

  of(keyspace: KeyspaceNumber): DigestTable | undefined {
    const words = this.#table.words(keyspace);
    return words && { words, changes: this.#changesOf(keyspace) };
  }

  fold({ keyspace, slot }: Omit<EngineKey, 'key'>, high: number, low: number): void {
    if (high === 0 && low === 0) return;
    const words = this.#table.wordsToChange(keyspace);
    words[2 * slot] = (words[2 * slot] as number) ^ high;
    words[2 * slot + 1] = (words[2 * slot + 1] as number) ^ low;
    const changes = this.#changesOf(keyspace);
    const index = Math.floor(slot / CHANGES_SLOTS);
    changes[index] = (changes[index] as number) + 1;
  }

  clear(range: SlotRange): void {
    this.#table.clear(range);
    const changes = this.#changesOf(range.keyspace);
    const last = Math.floor(range.toSlot / CHANGES_SLOTS);
    for (let index = Math.floor(range.fromSlot / CHANGES_SLOTS); index <= last; index++) {
      changes[index] = (changes[index] as number) + 1;
    }
  }

  writeTo(writer: ByteWriter): void {
    this.#table.writeTo(writer, writeDigest);
  }

  /** Decodes the digests. Throws BAD_BYTES if the input is malformed. */
  static readFrom(reader: ByteReader): SlotDigests {
    return new SlotDigests(SlotTable.readFrom(reader, 2, readDigest));
  }

  #changesOf(keyspace: KeyspaceNumber): Float64Array {
    return (this.#changes[keyspace] ??= new Float64Array(SLOT_COUNT / CHANGES_SLOTS).fill(1));
  }
}

function writeDigest(bytes: Buffer, to: number, words: Int32Array, at: number): number {
  return storeU32(bytes, storeU32(bytes, to, words[at] as number), words[at + 1] as number);
}

function readDigest(reader: ByteReader, words: Int32Array, at: number): void {
  words[at] = reader.u32();
  words[at + 1] = reader.u32();
  if (words[at] === 0 && words[at + 1] === 0) throw badBytes('the digest of a slot is empty');
}

/** Stores the words of one slot at `to`, and returns the end. */
export type WriteWords = (bytes: Buffer, to: number, words: Int32Array, at: number) => number;
/** The most that a slot takes: the number of skipped slots, and a digest. */
const SLOT_BYTES_MAX = 2 + 8;
/** Reads the words of one slot. Throws BAD_BYTES if they are malformed or all 0. */
export type SlotWordsDecoder = (reader: ByteReader, words: Int32Array, at: number) => void;

/**
 * A fixed number of 32-bit words for each slot of every keyspace that was ever written to. The
 * encoding skips slots whose words are all 0:
 *
 *   bytes     number of keyspaces varint · keyspace*
 *   keyspace  number u8 · number of slots varint · (slots skipped varint · words)*
 *
 * The caller defines how the words of a slot are encoded.
 */
export class SlotTable {
  readonly #wordsPerSlot: number;
  /** The words of each keyspace. The words of slot s begin at s × `#wordsPerSlot`. */
  readonly #words: (Int32Array | undefined)[] = [];

  constructor(wordsPerSlot: number) {
    this.#wordsPerSlot = wordsPerSlot;
  }

  /** Returns the words of the keyspace, or undefined if it was never written to. */
  words(keyspace: number): Int32Array | undefined {
    return this.#words[keyspace];
  }

  wordsToChange(keyspace: number): Int32Array {
    return (this.#words[keyspace] ??= new Int32Array(this.#wordsPerSlot * SLOT_COUNT));
  }

  clear({ keyspace, fromSlot, toSlot }: SlotRange): void {
    const width = this.#wordsPerSlot;
    this.#words[keyspace]?.fill(0, width * fromSlot, width * (toSlot + 1));
  }

  /** Returns the keyspaces that were ever written to, in ascending order. */
  keyspaces(): number[] {
    return [...this.#words.keys()].filter((keyspace) => this.#words[keyspace] !== undefined);
  }

  writeTo(writer: ByteWriter, writeWords: WriteWords): void {
    const keyspaces = this.keyspaces();
    writer.varint(keyspaces.length);
    for (const keyspace of keyspaces) {
      writer.u8(keyspace);
      this.#writeSlots(writer, this.#words[keyspace] as Int32Array, writeWords);
    }
  }

  /** Decodes a slot table. Throws BAD_BYTES if the input is malformed. */
  static readFrom(
    reader: ByteReader,
    wordsPerSlot: number,
    readWords: SlotWordsDecoder,
  ): SlotTable {
    const table = new SlotTable(wordsPerSlot);
    for (let left = reader.varint(); left > 0; left--) {
      table.#readSlots(reader, table.wordsToChange(reader.u8()), readWords);
    }
    return table;
  }

  #writeSlots(writer: ByteWriter, words: Int32Array, writeWords: WriteWords): void {
    const count = findUsedSlots(words, this.#wordsPerSlot);
    writer.varint(count);
    const bytes = writer.reserve(count * SLOT_BYTES_MAX);
    let to = writer.length;
    for (let index = 0, next = 0; index < count; index++) {
      const slot = usedSlots[index] as number;
      to = storeVarint(bytes, to, slot - next);
      to = writeWords(bytes, to, words, slot * this.#wordsPerSlot);
      next = slot + 1;
    }
    writer.advanceTo(to);
  }

  #readSlots(reader: ByteReader, words: Int32Array, readWords: SlotWordsDecoder): void {
    let next = 0;
    for (let left = reader.varint(); left > 0; left--) {
      const slot = next + reader.varint();
      if (slot >= SLOT_COUNT) throw badBytes(`a summary has the invalid slot ${slot}`);
      readWords(reader, words, slot * this.#wordsPerSlot);
      next = slot + 1;
    }
  }
}

/**
 * A block of zeros for skipping empty regions. Most slot tables are nearly empty, and
 * Buffer.compare() skips zeros much faster than a loop.
 */
const EMPTY_STRETCH = Buffer.alloc(2048);

const usedSlots = new Uint16Array(SLOT_COUNT);

/** Lists the slots that have a non-zero word in `usedSlots`, ascending. Returns their number. */
function findUsedSlots(words: Int32Array, wordsPerSlot: number): number {
  const bytes = Buffer.from(words.buffer);
  const stretchSlots = EMPTY_STRETCH.length / 4 / wordsPerSlot;
  let count = 0;
  for (let first = 0; first < SLOT_COUNT; first += stretchSlots) {
    const from = 4 * wordsPerSlot * first;
    if (EMPTY_STRETCH.compare(bytes, from, from + EMPTY_STRETCH.length) === 0) continue;
    for (let slot = first; slot < first + stretchSlots; slot++) {
      let union = 0;
      for (let word = 0; word < wordsPerSlot; word++) union |= words[slot * wordsPerSlot + word]!;
      if (union !== 0) usedSlots[count++] = slot;
    }
  }
  return count;
}
