// The documents of one index in the memory of a node. Queries leave out expired keys, and this
// class frees them. An expired field changes what a document matches, so such a document must be
// read again, and this class knows when.

import type { Steps } from '../../../parts/datatypes/steps.ts';
import type { IndexDefinition } from '../../../parts/search/definition.ts';
import { SearchIndex } from '../../../parts/search/search-index.ts';
import { isDocument, type KeyContent } from './documents.ts';

/** The memory of an entry in a map, with its key of a usual length. */
const EXPIRY_ENTRY_BYTES = 128;
const ENTRIES_PER_STEP = 16_384;
/**
 * The search for expired keys visits all documents. After it, a millisecond passes for each this
 * many documents, so that it takes about a hundredth of the time.
 */
const VISITS_PER_MS = 200;

export class IndexedDocuments {
  readonly index: SearchIndex;
  /** The next expiry of a field, for each document that has expiring fields. */
  readonly #fieldExpiries = new Map<string, number>();
  /** No field expires before this time. */
  #earliestMs = Number.POSITIVE_INFINITY;
  /** No key expires before this time. It is unknown at first, because a file may be loaded. */
  #earliestKeyMs = 0;
  #removedMs = 0;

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
      this.#earliestKeyMs = Math.min(this.#earliestKeyMs, content.expiresAtMs);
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

  isRemovalDue(nowMs: number): boolean {
    const restMs = this.index.size / VISITS_PER_MS;
    return nowMs >= this.#earliestKeyMs && Math.abs(nowMs - this.#removedMs) >= restMs;
  }

  /** Removes the keys that have expired by `nowMs`. */
  *removeExpired(nowMs: number): Steps<void> {
    let earliestMs = Number.POSITIVE_INFINITY;
    let count = 0;
    for (const { expiresAtMs, key } of this.index.documents()) {
      if (expiresAtMs <= nowMs) yield* this.apply(key, undefined);
      else earliestMs = Math.min(earliestMs, expiresAtMs);
      if (++count % ENTRIES_PER_STEP === 0) yield;
    }
    this.#earliestKeyMs = earliestMs;
    this.#removedMs = nowMs;
  }

  mayBeOutdated(nowMs: number): boolean {
    return nowMs >= this.#earliestMs;
  }

  /** Returns the keys that were indexed with a field that has expired by `nowMs`. */
  *listOutdated(nowMs: number): Steps<string[]> {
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
