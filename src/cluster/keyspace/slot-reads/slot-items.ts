// The items of the parts of a backup (slot-part.ts), and the merge of a slot with its deltas.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { BatchItems, ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import { NO_DIGEST, type SlotPart } from './slot-part.ts';

export interface SlotItem {
  readonly slot: Slot;
  readonly key: Buffer;
  readonly object: Buffer;
}

/** Items of one slot in the order of their keys, in batches. */
export type ItemStream = AsyncIterable<readonly SlotItem[]>;

/** In a delta, the object of a key that has been erased. */
export const REMOVED: Buffer = Buffer.alloc(0);

/** The encoding of an item does not depend on its keyspace. */
export const ANY_KEYSPACE = 0 as KeyspaceNumber;
/** A merged batch takes no further item once it has this size. */
const BATCH_BYTES = 512 * 1024;

/** Returns views of the bytes. Throws BAD_BYTES. */
export function decodeItems(bytes: Buffer): SlotItem[] {
  const items: SlotItem[] = [];
  for (const reader = new ItemReader(ANY_KEYSPACE, bytes); reader.next();) {
    items.push({ slot: reader.key.slot, key: reader.key.view(), object: reader.value.view() });
  }
  return items;
}

export function encodeItems(items: readonly SlotItem[]): Buffer {
  const batch = BatchItems.take();
  const span = new KeySpan();
  for (const { slot, key, object } of items) {
    span.slot = slot;
    span.pointAt(key);
    const from = batch.begin(span, object.length);
    batch.buffer.set(object, from);
    batch.end(from, from + object.length);
  }
  const bytes = Buffer.from(batch.view());
  batch.release();
  return bytes;
}

/** Merges layers, oldest first. The latest item of a key wins, even if it is REMOVED. */
export function mergeItems(layers: readonly ItemStream[]): ItemStream {
  // The oldest layer is the largest, and passes only one merge.
  return layers.reduceRight((newer, older) =>
    mergeTwo(new ItemCursor(older), new ItemCursor(newer)),
  );
}

async function* mergeTwo(older: ItemCursor, newer: ItemCursor): ItemStream {
  let batch: SlotItem[] = [];
  let bytes = 0;
  for (;;) {
    while (older.needsBatch) await older.readBatch();
    while (newer.needsBatch) await newer.readBatch();
    const order = compareItems(older.item, newer.item);
    const item = order < 0 ? older.item : newer.item;
    if (item === undefined) break;
    if (order <= 0) older.advance();
    if (order >= 0) newer.advance();
    batch.push(item);
    bytes += item.key.length + item.object.length;
    if (bytes < BATCH_BYTES) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
  yield batch;
}

/** The end of a stream sorts after all items. */
function compareItems(a: SlotItem | undefined, b: SlotItem | undefined): number {
  if (a === undefined) return 1;
  return b === undefined ? -1 : Buffer.compare(a.key, b.key);
}

class ItemCursor {
  readonly #batches: AsyncIterator<readonly SlotItem[]>;
  /** Undefined at the end of the stream. */
  #batch: readonly SlotItem[] | undefined = [];
  #index = 0;

  constructor(stream: ItemStream) {
    this.#batches = stream[Symbol.asyncIterator]();
  }

  get item(): SlotItem | undefined {
    return this.#batch?.[this.#index];
  }

  get needsBatch(): boolean {
    return this.#index === this.#batch?.length;
  }

  advance(): void {
    this.#index += 1;
  }

  async readBatch(): Promise<void> {
    this.#batch = (await this.#batches.next()).value;
    this.#index = 0;
  }
}

/** Yields the parts of a slot with these items. The last part has the totals of the slot. */
export async function* packItems(
  stream: ItemStream,
  { slot, keys, digest }: Pick<SlotPart, 'slot' | 'keys' | 'digest'>,
): AsyncGenerator<SlotPart> {
  let after: Buffer | undefined;
  let held: readonly SlotItem[] = [];
  for await (const batch of stream) {
    if (batch.length === 0) continue;
    if (held.length > 0) {
      yield { slot, after, isLast: false, keys: 0, digest: NO_DIGEST, items: encodeItems(held) };
      after = held.at(-1)?.key;
    }
    held = batch;
  }
  yield { slot, after, isLast: true, keys, digest, items: encodeItems(held) };
}

export async function* filterItems(
  stream: ItemStream,
  isKept: (item: SlotItem) => boolean,
): ItemStream {
  for await (const batch of stream) yield batch.filter(isKept);
}
