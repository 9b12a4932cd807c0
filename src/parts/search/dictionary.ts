// The distinct values of a field, or the words of all TEXT fields. A hash map finds one value. For
// ranges and prefixes the values are also kept in order, in short blocks, so that an insertion
// moves few elements.

import { bisect } from '../../base/lists/bisect.ts';
import type { Value } from './analysis.ts';

/** A full block is split in half. */
const BLOCK_LENGTH_MAX = 512;
/** V8 hashes a string of 16 KiB or more only by its length, so the blocks find a longer value. */
const HASHED_BYTES_MAX = 8 * 1024;

export class Dictionary<Entry extends { readonly value: Value }> {
  readonly #entries = new Map<Value, Entry>();
  /** No block is empty. */
  readonly #blocks: Entry[][] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(value: Value): Entry | undefined {
    if (isHashed(value)) return this.#entries.get(value);
    const block = this.#blocks[this.#findBlock(value)] ?? [];
    const entry = block[findPlace(block, value)];
    return entry?.value === value ? entry : undefined;
  }

  /** The value must be new. */
  add(entry: Entry): void {
    if (isHashed(entry.value)) this.#entries.set(entry.value, entry);
    this.#size += 1;
    const index = Math.min(this.#findBlock(entry.value), this.#blocks.length - 1);
    const block = this.#blocks[index];
    if (block === undefined) {
      this.#blocks.push([entry]);
      return;
    }
    block.splice(findPlace(block, entry.value), 0, entry);
    if (block.length < BLOCK_LENGTH_MAX) return;
    const half = BLOCK_LENGTH_MAX / 2;
    this.#blocks.splice(index, 1, block.slice(0, half), block.slice(half));
  }

  /** The value must be present. */
  delete(value: Value): void {
    this.#entries.delete(value);
    this.#size -= 1;
    const index = this.#findBlock(value);
    const block = this.#blocks[index] as Entry[];
    if (block.length === 1) this.#blocks.splice(index, 1);
    else block.splice(findPlace(block, value), 1);
  }

  /**
   * Yields the entries from `start` on in ascending order. The dictionary may change meanwhile:
   * each entry that is present throughout is yielded once.
   */
  *iterateFrom(start: Value): Generator<Entry, void, void> {
    let last: Value | undefined;
    for (;;) {
      const entries = this.#copyNext(last ?? start, last === undefined);
      if (entries.length === 0) return;
      yield* entries;
      last = (entries.at(-1) as Entry).value;
    }
  }

  /** Copies the entries after `bound`, up to the end of a block. */
  #copyNext(bound: Value, isInclusive: boolean): Entry[] {
    const index = this.#findBlock(bound);
    const block = this.#blocks[index] ?? [];
    let place = findPlace(block, bound);
    if (!isInclusive && block[place]?.value === bound) place += 1;
    return place < block.length ? block.slice(place) : [...(this.#blocks[index + 1] ?? [])];
  }

  /** Returns the index of the first block whose last value is not below `value`. */
  #findBlock(value: Value): number {
    const blocks = this.#blocks;
    return bisect(blocks.length, (index) => blocks[index]!.at(-1)!.value < value);
  }
}

function isHashed(value: Value): boolean {
  return typeof value === 'number' || value.length <= HASHED_BYTES_MAX;
}

function findPlace(block: readonly { readonly value: Value }[], value: Value): number {
  return bisect(block.length, (index) => block[index]!.value < value);
}
