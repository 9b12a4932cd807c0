// Waits until the keys of a batch are loaded from disk, so that the batch can go on with
// Engine.peek(). All keys are read concurrently and share one promise. The wait is short if the
// disk is slow: the keys that are still missing then leave the batch, and the others do not wait.

import { ItemReader } from '../../protocol/batch-items.ts';
import type { ItemsRequest } from '../../protocol/messages.ts';
import { type KeySpan, StoredSpan } from '../../storage/engine.ts';
import { DISK_SLOW_MS } from '../quorum/hedger.ts';
import type { ReplicationContext } from '../replica/context.ts';

type LoadContext = Pick<ReplicationContext, 'clock' | 'engine'>;

const unusedSpan = new StoredSpan();

export class KeyLoads {
  readonly #context: LoadContext;
  #pendingCount = 0;
  #onAllLoaded: (() => void) | undefined;

  constructor(context: LoadContext) {
    this.#context = context;
  }

  /** Starts to load the key. Returns false if there is nothing to wait for; see Engine.load(). */
  add(key: KeySpan): boolean {
    const isLoading = this.#context.engine.load(key, this.#onLoaded);
    if (isLoading) this.#pendingCount += 1;
    return isLoading;
  }

  /** Resolves when all keys are loaded, or after DISK_SLOW_MS. Call it once, after add(). */
  whenLoaded(): Promise<void> {
    if (this.#pendingCount === 0) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = this.#context.clock.after(DISK_SLOW_MS, resolve);
      this.#onAllLoaded = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  readonly #onLoaded = (): void => {
    this.#pendingCount -= 1;
    if (this.#pendingCount === 0) this.#onAllLoaded?.();
  };
}

/**
 * Loads the keys of the reader's current item and of all later items, which uses up the reader.
 * Returns undefined, and leaves the reader as it is, if the current key needs no loading.
 */
export function loadItems(context: LoadContext, reader: ItemReader): Promise<void> | undefined {
  const loads = new KeyLoads(context);
  if (!loads.add(reader.key)) return undefined;
  while (reader.next()) {
    // A block that is in the page cache is cheaper to read at once.
    if (context.engine.peekPrefix(reader.key, unusedSpan) === 'on-disk') loads.add(reader.key);
  }
  return loads.whenLoaded();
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
  let loads: KeyLoads | undefined;
  const waiting: number[] = [];
  for (const item = new ItemReader(keyspace, items); item.next(); ) {
    if (handler.serve(item)) continue;
    if ((loads ??= new KeyLoads(context)).add(item.key)) waiting.push(item.index);
    else handler.giveUp(item);
  }
  if (loads === undefined || waiting.length === 0) return undefined;
  // Copy the items, because the frame buffer is reused during the wait.
  const item = new ItemReader(keyspace, Buffer.from(items));
  return loads.whenLoaded().then(() => {
    for (let next = 0; next < waiting.length && item.next(); ) {
      if (item.index !== waiting[next]) continue;
      next += 1;
      if (!handler.serve(item)) handler.giveUp(item);
    }
  });
}
