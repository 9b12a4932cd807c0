// Makes the readings of a microsecond clock distinct. Rate limiters name each request by the reply
// of TIME, and a leader may run several of their scripts within one microsecond.

/** Wraps a clock, so that a time that was already returned is replaced by the next microsecond. */
export function withDistinctTimes(readUs: () => number): () => number {
  let lastReadUs = 0;
  let returnedUs = 0;
  return () => {
    const nowUs = readUs();
    const isSetBack = nowUs < lastReadUs;
    lastReadUs = nowUs;
    returnedUs = isSetBack ? nowUs : Math.max(nowUs, returnedUs + 1);
    return returnedUs;
  };
}
