// The semantics of a Redis hash. An entry's key is the field. A field is either in the dictionary
// or, if it has an expiry, among the expiring fields. As in Redis, those are listed first.

import { toByteString } from '../../base/byte-strings.ts';
import type { Collection } from './collection.ts';
import { Dictionary } from './dictionary.ts';
import { DEFAULT_ENCODING_LIMITS, type EncodingLimits } from './encoding-limits.ts';
import { ExpiringFields, type Field } from './expiring-fields.ts';
import { finish, type Steps } from './steps.ts';
import type { ScanStep } from './tree/hashed-tree.ts';
import { NAME_HASHES } from './tree/name-hash.ts';
import type { Entry } from './tree/node.ts';
import type { EntryReader } from './tree/tree.ts';

const SCAN_END = 2 ** 32;
/** A new hash gets up to this many fields in one edit, for which all pairs are compared. */
const RECORD_FIELDS_MAX = 16;

export class Hash {
  readonly #collection: Collection;
  readonly #limits: EncodingLimits;
  readonly #fields: Dictionary;
  /** Undefined until a field has an expiry. */
  #expiring: ExpiringFields | undefined;

  constructor(collection: Collection, limits = DEFAULT_ENCODING_LIMITS) {
    this.#collection = collection;
    this.#limits = limits;
    this.#fields = new Dictionary(collection);
    this.#expiring = collection.expiries && new ExpiringFields(collection);
  }

  get size(): number {
    return this.#collection.count;
  }

  get(field: Buffer): Buffer | undefined {
    return this.#fields.get(field) ?? this.#expiring?.get(field)?.value;
  }

  /** Like get(), but also returns the expiry. */
  find(field: Buffer): Field | undefined {
    const value = this.#fields.get(field);
    return value === undefined ? this.#expiring?.get(field) : { key: field, value };
  }

  getAll(fields: readonly Buffer[]): (Buffer | undefined)[] {
    this.prefetch(fields);
    return fields.map((field) => this.get(field));
  }

  /** Starts to load the pages of many fields side by side. */
  prefetch(fields: readonly Buffer[]): void {
    this.#fields.prefetch(fields);
    this.#expiring?.prefetch(fields);
  }

  /** Replaces the value and the expiry. As in Redis, setting the same value again is a write. */
  set(field: Buffer, value: Buffer, expiresAt?: number): void {
    this.#store(field, value, expiresAt);
    this.#collection.edits?.record('written', field);
  }

  /** Like set(), for a value that is the sum of the previous value and an increment. */
  setSum(field: Buffer, value: Buffer, expiresAt?: number): void {
    this.#store(field, value, expiresAt);
    this.#collection.edits?.record('incremented', field);
  }

  #store(field: Buffer, value: Buffer, expiresAt?: number): void {
    const collection = this.#collection;
    const { hashEntries, hashValueBytes } = this.#limits;
    if (Math.max(field.length, value.length) > hashValueBytes) collection.encoding = 'hashtable';
    if (expiresAt === undefined) {
      this.#expiring?.delete(field);
      this.#fields.set(field, value);
    } else {
      if (this.#fields.size > 0) this.#fields.delete(field);
      (this.#expiring ??= new ExpiringFields(collection)).set(field, value, expiresAt);
    }
    if (this.size > hashEntries) collection.encoding = 'hashtable';
    collection.touch();
  }

  /** Sets fields without an expiry, and returns the number of new fields. */
  setAll(entries: readonly Entry[]): number {
    const before = this.size;
    this.#recordWrites(entries);
    const expiring = this.#expiring;
    if (expiring !== undefined) {
      expiring.prefetch(entries.map(({ key }) => key));
      for (const { key } of entries) expiring.delete(key);
    }
    if (before === 0 && expiring === undefined && this.#isSmallRecord(entries)) {
      finish(this.#fields.fill(entries));
      return entries.length;
    }
    let at = 0;
    for (; at < entries.length && !this.#fields.takesBatch(entries.length - at); at++) {
      this.#store(entries[at]!.key, entries[at]!.value);
    }
    if (at < entries.length) this.#fields.setAll(entries.slice(at));
    if (entries.length > 0) this.#collection.touch();
    return this.size - before;
  }

  /** Fills an empty hash with distinct fields in linear time, unlike setAll(). */
  *fill(entries: readonly Entry[]): Steps<void> {
    const { hashEntries, hashValueBytes } = this.#limits;
    const isLong = ({ key, value }: Entry) => Math.max(key.length, value.length) > hashValueBytes;
    const isCompact = entries.length <= hashEntries && !entries.some(isLong);
    if (!isCompact) this.#collection.encoding = 'hashtable';
    this.#recordWrites(entries);
    yield* this.#fields.fill(entries);
  }

  #recordWrites(entries: readonly Entry[]): void {
    const { edits } = this.#collection;
    if (edits !== undefined) for (const { key } of entries) edits.record('written', key);
  }

  /** Whether the entries have a few distinct fields, and fit into the compact encoding. */
  #isSmallRecord(entries: readonly Entry[]): boolean {
    const { hashEntries, hashValueBytes } = this.#limits;
    if (entries.length < 2 || entries.length > Math.min(hashEntries, RECORD_FIELDS_MAX))
      return false;
    const names: string[] = [];
    for (const { key, value } of entries) {
      if (Math.max(key.length, value.length) > hashValueBytes) return false;
      const name = toByteString(key);
      if (names.includes(name)) return false;
      names.push(name);
    }
    return true;
  }

  /** Returns whether the field existed. */
  delete(field: Buffer): boolean {
    const existed = this.#fields.delete(field) || this.#expiring?.delete(field) === true;
    if (existed) this.#collection.edits?.record('removed', field);
    return existed;
  }

  /** Returns the number of fields that existed. */
  deleteAll(fields: readonly Buffer[]): number {
    this.prefetch(fields);
    let count = 0;
    for (const field of fields) if (this.delete(field)) count += 1;
    return count;
  }

  /** Returns the entries from index `start` to before `end`; by default all. */
  slice(start = 0, end = this.size): Field[] {
    const expiring = this.#expiring;
    if (expiring === undefined) return this.#fields.slice(start, end);
    const { size } = expiring;
    return [...expiring.slice(start, end), ...this.#fields.slice(start - size, end - size)];
  }

  /** Like slice(), but returns what `read` takes from each entry. */
  map<Item>(start: number, end: number, read: EntryReader<Item>): Item[] {
    if (this.#expiring === undefined) return this.#fields.map(start, end, read);
    return readEntries(this.slice(start, end), read);
  }

  pick(indexes: readonly number[]): Entry[] {
    const expiring = this.#expiring;
    if (expiring === undefined) return this.#fields.pick(indexes);
    const { size } = expiring;
    const first = expiring.pick(indexes.filter((index) => index < size)).values();
    const later = indexes.filter((index) => index >= size).map((index) => index - size);
    const second = this.#fields.pick(later).values();
    return indexes.map((index) => (index < size ? first : second).next().value as Entry);
  }

  /**
   * A step covers the same range of hashes in both kinds of fields, so it also returns a field that
   * has got or lost an expiry during the scan.
   */
  scan(cursor: number, count: number): ScanStep<Entry> {
    if (this.#expiring === undefined) return this.#fields.scan(cursor, count);
    const { encoding, format } = this.#collection;
    if (encoding !== 'hashtable') return { cursor: 0, elements: this.slice() };
    const steps = [this.#expiring.scan(cursor, count), this.#fields.scan(cursor, count)];
    const end = Math.min(...steps.map((step) => step.cursor || SCAN_END));
    const isInRange = ({ key }: Entry) => {
      const hash = NAME_HASHES[format](key);
      return hash >= cursor && hash < end;
    };
    const elements = steps.flatMap((step) => step.elements.filter(isInRange));
    return { cursor: end % SCAN_END, elements };
  }
}

function readEntries<Item>(entries: readonly Entry[], read: EntryReader<Item>): Item[] {
  return entries.map(({ key, value }) => read({ key: () => key, value: () => value }, 0));
}
