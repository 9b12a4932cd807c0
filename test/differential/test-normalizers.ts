// Functions that remove from a reply what Redis leaves unspecified, such as the order of a set.

import { formatWire, itemsOf, type Wire, type Words } from './test-wire-client.ts';

export type Normalizer = (reply: Wire, words: Words) => Wire;

function sortGroups(reply: Wire, size: number): Wire {
  if (typeof reply === 'string') return reply;
  const groups = new Map<string, Wire[]>();
  for (let at = 0; at < reply.items.length; at += size) {
    const items = reply.items.slice(at, at + size);
    groups.set(`${items.map(formatWire)} ${at}`, items);
  }
  const items = [...groups.keys()].sort().flatMap((name) => groups.get(name) ?? []);
  return { type: reply.type, items };
}

export function unordered(reply: Wire): Wire {
  return sortGroups(reply, 1);
}

/** Sorts a map, or an array that alternates names and values. */
export function unorderedPairs(reply: Wire): Wire {
  return sortGroups(reply, 2);
}

/** Keeps only errors, types and lengths, for a reply that is random or depends on the clock. */
export function shapeOnly(reply: Wire): Wire {
  if (typeof reply !== 'string') return { type: reply.type, items: reply.items.map(shapeOnly) };
  return /^[$:,]/.test(reply) ? reply.charAt(0) : reply;
}

/** Applies `normalize` to the item at `index` of an aggregate. */
export function atIndex(index: number, normalize: Normalizer): Normalizer {
  return (reply, words) => {
    if (typeof reply === 'string') return reply;
    const items = itemsOf(reply).map((item, at) => (at === index ? normalize(item, words) : item));
    return { type: reply.type, items };
  };
}

/** Sorts the maps and sets of a RESP3 reply, at all depths. */
export function sortTables(reply: Wire): Wire {
  if (typeof reply === 'string') return reply;
  const sorted = { type: reply.type, items: reply.items.map(sortTables) };
  if (reply.type === '%') return unorderedPairs(sorted);
  return reply.type === '~' ? unordered(sorted) : sorted;
}
