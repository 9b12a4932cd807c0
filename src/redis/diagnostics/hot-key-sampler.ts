// Tracks the keys that clients request most often. Only every sixteenth call of a command (the call
// that is timed) is sampled, so counting costs almost nothing.
//
// The number of tracked keys is bounded: when there are too many, the keys with the fewest calls
// are evicted.

import { type KeyspaceNumber, SLOT_COUNT } from '../../base/ids.ts';
import { sumOf } from '../../base/lists/sums.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';

export interface SampledKey {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  /** Number of sampled calls. */
  readonly count: number;
}

const TRACKED_KEYS_MAX = 1_024;
const KEYS_KEPT_AFTER_TRIM = 256;
/** Longer keys are not tracked, because they would take too much memory. */
const KEY_BYTES_MAX = 1_024;
/** Number of equal slot ranges in which the sampled calls are also counted. */
const SECTORS = 128;
/** Each sample stands for sixteen calls, but a key with a few calls may get a few by chance. */
const SAMPLES_MIN = 8;

/** Adds up the counts of equal keys, and omits the keys whose count does not show their rate. */
export function sumFrequentKeys(keys: readonly SampledKey[]): SampledKey[] {
  const byName = Map.groupBy(keys, ({ keyspace, key }) => `${keyspace}:${key.toString('latin1')}`);
  const sums = Array.from(byName.values(), (equal) => {
    return { ...(equal[0] as SampledKey), count: sumOf(equal, ({ count }) => count) };
  });
  return sums.filter(({ count }) => count >= SAMPLES_MIN);
}

export class HotKeySampler {
  readonly #sectors = new Uint32Array(SECTORS);
  #counts = new Map<string, number>();

  record(keyspace: KeyspaceNumber, key: Buffer): void {
    if (key.length > KEY_BYTES_MAX) return;
    const sector = Math.floor(slotOf(key) / (SLOT_COUNT / SECTORS));
    this.#sectors[sector] = (this.#sectors[sector] as number) + 1;
    const name = `${keyspace}:${key.toString('latin1')}`;
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
    if (this.#counts.size > TRACKED_KEYS_MAX)
      this.#counts = new Map(this.#topKeys(KEYS_KEPT_AFTER_TRIM, 2));
  }

  /** Returns the sampled calls of each sector of the ring, and resets the counts. */
  takeSectors(): number[] {
    const counts = Array.from(this.#sectors);
    this.#sectors.fill(0);
    return counts;
  }

  /** Returns the keys with the most calls since the previous take(), and resets the counts. */
  take(count: number): readonly SampledKey[] {
    const topKeys = this.#topKeys(count);
    this.#counts.clear();
    return topKeys.map(([name, calls]) => {
      const colon = name.indexOf(':');
      const keyspace = Number(name.slice(0, colon)) as KeyspaceNumber;
      return { keyspace, key: Buffer.from(name.slice(colon + 1), 'latin1'), count: calls };
    });
  }

  /**
   * Returns the most frequent keys. `callsMin` skips rare keys, because usually almost all keys
   * have one call, and sorting them would cost more than counting them.
   */
  #topKeys(count: number, callsMin = 1): [name: string, count: number][] {
    const counted: [string, number][] = [];
    this.#counts.forEach((calls, name) => {
      if (calls >= callsMin) counted.push([name, calls]);
    });
    return counted.sort(([, a], [, b]) => b - a).slice(0, count);
  }
}
