// Fast path that reads, overwrites and compares encoded objects without decoding them. Nearly all
// objects have one sibling and a short context, and nearly all writes replace that sibling. In
// these cases the functions here produce the same bytes as object-format.ts and siblings.ts in a
// sixth of the time, because they avoid about a dozen allocations per request. In any unusual case
// they decline, and the caller decodes the objects.
//
// Assumption, as everywhere in the store: copies with equal contexts have equal siblings.

import { assert } from '../../base/assert.ts';
import { type ByteSpan, NO_BYTES } from '../../base/bytes.ts';
import {
  type Actor,
  INCARNATION_MAX,
  incarnationOf,
  NODE_NUMBER_MAX,
  nodeNumberOf,
} from './dot.ts';
import type { HybridTime } from './hybrid-clock.ts';
import {
  BLIND_DELETE,
  COLLECTION,
  COUNTED_FORMAT,
  DERIVED,
  EXCLUSIVE,
  EXPIRES,
  FORMAT,
  flagsMaxOf,
  isCountedFormat,
  ORIGIN_FORMAT,
  SIBLING_BYTES_MIN,
  TABLE_FORMAT,
  TIME_HIGH_MAX,
  TOMBSTONE,
} from './object-format.ts';
import { hasEarlierIncarnations } from './pruning.ts';
import { CLOSED_NODE_OFFSET } from './vector-format.ts';
import { CUT_ACTOR, type VersionVector } from './version-vector.ts';

/**
 * Maximum number of context entries on the fast path. Longer contexts occur only after many node
 * crashes, and are slow to compare anyway.
 */
const ENTRIES_MAX = 16;
/**
 * Layout of an object: the format byte, then the context (a one-byte entry count followed by the
 * entries).
 */
const CONTEXT_FROM = 1;
const ENTRIES_FROM = 2;
/** Maximum size of a context entry: node number with its closed mark, incarnation and counter. */
const ENTRY_BYTES_MAX = 4 + 5 + 8;
/**
 * Maximum size of the fields after the context: sibling count, flags, entry index, distance from
 * the entry's counter, time, expiry and value length.
 */
const AFTER_CONTEXT_BYTES_MAX = 1 + 1 + 1 + 1 + 7 + 8 + 8;
/**
 * Maximum length that is copied with a loop. Up to this length a loop is faster than Buffer.copy(),
 * which has a fixed cost of 20 to 40 ns.
 */
const LOOP_BYTES_MAX = 24;
const MALFORMED = -1;

/**
 * A view of an encoded object that has exactly one sibling. One instance is reused for many
 * objects.
 */
export class PlainObject {
  /** The buffer that contains the encoded object, at `from` with `length` bytes. */
  bytes: Buffer = NO_BYTES;
  from = 0;
  length = 0;
  /** Offset in `bytes` at which the version ends and the value length follows. */
  versionEnd = 0;
  /** Offset of the value in `bytes`. */
  valueFrom = 0;
  /** Length of the value in bytes; 0 for a tombstone. */
  valueLength = 0;
  time: HybridTime = 0;
  expiresAt = 0;
  isTombstone = false;
  /** Whether the value is the head of a collection, which only readAnyType() accepts. */
  isCollection = false;
  /** Whether a counter table follows the value. */
  isCounted = false;
  /** Whether the table of an active-active key follows, which only readAnyFormat() accepts. */
  hasTable = false;
  /** Whether the sibling stores an origin (origin.ts). */
  hasOrigins = false;
  /**
   * The origin of a derived write. `originTime` is −1 for a blind write, which is its own origin.
   */
  originTime = -1;
  originNode = 0;

  /**
   * The context entries. `offsets` holds their positions in `bytes`, plus one extra element for the
   * end of the context.
   */
  entryCount = 0;
  readonly actors = new Float64Array(ENTRIES_MAX);
  readonly counters = new Float64Array(ENTRIES_MAX);
  readonly offsets = new Int32Array(ENTRIES_MAX + 1);
  /** Bit i is set if entry i is closed. */
  closedEntries = 0;
  hasEarlierIncarnations = false;
  /** The dot of the sibling. */
  dotActor = 0;
  dotCounter = 0;

  /** Offset of the next byte to read. */
  #at = 0;

  /** Holds the bytes of the context after readAbsent(). */
  #ownBytes: Buffer | undefined;

  /** Points `span` at the encoded context, which is in the format of writeVector(). */
  pointAtContext(span: ByteSpan): void {
    const from = this.from + CONTEXT_FROM;
    span.pointAt(this.bytes, from, (this.offsets[this.entryCount] as number) - from);
  }

  /**
   * Points this view at an encoded object. Returns false if the object needs the general code: it
   * does not have exactly one sibling, its context was cut or has more than 16 entries, or it is
   * a collection or malformed. The fields are then meaningless.
   */
  read(bytes: Buffer, from: number, length: number): boolean {
    return this.readAnyType(bytes, from, length) && !this.isCollection;
  }

  /** Like read(), but also accepts the head of a collection. */
  readAnyType(bytes: Buffer, from: number, length: number): boolean {
    return this.readAnyFormat(bytes, from, length) && !this.hasTable;
  }

  /** Like readAnyType(), but also accepts an object with a table, for isReplacedBy() alone. */
  readAnyFormat(bytes: Buffer, from: number, length: number): boolean {
    if (this.bytes !== bytes) this.bytes = bytes;
    this.from = from;
    this.length = length;
    if (length < ENTRIES_FROM) return false;
    const format = bytes[from] as number;
    if (format < FORMAT || format > TABLE_FORMAT) return false;
    this.isCounted = isCountedFormat(format);
    this.hasTable = format === TABLE_FORMAT;
    this.hasOrigins = format >= ORIGIN_FORMAT;
    const end = from + length;
    return this.#readContext(end) && this.#readFacts(end) && this.#readValueLength(end);
  }

  /**
   * Represents an absent key, which is an object without siblings whose context is the purge
   * watermark of its slot. The result is valid only as the older argument of writeSuccessor() and
   * isReplacedBy(). Returns false if the context needs the general code.
   */
  readAbsent(context: VersionVector): boolean {
    if (context.length > ENTRIES_MAX || context[0]?.actor === CUT_ACTOR) return false;
    this.#ownBytes ??= Buffer.alloc(ENTRIES_FROM + ENTRIES_MAX * ENTRY_BYTES_MAX);
    this.bytes = this.#ownBytes;
    this.entryCount = context.length;
    this.closedEntries = 0;
    this.hasEarlierIncarnations = hasEarlierIncarnations(context);
    let at = ENTRIES_FROM;
    for (let i = 0; i < context.length; i++) {
      const { actor, counter, isClosed } = context[i]!;
      this.offsets[i] = at;
      this.actors[i] = actor;
      this.counters[i] = counter;
      if (isClosed) this.closedEntries |= 1 << i;
      at = writeEntry(this.bytes, at, actor, counter, isClosed ? CLOSED_NODE_OFFSET : 0);
    }
    this.offsets[context.length] = at;
    this.from = 0;
    this.versionEnd = at;
    this.time = 0;
    this.dotActor = CUT_ACTOR;
    this.isCounted = false;
    this.hasTable = false;
    return true;
  }

  /**
   * Whether the counter table is in the state that a blind put leaves (counter-format.ts): the put
   * is the base and has seen every contribution. Another blind put then leaves the table's bytes
   * unchanged.
   */
  hasSettledCounter(): boolean {
    if (this.hasOrigins) return false;
    const end = this.from + this.length;
    this.#at = this.valueFrom + this.valueLength;
    const head = this.#varint(end);
    if (head < 2 || head % 2 !== 0) return false;
    if (this.#varint(end) !== 1 || this.#varint(end) !== 1) return false;
    for (let contributions = head / 2 - 1; contributions > 0; contributions--) {
      // Skip the contribution's node number, incarnation and first dot.
      for (let i = 0; i < 3; i++) if (this.#varint(end) < 0) return false;
      const span = this.#varint(end);
      const sum = this.#varint(end);
      if (span < 0 || sum < 0) return false;
      if (this.#varint(end) !== span + 1 || this.#varint(end) !== sum) return false;
    }
    return this.#at === end;
  }

  #readContext(end: number): boolean {
    const count = this.bytes[this.from + 1] as number;
    if (count === 0 || count > ENTRIES_MAX) return false;
    this.entryCount = count;
    this.closedEntries = 0;
    this.hasEarlierIncarnations = false;
    this.#at = this.from + ENTRIES_FROM;
    let nodeBefore = -1;
    let incarnationBefore = 0;
    for (let i = 0; i < count; i++) {
      this.offsets[i] = this.#at;
      const first = this.#varint(end);
      const incarnation = this.#varint(end);
      const counter = this.#varint(end);
      if (first < 0 || incarnation < 0 || counter < 0) return false;
      const isClosed = first >= CLOSED_NODE_OFFSET;
      const node = isClosed ? first - CLOSED_NODE_OFFSET : first;
      if (node > NODE_NUMBER_MAX || incarnation > INCARNATION_MAX) return false;
      // Actor 0 marks a cut context.
      if (node === 0 && incarnation === 0) return false;
      if (isClosed) this.closedEntries |= 1 << i;
      else if (counter === 0) return false;
      if (node <= nodeBefore) {
        if (node < nodeBefore || incarnation <= incarnationBefore || isClosed) return false;
        this.hasEarlierIncarnations = true;
      }
      this.actors[i] = node * 2 ** 32 + incarnation;
      this.counters[i] = counter;
      nodeBefore = node;
      incarnationBefore = incarnation;
    }
    this.offsets[count] = this.#at;
    return true;
  }

  #readFacts(end: number): boolean {
    const { bytes } = this;
    const at = this.#at;
    if (end - at < 1 + SIBLING_BYTES_MIN || bytes[at] !== 1) return false;
    // An only sibling is never hidden.
    let flags = (bytes[at + 1] as number) & ~EXCLUSIVE;
    this.isCollection = this.hasOrigins && (flags & (COLLECTION | TOMBSTONE)) === COLLECTION;
    if (this.isCollection) flags -= COLLECTION;
    const index = bytes[at + 2] as number;
    if (flags > flagsMaxOf(bytes[this.from] as number) || index >= this.entryCount) return false;
    this.#at = at + 3;
    const gap = this.#varint(end);
    const counter = this.counters[index] as number;
    if (gap < 0 || gap >= counter) return false;
    this.dotActor = this.actors[index] as number;
    this.dotCounter = counter - gap;
    return this.#readTime(end) && this.#readEnd(flags, end);
  }

  #readTime(end: number): boolean {
    const { bytes } = this;
    const at = this.#at;
    if (end - at < 7) return false;
    const high = ((bytes[at] as number) << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
    const low = (bytes[at + 3]! << 24) | (bytes[at + 4]! << 16) | (bytes[at + 5]! << 8);
    if (high > TIME_HIGH_MAX) return false;
    this.time = high * 2 ** 32 + ((low | bytes[at + 6]!) >>> 0);
    this.#at = at + 7;
    return true;
  }

  #readEnd(flags: number, end: number): boolean {
    this.isTombstone = (flags & TOMBSTONE) !== 0;
    this.expiresAt = 0;
    if ((flags & EXPIRES) !== 0) {
      this.expiresAt = this.#varint(end);
      if (this.expiresAt <= 0) return false;
    }
    this.originTime = -1;
    if (this.hasOrigins && !this.#readOrigins(flags, end)) return false;
    this.versionEnd = this.#at;
    return true;
  }

  /** Keeps the origin of the write, and skips the origin of a deleted value. */
  #readOrigins(flags: number, end: number): boolean {
    const count = ((flags & DERIVED) !== 0 ? 1 : 0) + ((flags & BLIND_DELETE) !== 0 ? 1 : 0);
    for (let i = 0; i < count; i++) {
      const distance = this.#varint(end);
      const node = this.#varint(end);
      if (distance < 0 || distance > this.time || node < 0 || node > NODE_NUMBER_MAX) return false;
      if (i > 0 || (flags & DERIVED) === 0) continue;
      this.originTime = this.time - distance;
      this.originNode = node;
    }
    return count > 0 || this.isCollection || this.hasTable;
  }

  #readValueLength(end: number): boolean {
    this.valueLength = this.isTombstone ? 0 : this.#varint(end);
    this.valueFrom = this.#at;
    return this.isCounted || this.hasTable
      ? this.valueLength >= 0 && this.valueLength < end - this.#at
      : this.valueLength === end - this.#at;
  }

  /**
   * Reads a varint. Returns MALFORMED if it does not end before `end` or is not in the canonical
   * form that ByteWriter writes, because the bytes are copied into other objects and equal objects
   * must have equal bytes.
   */
  #varint(end: number): number {
    const at = this.#at;
    if (at >= end) return MALFORMED;
    const first = this.bytes[at] as number;
    this.#at = at + 1;
    return first < 0x80 ? first : this.#longVarint(first & 0x7f, end);
  }

  #longVarint(first: number, end: number): number {
    const { bytes } = this;
    let at = this.#at;
    // Accumulate the lower 28 and upper 25 bits separately, so that both stay V8 small integers
    // instead of doubles.
    let low = first;
    let high = 0;
    for (let shift = 7; shift < 56 && at < end; shift += 7) {
      const byte = bytes[at++] as number;
      if (shift < 28) low |= (byte & 0x7f) << shift;
      else high |= (byte & 0x7f) << (shift - 28);
      if (byte >= 0x80) continue;
      if (byte === 0 || high >= 2 ** 25) return MALFORMED;
      this.#at = at;
      return high === 0 ? low : high * 2 ** 28 + low;
    }
    return MALFORMED;
  }
}

/** A put that replaces all known versions of the key. One instance is reused for many puts. */
export interface PlainPut {
  actor: Actor;
  counter: number;
  time: HybridTime;
  /** Expiry time in milliseconds since 1970; 0 if the value never expires. */
  expiresAt: number;
  isExclusive?: boolean;
  value: Buffer;
  valueFrom: number;
  valueLength: number;
}

/** Returns the maximum number of bytes that writeSuccessor() needs. */
export function successorBytesMax(before: PlainObject | undefined, put: PlainPut): number {
  let known = before === undefined ? 0 : before.versionEnd - before.from;
  if (before?.isCounted) known = before.length - before.valueLength;
  return ENTRIES_FROM + known + ENTRY_BYTES_MAX + AFTER_CONTEXT_BYTES_MAX + put.valueLength;
}

/**
 * Writes the encoded object that results from `put` to `target` at `at`, where successorBytesMax()
 * bytes must fit. `before` is the stored object, or undefined if the key is absent and has no
 * context. Returns the end offset, or 0 if the general code is needed: the context has several
 * entries for one node or another incarnation of this node, the context covers this write or a
 * later write of the actor, the object has an unsettled counter, or the context would become too
 * long for PlainObject.read().
 */
export function writeSuccessor(
  target: Buffer,
  at: number,
  before: PlainObject | undefined,
  put: PlainPut,
): number {
  assert(at + successorBytesMax(before, put) <= target.length, 'there is room for the successor');
  const { actor, counter } = put;
  target[at] = FORMAT;
  if (before === undefined) {
    target[at + 1] = 1;
    const contextEnd = writeEntry(target, at + ENTRIES_FROM, actor, counter, 0);
    return writeSibling(target, contextEnd, 0, before, put);
  }
  if (before.hasEarlierIncarnations) return 0;
  if (before.isCounted && !before.hasSettledCounter()) return 0;
  if (before.time >= Number.MAX_SAFE_INTEGER) return 0;

  const { entryCount, actors, offsets, bytes } = before;
  let index = 0;
  while (index < entryCount && actors[index]! < actor) index++;
  const isKnown = index < entryCount && actors[index] === actor;
  if (isKnown) {
    if (before.counters[index]! >= counter) return 0;
  } else {
    if (entryCount === ENTRIES_MAX) return 0;
    const node = nodeNumberOf(actor);
    if (index > 0 && nodeNumberOf(actors[index - 1] as Actor) === node) return 0;
    if (index < entryCount && nodeNumberOf(actors[index] as Actor) === node) return 0;
  }
  target[at + 1] = isKnown ? entryCount : entryCount + 1;
  const mark = isKnown && (before.closedEntries & (1 << index)) !== 0 ? CLOSED_NODE_OFFSET : 0;
  let end = copyBytes(target, at + ENTRIES_FROM, bytes, offsets[0]!, offsets[index]!);
  end = writeEntry(target, end, actor, counter, mark);
  const rest = isKnown ? index + 1 : index;
  end = copyBytes(target, end, bytes, offsets[rest]!, offsets[entryCount]!);
  end = writeSibling(target, end, index, before, put);
  if (!before.isCounted) return end;
  target[at] = COUNTED_FORMAT;
  const tableFrom = before.valueFrom + before.valueLength;
  return copyBytes(target, end, bytes, tableFrom, before.from + before.length);
}

/**
 * Whether merging the object `theirs` into the copy `ours` gives exactly the bytes of `theirs`,
 * which includes that both are equal. False if the general code must decide.
 */
export function isReplacedBy(ours: PlainObject, theirs: PlainObject): boolean {
  const { dotActor, dotCounter } = theirs;
  // The highest counter in our context for the actor that wrote their sibling.
  let known = 0;
  let j = 0;
  for (let i = 0; i < ours.entryCount; i++) {
    const actor = ours.actors[i]!;
    const counter = ours.counters[i]!;
    while (j < theirs.entryCount && theirs.actors[j]! < actor) j++;
    if (j === theirs.entryCount || theirs.actors[j] !== actor) return false;
    if (theirs.counters[j]! < counter) return false;
    const isClosed = (ours.closedEntries & (1 << i)) !== 0;
    if (isClosed && (theirs.closedEntries & (1 << j)) === 0) return false;
    if (actor === dotActor) known = counter;
  }
  // Both contexts cover our sibling, so it survives only if their copy has it too. Their sibling
  // survives if our context does not cover it or our copy has it.
  if (dotCounter > known) return true;
  return ours.dotActor === dotActor && ours.dotCounter === dotCounter;
}

/** Writes a context entry. Like all functions below, returns the end offset. */
function writeEntry(
  target: Buffer,
  at: number,
  actor: Actor,
  counter: number,
  mark: number,
): number {
  const end = writeVarint(target, at, nodeNumberOf(actor) + mark);
  return writeVarint(target, writeVarint(target, end, incarnationOf(actor)), counter);
}

/**
 * Writes everything after the context, for a sibling whose dot counter equals the counter of its
 * context entry.
 */
function writeSibling(
  target: Buffer,
  at: number,
  index: number,
  before: PlainObject | undefined,
  put: PlainPut,
): number {
  const isLater = before === undefined || before.time < put.time;
  const time = isLater ? put.time : before.time + 1;
  target[at] = 1;
  target[at + 1] = (put.expiresAt === 0 ? 0 : EXPIRES) | (put.isExclusive ? EXCLUSIVE : 0);
  target[at + 2] = index;
  target[at + 3] = 0;
  const high = Math.floor(time / 2 ** 32);
  const low = time | 0;
  target[at + 4] = high >>> 16;
  target[at + 5] = high >>> 8;
  target[at + 6] = high;
  target[at + 7] = low >>> 24;
  target[at + 8] = low >>> 16;
  target[at + 9] = low >>> 8;
  target[at + 10] = low;
  const { expiresAt, value, valueFrom, valueLength } = put;
  const timesEnd = expiresAt === 0 ? at + 11 : writeVarint(target, at + 11, expiresAt);
  const end = writeVarint(target, timesEnd, valueLength);
  return copyBytes(target, end, value, valueFrom, valueFrom + valueLength);
}

function writeVarint(target: Buffer, at: number, value: number): number {
  let end = at;
  let rest = value;
  for (; rest >= 2 ** 31; rest = Math.floor(rest / 0x80)) target[end++] = rest | 0x80;
  let small = rest | 0;
  for (; small >= 0x80; small >>>= 7) target[end++] = small | 0x80;
  target[end++] = small;
  return end;
}

function copyBytes(target: Buffer, at: number, source: Buffer, from: number, to: number): number {
  const end = at + to - from;
  if (to - from > LOOP_BYTES_MAX) source.copy(target, at, from, to);
  else for (let i = from; i < to; i++) target[at + i - from] = source[i]!;
  return end;
}
