// The bound on the drift of clocks. Every rule that compares a duration on one machine with a
// duration on another machine uses it.

/**
 * No running clock is faster than another by more than this factor. A quartz errs by only 0.02 %,
 * but NTP corrects an offset by changing the rate of both the wall clock and the monotonic clock.
 * The factor covers two machines that chrony slews in opposite directions at its highest default
 * rate, which is a twelfth.
 */
export const DRIFT_FACTOR = 1.2;

/** Returns the most that another clock can advance while this clock advances by `ms`. */
export function lengthenByDrift(ms: number): number {
  return ms * DRIFT_FACTOR;
}

/** Returns the least that another clock advances while this clock advances by `ms`. */
export function shortenByDrift(ms: number): number {
  return ms / DRIFT_FACTOR;
}
