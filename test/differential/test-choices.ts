// The random choices from which generators build commands. One seed gives one sequence.

/** Words, possibly nested, so that an optional part can be an empty list. */
export type Phrase = string | readonly Phrase[];

const SMALL_INTEGERS = [
  '0',
  '0',
  '1',
  '1',
  '-1',
  '-1',
  '2',
  '-2',
  '3',
  '-3',
  '5',
  '-7',
  '10',
  '100',
];
const EXTREME_INTEGERS = [
  '9223372036854775807',
  '-9223372036854775808',
  '4294967296',
  '-2147483649',
];
const NO_INTEGERS = ['abc', '', '1.5', ' 1', '01', '-0', '+1', '9223372036854775808'];

export class Choices {
  #state: number;

  constructor(seed: number) {
    this.#state = Math.imul(seed, 0x9e3779b1) | 1;
  }

  /** Returns an integer from 0 to `limit` - 1. */
  below(limit: number): number {
    // xorshift32
    this.#state ^= this.#state << 13;
    this.#state ^= this.#state >>> 17;
    this.#state ^= this.#state << 5;
    return Math.floor(((this.#state >>> 0) / 2 ** 32) * limit);
  }

  oneIn(count: number): boolean {
    return this.below(count) === 0;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)] as Item;
  }

  /** Picks from `valid`, and one time in twelve from `unusual`. */
  mostly<Item>(valid: readonly Item[], unusual: readonly Item[]): Item {
    return this.pick(this.oneIn(12) ? unusual : valid);
  }

  /** Returns the words one time in three, and otherwise none. */
  maybe(...words: Phrase[]): Phrase {
    return this.oneIn(3) ? words : [];
  }

  /** Calls `make` between `min` and `max` times. */
  repeat(min: number, max: number, make: () => Phrase): Phrase[] {
    return Array.from({ length: min + this.below(max - min + 1) }, make);
  }

  /** Returns a small integer, or sometimes an extreme integer or a word that is no integer. */
  integer(): string {
    return this.mostly(SMALL_INTEGERS, [...EXTREME_INTEGERS, ...NO_INTEGERS]);
  }

  /** Returns a small integer, or sometimes a word that is no integer. */
  smallInteger(): string {
    return this.mostly(SMALL_INTEGERS, NO_INTEGERS);
  }
}

export function flatten(phrase: Phrase): string[] {
  return typeof phrase === 'string' ? [phrase] : phrase.flatMap(flatten);
}
