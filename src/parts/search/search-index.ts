// One secondary index in memory, which is the interface of this folder:
//
//   FT.CREATE   definition.ts, schema-field.ts
//   a write     source.ts ─► analysis.ts ─► document-store.ts ─► saved-index.ts
//   FT.SEARCH   search-request.ts, query-parser.ts ─► clause-binder.ts ─► selection/ ─► hits.ts
//               ─► result-page.ts, or aggregate/ for FT.AGGREGATE
//
// All long work runs in steps, between which the caller may pause. Writes and loads run one at a
// time, and to their end. Queries and saves may run between their steps, and each sees a snapshot.
// A caller that gives up a query or a save must call its `return()`, which closes the snapshot.

import type { Steps } from '../datatypes/steps.ts';
import { Aggregation, type AggregationOptions } from './aggregate/aggregation.ts';
import type { Plan } from './aggregate/plan.ts';
import { listTagValues, type TagOptions, type TagValues } from './aggregate/tag-values.ts';
import { analyze } from './analysis.ts';
import type { IndexDefinition } from './definition.ts';
import { DocumentStore, type Snapshot } from './document-store.ts';
import { ResultPage, type SearchOptions } from './result-page.ts';
import { decodeChunk, encodeChunks } from './saved-index.ts';
import type { Field } from './schema-field.ts';
import type { SearchRequest } from './search-request.ts';
import { type Source, SourceReader } from './source.ts';
import { WorkMeter } from './work-meter.ts';

/** The documents that could not be indexed, since this object was created. */
export interface IndexingFailures {
  readonly count: number;
  readonly last: { readonly key: string; readonly reason: string } | undefined;
}

export class SearchIndex {
  readonly definition: IndexDefinition;
  readonly #store: DocumentStore;
  #failures: IndexingFailures = { count: 0, last: undefined };

  constructor(definition: IndexDefinition) {
    this.definition = definition;
    this.#store = new DocumentStore(definition);
  }

  /** The number of documents, including those that have expired. */
  get size(): number {
    return this.#store.current.size;
  }

  get memoryBytes(): number {
    return this.#store.memoryBytes;
  }

  /** The part of `memoryBytes` that is outside V8's heap. */
  get vectorBytes(): number {
    return this.#store.vectorBytes;
  }

  get wordCount(): number {
    return this.#store.words.size;
  }

  get postingCount(): number {
    return this.#store.postingCount;
  }

  get failures(): IndexingFailures {
    return this.#failures;
  }

  has(key: string): boolean {
    return this.#store.current.has(key);
  }

  keys(): Iterable<string> {
    return this.#store.current.keys();
  }

  /** Lists the current documents. They may be deleted meanwhile. */
  documents(): Iterable<{ readonly key: string; readonly expiresAtMs: number }> {
    return this.#store.current.values();
  }

  /** Adds or replaces a document. If it has the wrong type or a bad value, the key is removed. */
  *put(key: string, source: Source, expiresAtMs = Number.POSITIVE_INFINITY): Steps<void> {
    if (source.type !== this.definition.keyType) return yield* this.delete(key);
    const store = this.#store;
    const previous = store.current.get(key);
    const predecessor = previous && {
      fingerprints: previous.fingerprints,
      getTokens: (ordinal: number) => store.getTokens(previous, ordinal),
    };
    const analysis = yield* analyze(this.definition, new SourceReader(source), predecessor);
    if ('reason' in analysis) return yield* this.reject(key, analysis.reason);
    if (previous?.expiresAtMs === expiresAtMs && store.isUnchanged(previous, analysis)) {
      previous.digest = analysis.digest;
      return;
    }
    yield* this.#store.add(key, analysis, expiresAtMs);
    yield* this.#store.reclaim();
  }

  /** Removes a key whose document cannot be indexed, and counts the failure. */
  *reject(key: string, reason: string): Steps<void> {
    this.#failures = { count: this.#failures.count + 1, last: { key, reason } };
    yield* this.delete(key);
  }

  *delete(key: string): Steps<void> {
    this.#store.retire(key);
    yield* this.#store.reclaim();
  }

  /** Keeps the current documents for a query that begins later. See Visibility.snapshot. */
  openSnapshot(): Snapshot {
    return this.#store.openSnapshot();
  }

  /** Counts the documents that have not expired. */
  *count(nowMs: number): Steps<number> {
    const store = this.#store;
    const { expiries } = store.table;
    if (expiries === undefined) return this.size;
    const snapshot = store.openSnapshot();
    try {
      const hasExpired = (number: number) => expiries.get(number) <= nowMs;
      const expired = yield* snapshot.documents.filter(new WorkMeter(), hasExpired);
      return snapshot.documents.count() - expired.count();
    } finally {
      snapshot.close();
    }
  }

  *search(request: SearchRequest, options: SearchOptions): Steps<ResultPage> {
    // Documents that earlier snapshots have kept would otherwise count in the scores.
    yield* this.#store.reclaim();
    return yield* ResultPage.search(this.#store, request, options);
  }

  aggregate(plan: Plan, options: AggregationOptions): Aggregation {
    return new Aggregation(this.#store, plan, options);
  }

  listTags(field: Field, options: TagOptions): Steps<TagValues> {
    return listTagValues(this.#store, field, options);
  }

  save(): Generator<Buffer, void, void> {
    return encodeChunks(this.#store);
  }

  /** Adds a chunk that an index with the same definition has saved. */
  *load(chunk: Buffer): Steps<void> {
    for (const { key, analysis, expiresAtMs } of decodeChunk(this.definition, chunk)) {
      yield* this.#store.add(key, analysis, expiresAtMs);
      yield;
    }
  }
}
