// Bounds the work of the paths of one command. A short path can visit a document many times, as
// `$..*..*..*` and `$..[?($..*)]` do, so its length is no bound.

import { JsonError, STEP_VALUES } from './value.ts';

/** A few visits to each value of the largest documents, which takes about a second. */
export const PATH_WORK_MAX = 10_000_000;

/** Comparing or counting this many characters costs as much as the visit of a value. */
const CHARACTERS_PER_VISIT = 32;

/** Parsing even the shortest path, or failing to, costs as much as this many visits. */
const PARSING_WORK = 32;

export class PathBudget {
  #spent = 0;
  #stepEnd = STEP_VALUES;

  /**
   * Counts visits to values, or to states of a regular expression. Throws JsonError once the budget
   * is used up.
   */
  charge(work: number): void {
    this.#spent += work;
    if (this.#spent <= PATH_WORK_MAX) return;
    throw new JsonError(
      `ERR the path needs more than ${PATH_WORK_MAX} steps on this document. ` +
        'Use fewer descents (..), filters or regular expressions.',
    );
  }

  /** Like charge(), for a pass over a text. */
  chargeText(text: string): void {
    this.charge(text.length / CHARACTERS_PER_VISIT);
  }

  /** Like charge(), for a caller that can pause. It must do so if the result is true. */
  spend(work: number): boolean {
    this.charge(work);
    if (this.#spent < this.#stepEnd) return false;
    this.#stepEnd = this.#spent + STEP_VALUES;
    return true;
  }

  /** Like spend(), for the parsing of a path, of which a command may have very many. */
  spendOnPath(text: string): boolean {
    return this.spend(PARSING_WORK + text.length);
  }
}
