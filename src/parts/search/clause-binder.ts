// Turns the clauses of a query into matchers, by looking up their words, tags and patterns in the
// dictionaries of an index.

import type { Steps } from '../datatypes/steps.ts';
import type { Dictionary } from './dictionary.ts';
import type { Document, DocumentStore, Term } from './document-store.ts';
import {
  applyWeight,
  type MatchContext,
  type Matcher,
  matchAll,
  matchAny,
  matchByTest,
  matchCircle,
  matchRange,
  matchTerms,
  measureProbe,
  measureSpread,
  NO_MATCH,
} from './matchers.ts';
import { refuse } from './option-reader.ts';
import type { Clause, FieldSet, Pattern } from './query.ts';
import { createScorer, type Scorer, type Scoring } from './scorers.ts';
import { TermWatches, Watch } from './term-watches.ts';
import { findStem } from './words.ts';
import { COSTS, type WorkMeter } from './work-meter.ts';

/** Each expansion takes about 100 bytes while the query runs. Redis silently stops at 200. */
export const EXPANSIONS_MAX = 250_000;

export type KeyFilter = (key: string) => boolean;

type WatchScorer = (watch: Watch, document: Document) => number;

interface BinderOptions {
  /** See Visibility. */
  readonly mayRead: KeyFilter | undefined;
  readonly scoring: Scoring;
}

export class ClauseBinder implements MatchContext {
  readonly store: DocumentStore;
  readonly meter: WorkMeter;
  readonly scorer: Scorer;
  readonly watches: TermWatches;
  readonly #stemmedFields = new Map<FieldSet, FieldSet>();
  readonly #matchers = new Map<Clause, Matcher>();
  readonly #mayRead: KeyFilter | undefined;
  readonly #measuresSpread: boolean;
  #expansionCount = 0;

  constructor(store: DocumentStore, meter: WorkMeter, { mayRead, scoring }: BinderOptions) {
    this.#mayRead = mayRead;
    this.#measuresSpread = scoring.measuresSpread;
    this.scorer = createScorer({ store, meter, usesStatistics: mayRead === undefined }, scoring);
    this.store = store;
    this.meter = meter;
    this.watches = new TermWatches(store, meter);
  }

  /** Completes the score that `root` has just given to a document. */
  finishScore(root: Matcher, score: number, document: Document): number {
    const findSpread = () => (this.#measuresSpread ? measureSpread(this.meter, root) : 1);
    return this.scorer.finish(score, document, findSpread);
  }

  *bind(clause: Clause): Steps<Matcher> {
    const matcher = yield* this.#createMatcher(clause);
    this.#matchers.set(clause, matcher);
    return matcher;
  }

  /** The clause must have been bound. */
  getMatcher(clause: Clause): Matcher {
    return this.#matchers.get(clause) as Matcher;
  }

  *#createMatcher(clause: Clause): Steps<Matcher> {
    const { store, meter } = this;
    switch (clause.kind) {
      case 'all':
        return matchByTest((document) => this.scorer.scoreAll(document));
      case 'none':
        return matchAny(this, []);
      case 'word':
        return yield* this.#bindWord(clause);
      case 'pattern':
        return yield* this.#watchWords(
          clause.fields,
          yield* this.#expand(store.words, clause.pattern),
        );
      case 'phrase': {
        const words: Matcher[] = [];
        for (const word of clause.words) words.push(yield* this.#watchWord(clause.fields, word));
        return matchAll(meter, words, 'adjacent');
      }
      case 'tags':
        return yield* this.#bindTags(clause);
      case 'missing': {
        const term = store.missingFields.get(clause.field.ordinal);
        return yield* this.#watch(new Set([clause.field]), term ? [term] : [], () => 0);
      }
      case 'range':
        return matchRange(this, clause);
      case 'circle':
        return matchCircle(this, clause);
      case 'vector-range':
        return matchByTest((document) => {
          const distance = measureProbe(meter, clause.probe, document);
          return distance !== undefined && distance <= clause.radius ? 0 : NO_MATCH;
        });
      case 'and':
        return matchAll(meter, yield* this.#bindEach(clause.children), clause.proximity);
      case 'or':
        return matchAny(this, yield* this.#bindEach(clause.children));
      case 'not': {
        const child = yield* this.bind(clause.child);
        return matchByTest((document) => (child.score(document) === NO_MATCH ? 0 : NO_MATCH));
      }
      case 'optional': {
        const child = yield* this.bind(clause.child);
        return matchByTest((document) => Math.max(0, child.score(document)));
      }
      case 'weighted':
        return applyWeight(yield* this.bind(clause.child), clause.weight);
    }
  }

  *#bindEach(clauses: readonly Clause[]): Steps<Matcher[]> {
    const matchers: Matcher[] = [];
    for (const clause of clauses) {
      matchers.push(yield* this.bind(clause));
      this.meter.charge(10 * COSTS.visit);
      if (this.meter.isStepOver()) yield;
    }
    return matchers;
  }

  /** As in Redis, a word matches itself, its stem, and the words that have this stem. */
  *#bindWord({ fields, word, isStemmed }: Extract<Clause, { kind: 'word' }>): Steps<Matcher> {
    const exact = yield* this.#watchWord(fields, word);
    const stemmedFields = this.#findStemmedFields(fields);
    if (!isStemmed || stemmedFields.size === 0) return exact;
    const forms = [exact];
    const root = findStem(word);
    if (root !== word) forms.push(yield* this.#watchWord(stemmedFields, root));
    const stem = this.store.stems.get(root);
    if (stem !== undefined) {
      const score: WatchScorer = (watch, document) =>
        this.scorer.scoreTerm(document, watch.count, stem.count);
      forms.push(yield* this.#watch(stemmedFields, [...stem.words], score));
    }
    return forms.length === 1 ? exact : matchAny(this, forms);
  }

  #findStemmedFields(fields: FieldSet): FieldSet {
    const select = () => new Set([...fields].filter((field) => !field.flags.has('NOSTEM')));
    return this.#stemmedFields.getOrInsertComputed(fields, select);
  }

  *#bindTags({ field, tags }: Extract<Clause, { kind: 'tags' }>): Steps<Matcher> {
    const { store, scorer } = this;
    const dictionary = store.getDictionary(field);
    const terms = new Set<Term>();
    for (const tag of tags) {
      const found =
        typeof tag === 'string' ? [dictionary.get(tag)] : yield* this.#expand(dictionary, tag);
      for (const term of found) {
        if (term !== undefined) terms.add(term);
        this.meter.charge(COSTS.visit);
        if (this.meter.isStepOver()) yield;
      }
    }
    return yield* this.#watch(new Set([field]), [...terms], ({ termIds }, document) => {
      let sum = 0;
      for (const id of termIds.length === 1 ? termIds : new Set(termIds)) {
        sum = scorer.combine(sum, scorer.scoreTerm(document, 1, store.getTerm(id).count));
      }
      return sum;
    });
  }

  *#expand(dictionary: Dictionary<Term>, { prefix, matches }: Pattern): Steps<Term[]> {
    const mayRead = this.#mayRead;
    const terms: Term[] = [];
    for (const term of dictionary.iterateFrom(prefix)) {
      const value = term.value as string;
      if (!value.startsWith(prefix)) break;
      if (matches(value) && (mayRead === undefined || (yield* this.#isReadable(term, mayRead)))) {
        terms.push(term);
        if (++this.#expansionCount > EXPANSIONS_MAX) {
          refuse(`ERR the patterns match more than ${EXPANSIONS_MAX} terms. Make them longer.`);
        }
      }
      this.meter.charge(COSTS.visit + value.length * COSTS.clause);
      if (this.meter.isStepOver()) yield;
    }
    return terms;
  }

  /** Whether a document that the user may read has the term. */
  *#isReadable({ documents }: Term, mayRead: KeyFilter): Steps<boolean> {
    for (const { key } of documents) {
      if (mayRead(key)) return true;
      this.meter.charge(4 * COSTS.visit);
      if (this.meter.isStepOver()) yield;
    }
    return false;
  }

  #watchWord(fields: FieldSet, word: string): Steps<Matcher> {
    const term = this.store.words.get(word);
    return this.#watchWords(fields, term === undefined ? [] : [term]);
  }

  /** The words count as one word, which is as rare as the first of them in the document. */
  #watchWords(fields: FieldSet, words: readonly Term[]): Steps<Matcher> {
    const { store } = this;
    return this.#watch(fields, words, ({ frequency, termIds }, document) => {
      const documentCount = store.getTerm(termIds[0] as number).count;
      return this.scorer.scoreTerm(document, frequency, documentCount);
    });
  }

  *#watch(fields: FieldSet, terms: readonly Term[], score: WatchScorer): Steps<Matcher> {
    const watch = new Watch(fields);
    let count = 0;
    for (const term of terms) {
      this.watches.add(watch, term);
      count += term.count;
      this.meter.charge(COSTS.visit);
      if (this.meter.isStepOver()) yield;
    }
    return matchTerms(
      watch,
      { lists: terms, count },
      {
        hasPositions: terms[0]?.dictionary === this.store.words,
        score: (document) => score(watch, document),
      },
    );
  }
}
