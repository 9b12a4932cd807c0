// The formulas by which SCORER ranks the matches of a query, as Redis defines them. The matchers
// score each clause that matches and add these scores up, and the scorer completes the sum.
//
// The default, BM25STD, is Okapi BM25 (Robertson and Zaragoza, 2009).

import { type Document, type DocumentStore, GAP_ID, weighField } from './document-store.ts';
import { COSTS, type WorkMeter } from './work-meter.ts';

/** How quickly repetitions of a word stop counting. */
const BM25_K1 = 1.2;
/** How much the length of a text counts, in BM25STD and in the earlier BM25 of Redis. */
const STANDARD_B = 0.75;
const EARLIER_B = 0.5;

export interface Scoring {
  readonly name: keyof typeof SCORERS;
  /** BM25STD.TANH divides a score by this factor first. */
  readonly tanhFactor: number;
  /** Whether distances between words count. Redis ignores them in the filter of KNN. */
  readonly measuresSpread: boolean;
}

export const DEFAULT_SCORING: Scoring = { name: 'BM25STD', tanhFactor: 4, measuresSpread: true };

export interface ScorerContext {
  readonly store: DocumentStore;
  readonly meter: WorkMeter;
  /** If false, a score depends on its document alone, and so reveals nothing about the others. */
  readonly usesStatistics: boolean;
}

export interface Scorer {
  /** Scores a term that this document has `frequency` times, and `documentCount` documents have. */
  scoreTerm(document: Document, frequency: number, documentCount: number): number;
  /** Scores `*`. */
  scoreAll(document: Document): number;
  /** Scores a number in a range, or a location in a circle. */
  scoreNumber(document: Document): number;
  /** Combines the scores of two alternatives that both match. */
  combine(one: number, other: number): number;
  /** `measureSpread` returns how far the words of the query are apart, which is at least 1. */
  finish(sum: number, document: Document, measureSpread: () => number): number;
}

type ScorerFactory = (context: ScorerContext, scoring: Scoring) => Scorer;

const SCORERS = {
  BM25STD: createStandardBm25,
  'BM25STD.TANH': (context, { tanhFactor }) => ({
    ...createStandardBm25(context),
    finish: (sum, document) => Math.tanh((sum * document.score) / tanhFactor),
  }),
  BM25: createEarlierBm25,
  TFIDF: (context) => createTfIdf(context, (document) => findHighestFrequency(context, document)),
  'TFIDF.DOCNORM': (context) => createTfIdf(context, ({ length }) => length),
  DISMAX: () => ({ ...FREQUENCIES, combine: Math.max }),
  DOCSCORE: () => ({ ...FREQUENCIES, finish: (_, document) => document.score }),
} satisfies Record<string, ScorerFactory>;

/** Sums the frequencies of the terms. The other scorers replace parts of it. */
const FREQUENCIES: Scorer = {
  scoreTerm: (_, frequency) => frequency,
  scoreAll: () => 1,
  scoreNumber: () => 1,
  combine: (one, other) => one + other,
  finish: (sum) => sum,
};

export function isScorerName(name: string): name is Scoring['name'] {
  return Object.hasOwn(SCORERS, name);
}

export function createScorer(context: ScorerContext, scoring: Scoring): Scorer {
  const create: ScorerFactory = SCORERS[scoring.name];
  return create(context, scoring);
}

function createStandardBm25({ store, usesStatistics }: ScorerContext): Scorer {
  const saturate = (document: Document, frequency: number) => {
    const averageLength = usesStatistics ? store.averageLength : 0;
    const relativeLength = averageLength > 0 ? document.length / averageLength : 1;
    const damping = BM25_K1 * (1 - STANDARD_B + STANDARD_B * relativeLength);
    return (frequency * (BM25_K1 + 1)) / (frequency + damping);
  };
  return {
    ...FREQUENCIES,
    scoreTerm(document, frequency, documentCount) {
      const saturated = saturate(document, frequency);
      if (!usesStatistics) return saturated;
      const others = Math.max(0, store.all.count - documentCount);
      return Math.log(1 + (others + 0.5) / (documentCount + 0.5)) * saturated;
    },
    scoreAll: (document) => saturate(document, 1),
    scoreNumber: () => 0,
    finish: (sum, document) => sum * document.score,
  };
}

/** Redis uses the average length where Okapi BM25 has the relative length of the document. */
function createEarlierBm25(context: ScorerContext): Scorer {
  const saturate = (frequency: number) => {
    const averageLength = context.usesStatistics ? context.store.averageLength : 1;
    return frequency / (frequency + BM25_K1 * (1 - EARLIER_B + EARLIER_B * averageLength));
  };
  return {
    ...FREQUENCIES,
    scoreTerm: (_, frequency, count) => measureRarity(context, count) * saturate(frequency),
    scoreAll: () => saturate(1),
    scoreNumber: () => saturate(1),
    finish: (sum, document, measureSpread) => (sum * document.score) / measureSpread(),
  };
}

function createTfIdf(context: ScorerContext, findNorm: (document: Document) => number): Scorer {
  return {
    ...FREQUENCIES,
    scoreTerm: (_, frequency, count) => measureRarity(context, count) * frequency,
    finish(sum, document, measureSpread) {
      const norm = findNorm(document);
      return norm === 0 ? 0 : (sum * document.score) / norm / measureSpread();
    },
  };
}

/** Returns the inverse document frequency, which Redis rounds down. */
function measureRarity({ store, usesStatistics }: ScorerContext, documentCount: number): number {
  if (!usesStatistics) return 1;
  return Math.floor(Math.log2(1 + (store.all.count + 1) / Math.max(1, documentCount)));
}

/** Returns the weighted frequency of the most frequent word or stem of a document. */
function findHighestFrequency({ store, meter }: ScorerContext, document: Document): number {
  const frequencies = new Map<object, number>();
  let highest = 0;
  const count = (wordOrStem: object, weight: number) => {
    const frequency = (frequencies.get(wordOrStem) ?? 0) + weight;
    frequencies.set(wordOrStem, frequency);
    highest = Math.max(highest, frequency);
  };
  for (const field of store.definition.fields) {
    if (field.kind !== 'TEXT') continue;
    const start = store.findFieldStart(document, field.ordinal);
    const end = document.termIds[field.ordinal] as number;
    meter.charge((end - start) * COSTS.visit);
    for (const id of document.termIds.slice(start, end)) {
      const term = id === GAP_ID ? undefined : store.getTerm(id);
      if (term?.dictionary !== store.words) continue;
      count(term, weighField(field));
      if (term.stem !== undefined && !field.flags.has('NOSTEM')) count(term.stem, 1);
    }
  }
  return highest;
}
