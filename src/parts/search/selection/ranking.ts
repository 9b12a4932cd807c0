// Keeps the best of many items. It collects items until it has half as many again as it needs, and
// then drops the worst with Hoare's selection algorithm. So an item costs a few comparisons,
// however deep the page is, and in whatever order the items arrive.

import type { Steps } from '../../datatypes/steps.ts';

const SURPLUS_SHARE = 0.5;
/** A short ranking would otherwise drop items too often. */
const SURPLUS_MIN = 256;
/** So many comparisons take about 0.2 ms. */
const STEP_COMPARISONS = 8_192;

type Order<Item> = (one: Item, other: Item) => number;

export interface RankingOptions<Item> {
  /** The number of the best items that are needed. It must be positive. */
  readonly capacity: number;
  readonly order: Order<Item>;
  /** Gets each change of the number of items for which the ranking holds memory. */
  onResize(change: number): void;
}

export class Ranking<Item> {
  readonly #capacity: number;
  readonly #lengthMax: number;
  readonly #order: Order<Item>;
  readonly #onResize: (change: number) => void;
  readonly #items: Item[] = [];
  /** No item that comes after this item is among the best. */
  #limit: Item | undefined;

  constructor({ capacity, order, onResize }: RankingOptions<Item>) {
    this.#capacity = capacity;
    this.#lengthMax = capacity + Math.max(SURPLUS_MIN, Math.ceil(SURPLUS_SHARE * capacity));
    this.#order = order;
    this.#onResize = onResize;
  }

  get limit(): Item | undefined {
    return this.#limit;
  }

  /** If it returns steps, the caller must run them before it adds another item. */
  add(item: Item): Steps<void> | undefined {
    if (this.#limit === undefined) this.#onResize(1);
    else if (this.#order(item, this.#limit) > 0) return undefined;
    return this.#items.push(item) < this.#lengthMax ? undefined : this.#dropWorst();
  }

  /** Ends the ranking. Returns the best items from a rank on, in no particular order. */
  *takeFrom(rank: number): Steps<Item[]> {
    if (rank > 0) yield* partition(this.#items, rank, this.#order);
    const rest = this.#items.slice(rank);
    yield* partition(rest, this.#capacity - rank, this.#order);
    const best = rest.slice(0, this.#capacity - rank);
    const heldCount = this.#limit === undefined ? this.#items.length : this.#lengthMax;
    this.#onResize(best.length - heldCount);
    return best;
  }

  *#dropWorst(): Steps<void> {
    yield* partition(this.#items, this.#capacity - 1, this.#order);
    this.#items.length = this.#capacity;
    this.#limit = this.#items.at(-1);
  }
}

/** Moves the item with a rank to that index, the better items before it, and the worse after it. */
export function* partition<Item>(items: Item[], rank: number, order: Order<Item>): Steps<void> {
  let low = 0;
  let high = items.length - 1;
  if (rank > high) return;
  let comparisons = 0;
  for (let round = 1; low < high; round++) {
    // The multiples of the golden ratio scatter the pivots, so that no usual order is a bad case.
    const share = (Math.imul(round, 0x9e37_79b1) >>> 0) / 2 ** 32;
    const pivot = items[low + Math.floor(share * (high - low + 1))] as Item;
    let left = low;
    let right = high;
    while (left <= right) {
      while (order(items[left] as Item, pivot) < 0) {
        left += 1;
        if (++comparisons % STEP_COMPARISONS === 0) yield;
      }
      while (order(items[right] as Item, pivot) > 0) {
        right -= 1;
        if (++comparisons % STEP_COMPARISONS === 0) yield;
      }
      if (left > right) break;
      const moved = items[left] as Item;
      items[left++] = items[right] as Item;
      items[right--] = moved;
      if (++comparisons % STEP_COMPARISONS === 0) yield;
    }
    if (rank <= right) high = right;
    else if (rank >= left) low = left;
    else return;
  }
}
