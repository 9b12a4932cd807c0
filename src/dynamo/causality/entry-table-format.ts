// The encoding of a table (entry-table.ts). An object keeps it as bytes, which are decoded only for
// a write and for a merge of concurrent copies. All numbers are varints.
//
//   table    actors │ versions │ entries │ resets        each a count and that many items
//   actor    node number │ incarnation
//   item     index of the actor │ counter │ age
//   version  item │ content │ age of the floor │ index of its actor, unless there is no floor
//            │ age of the delete │ age of the expiry setting │ expiry in milliseconds
//   entry    flags │ bytes name │ item │ bytes value, with flag 4 │ run, with flag 8
//            flags: 0 to 3 the type, 4 value, 8 run, 16 head
//   reset    item │ index of the run's actor │ counter of its last dot that was seen │ run
//   run      from │ index │ bytes sum
//
// An age is 0 for the time 0, and otherwise 1 + the distance from the time of the sibling. The table
// has its own actors, because a closed context names no earlier incarnations (pruning.ts). An
// element without conflicts and increments takes its name and about ten bytes.

import { assert } from '../../base/assert.ts';
import { toByteString } from '../../base/byte-strings.ts';
import { ByteReader, ByteWriter, badBytes } from '../../base/bytes.ts';
import { isDecimal } from '../../base/decimal.ts';
import {
  type Actor,
  actorOf,
  compareDots,
  INCARNATION_MAX,
  incarnationOf,
  NODE_NUMBER_MAX,
  nodeNumberOf,
} from './dot.ts';
import {
  CONTENTS,
  compareEntries,
  compareResets,
  ENTRY_TYPES,
  type Entry,
  type EntryTable,
  type Item,
  NO_FLOOR,
  type Reset,
  type Run,
  type Version,
} from './entry-table.ts';
import type { HybridTime } from './hybrid-clock.ts';

const TYPE_MASK = 3;
const HAS_VALUE = 4;
const HAS_RUN = 8;
const IS_HEAD = 16;

// The items are written first, because their actors are known only afterwards.
const items = new ByteWriter(1024);
const front = new ByteWriter(64);

/** `time` is the time of the sibling, which no time in the table exceeds. */
export function encodeTable(table: EntryTable, time: HybridTime): Buffer {
  const writer = new TableWriter(time);
  items.clear();
  items.varint(table.versions.length);
  for (const version of table.versions) writer.writeVersion(version);
  items.varint(table.entries.length);
  for (const entry of table.entries) writer.writeEntry(entry);
  items.varint(table.resets.length);
  for (const reset of table.resets) writer.writeReset(reset);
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

class TableWriter {
  readonly actors: Actor[] = [];
  readonly #time: HybridTime;

  constructor(time: HybridTime) {
    this.#time = time;
  }

  writeVersion(version: Version): void {
    this.#writeItem(version);
    items.u8(CONTENTS.indexOf(version.content));
    this.#writeAge(version.floor.time);
    if (version.floor.time !== 0) this.#writeActor(version.floor.actor);
    this.#writeAge(version.deleteTime);
    this.#writeAge(version.expiryTime);
    items.varint(version.expiresAt);
  }

  writeEntry(entry: Entry): void {
    const { isHead, name, run, type, value } = entry;
    const parts = (value === undefined ? 0 : HAS_VALUE) | (run === undefined ? 0 : HAS_RUN);
    items.u8(ENTRY_TYPES.indexOf(type) | parts | (isHead ? IS_HEAD : 0));
    writeByteString(name);
    this.#writeItem(entry);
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

/** The values are views of `bytes`. Throws BAD_BYTES. */
export function decodeTable(bytes: Buffer, time: HybridTime): EntryTable {
  return new TableReader(bytes, time).readTable();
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
    this.#actors = this.#readList(() => this.#readActor());
  }

  readTable(): EntryTable {
    const versions = this.#readList(() => this.#readVersion(), compareDots);
    const entries = this.#readList(() => this.#readEntry(), compareEntries);
    const resets = this.#readList(() => this.#readReset(), compareResets);
    this.#reader.end();
    if (versions.length === 0) throw badBytes('a table has no version');
    return { versions, entries, resets };
  }

  #readList<Each>(read: () => Each, compare?: (a: Each, b: Each) => number): Each[] {
    const count = this.#reader.varint();
    if (count > this.#reader.left) throw badBytes(`${count} items cannot fit into a table`);
    const list = new Array<Each>(count);
    for (let i = 0; i < count; i++) {
      list[i] = read();
      if (i > 0 && compare !== undefined && compare(list[i - 1]!, list[i]!) >= 0) {
        throw badBytes('the items of a table are not in ascending order');
      }
    }
    return list;
  }

  #readActor(): Actor {
    const node = this.#reader.varint();
    const incarnation = this.#reader.varint();
    if (node > NODE_NUMBER_MAX || incarnation > INCARNATION_MAX) {
      throw badBytes(`a table has the invalid actor (${node}, ${incarnation})`);
    }
    return actorOf(node, incarnation);
  }

  #readVersion(): Version {
    const actor = this.#lookUpActor();
    const counter = this.#readCounter();
    const time = this.#readTime();
    const content = CONTENTS[this.#reader.u8()];
    if (content === undefined) throw badBytes('a version in a table has an unknown content');
    const floorTime = this.#readTime();
    const floor = floorTime === 0 ? NO_FLOOR : { time: floorTime, actor: this.#lookUpActor() };
    const deleteTime = this.#readTime();
    const expiryTime = this.#readTime();
    const expiresAt = this.#reader.varint();
    if (Math.max(floorTime, deleteTime, expiryTime) > time) {
      throw badBytes('a version in a table refers to a later write');
    }
    return { actor, counter, time, content, floor, deleteTime, expiryTime, expiresAt };
  }

  #readEntry(): Entry {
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
    const time = this.#readTime();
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
