// Lists that usually have a single item, such as the commands and keys of a small batch.

/**
 * Appends an item, and returns the list to use from then on. The first push() to an empty array
 * would allocate room for 17 items.
 */
export function appendTo<Item>(list: Item[], item: Item): Item[] {
  if (list.length === 0) return [item];
  list.push(item);
  return list;
}
