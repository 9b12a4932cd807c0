// The on-disk format of the commit log, which consists of segment files: log-0000000001.kvlog,
// log-0000000002.kvlog, and so on.
//
//   segment   header batch* zeros
//   header    magic u32 · format u32 · segment number u32 · crc32 u32 of the 12 bytes before
//   batch     magic u32 · crc32 u32 · payload length u32 · payload
//   payload   first sequence varint · number of writes u32 · newest time u64 · write*
//   write     number of entries varint · entry*                  one sequence for each write
//   entry     head u8 · fields that depend on the kind
//     put       keyspace u8 · slot u16 · key length varint · key · value length varint · value
//     removal   keyspace u8 · slot u16 · key length varint · key
//     drop      keyspace u8 · first slot u16 · last slot u16       the only entry of its write
//     reference keyspace u8 · slot u16 · distance u8 · offset, key length, value length: varints
//             An entry whose head says so has a digest u64 after the slot.
//   head      bits 0-1: the kind; 0 put, 1 removal, 2 drop, 3 reference
//             bits 2-3: change of the slot's number of live keys; 0 none, 1 plus one, 2 minus one
//             (0 for a drop, which leaves no keys)
//             bit 4: the entry has a digest; bit 5: the value of a put is shared
//             bit 6: a suffix follows the put; bit 7 is 0
//   suffix    keyspace u8 · slot u16 · key length varint · key · length varint
//   time      the greatest hybrid time of the writes in the batch; 0 if none has one
//
// A reference is a put whose key and value lie at an offset in an earlier shared value of the
// segment (shared-window.ts). A suffix continues the value of its put with the last bytes of a
// key's latest value in the segment. Releases up to 0.3.0 know none of these three.
//
// The checksum of a batch covers its length and payload. It is seeded with the position of the
// batch (crc32 of segment number u32 · offset u32), so that a batch in the wrong file or at the
// wrong offset fails the check. Every future format must keep the 16 header bytes and their
// meaning, so that a corrupt format number is not mistaken for a newer format.
//
// A preallocated segment (log-segment.ts) has zeros where batches will be written. No batch begins
// with a zero.
//
// Invariant: a batch is the unit of syncing, and is written only when the previous batch is
// durable. A crash can therefore tear only the last batch, and an invalid batch followed by a valid
// one means that acknowledged data is corrupt.

import { assert } from '../../../base/assert.ts';
import {
  ByteReader,
  ByteSpan,
  type ByteWriter,
  badBytes,
  storeU32,
  storeVarint,
  VARINT_BYTES_MAX,
} from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { ChangeView } from '../change-view.ts';
import { readSlotRange, writeSlotRange } from '../drop-map.ts';
import type { SlotRange } from '../engine.ts';
import { type Change, CommonSuffix, type Growth, SUFFIX_BYTES_MIN } from '../engine-key.ts';
import { checkFormat, corruption } from '../storage-errors.ts';
import { REMOVAL, VALUE } from '../table-entry.ts';
import { ReplayWindow, WriteWindow } from './shared-window.ts';

export const LOG_FORMAT = 3;
export const SEGMENT_HEADER_BYTES = 16;
export const BATCH_HEADER_BYTES = 12;

/** The magic number of a log segment: the ASCII bytes "KVLG". */
const SEGMENT_MAGIC = 0x4b564c47;
/**
 * The magic number of a batch: 0xf5 followed by "KVB". UTF-8 text never contains the first byte, so
 * values rarely look like batches.
 */
export const BATCH_MAGIC = 0xf54b5642;

/** Fields in the head of an entry. The kinds of a put and a removal are VALUE and REMOVAL. */
const DROP = 2;
const REFERENCE = 3;
const KIND_MASK = 3;
const GROWTH_SHIFT = 2;
const GROWTH_MASK = 3;
const SHRINKS = 2;
const HAS_DIGEST = 16;
const IS_SHARED = 32;
const HAS_SUFFIX = 64;
/** Maps bits 2-3 of an entry's head to the change in the slot's key count. */
const GROWTHS: readonly Growth[] = [0, 1, -1];

/** Maximum size of an entry, excluding its key and value. */
const ENTRY_BYTES_MAX = 13 + 3 * VARINT_BYTES_MAX;

const seedBuffer = Buffer.alloc(8);
const addedChange = new ChangeView();

export function segmentName(number: number): string {
  return `log-${String(number).padStart(10, '0')}.kvlog`;
}

/** Returns the segment number in a file name, or undefined if the file is not a segment. */
export function segmentNumberOf(name: string): number | undefined {
  const match = /^log-(\d{10})\.kvlog$/.exec(name);
  return match === null ? undefined : Number(match[1]);
}

export function encodeSegmentHeader(number: number): Buffer {
  const header = Buffer.alloc(SEGMENT_HEADER_BYTES);
  header.writeUInt32BE(SEGMENT_MAGIC, 0);
  header.writeUInt32BE(LOG_FORMAT, 4);
  header.writeUInt32BE(number, 8);
  header.writeUInt32BE(crc32(header.subarray(0, 12)), 12);
  return header;
}

/**
 * Throws CORRUPTION, NEWER_FORMAT or OLDER_FORMAT unless `header` is a valid header for segment
 * `number`.
 */
export function checkSegmentHeader(header: Buffer, number: number): void {
  const file = segmentName(number);
  if (!isSegmentHeaderWhole(header))
    throw corruption(file, 'its header (bytes 0 to 15) is damaged');
  const format = header.readUInt32BE(4);
  checkFormat(file, format, LOG_FORMAT);
  const found = header.readUInt32BE(8);
  if (found !== number) throw corruption(file, `its header at offset 8 says segment ${found}`);
}

export function isSegmentHeaderWhole(header: Buffer): boolean {
  return (
    header.length === SEGMENT_HEADER_BYTES &&
    header.readUInt32BE(0) === SEGMENT_MAGIC &&
    header.readUInt32BE(12) === crc32(header.subarray(0, 12))
  );
}

/**
 * Returns the checksum of a whole batch (including its magic) at `offset` of segment
 * `segmentNumber`.
 */
export function batchChecksum(batch: Buffer, segmentNumber: number, offset: number): number {
  seedBuffer.writeUInt32BE(segmentNumber, 0);
  seedBuffer.writeUInt32BE(offset, 4);
  return crc32(batch.subarray(8), crc32(seedBuffer));
}

/**
 * A commit log batch that is being filled or is waiting for its sync. It holds the encoded writes
 * of many callers in one buffer, and a single promise that all of them await.
 */
export class LogBatch {
  readonly firstSequence: number;
  /**
   * Settles when the batch is durable or has failed. A rejection that nobody awaits does not count
   * as unhandled.
   */
  readonly durable: Promise<void>;
  readonly resolve: () => void;
  readonly bytes: ByteWriter;
  /** Whether this batch begins a new segment. */
  readonly startsSegment: boolean;
  hasReferences = false;
  readonly #reject: (reason: Error) => void;
  readonly #window: WriteWindow;
  readonly #countOffset: number;
  #writes = 0;
  #newestTime = 0;

  /** The batch owns the buffer `bytes` until it is durable. */
  constructor(
    firstSequence: number,
    bytes: ByteWriter,
    startsSegment: boolean,
    window = new WriteWindow(),
  ) {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.durable = promise;
    this.resolve = resolve;
    this.#reject = reject;
    this.firstSequence = firstSequence;
    this.bytes = bytes;
    this.startsSegment = startsSegment;
    this.#window = window;
    bytes.clear();
    bytes.u32(BATCH_MAGIC);
    bytes.u32(0);
    bytes.u32(0);
    bytes.varint(firstSequence);
    this.#countOffset = bytes.length;
    bytes.u32(0);
    bytes.u32(0);
    bytes.u32(0);
  }

  get lastSequence(): number {
    return this.firstSequence + this.#writes - 1;
  }

  reject(reason: Error): void {
    this.durable.catch(() => undefined);
    this.#reject(reason);
  }

  add(changes: readonly Change[], time: number): void {
    this.bytes.varint(changes.length);
    for (let index = 0; index < changes.length; index++) {
      this.#addEntry(addedChange.of(changes[index] as Change));
    }
    this.#noteWrite(time);
  }

  /** Adds a write with one change. */
  addOne(change: ChangeView, time: number): void {
    this.bytes.varint(1);
    this.#addEntry(change);
    this.#noteWrite(time);
  }

  addDrop(range: SlotRange): void {
    this.bytes.varint(1);
    this.bytes.u8(DROP);
    writeSlotRange(this.bytes, range);
    this.#writes += 1;
  }

  /**
   * Encodes an entry with a single capacity check, because every client put goes through this
   * method.
   */
  #addEntry(change: ChangeView): void {
    const { key, kind, digestHigh, digestLow, excerpt, shared, suffix } = change;
    const value = suffix?.found ? viewPrefix(change.value, suffix.offset) : change.value;
    const { keyspace, slot } = key;
    const distance = excerpt && this.#window.distanceTo(excerpt.source);
    const isReference = excerpt !== undefined && distance !== undefined;
    const out = this.bytes.reserve(ENTRY_BYTES_MAX + (isReference ? 0 : key.length + value.length));
    const head = (isReference ? REFERENCE : kind) | flagsOf(change);
    let at = this.bytes.length;
    out[at++] = head;
    out[at++] = keyspace;
    out[at++] = slot >>> 8;
    out[at++] = slot;
    if ((head & HAS_DIGEST) !== 0) {
      at = storeU32(out, at, digestHigh);
      at = storeU32(out, at, digestLow);
    }
    if (isReference) {
      out[at++] = distance;
      at = storeVarint(out, at, excerpt.offset);
      at = storeVarint(out, at, key.length);
      at = storeVarint(out, at, value.length);
      this.hasReferences = true;
    } else {
      at = key.copyTo(out, storeVarint(out, at, key.length));
      if (kind === VALUE) at = value.copyTo(out, storeVarint(out, at, value.length));
    }
    if (shared !== undefined) {
      assert((excerpt ?? suffix) === undefined, 'an excerpt is not shared');
      this.#window.add(shared);
    }
    this.bytes.advanceTo(at);
    if (suffix?.found) this.#addSuffix(suffix, suffix.found.length);
  }

  #addSuffix({ key: source }: CommonSuffix, length: number): void {
    this.bytes.u8(source.keyspace);
    this.bytes.u16(source.slot);
    this.bytes.bytes(source.key);
    this.bytes.varint(length);
    this.hasReferences = true;
  }

  #noteWrite(time: number): void {
    this.#writes += 1;
    if (time > this.#newestTime) this.#newestTime = time;
  }

  /** Finishes the batch for this position in the log and returns its bytes. No add() may follow. */
  sealedFor(segmentNumber: number, offset: number): Buffer {
    this.bytes.patchU32(8, this.bytes.length - BATCH_HEADER_BYTES);
    this.bytes.patchU32(this.#countOffset, this.#writes);
    this.bytes.patchU32(this.#countOffset + 4, Math.floor(this.#newestTime / 2 ** 32));
    this.bytes.patchU32(this.#countOffset + 8, this.#newestTime >>> 0);
    const batch = this.bytes.view();
    this.bytes.patchU32(4, batchChecksum(batch, segmentNumber, offset));
    return batch;
  }
}

function viewPrefix({ bytes, from }: ByteSpan, length: number): ByteSpan {
  const prefix = new ByteSpan();
  prefix.pointAt(bytes, from, length);
  return prefix;
}

function flagsOf({ growth, digestHigh, digestLow, shared, suffix }: ChangeView): number {
  const growing = (growth < 0 ? SHRINKS : growth) << GROWTH_SHIFT;
  const sharing = (shared === undefined ? 0 : IS_SHARED) | (suffix?.found ? HAS_SUFFIX : 0);
  return growing | sharing | (digestHigh === 0 && digestLow === 0 ? 0 : HAS_DIGEST);
}

/** Receives the changes of the log during a replay, in order. */
export interface ChangeTarget {
  /** Applies a replayed change. `change` is reused for the next change after the call returns. */
  apply(change: ChangeView, sequence: number): void;
  drop(range: SlotRange, sequence: number): void;
  noteTime(time: number): void;
}

/**
 * Replays the changes of one batch into `target`, except those with a sequence up to `after`.
 * Returns the first and last sequence of the whole batch. All batches of a segment need the same
 * `window`. Throws BAD_BYTES.
 */
export function replayBatch(
  payload: Buffer,
  after: number,
  target: ChangeTarget,
  window = new ReplayWindow(),
): { first: number; last: number } {
  const change = new ChangeView();
  const reader = new ByteReader(payload);
  const first = reader.varint();
  const writes = reader.u32();
  target.noteTime(reader.u32() * 2 ** 32 + reader.u32());
  for (let sequence = first; sequence < first + writes; sequence++) {
    for (let entries = reader.varint(); entries > 0; entries--) {
      const head = reader.u8();
      if (head === DROP) {
        const range = readSlotRange(reader);
        if (sequence > after) target.drop(range, sequence);
      } else {
        readCommonFields(reader, head, change);
        if ((head & KIND_MASK) === REFERENCE) readReference(reader, window, change);
        else readKeyAndValue(reader, payload, change);
        change.suffix = (head & HAS_SUFFIX) === 0 ? undefined : readSuffix(reader, window, change);
        keepIfLarge(window, change);
        change.shared = (head & IS_SHARED) === 0 ? undefined : window.add(change.value.view());
        if (sequence > after) target.apply(change, sequence);
      }
    }
  }
  reader.end();
  return { first, last: first + writes - 1 };
}

/** Reads the fields that puts, removals and references have in common. */
function readCommonFields(reader: ByteReader, head: number, change: ChangeView): void {
  const { key } = change;
  const kind = head & KIND_MASK;
  const growth = GROWTHS[(head >>> GROWTH_SHIFT) & GROWTH_MASK];
  const headLimit = kind === VALUE ? HAS_SUFFIX | IS_SHARED : IS_SHARED;
  if (kind === DROP || growth === undefined || head >= headLimit) {
    throw badBytes(`invalid entry head byte ${head}`);
  }
  change.kind = kind === REMOVAL ? REMOVAL : VALUE;
  change.growth = growth;
  key.keyspace = reader.u8() as KeyspaceNumber;
  key.slot = reader.u16() as Slot;
  if (key.slot >= SLOT_COUNT) throw badBytes(`slot ${key.slot} is out of range`);
  const hasDigest = (head & HAS_DIGEST) !== 0;
  change.digestHigh = hasDigest ? reader.u32() | 0 : 0;
  change.digestLow = hasDigest ? reader.u32() | 0 : 0;
}

function readKeyAndValue(reader: ByteReader, payload: Buffer, change: ChangeView): void {
  const keyLength = reader.varint();
  change.key.pointAt(payload, reader.skip(keyLength), keyLength);
  const valueLength = change.kind === REMOVAL ? 0 : reader.varint();
  change.value.pointAt(payload, reader.skip(valueLength), valueLength);
  change.excerpt = undefined;
}

function readSuffix(reader: ByteReader, window: ReplayWindow, { value }: ChangeView): CommonSuffix {
  const keyspace = reader.u8() as KeyspaceNumber;
  const source = { keyspace, slot: reader.u16() as Slot, key: reader.bytes() };
  const suffix = new CommonSuffix(source, value.length);
  suffix.found = window.suffixOf(source, reader.varint());
  return suffix;
}

function keepIfLarge(window: ReplayWindow, { key, suffix, value }: ChangeView): void {
  if (suffix === undefined && value.length < SUFFIX_BYTES_MIN) return;
  const at = { keyspace: key.keyspace, slot: key.slot, key: key.view() };
  window.addLarge(at, suffix?.found ?? value.view());
}

function readReference(reader: ByteReader, window: ReplayWindow, change: ChangeView): void {
  const { key, value } = change;
  const { bytes, shared } = window.valueAt(reader.u8());
  const offset = reader.varint();
  key.pointAt(bytes, offset, reader.varint());
  value.pointAt(bytes, offset + key.length, reader.varint());
  if (value.from + value.length > bytes.length) throw badBytes('a reference exceeds its source');
  change.excerpt = { source: shared, offset };
}
