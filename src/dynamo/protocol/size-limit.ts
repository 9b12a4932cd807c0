// A size limit with its eviction policy, and the keyspaces that it applies to. The names are those
// of Redis: `maxmemory`, `maxmemory-policy` and `maxmemory-samples`.

import { KvorumError } from '../../base/errors.ts';

/**
 * The eviction policies in the order in which Redis lists them. The index of a policy is stored on
 * disk and sent between nodes.
 */
export const EVICTION_POLICIES = [
  'volatile-lru',
  'volatile-lfu',
  'volatile-random',
  'volatile-ttl',
  'allkeys-lru',
  'allkeys-lfu',
  'allkeys-random',
  'noeviction',
] as const;

export type EvictionPolicy = (typeof EVICTION_POLICIES)[number];

export interface SizeLimit {
  /** Maximum size of one copy of the live keys, in the whole cluster; 0: no limit. */
  readonly bytes: number;
  readonly policy: EvictionPolicy;
  /** Number of keys that are examined for each evicted key. */
  readonly samples: number;
}

export const NO_SIZE_LIMIT: SizeLimit = { bytes: 0, policy: 'noeviction', samples: 5 };

/** Maximum value of `maxmemory-samples`, as in Redis. */
export const SAMPLES_MAX = 64;

/**
 * Bytes counted per key in addition to its name and value: about the size of its stored version.
 */
export const KEY_OVERHEAD_BYTES = 32;

const UNIT_BYTES: ReadonlyMap<string, number> = new Map(
  Object.entries({ '': 1, b: 1, k: 1e3, kb: 2 ** 10, m: 1e6, mb: 2 ** 20, g: 1e9, gb: 2 ** 30 }),
);

/** Parses a size as Redis does: `1g` is 1,000³ and `1gb` is 1,024³. Undefined if it is invalid. */
export function parseRedisSize(text: string): number | undefined {
  const [, digits, unit = ''] = /^(\d{1,20})([a-z]{0,2})$/i.exec(text) ?? [];
  const factor = UNIT_BYTES.get(unit.toLowerCase());
  if (digits === undefined || factor === undefined) return undefined;
  return Math.min(Number(digits) * factor, Number.MAX_SAFE_INTEGER);
}

export const OUT_OF_MEMORY = new KvorumError(
  'OUT_OF_MEMORY',
  'maxmemory has been reached, and maxmemory-policy does not allow evicting any key',
  'Nothing was written. Delete keys, raise maxmemory, or choose another policy.',
);
