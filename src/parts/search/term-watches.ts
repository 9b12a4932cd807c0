// Finds the terms of a query in a document. Each word, pattern or list of tags registers a watch on
// its terms, and one pass over the document's term ids serves all watches.

import {
  type Document,
  type DocumentStore,
  GAP_ID,
  type Term,
  weighField,
} from './document-store.ts';
import type { FieldSet } from './query.ts';
import type { Field } from './schema-field.ts';
import { COSTS, type WorkMeter } from './work-meter.ts';

/** The distance that Redis puts between the texts of an array. */
const GAP_POSITIONS = 100;
const FILTER_MASK = 1_023;

/** The occurrences of some terms in the document that was scanned last. */
export class Watch {
  readonly fields: FieldSet;
  /** The occurrences in `fields`: their positions among the words, and their terms. */
  positions: number[] = [];
  termIds: number[] = [];
  /** The weighted number of occurrences. As in Redis, it covers the other fields too. */
  frequency = 0;
  /** The number of all occurrences. */
  count = 0;

  constructor(fields: FieldSet) {
    this.fields = fields;
  }
}

export class TermWatches {
  readonly #store: DocumentStore;
  readonly #meter: WorkMeter;
  readonly #watchesById = new Map<number, Watch[]>();
  /** Marks the low bits of the watched ids, which saves the look-up for most words. */
  readonly #filter = new Uint8Array(FILTER_MASK + 1);
  readonly #fields = new Set<Field>();
  #watchesWords = false;
  #triggered: Watch[] = [];

  constructor(store: DocumentStore, meter: WorkMeter) {
    this.#store = store;
    this.#meter = meter;
  }

  add(watch: Watch, term: Term): void {
    const watches = this.#watchesById.get(term.id);
    if (watches === undefined) this.#watchesById.set(term.id, [watch]);
    else if (watches.at(-1) !== watch) watches.push(watch);
    this.#filter[term.id & FILTER_MASK] = 1;
    if (term.dictionary === this.#store.words) this.#watchesWords = true;
    else for (const field of watch.fields) this.#fields.add(field);
  }

  scan(document: Document): void {
    for (const watch of this.#triggered) {
      watch.positions = [];
      watch.termIds = [];
      watch.frequency = 0;
      watch.count = 0;
    }
    if (this.#triggered.length > 0) this.#triggered = [];
    let position = 0;
    const { fields } = this.#store.definition;
    this.#meter.charge(fields.length);
    for (const field of fields) {
      if (field.kind === 'TEXT' && this.#watchesWords) {
        position = this.#scanField(document, field, position);
      } else if (this.#fields.has(field)) this.#scanField(document, field, 0);
    }
  }

  /** Returns the position after the field. As in Redis, positions continue in the next field. */
  #scanField(document: Document, field: Field, firstPosition: number): number {
    const { termIds } = document;
    const filter = this.#filter;
    const start = this.#store.findFieldStart(document, field.ordinal);
    const end = termIds[field.ordinal] as number;
    let position = firstPosition;
    this.#meter.charge(end - start);
    for (let at = start; at < end; at++) {
      const id = termIds[at] as number;
      position += id === GAP_ID ? GAP_POSITIONS : 1;
      if (filter[id & FILTER_MASK] === 0) continue;
      const watches = this.#watchesById.get(id);
      if (watches === undefined) continue;
      this.#meter.charge(watches.length * COSTS.clause);
      for (const watch of watches) {
        if (watch.count++ === 0) this.#triggered.push(watch);
        watch.frequency += weighField(field);
        if (!watch.fields.has(field)) continue;
        watch.positions.push(position);
        watch.termIds.push(id);
      }
    }
    return position;
  }
}
