// Estimates a quantile of response times. Hedged reads use it for their delay
// (quorum/response-times.ts), and admission control uses it to detect queueing (admission.ts).

/** Bucket boundaries are multiples of this fraction of a millisecond. */
const UNITS_PER_MS = 32;
/** Maximum recorded latency: 2^19 units, which is 16 s. Longer latencies count as 16 s. */
const UNITS_MAX = 2 ** 19 - 1;
const BUCKETS = 72;

const WINDOW = 512;
/** Number of samples between two computations of the quantile. */
const COMPUTE_EVERY = 32;

/**
 * Estimates a quantile of recent latencies from a histogram. Four buckets span a doubling, so the
 * result is at most 25 % too high (the idea of HdrHistogram). When WINDOW samples have been
 * counted, all counts are halved, so that old samples lose weight.
 */
export class LatencyQuantile {
  readonly #quantile: number;
  readonly #counts = new Uint16Array(BUCKETS);
  #total = 0;
  #ms: number | undefined;

  /** `quantile` is 0.95 for the 95th percentile. */
  constructor(quantile: number) {
    this.#quantile = quantile;
  }

  /** The quantile in milliseconds, or undefined before the first 32 samples. */
  get ms(): number | undefined {
    return this.#ms;
  }

  add(ms: number): void {
    const bucket = bucketOf(ms);
    this.#counts[bucket] = (this.#counts[bucket] as number) + 1;
    this.#total += 1;
    if (this.#total % COMPUTE_EVERY !== 0) return;
    this.#ms = this.#compute();
    if (this.#total >= WINDOW) this.#decay();
  }

  #compute(): number {
    let left = this.#total * this.#quantile;
    for (let bucket = 0; bucket < BUCKETS; bucket++) {
      left -= this.#counts[bucket] as number;
      if (left <= 0) return boundOf(bucket);
    }
    return boundOf(BUCKETS - 1);
  }

  #decay(): void {
    this.#total = 0;
    for (let bucket = 0; bucket < BUCKETS; bucket++) {
      const half = (this.#counts[bucket] as number) >>> 1;
      this.#counts[bucket] = half;
      this.#total += half;
    }
  }
}

/**
 * The first four buckets hold one unit each. Then the highest bit of the number of units and the
 * two bits after it select one of four buckets per doubling.
 */
function bucketOf(ms: number): number {
  const units = Math.min(UNITS_MAX, ms * UNITS_PER_MS) | 0;
  if (units < 4) return units;
  const exponent = 31 - Math.clz32(units);
  return (exponent - 1) * 4 + ((units >>> (exponent - 2)) & 3);
}

/** The upper boundary of the bucket in milliseconds, exclusive. */
function boundOf(bucket: number): number {
  if (bucket < 4) return (bucket + 1) / UNITS_PER_MS;
  const exponent = (bucket >>> 2) + 1;
  return (((bucket & 3) + 5) * 2 ** (exponent - 2)) / UNITS_PER_MS;
}
