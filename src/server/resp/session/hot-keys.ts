// The keys that clients ask for most. Every sixteenth call of a command is looked at, the one that
// is timed, so that counting costs next to nothing.
//
// Only as many keys are counted as may be among the first: when there are too many, those with the
// fewest calls are forgotten.

import type { KeyspaceNumber } from '../../../base/ids.ts';

export interface HotKey {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  /** Number of calls that were looked at. */
  readonly count: number;
}

const COUNTED_MAX = 1_024;
const KEPT = 256;
/** Longer keys are not counted: they would take too much memory. */
const KEY_BYTES_MAX = 1_024;

export class HotKeys {
  #counts = new Map<string, number>();

  note(keyspace: KeyspaceNumber, key: Buffer): void {
    if (key.length > KEY_BYTES_MAX) return;
    const name = `${keyspace}:${key.toString('latin1')}`;
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
    if (this.#counts.size > COUNTED_MAX) this.#counts = new Map(this.#most(KEPT, 2));
  }

  /** The keys with the most calls since the last time, and begins anew. */
  take(count: number): readonly HotKey[] {
    const most = this.#most(count);
    this.#counts.clear();
    return most.map(([name, calls]) => {
      const colon = name.indexOf(':');
      const keyspace = Number(name.slice(0, colon)) as KeyspaceNumber;
      return { keyspace, key: Buffer.from(name.slice(colon + 1), 'latin1'), count: calls };
    });
  }

  /** Mostly nearly all keys have one call, and to sort them would cost more than to count them. */
  #most(count: number, callsMin = 1): [name: string, count: number][] {
    const counted: [string, number][] = [];
    this.#counts.forEach((calls, name) => {
      if (calls >= callsMin) counted.push([name, calls]);
    });
    return counted.sort(([, a], [, b]) => b - a).slice(0, count);
  }
}
