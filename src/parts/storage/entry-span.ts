// An entry in memory that belongs to its source. Flushes, compactions and transfers pass millions
// of entries, so each source reuses one instance for all of them, and allocates nothing.

import {
  type EntryKind,
  StoredSpan,
  type TableEntry,
  type TableKey,
  VALUE,
} from './table-entry.ts';

const NO_KEY = Buffer.alloc(0);

/** Its key and its value are valid until the source moves on. */
export class EntrySpan {
  /** Only the source changes it. */
  key: TableKey = NO_KEY;
  kind: EntryKind = VALUE;
  /** A consumer may point it at other bytes, but must not change the bytes themselves. */
  readonly value = new StoredSpan();

  get sequence(): number {
    return this.value.sequence;
  }

  /** Points this span at `entry` and returns it. */
  of({ key, kind, sequence, value }: TableEntry): this {
    this.key = key;
    this.kind = kind;
    this.value.pointAt(value);
    this.value.sequence = sequence;
    return this;
  }

  /** Returns an object whose key and value are views of the same memory. */
  view(): TableEntry {
    return { key: this.key, kind: this.kind, sequence: this.sequence, value: this.value.view() };
  }
}

/** Views are kept for keys up to this length. For longer keys, a new view is a small cost. */
const KEPT_VIEW_BYTES_MAX = 256;

/** Memory for successive keys. Keys are compared as whole buffers, so each length has a view. */
export class KeyBuffer {
  #memory = Buffer.allocUnsafe(KEPT_VIEW_BYTES_MAX);
  #views = new Array<TableKey | undefined>(KEPT_VIEW_BYTES_MAX + 1).fill(undefined);

  /** Returns a key of this length, which begins with the bytes of the previous key. */
  resize(length: number): TableKey {
    if (length <= KEPT_VIEW_BYTES_MAX) return (this.#views[length] ??= this.#viewOf(length));
    if (length > this.#memory.length) {
      this.#memory = Buffer.concat([this.#memory], 2 * length);
      this.#views.fill(undefined);
    }
    return this.#viewOf(length);
  }

  #viewOf(length: number): TableKey {
    return this.#memory.subarray(0, length);
  }
}
