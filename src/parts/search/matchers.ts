// The clauses of a query, bound to the terms of one index. A matcher has two jobs: it proposes
// postings that contain all its matches, and it tests and scores one document.
//
// Scores are those of Redis' scorer BM25STD: the sum, over the words and tags that match, of
// Okapi BM25 (Robertson and Zaragoza, 2009).

import { distanceBetween, positionOf, scoreRangesOfCircle } from '../datatypes/sorted-sets/geo.ts';
import type { Steps } from '../datatypes/steps.ts';
import type { Document, DocumentStore, Postings } from './document-store.ts';
import { occurInOrder, occurWithin, type Positions } from './proximity.ts';
import { type Bound, type Clause, isAbove, isBelow, type Proximity, type VectorProbe } from './query.ts';
import type { Field } from './schema-field.ts';
import type { Watch } from './term-watches.ts';
import { measureDistance } from './vectors.ts';
import { COSTS, type WorkMeter } from './work-meter.ts';

/** The score of a document that does not match. Other scores are not negative. */
export const NO_MATCH = -1;
const NO_POSITIONS: Positions = [];
/** Above this share of all documents, testing all of them is cheaper than merging postings. */
const CANDIDATE_SHARE_MAX = 0.4;
/** How quickly repetitions of a word stop counting, and how much the length of a text counts. */
const BM25_K1 = 1.2;
const BM25_B = 0.75;

export interface Candidates {
  readonly lists: readonly Postings[];
  /** The sum of the counts of the lists. */
  readonly count: number;
}

export interface Matcher {
  /** Returns undefined if the candidates would be more than `countMax`, or all documents. */
  propose(countMax: number): Steps<Candidates | undefined> | Candidates | undefined;
  /** The watches must have scanned the document. */
  score(document: Document): number;
  /** Returns the positions of the words that matched in the last document, if that matched. */
  findPositions(): Positions;
}

export interface MatchContext {
  readonly store: DocumentStore;
  readonly meter: WorkMeter;
}

/** What the scores use of all documents of an index. */
export interface Statistics {
  readonly all: { readonly count: number };
  readonly averageLength: number;
}

/**
 * Scores a term that `documentCount` documents have, and this document `frequency` times. Without
 * statistics, the score depends on this document alone.
 */
export function scoreTerm(
  statistics: Statistics | undefined,
  document: Document,
  { frequency, documentCount }: { readonly frequency: number; readonly documentCount: number },
): number {
  const saturated = saturate(statistics, document, frequency);
  if (statistics === undefined) return saturated;
  const others = Math.max(0, statistics.all.count - documentCount);
  return Math.log(1 + (others + 0.5) / (documentCount + 0.5)) * saturated;
}

export function saturate(
  statistics: Statistics | undefined,
  document: Document,
  frequency: number,
): number {
  const averageLength = statistics?.averageLength ?? 0;
  const relativeLength = averageLength > 0 ? document.length / averageLength : 1;
  return (
    (frequency * (BM25_K1 + 1)) / (frequency + BM25_K1 * (1 - BM25_B + BM25_B * relativeLength))
  );
}

/** Matches the documents in which a watch has found a term. */
export function matchTerms(
  watch: Watch,
  candidates: Candidates,
  { hasPositions, score }: { readonly hasPositions: boolean; score(document: Document): number },
): Matcher {
  return {
    propose: (countMax) => (candidates.count <= countMax ? candidates : undefined),
    score: (document) => (watch.positions.length === 0 ? NO_MATCH : score(document)),
    findPositions: () => (hasPositions ? watch.positions : NO_POSITIONS),
  };
}

/** Matches by a test that no postings can serve. */
export function matchByTest(score: (document: Document) => number): Matcher {
  return { propose: () => undefined, score, findPositions: () => NO_POSITIONS };
}

export function matchRange(
  context: MatchContext,
  { field, min, max }: Extract<Clause, { kind: 'range' }>,
): Matcher {
  const matches = (value: number) => isAbove(value, min) && isBelow(value, max);
  return matchNumbers(context, { field, ranges: [{ min, max }], matches, cost: COSTS.clause });
}

export function matchCircle(
  context: MatchContext,
  { field, circle: { center, radiusMeters } }: Extract<Clause, { kind: 'circle' }>,
): Matcher {
  const ranges = scoreRangesOfCircle(center, radiusMeters).map(([start, end]) => ({
    min: { value: start, isExclusive: false },
    max: { value: end, isExclusive: true },
  }));
  const matches = (geohash: number) => distanceBetween(center, positionOf(geohash)) <= radiusMeters;
  return matchNumbers(context, { field, ranges, matches, cost: COSTS.visit });
}

interface NumberFilter {
  readonly field: Field;
  /** These disjoint ranges contain all numbers that match. */
  readonly ranges: readonly { readonly min: Bound; readonly max: Bound }[];
  matches(value: number): boolean;
  /** The work of testing one number. */
  readonly cost: number;
}

function matchNumbers(
  { store, meter }: MatchContext,
  { field, ranges, matches, cost }: NumberFilter,
): Matcher {
  return {
    *propose(countMax) {
      const lists: Postings[] = [];
      let count = 0;
      for (const { min, max } of ranges) {
        for (const term of store.getDictionary(field).iterateFrom(min.value)) {
          if (!isBelow(term.value as number, max)) break;
          if (!isAbove(term.value as number, min)) continue;
          lists.push(term);
          count += term.count;
          if (count > countMax) return undefined;
          meter.charge(COSTS.visit);
          if (meter.isStepOver()) yield;
        }
      }
      return { lists, count };
    },
    score(document) {
      const start = store.findFieldStart(document, field.ordinal);
      const end = document.termIds[field.ordinal] as number;
      meter.charge((end - start) * cost);
      for (let at = start; at < end; at++) {
        const { value, dictionary } = store.getTerm(document.termIds[at] as number);
        if (dictionary === store.missingFields) break;
        if (matches(value as number)) return 0;
      }
      return NO_MATCH;
    },
    findPositions: () => NO_POSITIONS,
  };
}

/** Returns undefined if the document has no vector in the field. */
export function measureProbe(
  meter: WorkMeter,
  { field, vector }: VectorProbe,
  document: Document,
): number | undefined {
  const joined = document.vectors[field.ordinal];
  if (joined === undefined) return undefined;
  meter.charge(joined.length);
  return measureDistance(field, vector, joined);
}

function* propose(matcher: Matcher, countMax: number): Steps<Candidates | undefined> {
  const proposal = matcher.propose(countMax);
  return proposal === undefined || 'lists' in proposal ? proposal : yield* proposal;
}

/** Finds few candidates for a whole query, at a cost that is proportional to their number. */
export function* findCandidates(store: DocumentStore, root: Matcher): Steps<readonly Postings[]> {
  const worthwhileMax = CANDIDATE_SHARE_MAX * store.all.count;
  // Listing a range of numbers takes time, so the limit grows until the best clause is within it.
  for (let countMax = 64; ; countMax *= 8) {
    const candidates = yield* propose(root, Math.min(countMax, worthwhileMax));
    if (candidates !== undefined) return candidates.lists;
    if (countMax >= worthwhileMax) return [store.all];
    yield;
  }
}

function mergePositions(meter: WorkMeter, matchers: readonly Matcher[]): Positions {
  const lists = matchers.map((each) => each.findPositions()).filter((list) => list.length > 0);
  if (lists.length <= 1) return lists[0] ?? NO_POSITIONS;
  for (const list of lists) meter.charge(list.length * COSTS.visit);
  return lists.flat().sort((one, other) => one - other);
}

/** `proximity` is 'adjacent' for the words of a phrase. */
export function matchAll(
  meter: WorkMeter,
  children: readonly Matcher[],
  proximity: Proximity | 'adjacent',
): Matcher {
  return {
    *propose(countMax) {
      let best: Candidates | undefined;
      for (const child of children) {
        best = (yield* propose(child, best === undefined ? countMax : best.count - 1)) ?? best;
      }
      return best;
    },
    score(document) {
      let sum = 0;
      meter.charge(children.length * COSTS.clause);
      for (const child of children) {
        const score = child.score(document);
        if (score === NO_MATCH) return NO_MATCH;
        sum += score;
      }
      return areClose(meter, children, proximity) ? sum : NO_MATCH;
    },
    findPositions: () => mergePositions(meter, children),
  };
}

function areClose(
  meter: WorkMeter,
  matchers: readonly Matcher[],
  proximity: Proximity | 'adjacent',
): boolean {
  if (proximity !== 'adjacent' && !proximity.isOrdered && !Number.isFinite(proximity.slop)) {
    return true;
  }
  const lists = matchers.map((each) => each.findPositions()).filter((list) => list.length > 0);
  if (lists.length <= 1) return true;
  for (const list of lists) meter.charge(list.length * lists.length);
  if (proximity === 'adjacent') return occurInOrder(lists, { slop: 0, stepMin: 1 });
  const { slop, isOrdered } = proximity;
  return isOrdered ? occurInOrder(lists, { slop, stepMin: 0 }) : occurWithin(lists, slop);
}

export function matchAny(meter: WorkMeter, children: readonly Matcher[]): Matcher {
  const scores = new Float64Array(children.length);
  return {
    *propose(countMax) {
      const lists: Postings[] = [];
      let count = 0;
      for (const child of children) {
        const candidates = yield* propose(child, countMax - count);
        if (candidates === undefined) return undefined;
        for (const list of candidates.lists) lists.push(list);
        count += candidates.count;
      }
      return { lists, count };
    },
    score(document) {
      let sum = NO_MATCH;
      meter.charge(children.length * COSTS.clause);
      for (let at = 0; at < children.length; at++) {
        const score = (children[at] as Matcher).score(document);
        scores[at] = score;
        if (score !== NO_MATCH) sum = Math.max(sum, 0) + score;
      }
      return sum;
    },
    findPositions: () =>
      mergePositions(
        meter,
        children.filter((_, at) => scores[at] !== NO_MATCH),
      ),
  };
}

export function applyWeight(child: Matcher, weight: number): Matcher {
  return {
    ...child,
    score(document) {
      const score = child.score(document);
      return score === NO_MATCH ? NO_MATCH : score * weight;
    },
  };
}
