// The semantics of a stream's entries. Consumer groups are in consumer-groups.ts, and the records
// of idempotent producers in producers.ts.
//
//   tree 0     id → (bytes field or value)*
//   tree 1     id of a block's first entry → id of its last entry, or nothing for the open block
//   metadata   id last │ id max deleted │ count added │ varint next number │ open block
//   open block varint entries, or 0 for none │ varint bytes │ u32 fields │ id first │ id last
//
// Redis stores entries in blocks (its "nodes"), and approximate trimming removes only whole blocks.
// Clients rely on the resulting lengths, so the same boundaries are recorded here.

import {
  ByteReader,
  ByteWriter,
  NO_BYTES,
  storeVarint,
  VARINT_BYTES_MAX,
  varintBytes,
} from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { integer64, parseShortInteger } from '../../../base/integer64.ts';
import type { Collection } from '../collection.ts';
import type { EncodingLimits } from '../encoding-limits.ts';
import type { Head } from '../head.ts';
import type { Steps } from '../steps.ts';
import { type Entry, storeBytes } from '../tree/node.ts';
import type { Tree } from '../tree/tree.ts';
import { EMPTY_ROOT } from '../tree/tree-editor.ts';
import {
  firstIdAt,
  ID_BYTES,
  idOfKey,
  keyOfId,
  loadId,
  MAX_ID,
  MIN_ID,
  msOf,
  type StreamId,
  storeId,
  streamId,
  subtractIds,
} from './stream-id.ts';

export interface StreamEntry {
  readonly id: StreamId;
  /** Fields and values, alternating. */
  readonly words: readonly Buffer[];
}

export interface StreamCounters {
  /** The highest id that was ever added. */
  readonly lastId: StreamId;
  /** The highest id that XDEL has removed. */
  readonly maxDeletedId: StreamId;
  readonly entriesAdded: bigint;
}

export interface IdRange {
  /** Both ends are included. */
  readonly first: StreamId;
  readonly last: StreamId;
  /** Maximum number of results. */
  readonly count: number;
}

export interface Trim {
  readonly keep: { readonly length: number } | { readonly fromId: StreamId };
  /** Whether only whole blocks are removed, with at most `limit` entries. */
  readonly isApproximate: boolean;
  readonly limit: number;
}

/** The block that takes new entries. Its counts include deleted entries. */
interface OpenBlock {
  readonly entries: number;
  /** The size of the listpack that Redis would have. */
  readonly bytes: number;
  /** A checksum of the first entry's fields, which later entries need not repeat in Redis. */
  readonly fields: number;
  readonly firstId: StreamId;
  readonly lastId: StreamId;
}

interface State extends StreamCounters {
  readonly nextNumber: number;
  readonly block: OpenBlock | undefined;
}

/** Four ids, five varints and a checksum. */
const STATE_BYTES_MAX = 4 * ID_BYTES + 5 * VARINT_BYTES_MAX + 4;

const EMPTY: State = {
  lastId: MIN_ID,
  maxDeletedId: MIN_ID,
  entriesAdded: 0n,
  nextNumber: 1,
  block: undefined,
};

/** Spares the next command on the same stream the decoding of four ids. */
let lastWritten = { metadata: NO_BYTES, state: EMPTY };

export class Stream {
  readonly collection: Collection;
  readonly #entries: Tree;
  readonly #blocks: Tree;
  readonly #limits: EncodingLimits;
  #decoded: State | undefined;

  constructor(collection: Collection, limits: EncodingLimits) {
    this.collection = collection;
    this.#entries = collection.tree(0);
    this.#blocks = collection.tree(1);
    this.#limits = limits;
  }

  get #state(): State {
    return (this.#decoded ??= stateOf(this.collection.metadata));
  }

  get length(): number {
    return this.#entries.count;
  }

  /** The size of all entries. */
  get bytes(): number {
    return this.#entries.bytes;
  }

  get blockCount(): number {
    return this.#blocks.count;
  }

  get counters(): StreamCounters {
    return this.#state;
  }

  /** The ids of the first and the last entry; MIN_ID if the stream is empty. */
  get firstId(): StreamId {
    return this.#idAt(0);
  }

  get topId(): StreamId {
    return this.#idAt(this.length - 1);
  }

  setCounters(counters: Partial<StreamCounters>): void {
    this.#update(counters);
  }

  /** Returns a number that this stream has not given to a group or consumer before. */
  takeNumber(): number {
    const { nextNumber } = this.#state;
    this.#update({ nextNumber: nextNumber + 1 });
    return nextNumber;
  }

  /** Returns the id for `XADD *`. It exceeds MAX_ID if there is none left. */
  nextId(nowMs: number): StreamId {
    const now = firstIdAt(nowMs);
    const next = this.#state.lastId + 1n;
    return now > next ? now : next;
  }

  /** Returns the id for `XADD ms-*`. It is not above the last id if there is none left. */
  nextIdIn(ms: bigint): StreamId {
    const { lastId } = this.#state;
    return msOf(lastId) === ms && msOf(lastId + 1n) === ms ? lastId + 1n : streamId(ms, 0n);
  }

  /** Appends an entry. Its id must be higher than that of every entry. */
  add({ id, words }: StreamEntry): void {
    const key = keyOfId(id);
    this.#entries.append([{ key, value: encodeWords(words) }]);
    const block = this.#blockWith({ id, words });
    if (block.entries === 1) {
      const closed = this.#state.block;
      if (closed !== undefined) this.#blocks.set(keyOfId(closed.firstId), keyOfId(closed.lastId));
      this.#blocks.append([{ key, value: NO_BYTES }]);
    }
    const { maxDeletedId, nextNumber } = this.#state;
    const entriesAdded = BigInt.asIntN(64, this.#state.entriesAdded + 1n);
    this.#setState({ lastId: id, maxDeletedId, entriesAdded, nextNumber, block });
  }

  get(id: StreamId): StreamEntry | undefined {
    const key = keyOfId(id);
    const value = this.#entries.get(key);
    return value && decodeEntry({ key, value });
  }

  has(id: StreamId): boolean {
    return this.#entries.get(keyOfId(id)) !== undefined;
  }

  /** Starts to load entries that will be read one by one. */
  prefetch(ids: readonly StreamId[]): void {
    if (ids.length > 1) for (const id of ids) this.#entries.prefetchKey(keyOfId(id));
  }

  range(range: IdRange, isReversed = false): StreamEntry[] {
    const selected = this.select(range, isReversed);
    return selected.slice(0, selected.count);
  }

  /** Returns the size of a range, and a function that reads a part of it. */
  select({ first, last, count }: IdRange, isReversed = false) {
    const start = this.#countBelow(first);
    const end = this.#countBelow(last + 1n);
    const slice = (from: number, to: number): StreamEntry[] => {
      const entries = isReversed
        ? this.#entries.slice(end - to, end - from).reverse()
        : this.#entries.slice(start + from, start + to);
      return entries.map(decodeEntry);
    };
    return { count: Math.max(0, Math.min(count, end - start)), slice };
  }

  delete(id: StreamId): boolean {
    if (this.#entries.delete(keyOfId(id)) === undefined) return false;
    const block = this.#blockOf(id);
    if (this.#startOf(block) === this.#startOf(block + 1)) this.#removeBlocks(block, block + 1);
    if (id > this.#state.maxDeletedId) this.#update({ maxDeletedId: id });
    return true;
  }

  /** Removes entries from the start in O(log n), and returns their number. */
  trim({ keep, isApproximate, limit }: Trim): number {
    const surplus = 'length' in keep ? this.length - keep.length : this.#countBelow(keep.fromId);
    if (surplus <= 0) return 0;
    const wanted = Math.min(surplus, limit);
    let blocks = wanted === this.length ? this.blockCount : this.#blockOf(this.#idAt(wanted));
    // As in Redis, a deleted entry that would have been kept still protects its block.
    if (isApproximate && blocks > 0 && 'fromId' in keep) {
      if (this.#lastIdOf(blocks - 1) >= keep.fromId) blocks -= 1;
    }
    if (isApproximate && blocks === 0) return 0;
    const removed = isApproximate ? this.#startOf(blocks) : wanted;
    this.#entries.removeRange(0, removed);
    this.#removeBlocks(0, blocks);
    return removed;
  }

  /**
   * Like trim(), but removes only entries up to `lastId` for which `release` returns true. As in
   * Redis, it ends with the first block that is not wholly surplus, whatever that block has kept,
   * and an approximate trim differs from an exact trim only in its limit.
   */
  *trimEach(
    { keep, limit }: Trim,
    { lastId, release }: { readonly lastId: StreamId; release(id: StreamId): boolean },
  ): Steps<number> {
    const { length } = this;
    for (let block = 0, isSurplus = true; isSurplus && block < this.blockCount; yield) {
      const start = this.#startOf(block);
      const end = this.#startOf(block + 1);
      const surplus = 'length' in keep ? this.length - keep.length : Number.POSITIVE_INFINITY;
      isSurplus = 'length' in keep ? end - start <= surplus : this.#lastIdOf(block) < keep.fromId;
      const isOverLimit = length - this.length + end - start > limit;
      if (isOverLimit || this.#idAt(start) > lastId) break;
      const released: Buffer[] = [];
      for (const { key } of this.#entries.slice(start, end)) {
        const id = idOfKey(key);
        if (released.length >= surplus || id > lastId) break;
        if (('length' in keep || id < keep.fromId) && release(id)) released.push(key);
      }
      if (released.length === end - start) {
        this.#entries.removeRange(start, end);
        this.#removeBlocks(block, block + 1);
      } else {
        for (const key of released) this.#entries.delete(key);
        block++;
      }
    }
    return length - this.length;
  }

  /** Whether XDEL may have removed an entry that is not below `id`. */
  hasGapFrom(id: StreamId): boolean {
    const { maxDeletedId } = this.#state;
    return this.length > 0 && maxDeletedId !== MIN_ID && id <= maxDeletedId;
  }

  /** Returns how many entries were ever added up to an id; undefined if that cannot be known. */
  addedUpTo(id: StreamId): bigint | undefined {
    const { entriesAdded, lastId, maxDeletedId } = this.#state;
    if (entriesAdded === 0n) return 0n;
    if (this.length === 0 && id <= lastId) return entriesAdded;
    if (id !== MIN_ID && id < maxDeletedId) return undefined;
    if (id === lastId) return entriesAdded;
    const { firstId } = this;
    if (id > lastId || id > firstId || maxDeletedId >= firstId) return undefined;
    return entriesAdded - BigInt(this.length) + (id === firstId ? 1n : 0n);
  }

  #idAt(index: number): StreamId {
    const cell = this.#entries.cellAt(index);
    return cell === undefined ? MIN_ID : loadId(cell.node, cell.keyFrom);
  }

  #countBelow(id: StreamId): number {
    if (id === MIN_ID) return 0;
    return id > this.#state.lastId ? this.length : this.#entries.rank(keyOfId(id));
  }

  /** Returns the index of the block that has or had an entry. */
  #blockOf(id: StreamId): number {
    return (id === MAX_ID ? this.blockCount : this.#blocks.rank(keyOfId(id + 1n))) - 1;
  }

  /** Returns the number of entries before a block. */
  #startOf(block: number): number {
    const found = this.#blocks.cellAt(block);
    return found === undefined ? this.length : this.#entries.rank(found.key());
  }

  #lastIdOf(block: number): StreamId {
    const { value } = this.#blocks.at(block) as Entry;
    return value.length > 0 ? idOfKey(value) : (this.#state.block as OpenBlock).lastId;
  }

  #removeBlocks(start: number, end: number): void {
    if (start < end && end === this.blockCount) this.#update({ block: undefined });
    this.#blocks.removeRange(start, end);
  }

  /** Returns the open block after an entry has been added, which may be a new block. */
  #blockWith({ id, words }: StreamEntry): OpenBlock {
    const { streamNodeBytes, streamNodeEntries } = this.#limits;
    const { block } = this.#state;
    let fields = 1;
    let bytes = block?.bytes ?? 0;
    for (let at = 0; at < words.length; at++) {
      bytes += words[at]!.length;
      if (at % 2 === 0) fields = (Math.imul(fields, 31) + crc32(words[at]!)) >>> 0;
    }
    const isFull =
      (streamNodeBytes > 0 && bytes >= streamNodeBytes) ||
      (streamNodeEntries > 0 && (block?.entries ?? 0) >= streamNodeEntries);
    const before = block && !isFull ? block : emptyBlock({ id, words }, fields);
    const { firstId } = before;
    // An entry has flags, its id relative to the block, its values, and the number of its items.
    const count = words.length / 2;
    const hasOwnFields = fields !== before.fields;
    const { ms, sequence } = subtractIds(id, firstId);
    const added =
      packedIntegerBytes(0) +
      packedIntegerBytes(ms) +
      packedIntegerBytes(sequence) +
      (hasOwnFields ? packedIntegerBytes(count) + packedBytesOf(words, 'fields') : 0) +
      packedBytesOf(words, 'values') +
      packedIntegerBytes(hasOwnFields ? 2 * count + 4 : count + 3);
    const entries = before.entries + 1;
    return { entries, bytes: before.bytes + added, fields: before.fields, firstId, lastId: id };
  }

  #update(changes: Partial<State>): void {
    this.#setState({ ...this.#state, ...changes });
  }

  #setState(state: State): void {
    this.#decoded = state;
    lastWritten = { metadata: encodeState(state), state };
    this.collection.metadata = lastWritten.metadata;
  }
}

/** A listpack with its two counts, the number of fields, the fields and a terminator. */
function emptyBlock({ id, words }: StreamEntry, fields: number): OpenBlock {
  const bytes = 13 + packedIntegerBytes(words.length / 2) + packedBytesOf(words, 'fields');
  return { entries: 0, bytes, fields, firstId: id, lastId: id };
}

/** Returns the size that the fields or the values of an entry have in a listpack. */
function packedBytesOf(words: readonly Buffer[], part: 'fields' | 'values'): number {
  let bytes = 0;
  for (let at = part === 'fields' ? 0 : 1; at < words.length; at += 2) {
    bytes += packedBytes(words[at]!);
  }
  return bytes;
}

/** Returns the size of an element in a listpack, with its header and its trailing length. */
function packedBytes(word: Buffer): number {
  const { length } = word;
  const mayBeInteger = length > 0 && word[length - 1]! <= 0x39;
  const number = mayBeInteger ? (parseShortInteger(word) ?? integer64(word)) : undefined;
  if (number !== undefined) return packedIntegerBytes(Number(number));
  const bytes = length + (length < 64 ? 1 : length < 4_096 ? 2 : 5);
  return bytes + (bytes < 128 ? 1 : bytes < 16_383 ? 2 : 3);
}

function packedIntegerBytes(number: number): number {
  if (number >= 0 && number < 128) return 2;
  const size = number < 0 ? -number - 1 : number;
  return size < 2 ** 12 ? 3 : size < 2 ** 15 ? 4 : size < 2 ** 23 ? 5 : size < 2 ** 31 ? 6 : 10;
}

function encodeWords(words: readonly Buffer[]): Buffer {
  let size = 0;
  for (const { length } of words) size += varintBytes(length) + length;
  const bytes = Buffer.allocUnsafe(size);
  let at = 0;
  for (const word of words) at = storeBytes(bytes, storeVarint(bytes, at, word.length), word);
  return bytes;
}

function decodeEntry({ key, value }: Entry): StreamEntry {
  const words: Buffer[] = [];
  for (const r = new ByteReader(value); r.left > 0;) words.push(r.bytes());
  return { id: idOfKey(key), words };
}

function encodeState({ lastId, maxDeletedId, entriesAdded, nextNumber, block }: State): Buffer {
  const w = new ByteWriter(STATE_BYTES_MAX);
  writeId(w, lastId);
  writeId(w, maxDeletedId);
  writeCount(w, entriesAdded);
  w.varint(nextNumber);
  w.varint(block?.entries ?? 0);
  if (block === undefined) return w.view();
  w.varint(block.bytes);
  w.u32(block.fields);
  writeId(w, block.firstId);
  writeId(w, block.lastId);
  return w.view();
}

/**
 * Returns a string that changes with the entries of a stream, but not with its consumer groups.
 * The counters tell the versions of one stream apart, and the checksum a stream that replaces it.
 */
export function versionOfEntries({ metadata, roots: [entries = EMPTY_ROOT] }: Head): string {
  const { entriesAdded, lastId } = stateOf(metadata);
  return `${entriesAdded}:${lastId}:${entries.count}:${crc32(entries.node)}`;
}

function stateOf(metadata: Buffer): State {
  if (metadata === lastWritten.metadata) return lastWritten.state;
  return metadata.length === 0 ? EMPTY : decodeState(metadata);
}

function decodeState(metadata: Buffer): State {
  const r = new ByteReader(metadata);
  const nextId = () => loadId(metadata, r.skip(ID_BYTES));
  const lastId = nextId();
  const maxDeletedId = nextId();
  const entriesAdded = readCount(r);
  const nextNumber = r.varint();
  const entries = r.varint();
  const block =
    entries === 0
      ? undefined
      : { entries, bytes: r.varint(), fields: r.u32(), firstId: nextId(), lastId: nextId() };
  return { lastId, maxDeletedId, entriesAdded, nextNumber, block };
}

function writeId(w: ByteWriter, id: StreamId): void {
  w.advanceTo(storeId(w.reserve(ID_BYTES), w.length, id));
}

export function readId(r: ByteReader): StreamId {
  return idOfKey(r.raw(ID_BYTES));
}

const countView = new DataView(new ArrayBuffer(8));

/** Clients may set counts to any 64-bit integer, so a count is two varints of 32 bits. */
export function writeCount(w: ByteWriter, count: bigint): void {
  countView.setBigInt64(0, count);
  w.varint(countView.getUint32(0));
  w.varint(countView.getUint32(4));
}

export function readCount(r: ByteReader): bigint {
  return BigInt.asIntN(64, (BigInt(r.varint()) << 32n) | BigInt(r.varint()));
}
