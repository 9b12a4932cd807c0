// The documents that match the filter of a query, in a snapshot of an index.
//
// If postings propose few candidates, only these are visited. Otherwise all documents are narrowed
// as a bitmap (clause-bitmaps.ts). Either way, #admit() applies the same rules to each candidate.

import { assert } from '../../../base/assert.ts';
import type { Steps } from '../../datatypes/steps.ts';
import { ClauseBinder, type KeyFilter } from '../clause-binder.ts';
import type { Document, DocumentStore, Postings, Snapshot } from '../document-store.ts';
import { findCandidates, type Matcher, NO_MATCH } from '../matchers.ts';
import type { Clause, Query, VectorProbe } from '../query.ts';
import type { SearchRequest } from '../search-request.ts';
import { DistanceBounds } from '../vector-codes/distance-bounds.ts';
import { COSTS, WorkMeter } from '../work-meter.ts';
import { ClauseBitmaps } from './clause-bitmaps.ts';
import type { DocumentBitmap } from './document-bitmap.ts';
import type { Column } from './document-table.ts';
import { type Explanation, explainScore } from './score-explanation.ts';

/** Up to this share of all documents, visiting each is cheaper than bitmaps or blocks of codes. */
const FEW_SHARE_MAX = 1 / 128;

export interface Visibility {
  /** Documents that have expired by this time are left out. */
  readonly nowMs: number;
  /**
   * Leaves out the other keys, which then affect neither the scores nor the limit of expansions. So
   * all words count as equally rare, and all documents as equally long.
   */
  readonly mayRead?: KeyFilter | undefined;
  /** The query sees this snapshot instead of the current documents, and closes it. */
  readonly snapshot?: Snapshot | undefined;
}

export type MatchRequest = Pick<SearchRequest, 'keys' | 'query'>;

/** Takes the number of a document. If it returns steps, they run before the next visit. */
export type MatchVisitor = (number: number, score: number) => Steps<void> | undefined;

export class Matches {
  readonly meter = new WorkMeter();
  readonly store: DocumentStore;
  readonly #snapshot: Snapshot;
  readonly #keys: ReadonlySet<string> | undefined;
  readonly #visibility: Visibility;
  readonly #expiries: Column | undefined;
  readonly #binder: ClauseBinder;
  #root!: Matcher;
  #candidates!: readonly Postings[] | DocumentBitmap;
  /** Whether all candidates are known to pass the filter. */
  #isExact = false;

  private constructor(store: DocumentStore, request: MatchRequest, visibility: Visibility) {
    this.store = store;
    this.#keys = request.keys;
    this.#visibility = visibility;
    this.#expiries = store.table.expiries;
    this.#binder = new ClauseBinder(store, this.meter, {
      mayRead: visibility.mayRead,
      scoring: request.query.scoring,
    });
    this.#snapshot = visibility.snapshot ?? store.openSnapshot();
  }

  /** The matches are valid while `use` runs. */
  static *find<Result>(
    store: DocumentStore,
    request: MatchRequest,
    { use, ...visibility }: Visibility & { use(matches: Matches): Steps<Result> },
  ): Steps<Result> {
    const matches = new Matches(store, request, visibility);
    try {
      yield* matches.#findCandidates(request.query.filter);
      return yield* use(matches);
    } finally {
      matches.#snapshot.close();
    }
  }

  getDocument(number: number): Document {
    return this.store.table.getDocument(number);
  }

  /** Returns bounds for the visits, unless the candidates are too few to gain from them. */
  openBounds({ field, vector }: VectorProbe): DistanceBounds | undefined {
    const candidates = this.#candidates;
    const codes = this.store.table.getCodes(field);
    if (codes === undefined || 'length' in candidates) return undefined;
    if (candidates.count() <= FEW_SHARE_MAX * this.store.all.count) return undefined;
    return new DistanceBounds(codes, vector, this.meter);
  }

  *count(): Steps<number> {
    const candidates = this.#candidates;
    if (!('length' in candidates) && this.#isSettled()) return candidates.count();
    let count = 0;
    yield* this.visit({ isScored: false }, () => void count++);
    return count;
  }

  /** Visits each match once. Without `isScored`, the visitor must ignore the scores. */
  *visit({ isScored }: { readonly isScored: boolean }, visitor: MatchVisitor): Steps<void> {
    const candidates = this.#candidates;
    if ('length' in candidates) return yield* this.#visitPostings(candidates, visitor);
    const isTested = isScored || !this.#isExact;
    const { meter } = this;
    let number = 0;
    // V8 compiles a loop in a plain function better than a loop in a generator.
    const visitSome = (): Steps<void> | undefined => {
      while ((number = candidates.findNext(number)) > 0) {
        const score = this.#admit(number, isTested);
        const steps = score === undefined ? undefined : visitor(number, score);
        if (steps !== undefined) return steps;
        meter.charge(COSTS.number);
        if (meter.isStepOver()) break;
      }
      return undefined;
    };
    for (let steps = visitSome(); number > 0; steps = visitSome()) {
      if (steps === undefined) yield;
      else yield* steps;
    }
  }

  /** Returns the score of a document that has been visited. */
  score(document: Document): number {
    const score = this.#test(document);
    assert(score !== undefined, 'the postings and the matchers find the same documents');
    return score;
  }

  /** Explains the score of a document that has been visited. */
  explain(query: Query, document: Document): Explanation {
    return explainScore(this.#binder, query, { document, score: this.score(document) });
  }

  *#findCandidates(filter: Clause): Steps<void> {
    this.#root = yield* this.#binder.bind(filter);
    const few = yield* findCandidates(this.#root, FEW_SHARE_MAX * this.store.all.count);
    if (few !== undefined) {
      this.#candidates = few;
      return;
    }
    const narrowed = yield* new ClauseBitmaps(this.#binder).narrow(
      filter,
      this.#snapshot.documents,
    );
    this.#candidates = narrowed.documents;
    this.#isExact = narrowed.isExact;
  }

  *#visitPostings(lists: readonly Postings[], visitor: MatchVisitor): Steps<void> {
    const { meter } = this;
    const seen = lists.length > 1 ? new Set<Document>() : undefined;
    for (const { documents } of lists) {
      // Later entries are newer than the snapshot.
      const { length } = documents;
      for (let at = 0; at < length; at++) {
        meter.charge(COSTS.visit);
        if (meter.isStepOver()) yield;
        const document = documents[at] as Document;
        if (!this.#snapshot.documents.has(document.number) || seen?.has(document)) continue;
        seen?.add(document);
        const score = this.#admit(document.number, true);
        const steps = score === undefined ? undefined : visitor(document.number, score);
        if (steps !== undefined) yield* steps;
      }
    }
  }

  /** Whether #admit() would admit every candidate. */
  #isSettled(): boolean {
    const isRestricted = this.#keys !== undefined || this.#visibility.mayRead !== undefined;
    return this.#isExact && this.#expiries === undefined && !isRestricted;
  }

  /** Returns the score of a candidate, or undefined if it is not a match. */
  #admit(number: number, isTested: boolean): number | undefined {
    const { nowMs, mayRead } = this.#visibility;
    if (this.#expiries !== undefined && this.#expiries.get(number) <= nowMs) return undefined;
    if (!isTested && this.#keys === undefined && mayRead === undefined) return 0;
    const document = this.getDocument(number);
    this.meter.charge(COSTS.visit);
    if (this.#keys?.has(document.key) === false) return undefined;
    if (mayRead !== undefined) {
      this.meter.charge(4 * COSTS.visit);
      // A test may be refused as too costly, which would reveal the words of a forbidden key.
      if (!mayRead(document.key)) return undefined;
    }
    return isTested ? this.#test(document) : 0;
  }

  #test(document: Document): number | undefined {
    this.meter.charge(COSTS.visit);
    this.#binder.watches.scan(document);
    const score = this.#root.score(document);
    return score === NO_MATCH ? undefined : this.#binder.finishScore(this.#root, score, document);
  }
}
