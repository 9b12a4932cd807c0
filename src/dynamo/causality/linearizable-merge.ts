// The merge of two copies in a linearizable keyspace. The keyspace may have been eventually
// consistent before, and a node that had not heard of the change may have accepted further writes,
// with any timestamp. Such a write must not replace a linearizable write or add to it, so it loses
// to every linearizable write that it has not seen.

import { LOG } from './position.ts';
import { mergeObjects } from './siblings.ts';
import type { Sibling, StoredObject } from './stored-object.ts';
import { covers } from './version-vector.ts';

export function mergeLinearizable(a: StoredObject, b: StoredObject): StoredObject {
  if (outranks(a, b)) return mergeObjects(a, { context: b.context, siblings: [] });
  if (outranks(b, a)) return mergeObjects({ context: a.context, siblings: [] }, b);
  return mergeObjects(a, b);
}

function outranks({ siblings: [own] }: StoredObject, other: StoredObject): boolean {
  const [rival] = other.siblings;
  if (own === undefined || rival === undefined || isLinearizable(rival)) return false;
  return isLinearizable(own) && !covers(other.context, own.dot);
}

/** Only a linearizable write has its position as its time. */
function isLinearizable({ dot, time }: Sibling): boolean {
  return dot.actor === LOG && time === dot.counter;
}
