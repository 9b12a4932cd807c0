// The documents of the search benchmark, and the true results of its queries. Every system gets the
// same documents.

import { SimRandom } from '../sim/world/sim-random.ts';

export const RESULTS = 10;
export const PRICES = 1_000;
const COMMON_KIND_SHARE = 0.9;
const TEXT_WORDS = 20;
const VOCABULARY_WORDS = 20_000;
const TOPICS = 200;
/** The embeddings of a model share a part that is longer than their differences. */
const COMMON_WEIGHT = 2;
/** In some models, a single element has half the length of that part. */
const OUTLIER_SHARE = 0.5;

export interface Item {
  readonly key: string;
  readonly group: string;
  readonly kind: 'common' | 'rare';
  readonly price: number;
  readonly text: string;
  /** It has the length 1. */
  readonly embedding: Float32Array;
}

export class Catalog {
  readonly items: readonly Item[];
  readonly dimensions: number;
  readonly #random = new SimRandom('catalog');
  readonly #topics: readonly Float32Array[];

  constructor({ documents, dimensions }: { documents: number; dimensions: number }) {
    const random = this.#random;
    this.dimensions = dimensions;
    const common = this.#createNoise().map((element) => COMMON_WEIGHT * element);
    common[0] = OUTLIER_SHARE * measureLength(common);
    this.#topics = Array.from({ length: TOPICS }, () => add(this.#createNoise(), common));
    // A few words are common and most are rare, as in prose.
    const createWord = () => `w${Math.floor(VOCABULARY_WORDS ** random.unit())}`;
    this.items = Array.from({ length: documents }, (_, number) => ({
      key: `item:${number}`,
      group: `g${Math.floor(number / RESULTS)}`,
      kind: random.chance(COMMON_KIND_SHARE) ? 'common' : 'rare',
      price: random.between(0, PRICES - 1),
      text: Array.from({ length: TEXT_WORDS }, createWord).join(' '),
      embedding: this.createEmbedding(),
    }));
  }

  createEmbedding(): Float32Array {
    const vector = add(this.#createNoise(), this.#random.pick(this.#topics));
    const length = measureLength(vector);
    for (let at = 0; at < vector.length; at++) vector[at]! /= length;
    return vector;
  }

  #createNoise(): Float32Array {
    const noise = new Float32Array(this.dimensions);
    for (let at = 0; at < noise.length; at++) noise[at] = this.#random.unit() - 0.5;
    return noise;
  }
}

export function findNearestKeys(items: readonly Item[], vector: Float32Array): string[] {
  return items
    .map(({ key, embedding }) => ({ key, similarity: multiply(vector, embedding) }))
    .sort((one, other) => other.similarity - one.similarity)
    .slice(0, RESULTS)
    .map(({ key }) => key);
}

/** Items with the same price keep the order of their numbers, as in an index. */
export function findKeysByPrice(items: readonly Item[], offset: number): string[] {
  return items
    .toSorted((one, other) => one.price - other.price)
    .slice(offset, offset + RESULTS)
    .map(({ key }) => key);
}

function add(vector: Float32Array, other: Float32Array): Float32Array {
  for (let at = 0; at < vector.length; at++) vector[at]! += other[at]!;
  return vector;
}

function multiply(one: Float32Array, other: Float32Array): number {
  let sum = 0;
  for (let at = 0; at < one.length; at++) sum += one[at]! * other[at]!;
  return sum;
}

function measureLength(vector: Float32Array): number {
  return Math.sqrt(multiply(vector, vector));
}
