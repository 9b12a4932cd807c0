// Lists that usually have one or two items, such as the commands and keys of a small batch.

/**
 * Appends an item, and returns the list to use from then on. The first push() to an array would
 * allocate room for 17 further items.
 */
export function appendTo<Item>(list: Item[], item: Item): Item[] {
  if (list.length === 0) return [item];
  if (list.length === 1) return [list[0] as Item, item];
  list.push(item);
  return list;
}
