// The documents of one index in the memory of a node. The index itself leaves out expired keys. An
// expired field changes what a document matches, so such a document must be read again, and this
// class knows when.

import type { Steps } from '../../../parts/datatypes/steps.ts';
import type { IndexDefinition } from '../../../parts/search/definition.ts';
import { SearchIndex } from '../../../parts/search/search-index.ts';
import { isDocument, type KeyContent } from './documents.ts';

/** The memory of an entry in a map, with its key of a usual length. */
const EXPIRY_ENTRY_BYTES = 128;
const ENTRIES_PER_STEP = 16_384;

export class IndexedDocuments {
  readonly index: SearchIndex;
  /** The next expiry of a field, for each document that has expiring fields. */
  readonly #fieldExpiries = new Map<string, number>();
  /** No field expires before this time. */
  #earliestMs = Number.POSITIVE_INFINITY;

  constructor(definition: IndexDefinition) {
    this.index = new SearchIndex(definition);
  }

  get memoryBytes(): number {
    return this.index.memoryBytes + EXPIRY_ENTRY_BYTES * this.#fieldExpiries.size;
  }

  get heapBytes(): number {
    return this.memoryBytes - this.index.vectorBytes;
  }

  get fieldExpiries(): ReadonlyMap<string, number> {
    return this.#fieldExpiries;
  }

  /** Replaces or removes a document. Returns false if the key was no document, and is none. */
  *apply(key: string, content: KeyContent): Steps<boolean> {
    const wasKnown = this.index.has(key) || this.#fieldExpiries.has(key);
    if (isDocument(content)) {
      yield* this.index.put(key, content.source, content.expiresAtMs);
      this.setFieldExpiry(key, content.nextFieldExpiryMs);
      return true;
    }
    yield* content === undefined ? this.index.delete(key) : this.index.reject(key, content.reason);
    this.#fieldExpiries.delete(key);
    return wasKnown;
  }

  setFieldExpiry(key: string, atMs: number): void {
    if (Number.isFinite(atMs)) this.#fieldExpiries.set(key, atMs);
    else this.#fieldExpiries.delete(key);
    this.#earliestMs = Math.min(this.#earliestMs, atMs);
  }

  /** Returns the keys that were indexed with a field that has expired by `nowMs`. */
  *listOutdated(nowMs: number): Steps<string[]> {
    if (nowMs < this.#earliestMs) return [];
    const keys: string[] = [];
    let earliestMs = Number.POSITIVE_INFINITY;
    let count = 0;
    for (const [key, atMs] of this.#fieldExpiries) {
      if (atMs <= nowMs) keys.push(key);
      earliestMs = Math.min(earliestMs, atMs);
      if (++count % ENTRIES_PER_STEP === 0) yield;
    }
    this.#earliestMs = earliestMs;
    return keys;
  }
}
