// The rule for expiry times, which are Unix milliseconds. A time of 0 means that the value never
// expires.

/** Whether a value with this expiry time has expired at `nowMs`. */
export function hasExpired(expiresAt: number, nowMs: number): boolean {
  return expiresAt !== 0 && expiresAt <= nowMs;
}
