// The semantics of a Redis hash. An entry's key is the field.

import type { Collection } from './collection.ts';
import { Dictionary } from './dictionary.ts';
import { DEFAULT_ENCODING_LIMITS, type EncodingLimits } from './encoding-limits.ts';
import type { ScanStep } from './tree/hashed-tree.ts';
import type { Entry } from './tree/node.ts';

export class Hash {
  readonly #collection: Collection;
  readonly #limits: EncodingLimits;
  readonly #fields: Dictionary;

  constructor(collection: Collection, limits = DEFAULT_ENCODING_LIMITS) {
    this.#collection = collection;
    this.#limits = limits;
    this.#fields = new Dictionary(collection);
  }

  get size(): number {
    return this.#fields.size;
  }

  get(field: Buffer): Buffer | undefined {
    return this.#fields.get(field);
  }

  getAll(fields: readonly Buffer[]): (Buffer | undefined)[] {
    this.#fields.prefetch(fields);
    return fields.map((field) => this.#fields.get(field));
  }

  /** Returns whether the field is new. As in Redis, setting the same value again is a write. */
  set(field: Buffer, value: Buffer): boolean {
    const collection = this.#collection;
    const { hashEntries, hashValueBytes } = this.#limits;
    if (Math.max(field.length, value.length) > hashValueBytes) collection.encoding = 'hashtable';
    const isNew = this.#fields.set(field, value);
    if (this.size > hashEntries) collection.encoding = 'hashtable';
    collection.touch();
    return isNew;
  }

  /** Returns the number of new fields. */
  setAll(entries: readonly Entry[]): number {
    const before = this.size;
    this.#fields.setAll(entries, ({ key, value }) => this.set(key, value));
    if (entries.length > 0) this.#collection.touch();
    return this.size - before;
  }

  /** Returns the number of fields that existed. */
  deleteAll(fields: readonly Buffer[]): number {
    this.#fields.prefetch(fields);
    return fields.filter((field) => this.#fields.delete(field)).length;
  }

  /** Returns the entries from index `start` to before `end`; by default all. */
  slice(start?: number, end?: number): Entry[] {
    return this.#fields.slice(start, end);
  }

  pick(indexes: readonly number[]): Entry[] {
    return this.#fields.pick(indexes);
  }

  scan(cursor: number, count: number): ScanStep<Entry> {
    return this.#fields.scan(cursor, count);
  }
}
