// The order statistics of a set of wall clocks, in which the own clock always has a vote. A clock
// is given as its _offset_ from our monotonic clock. A message takes time, so the offset of another
// machine is known only as an interval, and so is every statistic.

export interface Interval {
  readonly min: number;
  readonly max: number;
}

export class ClockVotes {
  /** The bounds of the other clocks, each list in ascending order. */
  readonly #mins: readonly number[];
  readonly #maxes: readonly number[];
  /** The number of other clocks that form a majority of all machines with our own. */
  readonly #othersInMajority: number;

  constructor(others: readonly Interval[], otherMachineCount: number) {
    this.#mins = others.map(({ min }) => min).sort((a, b) => a - b);
    this.#maxes = others.map(({ max }) => max).sort((a, b) => a - b);
    this.#othersInMajority = Math.ceil(otherMachineCount / 2);
  }

  get hasMajority(): boolean {
    return this.#mins.length >= this.#othersInMajority;
  }

  /** Returns the greatest offset that a majority has reached, or -Infinity without a majority. */
  findEarliest(own: number): Interval {
    return this.#select(own, this.#mins.length - this.#othersInMajority);
  }

  /**
   * Returns the smallest offset that a majority has not passed, or Infinity. With an odd number of
   * clocks that all vote, this and findEarliest() are the median.
   */
  findLatest(own: number): Interval {
    return this.#select(own, this.#othersInMajority);
  }

  /** Returns the median of the votes, or the earlier of the two in the middle. */
  findMedian(own: number): Interval {
    return this.#select(own, Math.floor(this.#mins.length / 2));
  }

  /** Whether a majority is within `toleranceMs` of our own clock. */
  confirms(own: number, toleranceMs: number): boolean {
    const close = this.#mins.filter((min) => Math.abs(min - own) <= toleranceMs);
    return close.length >= this.#othersInMajority;
  }

  #select(own: number, index: number): Interval {
    return { min: select(this.#mins, own, index), max: select(this.#maxes, own, index) };
  }
}

/** Returns the point of the interval that is nearest to `offset`. */
export function clamp(offset: number, { min, max }: Interval): number {
  return Math.min(Math.max(offset, min), max);
}

/** Returns the offset that would have this index if `own` were inserted into `sorted`. */
function select(sorted: readonly number[], own: number, index: number): number {
  if (index < 0) return Number.NEGATIVE_INFINITY;
  if (index > sorted.length) return Number.POSITIVE_INFINITY;
  const atLeast = index === 0 ? own : Math.max(own, sorted[index - 1] as number);
  return index === sorted.length ? atLeast : Math.min(atLeast, sorted[index] as number);
}
