// The encoding of a table (entry-table.ts). An object keeps it as bytes, which are decoded only for
// a write and for a merge of concurrent copies. All numbers are varints.
//
//   table    actors │ versions │ resets │ age of the base time │ entry …
//            the first three are each a count and that many items
//   actor    node number │ incarnation
//   dot      index of the actor │ counter
//   version  dot │ age │ content │ age of the floor │ index of its actor, unless there is no floor
//            │ age of the delete │ age of the expiry setting │ age of the first setting
//            │ expiry in milliseconds
//   content  0 to 5 the content, 8 may be a stub
//   reset    dot │ age │ the last dot of the run that was seen │ run
//   entry    flags │ bytes name │ dot │ time after the base time │ bytes value, with flag 4
//            │ run, with flag 8
//   flags    0 to 3 the type, 4 value, 8 run, 16 head
//   run      from │ index │ bytes sum
//
// An age is 0 for the time 0, and otherwise 1 + the distance from the time of the sibling. A table
// has its own actors, because a closed context names no earlier incarnations (pruning.ts). An
// element without conflicts and increments takes its name and about ten bytes.
//
// A write decodes only the entries of the names that it changes. It keeps the actors and the base
// time, so that it can copy the bytes of all other entries.

import { assert } from '../../base/assert.ts';
import { toByteString } from '../../base/byte-strings.ts';
import { ByteReader, ByteSpan, ByteWriter, badBytes, readMany } from '../../base/bytes.ts';
import { isDecimal } from './decimal.ts';
import { type Actor, compareDots, incarnationOf, nodeNumberOf } from './dot.ts';
import {
  CONTENTS,
  compareEntries,
  compareResets,
  ENTRY_TYPES,
  type Entry,
  type EntryTable,
  type EntryType,
  type Item,
  NO_FLOOR,
  type Reset,
  type Run,
  type Version,
} from './entry-table.ts';
import type { HybridTime } from './hybrid-clock.ts';
import { decodeActor } from './vector-format.ts';

const TYPE_MASK = 3;
const HAS_VALUE = 4;
const HAS_RUN = 8;
const IS_HEAD = 16;
const MAY_BE_STUB = 8;

// The items are written first, because their actors are known only afterwards.
const items = new ByteWriter(1024);
const front = new ByteWriter(64);
const range = new ByteSpan();
const currentName = new ByteSpan();
const lastName = new ByteSpan();

/** The entries that decodeTable() has left in their encoding. They all have one type. */
export interface SkippedEntries {
  readonly bytes: Buffer;
  readonly actors: readonly Actor[];
  readonly baseTime: HybridTime;
  readonly type: EntryType;
  readonly nameCount: number;
  readonly ranges: readonly SkippedRange[];
}

interface SkippedRange {
  readonly from: number;
  readonly to: number;
  /** The wanted name that follows the range, whether or not it has entries. */
  readonly nextName: string | undefined;
}

export interface PartialTable extends EntryTable {
  /** If this is defined, `entries` may have only the names that were wanted. */
  readonly skipped?: SkippedEntries | undefined;
}

/** `time` is the time of the sibling, which no time in the table exceeds. */
export function encodeTable(table: PartialTable, time: HybridTime): Buffer {
  const writer = new EntryTableWriter(table.skipped?.actors.slice() ?? [], time);
  items.clear();
  items.varint(table.versions.length);
  for (const version of table.versions) writer.writeVersion(version);
  items.varint(table.resets.length);
  for (const reset of table.resets) writer.writeReset(reset);
  writer.writeEntries(table);
  front.clear();
  front.varint(writer.actors.length);
  for (const actor of writer.actors) {
    front.varint(nodeNumberOf(actor));
    front.varint(incarnationOf(actor));
  }
  const bytes = Buffer.allocUnsafe(front.length + items.length);
  front.copyTo(bytes, 0, 0, front.length);
  items.copyTo(bytes, front.length, 0, items.length);
  return bytes;
}

class EntryTableWriter {
  readonly actors: Actor[];
  readonly #time: HybridTime;

  constructor(actors: Actor[], time: HybridTime) {
    this.actors = actors;
    this.#time = time;
  }

  writeVersion(version: Version): void {
    this.#writeItem(version);
    items.u8(CONTENTS.indexOf(version.content) | (version.mayBeStub ? MAY_BE_STUB : 0));
    this.#writeAge(version.floor.time);
    if (version.floor.time !== 0) this.#writeActor(version.floor.actor);
    this.#writeAge(version.deleteTime);
    this.#writeAge(version.expiryTime);
    this.#writeAge(version.firstExpiryTime);
    items.varint(version.expiresAt);
  }

  writeEntries({ entries, skipped }: PartialTable): void {
    const baseTime = entries.reduce((least, { time }) => Math.min(least, time), this.#time);
    this.#writeAge(skipped?.baseTime ?? baseTime);
    let next = 0;
    if (skipped !== undefined) {
      for (const { from, nextName, to } of skipped.ranges) {
        range.pointAt(skipped.bytes, from, to - from);
        items.span(range);
        while (next < entries.length && entries[next]!.name === nextName) {
          this.#writeEntry(entries[next++]!, skipped.baseTime);
        }
      }
      assert(next === entries.length, 'a write changes only the names that it has decoded');
    }
    while (next < entries.length) this.#writeEntry(entries[next++]!, baseTime);
  }

  #writeEntry(entry: Entry, baseTime: HybridTime): void {
    const { isHead, name, run, type, value } = entry;
    const parts = (value === undefined ? 0 : HAS_VALUE) | (run === undefined ? 0 : HAS_RUN);
    items.u8(ENTRY_TYPES.indexOf(type) | parts | (isHead ? IS_HEAD : 0));
    writeByteString(name);
    this.#writeActor(entry.actor);
    items.varint(entry.counter);
    assert(entry.time <= this.#time, 'no entry is later than its sibling');
    items.varint(entry.time - baseTime);
    if (value !== undefined) items.bytes(value);
    if (run !== undefined) writeRun(run);
  }

  writeReset(reset: Reset): void {
    this.#writeItem(reset);
    this.#writeActor(reset.seen.actor);
    items.varint(reset.seen.counter);
    writeRun(reset.run);
  }

  #writeItem({ actor, counter, time }: Item): void {
    this.#writeActor(actor);
    items.varint(counter);
    this.#writeAge(time);
  }

  #writeActor(actor: Actor): void {
    const index = this.actors.indexOf(actor);
    items.varint(index >= 0 ? index : this.actors.push(actor) - 1);
  }

  #writeAge(time: HybridTime): void {
    assert(time <= this.#time, 'no time in a table is later than its sibling');
    items.varint(time === 0 ? 0 : 1 + this.#time - time);
  }
}

function writeRun({ from, index, sum }: Run): void {
  items.varint(from);
  items.varint(index);
  writeByteString(sum);
}

function writeByteString(text: string): void {
  items.varint(text.length);
  const bytes = items.reserve(text.length);
  const from = items.length;
  for (let at = 0; at < text.length; at++) bytes[from + at] = text.charCodeAt(at);
  items.advanceTo(from + text.length);
}

/**
 * The values are views of `bytes`. With `names`, which must ascend, the entries of other names may
 * be skipped. Throws BAD_BYTES.
 */
export function decodeTable(
  bytes: Buffer,
  time: HybridTime,
  names?: readonly string[],
): PartialTable {
  return new TableReader(bytes, time).readTable(names);
}

class TableReader {
  readonly #bytes: Buffer;
  readonly #reader: ByteReader;
  readonly #time: HybridTime;
  readonly #actors: readonly Actor[];

  constructor(bytes: Buffer, time: HybridTime) {
    this.#bytes = bytes;
    this.#reader = new ByteReader(bytes);
    this.#time = time;
    this.#actors = readMany(this.#reader, (r) => decodeActor(r.varint(), r.varint()));
  }

  readTable(names: readonly string[] | undefined): PartialTable {
    const versions = this.#readList(() => this.#readVersion(), compareDots);
    const resets = this.#readList(() => this.#readReset(), compareResets);
    if (versions.length === 0) throw badBytes('a table has no version');
    const baseTime = this.#readTime();
    const from = this.#reader.at;
    const some = names && this.#readSomeEntries(names, { baseTime, hasResets: resets.length > 0 });
    if (some !== undefined)
      return { versions, entries: some.entries, resets, skipped: some.skipped };
    this.#reader.pointAt(this.#bytes, from);
    const entries: Entry[] = [];
    while (this.#reader.left > 0) appendEntry(entries, this.#readEntry(baseTime));
    return { versions, entries, resets, skipped: undefined };
  }

  /**
   * Returns undefined if a write needs all entries: to choose between types, or to see which resets
   * are still in use.
   */
  #readSomeEntries(
    names: readonly string[],
    { baseTime, hasResets }: { readonly baseTime: HybridTime; readonly hasResets: boolean },
  ): Pick<PartialTable, 'entries' | 'skipped'> | undefined {
    const bytes = this.#bytes;
    const reader = this.#reader;
    const typeIndex = (bytes[reader.at] ?? 0) & TYPE_MASK;
    const type = ENTRY_TYPES[typeIndex]!;
    if (type === 'string') return undefined;
    const entries: Entry[] = [];
    const ranges: SkippedRange[] = [];
    let from = reader.at;
    let nameCount = 0;
    lastName.pointAt(bytes, 0, 0);
    while (reader.left > 0) {
      const start = reader.at;
      const flags = reader.u8();
      if ((flags & TYPE_MASK) !== typeIndex) return undefined;
      const length = reader.varint();
      currentName.pointAt(bytes, reader.skip(length), length);
      // An entry that reaches a wanted name ends a range.
      while (ranges.length < names.length && compareName(currentName, names[ranges.length]!) >= 0) {
        ranges.push({ from, to: start, nextName: names[ranges.length] });
        from = start;
      }
      if (ranges.length > 0 && compareName(currentName, names[ranges.length - 1]!) === 0) {
        reader.pointAt(bytes, start);
        appendEntry(entries, this.#readEntry(baseTime));
        from = reader.at;
        continue;
      }
      if (hasResets && (flags & HAS_RUN) !== 0) return undefined;
      if (nameCount === 0 || !isSameName(currentName, lastName)) nameCount += 1;
      lastName.pointAt(bytes, currentName.from, length);
      this.#skipAfterName(flags);
    }
    for (const nextName of [...names.slice(ranges.length), undefined]) {
      ranges.push({ from, to: reader.at, nextName });
      from = reader.at;
    }
    return { entries, skipped: { bytes, actors: this.#actors, baseTime, type, nameCount, ranges } };
  }

  #skipAfterName(flags: number): void {
    const reader = this.#reader;
    const hasRun = (flags & HAS_RUN) !== 0;
    for (let numbers = hasRun ? 5 : 3; numbers > 0;) if (reader.u8() < 0x80) numbers -= 1;
    if (hasRun || (flags & HAS_VALUE) !== 0) reader.skip(reader.varint());
  }

  #readList<Each>(read: () => Each, compare: (a: Each, b: Each) => number): Each[] {
    const list = readMany(this.#reader, read);
    for (let i = 1; i < list.length; i++) {
      if (compare(list[i - 1]!, list[i]!) >= 0) {
        throw badBytes('the items of a table are not in ascending order');
      }
    }
    return list;
  }

  #readVersion(): Version {
    const actor = this.#lookUpActor();
    const counter = this.#readCounter();
    const time = this.#readTime();
    const flags = this.#reader.u8();
    const content = CONTENTS[flags & ~MAY_BE_STUB];
    const mayBeStub = (flags & MAY_BE_STUB) !== 0;
    if (content === undefined) throw badBytes('a version in a table has an unknown content');
    const floorTime = this.#readTime();
    const floor = floorTime === 0 ? NO_FLOOR : { time: floorTime, actor: this.#lookUpActor() };
    const deleteTime = this.#readTime();
    const expiryTime = this.#readTime();
    const firstExpiryTime = this.#readTime();
    const expiresAt = this.#reader.varint();
    if (Math.max(floorTime, deleteTime, expiryTime, firstExpiryTime) > time) {
      throw badBytes('a version in a table refers to a later write');
    }
    return {
      actor,
      counter,
      time,
      content,
      floor,
      deleteTime,
      expiryTime,
      firstExpiryTime,
      expiresAt,
      mayBeStub,
    };
  }

  #readEntry(baseTime: HybridTime): Entry {
    const flags = this.#reader.u8();
    const type = ENTRY_TYPES[flags & TYPE_MASK]!;
    const name = this.#readByteString();
    const isRunValid = (flags & HAS_RUN) === 0 || (flags & ~TYPE_MASK) === HAS_RUN;
    const isTypeValid = type === 'string' ? name === '' : flags < IS_HEAD;
    if (flags >= 2 * IS_HEAD || !isRunValid || !isTypeValid) {
      throw badBytes(`an entry in a table has the invalid flags ${flags}`);
    }
    const actor = this.#lookUpActor();
    const counter = this.#readCounter();
    const time = baseTime + this.#reader.varint();
    if (time > this.#time) throw badBytes('an entry in a table is later than its sibling');
    const value = (flags & HAS_VALUE) === 0 ? undefined : this.#reader.bytes();
    const run = (flags & HAS_RUN) === 0 ? undefined : this.#readRun();
    return { actor, counter, time, type, name, value, isHead: flags >= IS_HEAD, run };
  }

  #readReset(): Reset {
    const actor = this.#lookUpActor();
    const counter = this.#readCounter();
    const time = this.#readTime();
    const seen = { actor: this.#lookUpActor(), counter: this.#readCounter() };
    return { actor, counter, time, seen, run: this.#readRun() };
  }

  #readRun(): Run {
    const from = this.#readCounter();
    const index = this.#reader.varint();
    const sum = this.#readByteString();
    if (!isDecimal(sum)) throw badBytes('a sum in a table is no decimal number');
    return { from, index, sum };
  }

  #lookUpActor(): Actor {
    const actor = this.#actors[this.#reader.varint()];
    if (actor === undefined) throw badBytes('a table refers to an actor that it does not list');
    return actor;
  }

  #readCounter(): number {
    const counter = this.#reader.varint();
    if (counter === 0) throw badBytes('a dot in a table has a counter of 0');
    return counter;
  }

  #readTime(): HybridTime {
    const age = this.#reader.varint();
    if (age > this.#time) throw badBytes('a time in a table is before 1970');
    return age === 0 ? 0 : this.#time + 1 - age;
  }

  #readByteString(): string {
    const length = this.#reader.varint();
    const from = this.#reader.skip(length);
    return toByteString(this.#bytes, from, from + length);
  }
}

function appendEntry(entries: Entry[], entry: Entry): void {
  if (entries.length > 0 && compareEntries(entries.at(-1)!, entry) >= 0) {
    throw badBytes('the entries of a table are not in ascending order');
  }
  entries.push(entry);
}

function compareName({ bytes, from, length }: ByteSpan, name: string): number {
  for (let at = 0; at < length && at < name.length; at++) {
    const order = bytes[from + at]! - name.charCodeAt(at);
    if (order !== 0) return order;
  }
  return length - name.length;
}

/** Neighbors in a sorted list differ near their ends. */
function isSameName(a: ByteSpan, b: ByteSpan): boolean {
  if (a.length !== b.length) return false;
  for (let at = a.length - 1; at >= 0; at--) {
    if (a.bytes[a.from + at] !== b.bytes[b.from + at]) return false;
  }
  return true;
}
