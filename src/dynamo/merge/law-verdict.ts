// The result of checking a merge function against the laws that it must obey.

export type Law = 'commutative' | 'associative' | 'idempotent';

export type LawVerdict =
  | { readonly kind: 'lawful'; readonly triedCount: number }
  | BrokenLaw
  /** All laws hold, but the function returns `value` for every input and so loses all data. */
  | { readonly kind: 'constant'; readonly value: string }
  /** The function throws on a recorded value, or accepts no family of generated values. */
  | { readonly kind: 'untried'; readonly why: string };

export interface BrokenLaw {
  readonly kind: 'broken';
  readonly law: Law;
  /**
   * The values a, b and, for the associative law, c. They and the two results are shortened for
   * messages.
   */
  readonly values: readonly string[];
  readonly left: string;
  readonly right: string;
}
