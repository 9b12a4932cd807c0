// Runs many requests concurrently, but only a limited number at a time. Otherwise an MGET of a
// million keys would queue a million requests ahead of the next client.

/**
 * Runs `run` for each item and returns the results in order. Rejects with the first failure and
 * starts no further items.
 */
export async function fanOut<Item, Result>(
  items: readonly Item[],
  concurrencyMax: number,
  run: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  if (items.length <= concurrencyMax) return Promise.all(items.map(run));
  const results = new Array<Result>(items.length);
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < items.length) {
      const at = next++;
      try {
        results[at] = await run(items[at] as Item);
      } catch (thrown) {
        next = items.length;
        throw thrown;
      }
    }
  };
  await Promise.all(Array.from({ length: concurrencyMax }, work));
  return results;
}
