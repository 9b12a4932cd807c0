// Turns the matches of a query (selection/) into hits, and defines their order. A page builds hits
// only for its best matches. The others are counted, and compared by a single value.

import { type Steps, sortInSteps } from '../datatypes/steps.ts';
import { isCut, type Value } from './analysis.ts';
import type { Document, DocumentStore } from './document-store.ts';
import { measureProbe } from './matchers.ts';
import type { NearestNeighbors } from './query.ts';
import { type KnownValues, listShownFields, readIndexedValues } from './result-values.ts';
import type { Field } from './schema-field.ts';
import type { SearchRequest, SortOrder } from './search-request.ts';
import { Matches, type Visibility } from './selection/matches.ts';
import { measureNearest } from './selection/nearest.ts';
import { partition, Ranking } from './selection/ranking.ts';
import { type Explanation, measureExplanation } from './selection/score-explanation.ts';
import { COSTS } from './work-meter.ts';

/** The object of a hit or of a ranked document, with its numbers and its place in an array. */
const HIT_BYTES = 100;
/** A value that a hit shares with the index. */
const FIELD_VALUE_BYTES = 16;
/** Each spare hit of KNN must be measured, so it has only this many more spares than results. */
const SPARE_NEIGHBORS = 64;
const NO_DISTANCES: readonly number[] = [];

export interface Hit extends KnownValues {
  readonly digest: number;
  /** It is 0 if the request neither shows scores nor is ordered by them. */
  readonly score: number;
  readonly explanation?: Explanation | undefined;
  readonly sortValue: Value | undefined;
}

export interface HitOptions extends Visibility {
  /** Gets measureHit() for each hit that is kept, and its negation for each that is dropped. */
  readonly memory?: { add(bytes: number): void } | undefined;
}

export interface CollectOptions extends HitOptions {
  /** If it is false, all scores are 0, and most filters need no test of each document. */
  readonly isScored?: boolean;
  /** The document is valid only during the call. */
  collect(hit: Hit, document: Document): void;
}

export interface BestHits {
  /** The number of all matches, or of the nearest neighbors. */
  readonly total: number;
  /** The hits from the offset on, in no particular order. KNN may have more than the limit. */
  readonly hits: Hit[];
  /** The hits that follow these, from the worst to the best. */
  readonly spares: Hit[];
  /**
   * Defined if the order of the hits may depend on the ends of cut values. They then include all
   * matches that may belong to the page, and so many of them precede the offset.
   */
  readonly skipCount?: number;
}

/** A match, with the value by which it is ranked. */
interface Ranked {
  readonly number: number;
  readonly value: Value | undefined;
}

/** The signs are 1 for an ascending order, and -1 for a descending order. */
interface Direction {
  readonly valueSign: number;
  readonly keySign: number;
}

const NEAREST_FIRST: Direction = { valueSign: 1, keySign: 1 };
const HIGHEST_FIRST: Direction = { valueSign: -1, keySign: 1 };

/** Returns the memory of each hit of a request. */
export function measureHit(request: SearchRequest): number {
  return HIT_BYTES + FIELD_VALUE_BYTES * (listShownFields(request)?.length ?? 0);
}

/** Collects each match in no particular order, or else the nearest neighbors by their distance. */
export function findHits(
  store: DocumentStore,
  request: SearchRequest,
  options: CollectOptions,
): Steps<void> {
  const { isScored = true, collect } = options;
  const { nearest } = request.query;
  function* use(matches: Matches): Steps<void> {
    const finder = new HitFinder(matches, request, options);
    if (nearest === undefined) {
      return yield* matches.visit({ isScored }, (number, score) => {
        const document = matches.getDocument(number);
        collect(finder.createHit(document, isScored ? score : 0), document);
        return undefined;
      });
    }
    const { best } = yield* finder.rankNearest(nearest, nearest.count);
    for (const { number } of yield* sortInSteps(best, orderRanked(matches, NEAREST_FIRST))) {
      const document = matches.getDocument(number);
      collect(finder.createHit(document, isScored ? matches.score(document) : 0), document);
      if (matches.meter.isStepOver()) yield;
    }
  }
  return Matches.find(store, request, { ...options, use });
}

/** Finds the hits of a page. Its memory grows with the end of the page, not with the matches. */
export function findBestHits(
  store: DocumentStore,
  request: SearchRequest,
  options: HitOptions & { readonly spareCount: number },
): Steps<BestHits> {
  const use = (matches: Matches) =>
    new HitFinder(matches, request, options).findBest(options.spareCount);
  return Matches.find(store, request, { ...options, use });
}

class HitFinder {
  readonly #matches: Matches;
  readonly #request: SearchRequest;
  readonly #memory: HitOptions['memory'];
  readonly #shownFields: readonly Field[] | undefined;

  constructor(matches: Matches, request: SearchRequest, { memory }: HitOptions) {
    this.#matches = matches;
    this.#request = request;
    this.#memory = memory;
    this.#shownFields = listShownFields(request);
  }

  *findBest(spareCount: number): Steps<BestHits> {
    const { query, offset, limit } = this.#request;
    const { nearest } = query;
    if (nearest === undefined && limit === 0) {
      return { total: yield* this.#matches.count(), hits: [], spares: [] };
    }
    const { total, best } = yield* nearest === undefined
      ? this.#rankMatches(offset + limit + spareCount)
      : this.rankNearest(
          nearest,
          nearest.count + Math.min(spareCount, nearest.count + SPARE_NEIGHBORS),
        );
    const count = nearest?.count ?? limit;
    const order = orderRanked(
      this.#matches,
      nearest === undefined ? this.#chooseDirection() : NEAREST_FIRST,
    );
    yield* partition(best, count, order);
    const worstFirst = yield* sortInSteps(best.splice(count), (one, other) => order(other, one));
    if (nearest === undefined && best.some(({ value }) => this.#isCut(value))) {
      return { total, ...(yield* this.#includeTies(best, worstFirst)) };
    }
    const spares = yield* this.#createHits(worstFirst);
    const hits = yield* this.#createHits(best);
    if (nearest === undefined) return { total, hits, spares };
    if (hits.some(({ sortValue }) => this.#isCut(sortValue))) {
      return { total: Math.min(total, count), hits, spares, skipCount: offset };
    }
    // The offset of KNN applies after SORTBY has ordered the neighbors.
    if (offset > 0) yield* partition(hits, offset, chooseOrder(this.#request));
    const skipped = hits.splice(0, offset);
    this.#memory?.add(-measureHit(this.#request) * skipped.length);
    return { total: Math.min(total, count), hits, spares };
  }

  #isCut(value: Value | undefined): boolean {
    const column = this.#request.sortOrder?.column;
    return column?.kind === 'field' && isCut(column.field, value);
  }

  /** Adds the matches outside a page whose cut values equal its first value or its last value. */
  *#includeTies(page: Ranked[], worstFirst: Ranked[]): Steps<Omit<BestHits, 'total'>> {
    const { offset, sortOrder } = this.#request;
    const order = orderRanked(this.#matches, this.#chooseDirection());
    const ranked = yield* sortInSteps(page, order);
    const first = ranked[0] as Ranked;
    const last = ranked.at(-1) as Ranked;
    const mayTieBefore = offset > 0 && this.#isCut(first.value);
    const tiesAfter = this.#isCut(last.value) && worstFirst.at(-1)?.value === last.value;
    const hitBytes = measureHit(this.#request);
    let skipCount = 0;
    if (mayTieBefore || tiesAfter) {
      yield* this.#matches.visit({ isScored: false }, (number) => {
        const match = { number, value: this.#readSortValue(number, sortOrder!.column) };
        const isBefore = mayTieBefore && match.value === first.value && order(match, first) < 0;
        const isAfter = tiesAfter && match.value === last.value && order(match, last) > 0;
        if (!isBefore && !isAfter) return undefined;
        skipCount += Number(isBefore);
        this.#memory?.add(hitBytes);
        ranked.push(match);
        return undefined;
      });
    }
    const spares = worstFirst.filter(({ value }) => !tiesAfter || value !== last.value);
    this.#memory?.add(hitBytes * (spares.length - worstFirst.length));
    const hits = yield* this.#createHits(ranked);
    return { hits, spares: yield* this.#createHits(spares), skipCount };
  }

  /** Returns the nearest matches. The total counts only the matches that were measured. */
  *rankNearest(probe: NearestNeighbors, count: number): Steps<{ total: number; best: Ranked[] }> {
    if (count === 0) return { total: 0, best: [] };
    const ranking = this.#createRanking(count, NEAREST_FIRST);
    let total = 0;
    const collect = (number: number, value: number) => {
      total += 1;
      return ranking.add({ number, value });
    };
    yield* measureNearest(this.#matches, { probe, count, collect });
    return { total, best: yield* ranking.takeFrom(0) };
  }

  /** `nearestDistance` is the distance from the probe of KNN, if that has been measured. */
  createHit(document: Document, score: number, nearestDistance?: number): Hit {
    const { dialect, probes, sortOrder } = this.#request;
    const { meter, store } = this.#matches;
    const fields = this.#shownFields;
    meter.charge((4 + (fields?.length ?? 0)) * COSTS.visit);
    const distances =
      probes.length === 0
        ? NO_DISTANCES
        : probes.map(
            (probe, at) =>
              (at === 0 ? nearestDistance : undefined) ?? measureProbe(meter, probe, document),
          );
    const column = sortOrder?.column;
    const sortValue =
      column?.kind === 'distance'
        ? distances[column.probe]
        : column && store.getSortValue(document, column.field.ordinal);
    const fieldValues = fields && readIndexedValues(store, document, { fields, dialect });
    return { key: document.key, digest: document.digest, score, distances, sortValue, fieldValues };
  }

  /** Returns the matches from the offset on, up to the rank `end`. */
  *#rankMatches(end: number): Steps<{ total: number; best: Ranked[] }> {
    const { sortOrder, offset } = this.#request;
    const { meter, store } = this.#matches;
    const direction = this.#chooseDirection();
    const ranking = this.#createRanking(end, direction);
    const sorted = sortOrder?.column;
    const column = sorted?.kind === 'field' ? store.table.getColumn(sorted.field) : undefined;
    let total = 0;
    yield* this.#matches.visit({ isScored: sorted === undefined }, (number, score) => {
      total += 1;
      let value: Value | undefined = score;
      if (column !== undefined) {
        value = column.get(number);
        // Most matches of a first page end here, without an object.
        if (direction.valueSign * (value - (ranking.limit?.value as number)) > 0) return undefined;
      } else if (sorted !== undefined) value = this.#readSortValue(number, sorted);
      meter.charge(4 * COSTS.clause);
      return ranking.add({ number, value });
    });
    return { total, best: yield* ranking.takeFrom(offset) };
  }

  #readSortValue(number: number, column: SortOrder['column']): Value | undefined {
    const { meter, store } = this.#matches;
    const document = this.#matches.getDocument(number);
    meter.charge(COSTS.visit);
    if (column.kind === 'field') return store.getSortValue(document, column.field.ordinal);
    return measureProbe(meter, this.#request.probes[column.probe]!, document);
  }

  #createRanking(capacity: number, direction: Direction): Ranking<Ranked> {
    const hitBytes = measureHit(this.#request);
    const onResize = (change: number) => this.#memory?.add(change * hitBytes);
    return new Ranking({ capacity, order: orderRanked(this.#matches, direction), onResize });
  }

  #chooseDirection(): Direction {
    const { sortOrder } = this.#request;
    if (sortOrder === undefined) return HIGHEST_FIRST;
    const sign = sortOrder.isDescending ? -1 : 1;
    return { valueSign: sign, keySign: sign };
  }

  *#createHits(ranked: readonly Ranked[]): Steps<Hit[]> {
    const matches = this.#matches;
    const { sortOrder, query, hasScores, explainsScores } = this.#request;
    const isByScore = sortOrder === undefined && query.nearest === undefined;
    const hits: Hit[] = [];
    for (const { number, value } of ranked) {
      const document = matches.getDocument(number);
      let score = 0;
      if (isByScore) score = value as number;
      else if (hasScores) score = matches.score(document);
      const hit = this.createHit(document, score, query.nearest && (value as number));
      hits.push(explainsScores ? { ...hit, explanation: this.#explain(document) } : hit);
      if (matches.meter.isStepOver()) yield;
    }
    return hits;
  }

  #explain(document: Document): Explanation {
    const explanation = this.#matches.explain(this.#request.query, document);
    this.#memory?.add(measureExplanation(explanation));
    return explanation;
  }
}

/**
 * Returns the order of the results: that of SORTBY, else by distance for KNN, else by score.
 * Documents without the sorted field come last in both directions.
 */
export function chooseOrder({ sortOrder, query }: SearchRequest): (one: Hit, other: Hit) => number {
  if (sortOrder !== undefined) {
    const sign = sortOrder.isDescending ? -1 : 1;
    return (one, other) =>
      compareValues(one.sortValue, other.sortValue, sign) || sign * compareKeys(one, other);
  }
  if (query.nearest !== undefined) return compareDistances;
  return (one, other) => compareValues(one.score, other.score, -1) || compareKeys(one, other);
}

function compareDistances(one: Hit, other: Hit): number {
  return compareValues(one.distances[0], other.distances[0], 1) || compareKeys(one, other);
}

function orderRanked(
  matches: Matches,
  { valueSign, keySign }: Direction,
): (one: Ranked, other: Ranked) => number {
  return (one, other) =>
    compareValues(one.value, other.value, valueSign) ||
    keySign * compareKeys(matches.getDocument(one.number), matches.getDocument(other.number));
}

function compareValues(one: Value | undefined, other: Value | undefined, sign: number): number {
  const lacksOne = one === undefined || Number.isNaN(one);
  const lacksOther = other === undefined || Number.isNaN(other);
  if (lacksOne || lacksOther) return Number(lacksOne) - Number(lacksOther);
  return one === other ? 0 : one < other ? -sign : sign;
}

/**
 * Ties are broken by key, so that all nodes return the same pages. Shorter keys come first, which
 * puts numbered keys in the order of their creation, as Redis does.
 */
export function compareKeys(
  { key: one }: Pick<Hit, 'key'>,
  { key: other }: Pick<Hit, 'key'>,
): number {
  return one.length - other.length || (one > other ? 1 : -Number(one < other));
}
