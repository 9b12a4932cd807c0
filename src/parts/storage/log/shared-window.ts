// The latest shared values of a segment, to which its puts may refer (log-format.ts). The writer
// and the replay count these values alike, so a reference names its source by a distance: 0 for the
// latest shared value, 1 for the value before it, and so on. A common suffix names its source by
// its key, so the replay also keeps the latest large value of each key.
//
// Invariant: a reference and its source are in the same segment. A segment can thus be replayed
// without the tables, and after the segments before it have been removed.

import { badBytes, copyUnpooled } from '../../../base/bytes.ts';
import { type EngineKey, SharedValue, SUFFIX_BYTES_MIN } from '../engine-key.ts';

/** A distance fits in a byte. An entry is applied long before so many later entries are logged. */
export const WINDOW_VALUES = 256;

export class WriteWindow {
  #lastNumber = 0;
  #clearedNumber = 0;

  add(shared: SharedValue): void {
    this.#lastNumber += 1;
    shared.number = this.#lastNumber;
  }

  /** Returns undefined if the value is not in the window. */
  distanceTo({ number }: SharedValue): number | undefined {
    const distance = this.#lastNumber - number;
    return number > this.#clearedNumber && distance < WINDOW_VALUES ? distance : undefined;
  }

  clear(): void {
    this.#clearedNumber = this.#lastNumber;
  }
}

interface ReplayedValue {
  readonly shared: SharedValue;
  readonly bytes: Buffer;
}

export class ReplayWindow {
  readonly #values: ReplayedValue[] = [];
  #count = 0;
  /** Large values that later records may refer to. They retain at most twice the segment's size. */
  readonly #largeValues = new Map<string, Buffer>();

  /** `end` is the value, or the suffix that it shares. */
  addLarge(at: EngineKey, end: Buffer): void {
    this.#largeValues.set(nameOf(at), end);
  }

  /** Throws BAD_BYTES. */
  suffixOf(at: EngineKey, length: number): Buffer {
    const end = this.#largeValues.get(nameOf(at));
    if (end === undefined || length > end.length || length < SUFFIX_BYTES_MIN) {
      throw badBytes('a common suffix has no source in its segment');
    }
    return end.subarray(-length);
  }

  /** Copies `bytes`, because a view would keep the reader's whole buffer in memory. */
  add(bytes: Buffer): SharedValue {
    const shared = new SharedValue();
    this.#values[this.#count % WINDOW_VALUES] = { shared, bytes: copyUnpooled(bytes) };
    this.#count += 1;
    return shared;
  }

  /** Throws BAD_BYTES. */
  valueAt(distance: number): ReplayedValue {
    if (distance >= this.#count) throw badBytes('a reference has no source in its segment');
    return this.#values[(this.#count - 1 - distance) % WINDOW_VALUES] as ReplayedValue;
  }
}

function nameOf({ key, keyspace, slot }: EngineKey): string {
  return `${keyspace}/${slot}/${key.toString('latin1')}`;
}
