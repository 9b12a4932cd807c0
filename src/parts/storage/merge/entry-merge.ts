// Merges sorted sources into one, which has only the entry with the highest sequence for each key.
// It copies nothing: its entry is that of a source. It is synchronous while the sources are.
//
// The sources form a heap (Knuth vol. 3, 5.4.1), ordered by key and then by descending sequence. If
// any other source has the key of the first, a child of the root has it. So the older entries are
// skipped before the newest is returned, while its key is still there to compare with.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { EntrySpan } from '../entry-span.ts';
import { compareTableKeys } from '../table-entry.ts';

/** Entries by ascending key, of which none is repeated. */
export interface MergeSource {
  /** The current entry, after next() has returned true. */
  readonly entry: EntrySpan;
  /**
   * Moves to the next entry, and returns false at the end. It is not called again after the end,
   * after a failure, or before its promise has settled.
   */
  next(): MaybePromise<boolean>;
}

interface Run {
  readonly source: MergeSource;
  readonly isMask: boolean;
  entry: EntrySpan;
  /** The keyspace and slot of the entry as a number, which decides many comparisons, or ENDED. */
  slotIndex: number;
}

const ENDED = 2 ** 24;
const NONE = -1;

export class EntryMerge implements MergeSource {
  entry = new EntrySpan();
  /** Number of entries skipped so far because a newer entry exists for their key. */
  replaced = 0;
  readonly #runs: Run[];
  #isStarted = false;

  /** An entry of one of the `masks` replaces older entries, but is not returned itself. */
  constructor(sources: readonly MergeSource[], masks: readonly MergeSource[] = []) {
    this.#runs = [...sources, ...masks].map((source, at) => {
      return { source, isMask: at >= sources.length, entry: this.entry, slotIndex: ENDED };
    });
  }

  /** Fails if a source fails. */
  next(): MaybePromise<boolean> {
    return this.#isStarted ? this.#advance(0) : this.#start();
  }

  async #start(): Promise<boolean> {
    this.#isStarted = true;
    const runs = this.#runs;
    if (runs.length === 0) return false;
    for (const run of runs) readHead(run, await run.source.next());
    for (let at = runs.length >> 1; at >= 0; at--) this.#siftDown(at);
    return await this.#advance(this.#findUnwanted());
  }

  /** Advances the run at this place in the heap, then others until the first entry is wanted. */
  #advance(first: number): MaybePromise<boolean> {
    for (let at = first; at !== NONE;) {
      const hasEntry = (this.#runs[at] as Run).source.next();
      if (typeof hasEntry !== 'boolean') return this.#advanceLater(at, hasEntry);
      at = this.#reorder(at, hasEntry);
    }
    const { entry, slotIndex } = this.#runs[0] as Run;
    this.entry = entry;
    return slotIndex !== ENDED;
  }

  #advanceLater(at: number, reading: Promise<boolean>): Promise<boolean> {
    return reading.then((hasEntry) => this.#advance(this.#reorder(at, hasEntry)));
  }

  #reorder(at: number, hasEntry: boolean): number {
    readHead(this.#runs[at] as Run, hasEntry);
    this.#siftDown(at);
    return this.#findUnwanted();
  }

  /** Returns the place of a run whose entry must be skipped, or NONE. */
  #findUnwanted(): number {
    const runs = this.#runs;
    const first = runs[0] as Run;
    if (first.slotIndex === ENDED) return NONE;
    for (let child = 1; child <= 2 && child < runs.length; child++) {
      if (!hasSameKey(first, runs[child] as Run)) continue;
      this.replaced += 1;
      return child;
    }
    return first.isMask ? 0 : NONE;
  }

  #siftDown(from: number): void {
    const runs = this.#runs;
    const moved = runs[from] as Run;
    let at = from;
    for (let child = 2 * at + 1; child < runs.length; child = 2 * at + 1) {
      if (child + 1 < runs.length && isBefore(runs[child + 1] as Run, runs[child] as Run)) {
        child += 1;
      }
      if (!isBefore(runs[child] as Run, moved)) break;
      runs[at] = runs[child] as Run;
      at = child;
    }
    if (at !== from) runs[at] = moved;
  }
}

function readHead(run: Run, hasEntry: boolean): void {
  const { entry } = run.source;
  const { key } = entry;
  if (run.entry !== entry) run.entry = entry;
  run.slotIndex = hasEntry ? (key[0]! << 16) | (key[1]! << 8) | key[2]! : ENDED;
}

function isBefore(one: Run, other: Run): boolean {
  if (one.slotIndex !== other.slotIndex) return one.slotIndex < other.slotIndex;
  if (one.slotIndex === ENDED) return false;
  const order = compareTableKeys(one.entry.key, other.entry.key);
  return order !== 0 ? order < 0 : one.entry.sequence > other.entry.sequence;
}

/** Compares from the end, because neighbouring keys often begin alike. */
function hasSameKey(one: Run, other: Run): boolean {
  if (one.slotIndex !== other.slotIndex) return false;
  const { key } = one.entry;
  const otherKey = other.entry.key;
  if (key.length !== otherKey.length) return false;
  for (let at = key.length - 1; at >= 0; at--) if (key[at] !== otherKey[at]) return false;
  return true;
}
