// A merge function for shopping carts such as `{ "milk": 2, "eggs": 12 }`. It keeps the greater
// count of each item, so when two browsers change a cart concurrently, the merged cart contains the
// items from both.
//
//   cp -r node_modules/kvorum/examples .              # not needed in a checkout
//   kvorum keyspace check examples/cart-merge.ts      # tries it on the values of cart-merge.corpus
//
//   [[keyspaces]]                                     # in the configuration of the nodes
//   number = 4
//   name = "carts"
//   merge = "./examples/cart-merge.ts"
//
// The merge cannot know that an item was removed: the item comes back from the other sibling. To
// avoid that, store more, for example one count of items added and one of items removed.

/** Declares that `merge` receives and returns parsed JSON values. */
export const values = 'json';

type Cart = Record<string, number>;

export function merge(a: Cart, b: Cart): Cart {
  const merged = { ...a };
  for (const [item, count] of Object.entries(b)) merged[item] = Math.max(count, merged[item] ?? 0);
  return merged;
}
