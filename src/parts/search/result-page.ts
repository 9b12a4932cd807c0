// The results of one FT.SEARCH. The index knows their keys, scores, distances, numbers and short
// texts. If they show more, the caller reads the documents and hands them in. A document may have
// changed since it was indexed. It is then tested again, in an index of its own, and the next hit
// takes its place if it fails.

import { assert } from '../../base/assert.ts';
import { BinaryHeap } from '../../base/lists/binary-heap.ts';
import type { Steps } from '../datatypes/steps.ts';
import { analyze } from './analysis.ts';
import { CutValueSorter, completeSortValue } from './cut-values.ts';
import type { IndexDefinition } from './definition.ts';
import { DocumentStore } from './document-store.ts';
import { chooseOrder, findBestHits, findHits, type Hit, measureHit } from './hits.ts';
import { listIndexedValues, listValues, type NamedValue } from './result-values.ts';
import type { SearchRequest } from './search-request.ts';
import type { Visibility } from './selection/matches.ts';
import { computeDigest, type Source, SourceReader } from './source.ts';

/** The objects that hold one value of a result. */
const VALUE_OVERHEAD_BYTES = 200;
/** If more documents than this change while a page is read, the page is not full. */
const SPARE_HITS = 256;
/** Adding a hit to a heap costs up to a microsecond. */
const STEP_HITS = 256;

/** Counts the memory that a query holds. */
export interface MemoryMeter {
  /** Throws a SearchError if the query holds too much. A negative number releases bytes. */
  add(bytes: number): void;
}

export interface SearchOptions extends Visibility {
  readonly memory?: MemoryMeter | undefined;
}

export interface Row extends Hit {
  readonly values: readonly NamedValue[];
}

export class ResultPage {
  readonly request: SearchRequest;
  readonly #definition: IndexDefinition;
  readonly #memory: MemoryMeter | undefined;
  /** The hits whose documents have not been asked for. */
  readonly #hits: BinaryHeap<Hit>;
  /** The hits that replace failed hits, from the worst to the best. */
  readonly #spares: Hit[] = [];
  readonly #awaited = new Map<string, Hit>();
  readonly #rows: Row[] = [];
  /** Defined while the page reads documents to find its order. */
  #sorter: CutValueSorter | undefined;
  #total = 0;

  private constructor(definition: IndexDefinition, request: SearchRequest, memory?: MemoryMeter) {
    this.request = request;
    this.#definition = definition;
    this.#memory = memory;
    this.#hits = new BinaryHeap(chooseOrder(request));
  }

  static *search(
    store: DocumentStore,
    request: SearchRequest,
    options: SearchOptions,
  ): Steps<ResultPage> {
    const page = new ResultPage(store.definition, request, options.memory);
    const best = yield* findBestHits(store, request, { ...options, spareCount: SPARE_HITS });
    page.#total = best.total;
    page.#spares.push(...best.spares);
    const { memory } = options;
    page.#sorter = yield* CutValueSorter.begin(best, { request, memory, spareCount: SPARE_HITS });
    yield* page.#sorter === undefined ? page.#addHits(best.hits) : page.#endSorting(page.#sorter);
    return page;
  }

  *#addHits(hits: readonly Hit[]): Steps<void> {
    for (const hit of hits) {
      this.#hits.add(hit);
      if (this.#hits.size % STEP_HITS === 0) yield;
    }
  }

  /** Takes the hits of the sorter, unless it needs further documents. */
  *#endSorting(sorter: CutValueSorter): Steps<void> {
    if (!sorter.isComplete) return;
    this.#sorter = undefined;
    yield* this.#addHits(yield* sorter.finish());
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

  /** Returns the keys of the results in no particular order. */
  listKeys(): string[] {
    return this.#rows.map(({ key }) => key);
  }

  /** Returns the next keys whose documents the page needs, or none if it is complete. */
  wantedKeys(countMax: number): string[] {
    if (this.#sorter !== undefined) return this.#sorter.wantedKeys(countMax);
    const keys: string[] = [];
    const hitBytes = measureHit(this.request);
    while (keys.length < countMax && this.#rows.length + this.#awaited.size < this.request.limit) {
      const hit = this.#hits.takeFirst();
      if (hit === undefined) break;
      this.#memory?.add(-hitBytes);
      this.#awaited.set(hit.key, hit);
      keys.push(hit.key);
    }
    return keys;
  }

  /** Takes the whole document of a wanted key, or undefined if the key does not exist. */
  *accept(key: string, source: Source | undefined): Steps<void> {
    const reader = source?.type === this.#definition.keyType ? new SourceReader(source) : undefined;
    const sorter = this.#sorter;
    if (sorter !== undefined) {
      yield* sorter.accept(key, reader);
      return yield* this.#endSorting(sorter);
    }
    const indexed = this.#awaited.get(key);
    assert(indexed !== undefined, 'a page accepts only the keys that it wants');
    const hit = reader && (yield* this.#confirm(indexed, reader));
    if (reader === undefined || hit === undefined) {
      this.#admitSpare();
    } else {
      this.#addRow({ ...hit, values: yield* this.#readValues(hit, reader) });
    }
    this.#awaited.delete(key);
  }

  /**
   * Takes the wanted keys for which the index holds all that the result shows, and returns the
   * other keys. The index has every write that preceded the query, so each key has matched with
   * these values at some moment since the query has arrived.
   */
  *acceptAsIndexed(keys: readonly string[]): Steps<string[]> {
    if (this.#sorter !== undefined) return [...keys];
    const unread: string[] = [];
    for (const key of keys) {
      const hit = this.#awaited.get(key);
      assert(hit !== undefined, 'a page accepts only the keys that it wants');
      const values = listIndexedValues(this.request, hit);
      if (values === undefined) unread.push(key);
      else {
        this.#addRow({ ...hit, values });
        this.#awaited.delete(key);
        if (values.length > 0) yield;
      }
    }
    if (unread.length < keys.length) yield;
    return unread;
  }

  *#readValues(hit: Hit, reader: SourceReader): Steps<NamedValue[]> {
    let countedBytes = 0;
    const checkBytes = (bytes: number) => {
      this.#memory?.add(bytes - countedBytes);
      countedBytes = bytes;
    };
    const values = yield* listValues(this.request, hit, { reader, checkBytes });
    checkBytes(0);
    if (this.request.content === 'document' || reader.source.type === 'json') return values;
    // A field refers to the memory of its whole hash, which the result would keep without counting.
    return values.map(([name, value]) => [name, Buffer.from(value)]);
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
    const hit = yield* retestDocument(this.#definition, this.request, { key: indexed.key, reader });
    if (hit === undefined) return undefined;
    const whole = yield* completeSortValue(this.request, hit, reader);
    return { ...whole, score: indexed.score, explanation: indexed.explanation };
  }

  #addRow(row: Row): void {
    let bytes = row.key.length + VALUE_OVERHEAD_BYTES;
    for (const [name, value] of row.values) {
      bytes += name.length + value.length + VALUE_OVERHEAD_BYTES;
    }
    this.#memory?.add(bytes);
    this.#rows.push(row);
  }
}

/** Tests a document that has changed since it was indexed, in an index of its own. */
export function* retestDocument(
  definition: IndexDefinition,
  request: SearchRequest,
  { key, reader }: { readonly key: string; readonly reader: SourceReader },
): Steps<Hit | undefined> {
  const analysis = yield* analyze(definition, reader);
  if ('reason' in analysis) return undefined;
  const store = new DocumentStore(definition);
  yield* store.add(key, analysis, Number.POSITIVE_INFINITY);
  const hits: Hit[] = [];
  yield* findHits(store, request, { nowMs: 0, collect: (hit) => hits.push(hit) });
  return hits[0];
}
