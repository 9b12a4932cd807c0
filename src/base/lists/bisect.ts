// Binary search in any sorted sequence whose elements have indexes. The searches that every read
// of a key makes in storage/ have their own loops, which need no function for the comparison.

/** Returns the first index that is not too low, or `length` if all are. */
export function bisect(length: number, isTooLow: (index: number) => boolean): number {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = low + ((high - low) >>> 1);
    if (isTooLow(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns how many of the ascending numbers are less than `limit`. */
export function countBelow(ascending: readonly number[], limit: number): number {
  let low = 0;
  let high = ascending.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ascending[middle] as number) < limit) low = middle + 1;
    else high = middle;
  }
  return low;
}
