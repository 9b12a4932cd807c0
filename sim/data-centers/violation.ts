// What an oracle of the run with data centers objects to.

/** The rules of the oracles, each named after its violation. */
export type Rule =
  | 'no advice'
  | 'failed command'
  | 'not healthy'
  | 'not served'
  | 'lost write'
  | 'accepted return'
  | 'congested link'
  | 'wrong status'
  | 'failed backup'
  | 'disturbed subscriber'
  | 'overtaken write';

/** It is thrown if the run cannot go on. */
export class Violation extends Error {
  readonly rule: Rule;

  constructor(rule: Rule, text: string) {
    super(text);
    this.rule = rule;
  }
}
