// Binary search in any sorted sequence whose elements have indexes.

/** Returns the first index that is not too low, or `length` if all are. */
export function bisect(length: number, isTooLow: (index: number) => boolean): number {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isTooLow(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}
