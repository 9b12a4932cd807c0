// Narrows a large set of documents to the matches of a clause, by combining postings as bitmaps.
// That costs a small part of a test for each document. Where postings cannot decide, as for a
// phrase, the result is not exact: it has all matches, and the matcher must still test each member.

import type { Steps } from '../../datatypes/steps.ts';
import type { ClauseBinder } from '../clause-binder.ts';
import { propose } from '../matchers.ts';
import { type Clause, isAbove, isBelow } from '../query.ts';
import { DistanceBounds } from '../vector-codes/distance-bounds.ts';
import { COSTS } from '../work-meter.ts';
import type { DocumentBitmap } from './document-bitmap.ts';

/** Testing a document costs as much as reading this many entries of postings. */
const ENTRIES_PER_TEST = 16;
/** Each level holds a bitmap or two, so deeper clauses are left to their matchers. */
const DEPTH_MAX = 8;

export interface Narrowed {
  /** It may be the set that was passed in, so it must not be changed. */
  readonly documents: DocumentBitmap;
  /** Whether all members match. */
  readonly isExact: boolean;
}

export class ClauseBitmaps {
  readonly #binder: ClauseBinder;

  /** The binder must have bound the clauses. */
  constructor(binder: ClauseBinder) {
    this.#binder = binder;
  }

  *narrow(clause: Clause, within: DocumentBitmap, depth = 0): Steps<Narrowed> {
    const { meter } = this.#binder;
    const unchanged = { documents: within, isExact: false };
    if (depth > DEPTH_MAX) return unchanged;
    meter.charge(COSTS.visit + 4 * within.wordCount);
    if (meter.isStepOver()) yield;
    switch (clause.kind) {
      case 'all':
      case 'optional':
        return { documents: within, isExact: true };
      case 'weighted':
        return yield* this.narrow(clause.child, within, depth + 1);
      case 'and':
        return yield* this.#intersect(clause, within, depth + 1);
      case 'or':
        return yield* this.#unite(clause.children, within, depth + 1);
      case 'not': {
        const child = yield* this.narrow(clause.child, within, depth + 1);
        if (!child.isExact) return unchanged;
        const documents = within.copy();
        documents.deleteAll(child.documents);
        return { documents, isExact: true };
      }
      case 'vector-range':
        return { documents: yield* this.#keepNear(clause, within), isExact: false };
      case 'range':
        return (yield* this.#readRange(clause, within)) ?? unchanged;
      default:
        return (yield* this.#readPostings(clause, within)) ?? unchanged;
    }
  }

  *#intersect(
    { children, proximity }: Extract<Clause, { kind: 'and' }>,
    within: DocumentBitmap,
    depth: number,
  ): Steps<Narrowed> {
    let documents = within;
    let isExact = !proximity.isOrdered && !Number.isFinite(proximity.slop);
    for (const child of children.toSorted((one, other) => rankCost(one) - rankCost(other))) {
      const narrowed = yield* this.narrow(child, documents, depth);
      documents = narrowed.documents;
      isExact &&= narrowed.isExact;
    }
    return { documents, isExact };
  }

  *#unite(children: readonly Clause[], within: DocumentBitmap, depth: number): Steps<Narrowed> {
    const documents = within.createEmpty();
    let isExact = true;
    for (const child of children) {
      const narrowed = yield* this.narrow(child, within, depth);
      if (narrowed.documents === within) return narrowed;
      documents.addAll(narrowed.documents);
      isExact &&= narrowed.isExact;
    }
    return { documents, isExact };
  }

  /** A column is read faster than the many short postings of a range. */
  *#readRange(
    clause: Extract<Clause, { kind: 'range' }>,
    within: DocumentBitmap,
  ): Steps<Narrowed | undefined> {
    const { store, meter } = this.#binder;
    const { field, min, max } = clause;
    const column = store.table.getColumn(field);
    if (column?.irregularCount !== 0) return yield* this.#readPostings(clause, within);
    const documents = yield* within.filter(meter, (number) => {
      const value = column.get(number);
      return isAbove(value, min) && isBelow(value, max);
    });
    return { documents, isExact: true };
  }

  /** Returns undefined if the clause has no postings, or if testing the documents is cheaper. */
  *#readPostings(clause: Clause, within: DocumentBitmap): Steps<Narrowed | undefined> {
    const { meter, store } = this.#binder;
    const matcher = this.#binder.getMatcher(clause);
    const candidates = yield* propose(matcher, ENTRIES_PER_TEST * within.count());
    if (candidates === undefined) return undefined;
    const documents = within.createEmpty();
    for (const postings of candidates.lists) {
      yield* store.postingsBitmaps.find(postings, { within, found: documents, meter });
    }
    return { documents, isExact: this.#arePostingsExact(clause) };
  }

  /** The postings of a word do not tell in which field it occurs. */
  #arePostingsExact(clause: Clause): boolean {
    if (clause.kind !== 'word' && clause.kind !== 'pattern') {
      return ['none', 'tags', 'range', 'missing'].includes(clause.kind);
    }
    const { fields } = this.#binder.store.definition;
    this.#binder.meter.charge(fields.length * COSTS.clause);
    return fields.every(
      (field) => field.kind !== 'TEXT' || (clause.fields.has(field) && !field.flags.has('NOSTEM')),
    );
  }

  /** Leaves out the documents whose codes show that they are too far away. */
  *#keepNear(
    { probe, radius }: Extract<Clause, { kind: 'vector-range' }>,
    within: DocumentBitmap,
  ): Steps<DocumentBitmap> {
    const { store, meter } = this.#binder;
    const codes = store.table.getCodes(probe.field);
    if (codes === undefined) return within;
    const bounds = new DistanceBounds(codes, probe.vector, meter);
    return yield* within.filter(meter, (number) => !bounds.isBeyond(number, radius));
  }
}

/** Costly clauses come last, when the others may have left so few documents that they are cheap. */
function rankCost({ kind }: Clause): number {
  if (kind === 'vector-range') return 2;
  return kind === 'tags' || kind === 'word' ? 0 : 1;
}
