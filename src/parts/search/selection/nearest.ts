// Finds the matches that may be among the nearest to a vector, and measures only these.
//
// If `count` documents have an upper bound of at most d, no document with a lower bound above d is
// among the nearest. The candidates wait until d has fallen, so that most are never measured.

import { BinaryHeap } from '../../../base/lists/binary-heap.ts';
import type { Steps } from '../../datatypes/steps.ts';
import { measureProbe } from '../matchers.ts';
import type { VectorProbe } from '../query.ts';
import { COSTS } from '../work-meter.ts';
import type { Matches } from './matches.ts';

/** Limits the memory of a query whose bounds rule out little. */
const WAITING_MAX = 8_192;

export interface NearestOptions {
  readonly probe: VectorProbe;
  /** It must be positive. */
  readonly count: number;
  collect(number: number, distance: number): Steps<void> | undefined;
}

/** Collects the `count` nearest matches, all others that are as near, and some further matches. */
export function* measureNearest(
  matches: Matches,
  { probe, count, collect }: NearestOptions,
): Steps<void> {
  const { meter } = matches;
  const measure = (number: number) => {
    const document = matches.getDocument(number);
    meter.charge(COSTS.visit);
    const distance = measureProbe(meter, probe, document);
    return distance === undefined ? undefined : collect(number, distance);
  };
  const bounds = matches.openBounds(probe);
  if (bounds === undefined) return yield* matches.visit({ isScored: false }, measure);

  const upperBounds = new LeastNumbers(count);
  const waiting: { readonly number: number; readonly lower: number }[] = [];
  function* measureWaiting(): Steps<void> {
    for (const { number, lower } of waiting.splice(0)) {
      const steps = lower > upperBounds.limit ? undefined : measure(number);
      if (steps !== undefined) yield* steps;
      if (meter.isStepOver()) yield;
    }
  }
  yield* matches.visit({ isScored: false }, (number) => {
    if (bounds.isBeyond(number, upperBounds.limit)) return undefined;
    meter.charge(COSTS.visit);
    upperBounds.add(bounds.findUpper(number));
    waiting.push({ number, lower: bounds.findLower(number) });
    return waiting.length < WAITING_MAX ? undefined : measureWaiting();
  });
  yield* measureWaiting();
}

class LeastNumbers {
  /** The greatest of the `count` least numbers. It is infinite while there are fewer numbers. */
  limit = Number.POSITIVE_INFINITY;
  readonly #count: number;
  readonly #greatestFirst = new BinaryHeap<number>((one, other) => other - one);

  constructor(count: number) {
    this.#count = count;
  }

  /** Ignores NaN. */
  add(number: number): void {
    if (!(number < this.limit)) return;
    const heap = this.#greatestFirst;
    if (heap.size === this.#count) heap.replaceFirst(number);
    else heap.add(number);
    if (heap.size === this.#count) this.limit = heap.first as number;
  }
}
