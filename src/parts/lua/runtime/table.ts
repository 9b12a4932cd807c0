// A Lua table: an array part for the keys 1 to n, and a hash part in insertion order.
//
// The parts are sized by the rule in "The Implementation of Lua 5.0" (Ierusalimschy, de Figueiredo,
// Celes), section 4: when the hash part is full, the array part gets the largest power of two of
// which more than half is used. Scripts can observe this, because it decides which border the
// length operator finds in a table with holes.

import { runtimeError } from './errors.ts';
import { allocate, OBJECT_BYTES, spend } from './meter.ts';
import type { LuaValue, Values } from './values.ts';

/** Up to this many entries, a linear search is faster than a Map, which interns its keys. */
const LINEAR_ENTRIES_MAX = 16;
const ARRAY_BITS_MAX = 26;
/** V8 hashes longer strings by their length alone, so all such keys may collide. */
const HASHED_LENGTH_MAX = 16_383;
/**
 * The empty entry list shared by all tables that have no hash part. It is replaced before the first
 * insertion.
 */
const NO_ENTRIES: LuaValue[] = [];

export class LuaTable {
  /** The array part: the values of the keys from 1 on. Invariant: the last item is not nil. */
  array: LuaValue[];
  /**
   * The hash part: alternating keys and values. A removed key stays with a nil value, so that
   * `next` can continue.
   */
  entries = NO_ENTRIES;
  metatable: LuaTable | undefined = undefined;
  isReadOnly = false;
  /** The last heap traversal that visited this table. */
  mark = 0;
  /**
   * The keys from 1 to this size belong to the array part. Invariant: array.length <= arraySize.
   */
  #arraySize: number;
  /** The number of nils in `array`. */
  #holes = 0;
  #hashSize: number;
  /** The number of entries whose value is not nil. */
  #hashCount = 0;
  /** Maps a key to its index in `entries`; undefined while there are few entries. */
  #indexes: Map<LuaValue, number> | undefined = undefined;

  constructor(arraySize = 0, hashSize = 0, array: LuaValue[] = []) {
    allocate(OBJECT_BYTES.table);
    this.array = array;
    this.#arraySize = arraySize;
    this.#hashSize = ceilPowerOfTwo(hashSize);
  }

  /**
   * Creates a table with these items, as `{...}` builds it. The table takes ownership of the array.
   */
  static fromArray(items: LuaValue[], arraySize = items.length): LuaTable {
    allocate(OBJECT_BYTES.arrayItem * items.length);
    const table = new LuaTable(arraySize, 0, items);
    while (items.length > 0 && items[items.length - 1] === undefined) items.pop();
    for (let at = 0; at < items.length; at++) if (items[at] === undefined) table.#holes++;
    return table;
  }

  /**
   * Creates the table that results from setting the keys 1 to n in order. No item may be nil, and
   * the table takes ownership of the array.
   */
  static fromSequence(items: LuaValue[]): LuaTable {
    return LuaTable.fromArray(items, ceilPowerOfTwo(items.length));
  }

  static fromFields(fields: Readonly<Record<string, LuaValue>>): LuaTable {
    const table = new LuaTable();
    for (const [name, value] of Object.entries(fields)) table.set(name, value);
    return table;
  }

  get typeName(): 'table' {
    return 'table';
  }

  get(key: LuaValue): LuaValue {
    if (typeof key === 'number' && (key | 0) === key && key > 0 && key <= this.array.length) {
      return this.array[key - 1];
    }
    const at = this.indexOfKey(key);
    return at < 0 ? undefined : this.entries[at + 1];
  }

  /** Returns the index of a key in `entries`, or -1. */
  indexOfKey(key: LuaValue): number {
    const { entries } = this;
    if (typeof key === 'string' && key.length > 256) {
      spend(key.length > HASHED_LENGTH_MAX ? (key.length >>> 4) * entries.length : key.length);
    }
    if (this.#indexes !== undefined) return this.#indexes.get(key) ?? -1;
    for (let at = 0; at < entries.length; at += 2) if (entries[at] === key) return at;
    return -1;
  }

  set(key: LuaValue, value: LuaValue): void {
    this.checkWritable();
    if (typeof key === 'number' && (key | 0) === key && key > 0 && key <= this.#arraySize) {
      this.#setItem(key - 1, value);
      return;
    }
    const at = this.indexOfKey(key);
    if (at < 0) {
      this.#insert(key, value);
      return;
    }
    if (this.entries[at + 1] === undefined) this.#hashCount++;
    if (value === undefined) this.#hashCount--;
    this.entries[at + 1] = value;
  }

  checkWritable(): void {
    if (this.isReadOnly) throw runtimeError('Attempt to modify a readonly table');
  }

  /** Stores the open-ended tail of a constructor, as in `{a, b, f()}`. */
  setItems(firstKey: number, values: Values): void {
    const lastKey = firstKey + values.length - 1;
    if (lastKey > this.#arraySize) this.#resizeArray(lastKey);
    spend(8 * values.length);
    for (let at = 0; at < values.length; at++) this.#setItem(firstKey - 1 + at, values[at]);
  }

  /**
   * Returns the table's length, which Lua defines as a border: a key n with a value (or 0) for
   * which n + 1 has none.
   */
  length(): number {
    const used = this.array.length;
    if (used < this.#arraySize) {
      return this.#holes === 0 ? used : this.#bisectBorder(0, this.#arraySize);
    }
    if (this.#hashCount === 0) return used;
    let present = used;
    let absent = used + 1;
    while (this.get(absent) !== undefined) {
      present = absent;
      absent *= 2;
      if (absent > 2 ** 31) return this.#firstBorder();
    }
    return this.#bisectBorder(present, absent);
  }

  /**
   * Traversal uses cursors: 0 is the start, a positive cursor n is the key n of the array part, and
   * a negative cursor is an entry. Returns the next cursor that has a value, or 0 at the end.
   */
  nextCursor(cursor: number): number {
    const { array, entries } = this;
    if (cursor >= 0) {
      for (let at = cursor; at < array.length; at++) {
        if (array[at] !== undefined) return at + 1;
        spend(2);
      }
    }
    for (let at = cursor >= 0 ? 1 : 2 - cursor; at < entries.length; at += 2) {
      if (entries[at] !== undefined) return -at;
      spend(2);
    }
    return 0;
  }

  keyAt(cursor: number): LuaValue {
    return cursor > 0 ? cursor : this.entries[-cursor - 1];
  }

  valueAt(cursor: number): LuaValue {
    return cursor > 0 ? this.array[cursor - 1] : this.entries[-cursor];
  }

  cursorOf(key: LuaValue): number {
    if (key === undefined) return 0;
    if (isArrayKey(key, this.#arraySize)) return key;
    const at = this.indexOfKey(key);
    if (at < 0) throw runtimeError("invalid key to 'next'");
    return -at - 1;
  }

  /** Releases removed keys that the script cannot pass to `next` any more. */
  releaseRemovedKeys(isUnreachable: (key: LuaValue) => boolean): void {
    const { entries } = this;
    spend(4 * entries.length);
    for (let at = 0; at < entries.length; at += 2) {
      if (entries[at + 1] !== undefined || !isUnreachable(entries[at])) continue;
      this.#indexes?.delete(entries[at]);
      entries[at] = Number.NaN; // A placeholder that is not equal to any key.
    }
  }

  #setItem(at: number, value: LuaValue): void {
    const { array } = this;
    if (at >= array.length) {
      if (value === undefined) return;
      allocate(OBJECT_BYTES.arrayItem * (at + 1 - array.length));
      this.#holes += at - array.length;
      while (array.length < at) array.push(undefined);
      array.push(value);
      return;
    }
    if (array[at] === undefined) this.#holes--;
    array[at] = value;
    if (value !== undefined) return;
    this.#holes++;
    if (at < array.length - 1) return;
    let length = array.length;
    for (; length > 0 && array[length - 1] === undefined; length--) this.#holes--;
    // Unlike pop(), setting the length makes V8 release the storage of an array that has become
    // much shorter.
    if (length === at && length % 64 !== 0) array.pop();
    else array.length = length;
  }

  #insert(key: LuaValue, value: LuaValue): void {
    if (key === undefined) throw runtimeError('table index is nil');
    if (typeof key === 'number') {
      if (Number.isNaN(key)) throw runtimeError('table index is NaN');
    } else if (value === undefined) return;
    if (this.#hashCount >= this.#hashSize) {
      this.#resizeFor(key);
      if (isArrayKey(key, this.#arraySize)) {
        this.#setItem(key - 1, value);
        return;
      }
    }
    if (value === undefined) return;
    allocate(OBJECT_BYTES.hashEntry);
    if (this.entries.length > 4 * this.#hashCount + 2 * LINEAR_ENTRIES_MAX) this.#rebuildEntries();
    this.#appendEntry(key, value);
  }

  #appendEntry(key: LuaValue, value: LuaValue): void {
    this.#hashCount++;
    if (this.entries === NO_ENTRIES) {
      this.entries = [key, value];
      return;
    }
    const { entries } = this;
    entries.push(key, value);
    if (this.#indexes !== undefined) this.#indexes.set(key, entries.length - 2);
    else if (entries.length > 2 * LINEAR_ENTRIES_MAX) {
      this.#indexes = new Map();
      for (let at = 0; at < entries.length; at += 2) this.#indexes.set(entries[at], at);
    }
  }

  /** Chooses the sizes of both parts for the present keys and `newKey`. */
  #resizeFor(newKey: LuaValue): void {
    const { array, entries } = this;
    const total = array.length - this.#holes + this.#hashCount + 1;
    if (this.#holes === 0 && this.#hashCount === 0 && newKey === array.length + 1) {
      this.#resizeArray(ceilPowerOfTwo(total));
      this.#hashSize = 0;
      return;
    }
    spend(4 * (array.length + entries.length));
    // counts[b] is the number of keys k with 2^(b-1) < k <= 2^b.
    const counts: number[] = [];
    const count = (key: LuaValue) => {
      if (!isArrayKey(key, 2 ** ARRAY_BITS_MAX)) return;
      const bits = 32 - Math.clz32(key - 1);
      while (counts.length <= bits) counts.push(0);
      (counts[bits] as number)++;
    };
    for (let at = 0; at < array.length; at++) if (array[at] !== undefined) count(at + 1);
    for (let at = 0; at < entries.length; at += 2) {
      if (entries[at + 1] !== undefined) count(entries[at]);
    }
    count(newKey);
    let arraySize = 0;
    let inArray = 0;
    for (let bits = 0, upToHere = 0; bits < counts.length; bits++) {
      upToHere += counts[bits] as number;
      if (upToHere <= 2 ** bits / 2) continue;
      arraySize = 1 << bits;
      inArray = upToHere;
    }
    this.#resizeArray(arraySize);
    this.#hashSize = ceilPowerOfTwo(total - inArray);
  }

  /** Moves the keys that change sides between the two parts. */
  #resizeArray(arraySize: number): void {
    const { array } = this;
    const hasGrown = arraySize > this.#arraySize;
    this.#arraySize = arraySize;
    if (hasGrown && this.entries.length > 0) this.#rebuildEntries();
    const end = array.length;
    for (let at = arraySize; at < end; at++) {
      if (array[at] === undefined) continue;
      spend(100);
      this.#appendEntry(at + 1, array[at]);
    }
    while (array.length > arraySize) this.#setItem(array.length - 1, undefined);
  }

  /** Drops removed entries, and moves to the array part what belongs there. */
  #rebuildEntries(): void {
    const old = this.entries;
    this.entries = NO_ENTRIES;
    this.#indexes = undefined;
    this.#hashCount = 0;
    // allocate() is not called here, because a memory error in the middle of the rebuild would lose
    // entries.
    for (let at = 0; at < old.length; at += 2) {
      const key = old[at];
      const value = old[at + 1];
      if (value === undefined) continue;
      spend(typeof key === 'string' ? 100 + key.length : 100);
      if (!isArrayKey(key, this.#arraySize)) this.#appendEntry(key, value);
      else {
        for (; this.array.length < key; this.#holes++) this.array.push(undefined);
        this.array[key - 1] = value;
        this.#holes--;
      }
    }
  }

  #bisectBorder(presentKey: number, absentKey: number): number {
    let present = presentKey;
    let absent = absentKey;
    while (absent - present > 1) {
      const middle = Math.floor((present + absent) / 2);
      if (this.get(middle) === undefined) absent = middle;
      else present = middle;
    }
    return present;
  }

  #firstBorder(): number {
    let border = 0;
    for (; this.get(border + 1) !== undefined; border++) spend(20);
    return border;
  }
}

function isArrayKey(key: LuaValue, arraySize: number): key is number {
  return typeof key === 'number' && (key | 0) === key && key > 0 && key <= arraySize;
}

function ceilPowerOfTwo(count: number): number {
  return count <= 1 ? count : 1 << (32 - Math.clz32(count - 1));
}
