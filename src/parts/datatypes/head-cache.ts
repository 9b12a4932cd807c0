// The decoded heads of the collections that one batch of commands has used last, so that the next
// command on such a collection does not decode its head again.
//
// A head is found by the identity of the stored value, which nobody modifies. An undone command, a
// newer copy or a plain SET gives the key another value, so no entry ever needs to be invalidated.

import type { DecodedValue } from './envelope.ts';

/** A linear search is faster than a Map at this size. A job queue uses about ten collections. */
const ENTRIES_MAX = 32;

export class HeadCache {
  readonly #values: Buffer[] = [];
  readonly #decoded: DecodedValue[] = [];
  /** The entries are used in rotation. */
  #next = 0;

  get(value: Buffer): DecodedValue | undefined {
    const at = this.#values.indexOf(value);
    return at < 0 ? undefined : this.#decoded[at];
  }

  /** Adds a value. It takes the entry of `previous`, the collection's value before a write. */
  set(value: Buffer, decoded: DecodedValue, previous?: Buffer): void {
    let at = previous === undefined ? -1 : this.#values.indexOf(previous);
    if (at < 0) {
      at = this.#next;
      this.#next = (at + 1) % ENTRIES_MAX;
    }
    this.#values[at] = value;
    this.#decoded[at] = decoded;
  }
}
