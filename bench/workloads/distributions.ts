// The key distributions of YCSB (Cooper et al., "Benchmarking Cloud Serving Systems with YCSB").

/** Returns uniform numbers in [0, 1). */
export type Random = () => number;

export const ZIPFIAN_EXPONENT = 0.99;
/** YCSB draws the ranks of its scrambled distribution from this range, whatever the key count. */
const SCRAMBLED_RANKS = 10_000_000_000;

const POWER = 1 - ZIPFIAN_EXPONENT;
const weight = (rank: number) => rank ** -ZIPFIAN_EXPONENT;
const integral = (x: number) => x ** POWER / POWER;
const inverseIntegral = (area: number) => (area * POWER) ** (1 / POWER);
const AREA_START = integral(1.5) - weight(1);

/**
 * Draws a rank from 1 to `count` with a probability proportional to rank^-0.99, by
 * rejection-inversion (Hörmann and Derflinger, 1996), which is exact and needs no table.
 */
export function zipfianRank(count: number, random: Random): number {
  const areaEnd = integral(count + 0.5);
  for (;;) {
    const area = AREA_START + random() * (areaEnd - AREA_START);
    const x = inverseIntegral(area);
    const rank = Math.min(count, Math.max(1, Math.round(x)));
    // The accepted area of a rank always includes its upper half.
    if (x >= rank || area >= integral(rank + 0.5) - weight(rank)) return rank;
  }
}

/** Draws an id below `count`. Ranks are hashed, so that popular keys are not neighbours. */
export function scrambledZipfian(count: number, random: Random): number {
  const rank = zipfianRank(SCRAMBLED_RANKS, random);
  return mix(mix(rank >>> 0) + Math.floor(rank / 2 ** 32)) % count;
}

/** Draws an id below `count`; the highest id is the most popular. */
export function latest(count: number, random: Random): number {
  return count - zipfianRank(count, random);
}

export function uniform(count: number, random: Random): number {
  return Math.floor(random() * count);
}

/** A 32-bit hash: two rounds of multiplication and xor-shift. */
export function mix(value: number): number {
  let hash = Math.imul(value ^ (value >>> 16), 0x9e37_79b1);
  hash = Math.imul(hash ^ (hash >>> 15), 0x85eb_ca6b);
  return (hash ^ (hash >>> 13)) >>> 0;
}
