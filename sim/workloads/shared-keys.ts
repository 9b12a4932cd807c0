// Keys that the clients of a simulated run use.

/** Keys that all clients of a run use, in the siblings keyspace and in the latest keyspace. */
export interface SharedKeys {
  readonly siblings: readonly string[];
  readonly latest: readonly string[];
}

/**
 * A key set small enough that clients write the same keys concurrently. Some of the keys share a
 * slot.
 */
export const FEW_KEYS: SharedKeys = {
  siblings: ['a', '{a}b', '{a}c', 'd'],
  latest: ['x', '{x}y', 'z'],
};

export function manyKeys(count: number): SharedKeys {
  const named = (prefix: string) => Array.from({ length: count }, (_, n) => `${prefix}${n}`);
  return { siblings: named('s'), latest: named('l') };
}
