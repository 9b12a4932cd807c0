// Decides whether words are close enough to each other. Each argument has one list for each word of
// the query: its positions in the document, in ascending order. No list is empty.

export type Positions = readonly number[];

/**
 * Whether the words occur in their order, with at most `slop` other words between them in all.
 * `stepMin` is 1 if each word needs a position of its own, and 0 if a word may match twice.
 */
export function occurInOrder(
  lists: readonly Positions[],
  { slop, stepMin }: { readonly slop: number; readonly stepMin: 0 | 1 },
): boolean {
  const cursors = lists.map(() => 0);
  for (const start of lists[0] ?? []) {
    let position = start;
    let word = 1;
    for (; word < lists.length; word++) {
      const list = lists[word] as Positions;
      while (cursors[word]! < list.length && list[cursors[word]!]! < position + stepMin) {
        cursors[word]! += 1;
      }
      if (cursors[word] === list.length) return false;
      position = list[cursors[word]!]!;
      if (position - start - word > slop) break;
    }
    if (word === lists.length) return true;
  }
  return false;
}

/** Whether the words occur in any order with at most `slop` other words between them in all. */
export function occurWithin(lists: readonly Positions[], slop: number): boolean {
  const cursors = lists.map(() => 0);
  for (;;) {
    let first = Number.POSITIVE_INFINITY;
    let last = 0;
    let firstWord = 0;
    for (let word = 0; word < lists.length; word++) {
      const position = lists[word]![cursors[word]!];
      if (position === undefined) return false;
      if (position < first) {
        first = position;
        firstWord = word;
      }
      last = Math.max(last, position);
    }
    if (first < last && last - first - (lists.length - 1) <= slop) return true;
    cursors[firstWord]! += 1;
  }
}

/** Returns the distance between the nearest occurrences of two words. */
export function findLeastDistance(one: Positions, other: Positions): number {
  let least = Number.POSITIVE_INFINITY;
  for (let at = 0, otherAt = 0; at < one.length && otherAt < other.length;) {
    const difference = one[at]! - other[otherAt]!;
    least = Math.min(least, Math.abs(difference));
    if (difference < 0) at += 1;
    else otherAt += 1;
  }
  return least;
}
