import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { latest, scrambledZipfian, zipfianRank } from './distributions.ts';
import { seededRandom } from './seeded-random.ts';

const DRAWS = 200_000;

function histogram(size: number, draw: () => number): number[] {
  const counts = new Array<number>(size).fill(0);
  for (let n = 0; n < DRAWS; n++) (counts[draw()] as number) += 1;
  equal(Object.keys(counts).length, size, 'every draw is in range');
  return counts;
}

/** Pearson's statistic against weights of rank^-exponent; the counts start at rank 1. */
function chiSquare(counts: readonly number[], exponent: number): number {
  const weights = counts.map((_, index) => (index + 1) ** -exponent);
  const total = weights.reduce((sum, weight) => sum + weight);
  return counts.reduce((sum, count, index) => {
    const expected = (DRAWS * (weights[index] as number)) / total;
    return sum + (count - expected) ** 2 / expected;
  }, 0);
}

/** The 99.9th percentile of the chi-square distribution with 99 degrees of freedom. */
const CHI_SQUARE_MAX = 148.2;

test('ranks follow a Zipfian distribution with the exponent 0.99', () => {
  const random = seededRandom('ranks');
  const counts = histogram(100, () => zipfianRank(100, random) - 1);
  ok(chiSquare(counts, 0.99) < CHI_SQUARE_MAX, `${chiSquare(counts, 0.99)}`);
  for (const other of [0.96, 1.02]) ok(chiSquare(counts, other) > CHI_SQUARE_MAX, `${other}`);
  equal(zipfianRank(1, random), 1);
});

test('the latest distribution is Zipfian in the age of a record', () => {
  const random = seededRandom('latest');
  ok(chiSquare(histogram(100, () => latest(100, random)).reverse(), 0.99) < CHI_SQUARE_MAX);
});

test('the scrambled distribution has the skew of YCSB and scatters its popular keys', () => {
  const random = seededRandom('scrambled');
  const counts = histogram(10_000, () => scrambledZipfian(10_000, random));
  const popular = [...counts.entries()].sort((a, b) => b[1] - a[1]).slice(0, 10);
  // The sum of rank^-0.99 over 10^10 ranks is 26.469.
  for (const [index, [, count]] of popular.entries()) {
    const expected = (DRAWS * (index + 1) ** -0.99) / 26.469;
    ok(Math.abs(count - expected) < 4 * Math.sqrt(expected), `rank ${index + 1}: ${count}`);
  }
  ok(new Set(popular.map(([id]) => Math.floor(id / 1_000))).size >= 5);
  ok(counts.filter((count) => count === 0).length < 10, 'the tail reaches nearly all keys');
});
