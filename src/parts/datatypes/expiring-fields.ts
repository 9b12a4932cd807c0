// The fields of a hash that have an expiry. They are kept apart from the other fields, in the
// second and third tree of the collection, so a hash without them stores nothing for them.
//
//   by name   hashed tree   field → u48 expiry │ value
//   by time   sorted tree   u48 expiry │ field → nothing
//
// A field ends in two steps. expire() only counts it as expired, which takes O(log n) for any
// number of fields, and free() removes it later. So nothing here reads a clock: the state in the
// head (FieldExpiries in head.ts) says which fields exist, and a slower clock brings none back.
//
// Invariants: the expired fields are the first `expiredCount` of the tree by time, and exactly
// these have a time before `nextMs`. If no other field is left, both trees are empty.
//
// A single tree would be cheaper to write, but HLEN would have to visit every due field.

import { assert } from '../../base/assert.ts';
import { NO_BYTES } from '../../base/bytes.ts';
import type { Collection } from './collection.ts';
import { type FieldExpiries, TIME_BYTES } from './head.ts';
import { HashedTree, PREFETCHED_NAMES_MIN, type ScanStep } from './tree/hashed-tree.ts';
import { type Entry, storeBytes } from './tree/node.ts';
import type { Tree } from './tree/tree.ts';

/** The latest expiry of a field, as in Redis. It is in the year 4199. */
export const FIELD_EXPIRY_MAX = 2 ** 46 - 1;
/** Each write frees more fields than it adds, so expired fields cannot pile up under any load. */
const FREED_PER_WRITE = 2;
const NO_EXPIRIES: FieldExpiries = { nextMs: Number.POSITIVE_INFINITY, lastMs: 0, expiredCount: 0 };

export interface Field extends Entry {
  /** In milliseconds since 1970. Absent if the field never expires. */
  readonly expiresAt?: number;
}

export class ExpiringFields {
  readonly #collection: Collection;
  readonly #byName: HashedTree;
  readonly #byTime: Tree;

  constructor(collection: Collection) {
    this.#collection = collection;
    this.#byName = new HashedTree(collection, 1);
    this.#byTime = collection.tree(2);
  }

  get size(): number {
    return this.#byTime.count - this.#state.expiredCount;
  }

  get #state(): FieldExpiries {
    return this.#collection.expiries ?? NO_EXPIRIES;
  }

  get(name: Buffer): Field | undefined {
    const stored = this.#byName.get(name);
    return stored !== undefined && this.#isLive(stored) ? fieldOf(name, stored) : undefined;
  }

  set(name: Buffer, value: Buffer, wantedMs: number): void {
    this.free(FREED_PER_WRITE);
    const { nextMs, lastMs, expiredCount } = this.#state;
    // Only after a clock has stepped back can the time be among those of the expired fields.
    const mayBeTaken = expiredCount > 0 && wantedMs < nextMs;
    const ms = mayBeTaken ? Math.max(wantedMs, this.#timeAt(expiredCount - 1) + 1) : wantedMs;
    const previous = this.#byName.set(name, withTime(ms, value));
    if (previous !== undefined && timeOf(previous) === ms) return;
    this.#byTime.set(withTime(ms, name), NO_BYTES);
    const bounds = { nextMs: Math.min(nextMs, ms), lastMs: Math.max(lastMs, ms), expiredCount };
    this.#collection.expiries = bounds;
    if (previous !== undefined) this.#removeTime(name, timeOf(previous));
  }

  /** Returns whether the field existed. */
  delete(name: Buffer): boolean {
    const previous = this.#byName.delete(name);
    if (previous === undefined) return false;
    const existed = this.#isLive(previous);
    this.#removeTime(name, timeOf(previous));
    return existed;
  }

  /** Ends the fields whose time is `nowMs` or earlier. Returns whether there were any. */
  expire(nowMs: number): boolean {
    const { nextMs, lastMs } = this.#state;
    if (nowMs < nextMs) return false;
    if (nowMs >= lastMs) this.#clear();
    else {
      const expiredCount = this.#byTime.rank(withTime(Math.floor(nowMs) + 1, NO_BYTES));
      this.#collection.expiries = { nextMs: this.#timeAt(expiredCount), lastMs, expiredCount };
    }
    return true;
  }

  /** Removes up to `countMax` expired fields from the trees. */
  free(countMax: number): void {
    const state = this.#state;
    const count = Math.min(countMax, state.expiredCount);
    if (count === 0) return;
    const names = this.#byTime.slice(0, count).map(({ key }) => key.subarray(TIME_BYTES));
    this.prefetch(names);
    for (const name of names) this.#byName.delete(name);
    this.#byTime.removeRange(0, count);
    this.#collection.expiries = { ...state, expiredCount: state.expiredCount - count };
  }

  /** Returns the fields from index `start` to before `end`, in the order of their expiry. */
  slice(start: number, end: number): Field[] {
    const { expiredCount } = this.#state;
    return this.#lookUp(this.#byTime.slice(expiredCount + start, expiredCount + end));
  }

  /** Returns the fields at the indexes. */
  pick(indexes: readonly number[]): Field[] {
    const { expiredCount } = this.#state;
    return this.#lookUp(this.#byTime.pick(indexes.map((index) => expiredCount + index)));
  }

  /** Expired fields count towards `count`, so a step may return no field. */
  scan(cursor: number, count: number): ScanStep<Field> {
    const step = this.#byName.scan(cursor, count);
    const live = step.elements.filter(({ value }) => this.#isLive(value));
    return { cursor: step.cursor, elements: live.map(({ key, value }) => fieldOf(key, value)) };
  }

  /** Starts to load the pages of many names side by side. */
  prefetch(names: readonly Buffer[]): void {
    if (names.length < PREFETCHED_NAMES_MIN || this.#byName.tree.isInline) return;
    for (const name of names) this.#byName.prefetch(name);
  }

  #lookUp(timed: readonly Entry[]): Field[] {
    const names = timed.map(({ key }) => key.subarray(TIME_BYTES));
    this.prefetch(names);
    return names.map((name) => {
      const field = this.get(name);
      assert(field !== undefined, 'both trees have the same expiring fields');
      return field;
    });
  }

  #isLive(stored: Buffer): boolean {
    return timeOf(stored) >= this.#state.nextMs;
  }

  #timeAt(index: number): number {
    const entry = this.#byTime.at(index);
    assert(entry !== undefined, 'the head counts the fields of the tree by time');
    return timeOf(entry.key);
  }

  #removeTime(name: Buffer, ms: number): void {
    const byTime = this.#byTime;
    byTime.delete(withTime(ms, name));
    let { nextMs, lastMs, expiredCount } = this.#state;
    if (ms < nextMs) expiredCount -= 1;
    if (expiredCount === byTime.count) {
      this.#clear();
      return;
    }
    if (ms === nextMs) nextMs = this.#timeAt(expiredCount);
    if (ms === lastMs) lastMs = this.#timeAt(byTime.count - 1);
    this.#collection.expiries = { nextMs, lastMs, expiredCount };
  }

  #clear(): void {
    this.#byName.tree.clear();
    this.#byTime.clear();
    this.#collection.expiries = undefined;
  }
}

function withTime(ms: number, bytes: Buffer): Buffer {
  const joined = Buffer.allocUnsafe(TIME_BYTES + bytes.length);
  joined.writeUIntBE(ms, 0, TIME_BYTES);
  storeBytes(joined, TIME_BYTES, bytes);
  return joined;
}

function timeOf(bytes: Buffer): number {
  return bytes.readUIntBE(0, TIME_BYTES);
}

function fieldOf(key: Buffer, stored: Buffer): Field {
  return { key, value: stored.subarray(TIME_BYTES), expiresAt: timeOf(stored) };
}
