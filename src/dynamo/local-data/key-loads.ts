// Waits until the keys of a batch are loaded from disk, so that the batch can go on with
// Engine.peek(). All keys are read concurrently and share one promise. The wait is short if the
// disk is slow: the keys that are still missing then leave the batch, and the others do not wait.
// Keys that only queue behind other reads of a healthy disk are waited for.

import type { Clock } from '../../base/host/host.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { KeySpan } from '../../parts/storage/engine.ts';
import { BatchItems, ItemReader } from '../protocol/messages/batch-items.ts';
import type { ItemsRequest } from '../protocol/messages/messages.ts';
import type { NodeEngine } from './node-engine.ts';

/** Time in milliseconds within which a healthy local disk completes a read or sync. */
export const DISK_SLOW_MS = 30;

interface LoadContext {
  readonly clock: Clock;
  readonly engine: NodeEngine;
}

/** The longest wait in the queue of a healthy disk. Other replicas may be less busy. */
export const DISK_QUEUE_MS_MAX = 500;

/** Whether a read that has waited since `startMs` should wait for another DISK_SLOW_MS. */
export function isOnlyQueued({ clock, engine }: LoadContext, startMs: number): boolean {
  return engine.isDiskKeepingUp(DISK_SLOW_MS) && clock.monotonicMs() - startMs < DISK_QUEUE_MS_MAX;
}

export class KeyLoads {
  readonly #context: LoadContext;
  #pendingCount = 0;
  /** The functions that end the calls of whenLoaded(). */
  readonly #waiting = new Set<() => void>();

  constructor(context: LoadContext) {
    this.#context = context;
  }

  get isPending(): boolean {
    return this.#pendingCount > 0;
  }

  /**
   * Starts to load the key. Returns false if there is nothing to wait for; see Engine.load().
   * `onLoaded` may add further keys or work, for which whenLoaded() then waits too.
   */
  add(key: KeySpan, onLoaded?: () => void): boolean {
    const listener = onLoaded === undefined ? this.#endOne : () => this.#endAfter(onLoaded);
    const isLoading = this.#context.engine.load(key, listener);
    if (isLoading) this.#pendingCount += 1;
    return isLoading;
  }

  /** Like add(), for other work, such as the read of a large value. It must not reject. */
  addWork<Result>(work: Promise<Result>, onDone: (result: Result) => void): void {
    this.#pendingCount += 1;
    void work.then((result) => this.#endAfter(() => onDone(result)));
  }

  /** Resolves when all keys are loaded, or after `limitMs` unless they only queue. */
  whenLoaded(limitMs = DISK_SLOW_MS): Promise<void> {
    if (this.#pendingCount === 0) return Promise.resolve();
    return new Promise((resolve) => {
      const end = () => {
        this.#waiting.delete(end);
        timer.cancel();
        resolve();
      };
      const { clock } = this.#context;
      const startMs = clock.monotonicMs();
      const check = () => {
        if (isOnlyQueued(this.#context, startMs)) timer = clock.after(DISK_SLOW_MS, check);
        else end();
      };
      let timer = clock.after(limitMs, check);
      this.#waiting.add(end);
    });
  }

  #endAfter(listener: () => void): void {
    listener();
    this.#endOne();
  }

  readonly #endOne = (): void => {
    this.#pendingCount -= 1;
    if (this.#pendingCount === 0) for (const end of this.#waiting) end();
  };
}

/**
 * The items of a batch or log entry that wait for their keys, while the other items go ahead. A
 * deferred item has changed nothing and holds no lock, like an item that the network has delayed.
 */
export class DeferredItems {
  readonly #keyspace: KeyspaceNumber;
  readonly #loads: KeyLoads;
  /** Copies of the items, because the buffer of a frame is reused during the wait. */
  readonly #items = new BatchItems();
  /** The index that each item has in its batch. */
  readonly #indexes: number[] = [];

  constructor(context: LoadContext, keyspace: KeyspaceNumber) {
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

  /** Calls `visit` for each item, in order, when all keys are loaded or the disk proves slow. */
  async forEachLoaded(visit: (reader: ItemReader) => void): Promise<void> {
    await this.#loads.whenLoaded();
    const reader = new ItemReader(this.#keyspace, this.#items.view());
    for (const index of this.#indexes) {
      reader.next();
      reader.index = index;
      visit(reader);
    }
  }
}

/** Handles the items of a batch that only reads. The reader is valid only during a call. */
export interface ItemHandler {
  /** Returns false, having done nothing, if peeking says that the key is on disk. */
  serve(item: ItemReader): boolean;
  /** Handles an item whose key is still on disk: it is unreadable or large, or the disk is slow. */
  giveUp(item: ItemReader): void;
}

/**
 * Serves each item, at once or after loading its key. Returns undefined if there was nothing to
 * load. Throws BAD_BYTES.
 */
export function serveItems(
  context: LoadContext,
  { keyspace, items }: ItemsRequest,
  handler: ItemHandler,
): Promise<void> | undefined {
  let deferred: DeferredItems | undefined;
  for (const item = new ItemReader(keyspace, items); item.next();) {
    if (handler.serve(item)) continue;
    if (!(deferred ??= new DeferredItems(context, keyspace)).add(item)) handler.giveUp(item);
  }
  if (!deferred?.count) return undefined;
  return deferred.forEachLoaded((item) => {
    if (!handler.serve(item)) handler.giveUp(item);
  });
}
