// Completes the order of SORTBY for a text field without SORTABLE, of which the index keeps only
// the beginning (analysis.ts). Hits whose beginnings are equal get their whole values from their
// documents. So a query reads no document for its order unless long texts begin alike.

import { assert } from '../../base/assert.ts';
import { BinaryHeap } from '../../base/lists/binary-heap.ts';
import { JsonError } from '../datatypes/json/value.ts';
import { STEP_ELEMENTS, type Steps } from '../datatypes/steps.ts';
import { isCut, readFirstValue } from './analysis.ts';
import { type BestHits, chooseOrder, type Hit, type HitOptions, measureHit } from './hits.ts';
import { SearchError } from './option-reader.ts';
import type { SearchRequest } from './search-request.ts';
import type { SourceReader } from './source.ts';

/** Returns the hit with its whole sort value, unless the document's value begins differently. */
export function* completeSortValue(
  { sortOrder }: SearchRequest,
  hit: Hit,
  reader: SourceReader,
): Steps<Hit> {
  const column = sortOrder?.column;
  if (column?.kind !== 'field' || !isCut(column.field, hit.sortValue)) return hit;
  try {
    const sortValue = yield* readFirstValue(column.field, reader);
    const isSame = typeof sortValue === 'string' && sortValue.startsWith(hit.sortValue as string);
    return isSame ? { ...hit, sortValue } : hit;
  } catch (error) {
    // The document has changed, and cannot be indexed.
    if (error instanceof SearchError || error instanceof JsonError) return hit;
    throw error;
  }
}

interface Settings extends Pick<HitOptions, 'memory'> {
  readonly request: SearchRequest;
  /** The hits that are kept beyond the end of the page. */
  readonly spareCount: number;
}

/** Orders the hits that may belong to a page. Its memory for texts grows only with the page. */
export class CutValueSorter {
  readonly #settings: Settings;
  readonly #skipCount: number;
  /** The hits whose documents have not been asked for, and those whose documents are awaited. */
  readonly #unread: Hit[] = [];
  readonly #awaited = new Map<string, Hit>();
  readonly #worstFirst: BinaryHeap<Hit>;

  private constructor(settings: Settings, skipCount: number) {
    const order = chooseOrder(settings.request);
    this.#settings = settings;
    this.#skipCount = skipCount;
    this.#worstFirst = new BinaryHeap((one, other) => order(other, one));
  }

  /** Returns undefined if the index alone has ordered the hits. */
  static *begin(
    { hits, skipCount }: BestHits,
    settings: Settings,
  ): Steps<CutValueSorter | undefined> {
    const { sortOrder, hasSortKeys } = settings.request;
    const column = sortOrder?.column;
    if (column?.kind !== 'field' || skipCount === undefined) return undefined;
    const counts = new Map<Hit['sortValue'], number>();
    for (const [at, { sortValue }] of hits.entries()) {
      if (isCut(column.field, sortValue)) counts.set(sortValue, (counts.get(sortValue) ?? 0) + 1);
      if (at % STEP_ELEMENTS === 0) yield;
    }
    const sorter = new CutValueSorter(settings, skipCount);
    for (const [at, hit] of hits.entries()) {
      const count = counts.get(hit.sortValue) ?? 0;
      if (count > 1 || (count === 1 && hasSortKeys)) sorter.#unread.push(hit);
      else sorter.#add(hit);
      if (at % STEP_ELEMENTS === 0) yield;
    }
    return sorter;
  }

  get isComplete(): boolean {
    return this.#unread.length === 0 && this.#awaited.size === 0;
  }

  wantedKeys(countMax: number): string[] {
    const hits = this.#unread.splice(-countMax);
    for (const hit of hits) this.#awaited.set(hit.key, hit);
    return hits.map(({ key }) => key);
  }

  /** `reader` is undefined if the key has no document. */
  *accept(key: string, reader: SourceReader | undefined): Steps<void> {
    const hit = this.#awaited.get(key);
    assert(hit !== undefined, 'a sorter accepts only the keys that it wants');
    this.#add(reader ? yield* completeSortValue(this.#settings.request, hit, reader) : hit);
    this.#awaited.delete(key);
  }

  /** Returns the hits from the offset on, once the sorter is complete. */
  *finish(): Steps<Hit[]> {
    const hits: Hit[] = [];
    while (this.#worstFirst.size > 0) {
      const hit = this.#worstFirst.takeFirst() as Hit;
      if (this.#worstFirst.size >= this.#skipCount) hits.push(hit);
      else this.#release(hit);
      if (this.#worstFirst.size % STEP_ELEMENTS === 0) yield;
    }
    return hits;
  }

  #add(hit: Hit): void {
    const { memory, request, spareCount } = this.#settings;
    memory?.add(measureText(hit));
    this.#worstFirst.add(hit);
    if (this.#worstFirst.size <= this.#skipCount + request.limit + spareCount) return;
    this.#release(this.#worstFirst.takeFirst() as Hit);
  }

  #release(hit: Hit): void {
    this.#settings.memory?.add(-measureText(hit) - measureHit(this.#settings.request));
  }
}

function measureText({ sortValue }: Hit): number {
  return typeof sortValue === 'string' ? sortValue.length : 0;
}
