// The items of a batch or log entry that cannot be merged until their keys are loaded from disk.
// The other items do not wait for them. A deferred item has changed nothing and holds no lock, so
// it is equivalent to an item that the network has delayed.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { BatchItems, ItemReader } from '../../protocol/batch-items.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { KeyLoads } from './key-loads.ts';

export class DeferredItems {
  readonly #keyspace: KeyspaceNumber;
  readonly #loads: KeyLoads;
  /** Copies of the items, because the buffer of a frame is reused during the wait. */
  readonly #items = new BatchItems();
  /** The index that each item has in its batch. */
  readonly #indexes: number[] = [];

  constructor(context: ReplicationContext, keyspace: KeyspaceNumber) {
    this.#keyspace = keyspace;
    this.#loads = new KeyLoads(context);
  }

  get count(): number {
    return this.#indexes.length;
  }

  /** Defers the current item. Returns false if loading would not help. */
  add({ index, key, value }: ItemReader): boolean {
    if (!this.#loads.add(key)) return false;
    const at = this.#items.begin(key, value.length);
    this.#items.end(at, value.copyTo(this.#items.buffer, at));
    this.#indexes.push(index);
    return true;
  }

  /** Calls `merge` for each item, in order, when all keys are loaded or the disk proves slow. */
  async mergeWhenLoaded(merge: (reader: ItemReader) => void): Promise<void> {
    await this.#loads.whenLoaded();
    const reader = new ItemReader(this.#keyspace, this.#items.view());
    for (const index of this.#indexes) {
      reader.next();
      reader.index = index;
      merge(reader);
    }
  }
}
