// The results of one FT.SEARCH. The index knows only their keys, so the caller reads the documents
// and hands them in. A document may have changed since it was indexed. It is then tested again, in
// an index of its own, and the next hit takes its place if it fails.

import { assert } from '../../base/assert.ts';
import type { Steps } from '../datatypes/steps.ts';
import { analyze } from './analysis.ts';
import { BinaryHeap } from './binary-heap.ts';
import type { IndexDefinition } from './definition.ts';
import { DocumentStore } from './document-store.ts';
import { chooseOrder, compareDistances, findHits, type Hit, type Visibility } from './hits.ts';
import { refuse } from './option-reader.ts';
import { listValues, type NamedValue } from './result-values.ts';
import type { SearchRequest } from './search-request.ts';
import { computeDigest, type Source, SourceReader } from './source.ts';

/** A page is held in memory until it is complete. */
export const REPLY_BYTES_MAX = 256 * 1024 * 1024;
/** The objects that hold one value of a result. */
const VALUE_OVERHEAD_BYTES = 200;
/** If more documents than this change while a page is read, the page is not full. */
const SPARE_HITS = 256;
/** Taking a hit from a heap costs about a microsecond. */
const STEP_HITS = 256;

export interface SearchOptions extends Visibility {
  readonly replyBytesMax?: number;
}

export interface Row extends Hit {
  readonly values: readonly NamedValue[];
}

export class ResultPage {
  readonly request: SearchRequest;
  readonly #definition: IndexDefinition;
  readonly #replyBytesMax: number;
  /** The hits whose documents have not been asked for. */
  readonly #hits: BinaryHeap<Hit>;
  /** The hits that replace failed hits, from the worst to the best. */
  readonly #spares: Hit[] = [];
  readonly #awaited = new Map<string, Hit>();
  readonly #rows: Row[] = [];
  #total = 0;
  #replyBytes = 0;

  private constructor(definition: IndexDefinition, request: SearchRequest, replyBytesMax: number) {
    this.request = request;
    this.#definition = definition;
    this.#replyBytesMax = replyBytesMax;
    this.#hits = new BinaryHeap(chooseOrder(request));
  }

  static *search(
    store: DocumentStore,
    request: SearchRequest,
    options: SearchOptions,
  ): Steps<ResultPage> {
    const page = new ResultPage(
      store.definition,
      request,
      options.replyBytesMax ?? REPLY_BYTES_MAX,
    );
    const { nearest } = request.query;
    const order = nearest === undefined ? chooseOrder(request) : compareDistances;
    const needed = nearest?.count ?? request.offset + request.limit;
    // Only the best hits are kept, so that a query's memory does not grow with its matches.
    const worstFirst = new BinaryHeap<Hit>((one, other) => order(other, one));
    const collect = (hit: Hit) => {
      page.#total += 1;
      if (worstFirst.size === needed + SPARE_HITS) {
        if (order(hit, worstFirst.first as Hit) > 0) return;
        worstFirst.takeFirst();
      }
      worstFirst.add(hit);
    };
    yield* findHits(store, request, { ...options, collect });
    page.#total = Math.min(page.#total, nearest?.count ?? page.#total);
    while (worstFirst.size > 0) {
      const isSpare = worstFirst.size > needed;
      const hit = worstFirst.takeFirst() as Hit;
      if (isSpare) page.#spares.push(hit);
      else page.#hits.add(hit);
      if (worstFirst.size % STEP_HITS === STEP_HITS - 1) yield;
    }
    for (let skipped = 1; skipped <= request.offset && page.#hits.size > 0; skipped++) {
      page.#hits.takeFirst();
      if (skipped % STEP_HITS === 0) yield;
    }
    return page;
  }

  /** The number of all matches, also outside the page. */
  get total(): number {
    return this.#total;
  }

  /** Returns the results in their order, once the page is complete. */
  listRows(): readonly Row[] {
    assert(this.#awaited.size === 0, 'a page is complete before it is read');
    return this.#rows.sort(chooseOrder(this.request));
  }

  /** Returns the next keys whose documents the page needs, or none if it is complete. */
  wantedKeys(countMax: number): string[] {
    const keys: string[] = [];
    while (keys.length < countMax && this.#rows.length + this.#awaited.size < this.request.limit) {
      const hit = this.#hits.takeFirst();
      if (hit === undefined) break;
      this.#awaited.set(hit.key, hit);
      keys.push(hit.key);
    }
    return keys;
  }

  /** Takes the whole document of a wanted key, or undefined if the key does not exist. */
  *accept(key: string, source: Source | undefined): Steps<void> {
    const indexed = this.#awaited.get(key);
    assert(indexed !== undefined, 'a page accepts only the keys that it wants');
    const reader = source?.type === this.#definition.keyType ? new SourceReader(source) : undefined;
    const hit = reader && (yield* this.#confirm(indexed, reader));
    if (reader === undefined || hit === undefined) {
      this.#admitSpare();
    } else {
      const checkBytes = (bytes: number) => this.#checkRoomFor(bytes);
      const values = yield* listValues(this.request, hit, { reader, checkBytes });
      this.#addRow({ ...hit, values });
    }
    this.#awaited.delete(key);
  }

  /** Replaces a hit that has failed. KNN keeps its total, because the next hit is not counted. */
  #admitSpare(): void {
    const spare = this.#spares.pop();
    if (spare !== undefined) this.#hits.add(spare);
    if (spare === undefined || this.request.query.nearest === undefined) this.#total -= 1;
  }

  /** Returns the hit for the current document, if that matches. Its score remains the same. */
  *#confirm(indexed: Hit, reader: SourceReader): Steps<Hit | undefined> {
    if (computeDigest(this.#definition, reader.source) === indexed.digest) return indexed;
    const analysis = yield* analyze(this.#definition, reader);
    if ('reason' in analysis) return undefined;
    const store = new DocumentStore(this.#definition);
    yield* store.add(indexed.key, analysis, Number.POSITIVE_INFINITY);
    const hits: Hit[] = [];
    yield* findHits(store, this.request, { nowMs: 0, collect: (hit) => hits.push(hit) });
    return hits[0] && { ...hits[0], score: indexed.score };
  }

  #addRow(row: Row): void {
    this.#replyBytes += row.key.length + VALUE_OVERHEAD_BYTES;
    for (const [name, value] of row.values) {
      this.#replyBytes += name.length + value.length + VALUE_OVERHEAD_BYTES;
    }
    this.#checkRoomFor(0);
    this.#rows.push(row);
  }

  #checkRoomFor(bytes: number): void {
    if (this.#replyBytes + bytes > this.#replyBytesMax) {
      refuse(
        `ERR the results take more than ${this.#replyBytesMax} bytes. ` +
          'Read them in pages with LIMIT, or choose fields with RETURN.',
      );
    }
  }
}
