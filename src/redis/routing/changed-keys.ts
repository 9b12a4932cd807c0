// The keys that a transaction may have changed, in the order of a listing. A script that deletes
// the keys of each page of SCAN would take quadratic time if every page examined all of them.

import type { Slot } from '../../base/ids.ts';
import { bisect } from '../../base/lists/bisect.ts';
import { isOnPage, type PageBounds } from '../../cluster/keyspace/listing/key-positions.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';

/** Up to this many keys are inserted one by one. For more keys, sorting all of them is faster. */
const INSERTED_KEYS_MAX = 1_000;

export class ChangedKeys {
  /** Each name is one character for the slot, then one character for each byte of the key. */
  readonly #sorted: string[] = [];
  readonly #names = new Set<string>();
  #scriptKeyCount = 0;

  constructor(declared: Iterable<Buffer>) {
    this.#add(declared);
  }

  /** Adds the keys that were appended to `scriptKeys` since the last call. */
  update(scriptKeys: readonly Buffer[]): void {
    this.#add(scriptKeys.slice(this.#scriptKeyCount));
    this.#scriptKeyCount = scriptKeys.length;
  }

  has(key: Buffer): boolean {
    return this.#names.has(nameOf(slotOf(key), key));
  }

  *onPage(page: PageBounds): Generator<Buffer> {
    const { from, next } = page;
    const first = this.#indexOf(nameOf(from.slot, from.after));
    const last = next && nameOf(next.slot, next.after);
    const end = last === undefined ? undefined : this.#indexOf(last) + 1;
    for (const name of this.#sorted.slice(first, end)) {
      const key = Buffer.from(name.slice(1), 'latin1');
      if (isOnPage(page, name.charCodeAt(0) as Slot, key)) yield key;
    }
  }

  #add(keys: Iterable<Buffer>): void {
    const added: string[] = [];
    for (const key of keys) {
      const name = nameOf(slotOf(key), key);
      if (!this.#names.has(name)) added.push(name);
      this.#names.add(name);
    }
    if (added.length <= INSERTED_KEYS_MAX) {
      for (const name of added) this.#sorted.splice(this.#indexOf(name), 0, name);
      return;
    }
    for (const name of added) this.#sorted.push(name);
    this.#sorted.sort();
  }

  /** Returns the index of the first name that is not less than `name`. */
  #indexOf(name: string): number {
    return bisect(this.#sorted.length, (at) => (this.#sorted[at] as string) < name);
  }
}

function nameOf(slot: number, key?: Buffer): string {
  return String.fromCharCode(slot) + (key?.toString('latin1') ?? '');
}
