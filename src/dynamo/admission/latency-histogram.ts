// Counts requests by their latency, in buckets that a scraper can read.

/** Upper bounds of the buckets, in milliseconds: doubling from 1/8 ms to 4 s. */
export const LATENCY_BOUNDS_MS: readonly number[] = Array.from(
  { length: 16 },
  (_, i) => 2 ** (i - 3),
);

export class Histogram {
  /** One count for each latency bound, plus a final count for slower requests. */
  readonly counts = new Float64Array(LATENCY_BOUNDS_MS.length + 1);
  sumMs = 0;

  add(ms: number, times = 1): void {
    const bucket = ms <= 0.125 ? 0 : Math.ceil(Math.log2(ms)) + 3;
    const last = LATENCY_BOUNDS_MS.length;
    const index = Math.min(bucket, last);
    this.counts[index] = (this.counts[index] as number) + times;
    this.sumMs += ms * times;
  }
}
