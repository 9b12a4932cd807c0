// Counts the work of a query, in units of about one nanosecond, and so decides when it pauses.

import { refuse } from './option-reader.ts';

/** The costs of the operations that take much longer than one unit. */
export const COSTS = {
  /** Visiting a document or a term, which is rarely in the processor's cache. */
  visit: 100,
  /** Testing a clause, or recording an occurrence of a term. */
  clause: 10,
  /** Finding or marking the number of a document in a bitmap. */
  number: 5,
  /** Reading the number of a document from an entry of postings. */
  entry: 25,
} as const;

const STEP_UNITS = 200_000;
/** The test of one document cannot pause. */
const STEP_UNITS_MAX = 50_000_000;
const TOO_COSTLY = 'ERR the query is too costly for a large document. Use fewer words or patterns.';

export class WorkMeter {
  readonly #refusal: string;
  #units = 0;

  constructor(refusal = TOO_COSTLY) {
    this.#refusal = refusal;
  }

  /** Call it before the work, which it refuses if that would hold up other clients. */
  charge(units: number): void {
    this.#units += units;
    if (this.#units > STEP_UNITS_MAX) refuse(this.#refusal);
  }

  /** Whether the caller must pause. If so, the next step begins. */
  isStepOver(): boolean {
    if (this.#units < STEP_UNITS) return false;
    this.#units = 0;
    return true;
  }
}
